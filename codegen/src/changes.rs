//! Finds the changes between two releases of a server that can break a deployed caller (docs/interface.md).
//!
//! A caller may pass arguments by name or by position, and may use code that was generated from the old release. So a
//! change is accepted only if all of these keep working. tests/libraries/changes/ checks that with real calls.
//!
//! The lists may come from a compromised server. Nothing here may panic, and [`Report`] limits the time and the output.

mod classes;
mod members;
mod parameters;
mod records;
mod report;
#[cfg(test)]
mod tests;
mod values;

use std::collections::{HashMap, HashSet};

pub use self::report::Change;
use self::report::{Report, shown};
use self::values::{Direction, Values};
use crate::{Accepted, Description, Method, Server, Type};

/// Returns the changes that can break a caller of `old`. An undeclared type is compatible with every other one.
pub fn breaking_changes(old: &Description, new: &Description) -> Vec<Change> {
    if old == new {
        return Vec::new();
    }
    let mut comparison = Comparison {
        old,
        new,
        values: Values::new(old, new),
        report: Report::default(),
        compared: HashSet::new(),
    };
    comparison.constructors();
    comparison.methods(None, old.methods.iter(), new.methods.iter());
    comparison.classes();
    comparison.declarations();
    comparison.report.finish()
}

struct Comparison<'a> {
    old: &'a Description,
    new: &'a Description,
    values: Values<'a>,
    report: Report,
    /// Each old method that has been compared, and its successor, so that an inherited method is reported only once.
    compared: HashSet<(*const Method, Option<*const Method>)>,
}

impl<'a> Comparison<'a> {
    fn constructors(&mut self) {
        const SUBJECT: &str = "__init__";
        match (&self.old.constructor, &self.new.constructor) {
            (Some(old), Some(new)) => self.parameters(SUBJECT, old, new),
            (Some(old), None) if self.new.server == Server::C && !old.parameters.is_empty() => {
                self.report.add(SUBJECT, "a C server takes no arguments when it opens");
            }
            (None, Some(new)) if self.old.server == Server::C && new.parameters.iter().any(|one| !one.is_optional) => {
                self.report
                    .add(SUBJECT, "the server now requires arguments when it opens");
            }
            _ => {}
        }
    }

    /// Compares the methods of the server, or those of the handles of a class.
    fn methods(
        &mut self,
        class: Option<&str>,
        old: impl Iterator<Item = &'a Method>,
        new: impl Iterator<Item = &'a Method>,
    ) {
        let successors: HashMap<&str, &Method> = new.map(|one| (one.name.as_str(), one)).collect();
        for old in old {
            let new = successors.get(old.name.as_str()).copied();
            if !self.compared.insert((old, new.map(std::ptr::from_ref))) {
                continue;
            }
            let subject = class.map_or_default(|class| shown(class) + ".") + &shown(&old.name);
            let Some(new) = new else {
                self.report.add(&subject, "the method is gone");
                continue;
            };
            if self.report.spend(1 + old.parameters.len() + new.parameters.len()) {
                self.parameters(&subject, old, new);
                self.result(&subject, old, new);
            }
        }
    }

    fn result(&mut self, subject: &str, old: &'a Method, new: &'a Method) {
        // Only Python turns the items of a generator into a download.
        let yields_bytes = matches!(&old.result, Type::Generator(item) if **item == Type::Bytes);
        let streamed = old.sends_pieces || (yields_bytes && self.old.can_download(old));
        let streams = new.sends_pieces || (!old.sends_pieces && self.new.can_download(new));
        // A C method that declares no result may stream output as well.
        if streamed && !streams && new.result != Type::Any {
            self.report.add(subject, "the method no longer streams its output");
        } else if !old.sends_pieces && new.sends_pieces && old.result != Type::Any {
            self.report.add(subject, "the method now streams its output");
        } else {
            self.value(
                subject,
                Direction::Result,
                subject,
                &|| "the result".to_owned(),
                &old.result,
                &new.result,
            );
        }
    }

    /// Returns the type of a parameter or field in an argument, and whether a caller may omit it. Both lists must be
    /// exact, or else an unchanged `size_t` would seem to accept less.
    fn as_argument(&self, kind: &'a Type, is_optional: bool, accepted: Option<&'a Accepted>) -> (&'a Type, bool) {
        match accepted {
            Some(accepted) if self.old.is_exact && self.new.is_exact => (&accepted.kind, accepted.is_optional),
            _ => (kind, is_optional),
        }
    }

    /// Compares the types of a parameter, result or field, which `method` uses.
    fn value(
        &mut self,
        subject: &str,
        direction: Direction,
        method: &str,
        name: &dyn Fn() -> String,
        old: &'a Type,
        new: &'a Type,
    ) {
        if !self
            .values
            .are_compatible(direction, method, old, new, &mut self.report)
        {
            let (old, new) = (report::spelled(self.old, old), report::spelled(self.new, new));
            let effect = match direction {
                Direction::Argument => "accepts less",
                Direction::Result => "old callers cannot read",
            };
            let change = if old == new {
                format!("{} has the type {new} in another form, which {effect}", name())
            } else {
                format!("{} changed from {old} to {new}, which {effect}", name())
            };
            self.report.add(subject, change);
        }
    }

    /// Compares the records, enums and classes that have met in the same place, which may lead to more of them.
    fn declarations(&mut self) {
        while let Some(pair) = self.values.next_pair() {
            match (pair.old, pair.new) {
                (Type::Record(old), Type::Record(new)) => self.record(&pair, *old, *new),
                (Type::Enum(old), Type::Enum(new)) => self.members(&pair, *old, *new),
                (Type::Handle(old), Type::Handle(new)) => self.derived_classes(&pair, *old, *new),
                _ => {}
            }
        }
        self.round_trips();
    }
}

/// A C server ignores case and underscores in the names of fields and members that it receives.
fn folded(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

/// Looks up fields or members as the receiver of a value does.
struct Names<'a, T> {
    exact: HashMap<&'a str, &'a T>,
    /// `None` where several names are alike.
    alike: HashMap<String, Option<&'a T>>,
}

impl<'a, T> Names<'a, T> {
    fn new(items: impl Iterator<Item = &'a T>, name: impl Fn(&'a T) -> &'a str, is_lenient: bool) -> Self {
        let exact: HashMap<_, _> = items.map(|item| (name(item), item)).collect();
        let mut alike = HashMap::new();
        for (name, item) in exact.iter().filter(|_| is_lenient) {
            (alike.entry(folded(name)).and_modify(|found| *found = None)).or_insert(Some(*item));
        }
        Self { exact, alike }
    }

    fn get(&self, name: &str) -> Option<&'a T> {
        (self.exact.get(name).copied()).or_else(|| *self.alike.get(&folded(name))?)
    }
}
