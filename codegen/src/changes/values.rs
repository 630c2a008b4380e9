//! Decides whether every value that the sender's type allows also suits the receiver's.
//!
//! Records and enums are compared by their content, and may be recursive. So two of them always pass here, and wait in
//! a queue for their own comparison, which happens once for each direction.

use std::collections::{HashMap, HashSet, VecDeque};

use super::report::Report;
use crate::{Description, Length, Server, Type};

/// The cost of a pair in the queue, which limits the memory of the queue.
const PAIR_STEPS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Direction {
    /// An old caller sends, and the new server receives.
    Argument,
    /// The new server sends, and an old caller receives.
    Result,
}

impl Direction {
    /// Turns an old and a new item into the sender's and the receiver's, or back.
    pub(super) fn order<T>(self, old: T, new: T) -> (T, T) {
        match self {
            Self::Argument => (old, new),
            Self::Result => (new, old),
        }
    }
}

/// Two records, enums or classes that stand in the same place.
pub(super) struct Pair<'a> {
    pub(super) direction: Direction,
    /// The first method in which they met, ready to print.
    pub(super) method: String,
    pub(super) old: &'a Type,
    pub(super) new: &'a Type,
}

impl Pair<'_> {
    /// Says why a change of the type matters.
    pub(super) fn usage(&self) -> String {
        match self.direction {
            Direction::Argument => format!("in an argument of {}", self.method),
            Direction::Result => format!("in the result of {}", self.method),
        }
    }
}

pub(super) struct Values<'a> {
    old: &'a Description,
    new: &'a Description,
    /// For each old class, the new one with its name.
    successors: Vec<Option<usize>>,
    seen: HashSet<(Direction, &'a Type, &'a Type)>,
    waiting: VecDeque<Pair<'a>>,
}

impl<'a> Values<'a> {
    pub(super) fn new(old: &'a Description, new: &'a Description) -> Self {
        let classes: HashMap<_, _> = new.classes.iter().map(|one| &one.name).zip(0..).collect();
        Self {
            old,
            new,
            successors: old.classes.iter().map(|one| classes.get(&one.name).copied()).collect(),
            seen: HashSet::new(),
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn successor(&self, class: usize) -> Option<usize> {
        self.successors[class]
    }

    pub(super) fn are_compatible(
        &mut self,
        direction: Direction,
        method: &str,
        old: &'a Type,
        new: &'a Type,
        report: &mut Report,
    ) -> bool {
        let mut flow = Flow {
            values: self,
            report,
            direction,
            method,
        };
        let (sent, received) = direction.order(old, new);
        flow.fits(sent, received)
    }

    pub(super) fn next_pair(&mut self) -> Option<Pair<'a>> {
        self.waiting.pop_front()
    }

    /// Returns the old and the new index of the records that have met in this direction, in a stable order.
    pub(super) fn records(&self, wanted: Direction) -> Vec<(usize, usize)> {
        let pairs = self.seen.iter().filter_map(|pair| match pair {
            (direction, Type::Record(old), Type::Record(new)) if *direction == wanted => Some((*old, *new)),
            _ => None,
        });
        let mut pairs: Vec<_> = pairs.collect();
        pairs.sort_unstable();
        pairs
    }
}

fn is_packed(item: &Type) -> bool {
    item.is_number() || item.range().is_some()
}

/// The values of one parameter, result or field on their way.
struct Flow<'f, 'a> {
    values: &'f mut Values<'a>,
    report: &'f mut Report,
    direction: Direction,
    method: &'f str,
}

impl<'a> Flow<'_, 'a> {
    /// Each call goes one level deeper into `received`, so `MAX_DEPTH` limits the recursion.
    fn fits(&mut self, sent: &'a Type, received: &'a Type) -> bool {
        if !self.report.spend(1) {
            return true;
        }
        let (source, target) = self.direction.order(self.values.old, self.values.new);
        match (self.as_on_the_wire(source, sent), self.as_on_the_wire(target, received)) {
            (Type::Any, _) | (_, Type::Any) | (Type::Void, Type::Optional(_)) => true,
            // Generated code drops an unexpected result, unless that may be a download or has yet to run.
            (sent, Type::Void) => !matches!(
                self.as_on_the_wire(source, sent.required()),
                Type::Bytes | Type::TextOrBytes | Type::Stream | Type::Generator(_)
            ),
            (sent, Type::Optional(received)) => self.fits(sent.required(), received),
            // Callers of C may send these as plain arrays and numbers, and they receive a set as an array.
            (Type::Set(_) | Type::Tuple(_) | Type::Timedelta, _)
                if source.server == Server::C && self.goes_to(Server::Python) =>
            {
                false
            }
            (Type::Set(_), Type::Set(_)) if self.direction == Direction::Result && source.server != target.server => {
                false
            }
            (Type::Generator(sent), Type::Generator(received)) | (Type::Set(sent), Type::Set(received)) => {
                self.fits(sent, received)
            }
            (Type::Dict(key, value), Type::Dict(other_key, other)) => {
                self.fits(key, other_key) && self.fits(value, other)
            }
            (Type::Tuple(sent), Type::Tuple(received)) => {
                sent.len() == received.len() && sent.iter().zip(received).all(|(one, other)| self.fits(one, other))
            }
            (_, Type::List(item, length)) => self.fits_list(sent, item, length),
            (Type::Record(_), Type::Record(_)) | (Type::Enum(_), Type::Enum(_)) => self.defer(sent, received),
            (Type::Handle(from), Type::Handle(to)) => {
                let (class, base) = match self.direction {
                    Direction::Argument => (self.values.successor(*from), Some(*to)),
                    Direction::Result => (Some(*from), self.values.successor(*to)),
                };
                self.derives(class, base) && self.defer(sent, received)
            }
            (Type::Record(index), Type::Dict(key, value)) => {
                let record = &source.records[*index];
                record.marker.is_none()
                    && matches!(**key, Type::Text | Type::Any)
                    && self.report.spend(record.fields.len())
                    && record.fields.iter().all(|field| self.fits(&field.kind, value))
            }
            // Python lists a `TypedDict` with optional keys like this, so the fields are undeclared.
            (Type::Dict(key, value), Type::Record(index)) => {
                matches!(**key, Type::Text | Type::Any)
                    && **value == Type::Any
                    && target.records[*index].marker.is_none()
            }
            (Type::Enum(index), Type::Text) => {
                self.direction == Direction::Result && source.server == Server::C && !source.enums[*index].is_flags
            }
            // Python's may have no offset.
            (Type::Datetime, Type::Datetime) => source.server == Server::C || target.server == Server::Python,
            (sent, received) => self.fits_plainly(sent, received),
        }
    }

    /// A C server takes `text|bytes` in both forms, but returns only text.
    fn as_on_the_wire(&self, description: &Description, kind: &'a Type) -> &'a Type {
        let is_text = self.direction == Direction::Result && description.server == Server::C;
        if is_text && *kind == Type::TextOrBytes {
            &Type::Text
        } else {
            kind
        }
    }

    /// Whether the values are arguments for a server in this language.
    fn goes_to(&self, server: Server) -> bool {
        self.direction == Direction::Argument && self.values.new.server == server
    }

    fn fits_list(&mut self, sent: &'a Type, item: &'a Type, length: &Length) -> bool {
        // A tied length depends on the other parameters, and is compared with them.
        let allows = |count: Option<u64>| !matches!(length, Length::Fixed(wanted) if count != Some(*wanted));
        match sent {
            Type::List(own, own_length) => {
                // C takes bytes for a `uint8[]`, but for no wider array.
                let loses_bytes = self.direction == Direction::Argument
                    && **own == Type::Uint8
                    && !matches!(item, Type::Uint8 | Type::Any);
                // Generated code sends C's numbers as an `ndarray`, which only another array of numbers takes.
                let loses_arrays = self.goes_to(Server::C)
                    && self.values.old.server == Server::C
                    && is_packed(own)
                    && !(is_packed(item) || *item == Type::Any);
                let count = if let Length::Fixed(count) = own_length {
                    Some(*count)
                } else {
                    None
                };
                !loses_bytes && !loses_arrays && allows(count) && self.fits(own, item)
            }
            Type::Tuple(items) if self.goes_to(Server::C) => {
                allows(Some(items.len() as u64)) && items.iter().all(|own| self.fits(own, item))
            }
            Type::Bytes if self.goes_to(Server::C) => *item == Type::Uint8 && allows(None),
            // C returns a set as an array.
            Type::Set(own) if self.direction == Direction::Result && self.values.new.server == Server::C => {
                allows(None) && self.fits(own, item)
            }
            _ => false,
        }
    }

    fn fits_plainly(&self, sent: &Type, received: &Type) -> bool {
        use Type::{Bool, Bytes, Double, Float, Int64, Path, Stream, Text, TextOrBytes};
        let exact = |digits: u32| Some((-1 << digits, 1 << digits));
        let integers = match received {
            Float => exact(f32::MANTISSA_DIGITS),
            // In Python, each int is a valid float.
            Double if self.goes_to(Server::Python) => Int64.range(),
            Double => exact(f64::MANTISSA_DIGITS),
            other => other.range(),
        };
        if let Some((own, all)) = sent.range().zip(integers) {
            return all.0 <= own.0 && own.1 <= all.1;
        }
        match (sent, received) {
            (Float, Double) | (Text | Bytes, TextOrBytes) => true,
            (Bool, Int64 | Double) => self.goes_to(Server::Python),
            (Bytes, Stream) | (Path, Text | TextOrBytes) => self.goes_to(Server::C),
            _ => sent.plain_name().is_some() && sent == received,
        }
    }

    /// Both indices refer to the new interface. A class that is gone passes, because it has been reported already.
    fn derives(&mut self, class: Option<usize>, base: Option<usize>) -> bool {
        class.zip(base).is_none_or(|(class, base)| {
            let lineage = self.values.new.lineage(class);
            self.report.spend(self.values.new.links_among(&lineage));
            lineage.contains(&base)
        })
    }

    fn defer(&mut self, sent: &'a Type, received: &'a Type) -> bool {
        let (direction, (old, new)) = (self.direction, self.direction.order(sent, received));
        if self.values.seen.insert((direction, old, new))
            && self.report.spend(PAIR_STEPS + self.method.len() / PAIR_STEPS)
        {
            let method = self.method.to_owned();
            self.values.waiting.push_back(Pair {
                direction,
                method,
                old,
                new,
            });
        }
        true
    }
}
