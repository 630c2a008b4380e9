//! The type of a parameter, result or field.

/// `DEPTH` of the call format: no value is nested more deeply.
pub(crate) const MAX_DEPTH: usize = 100;

/// A parsed type.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Type {
    /// A type that the server does not declare, or that this release does not know.
    Any,
    /// No value. Only a method's whole result has this type.
    Void,
    /// `bool`.
    Bool,
    /// `uint8`.
    Uint8,
    /// `int16`.
    Int16,
    /// `int`, with 32 bits.
    Int,
    /// `int64`. In Python, it stands for any `int`.
    Int64,
    /// `0..255`: the least and the greatest value of a C++ integer. It appears only in [`Accepted`](crate::Accepted).
    Range(i64, i64),
    /// `float`, with 32 bits.
    Float,
    /// `double`.
    Double,
    /// `text`.
    Text,
    /// `text|bytes`. A C server returns text, and Python may return either.
    TextOrBytes,
    /// `bytes`.
    Bytes,
    /// `stream`. See [`Method::upload`](crate::Method::upload).
    Stream,
    /// `timedelta`.
    Timedelta,
    /// `datetime`. In Python, it may have no offset.
    Datetime,
    /// `date`.
    Date,
    /// `time`.
    Time,
    /// `decimal`.
    Decimal,
    /// `uuid`.
    Uuid,
    /// `path`.
    Path,
    /// `T?`. `T` is never optional itself, nor `Any`.
    Optional(Box<Type>),
    /// `T[]`, `T[4]` or `T[n]`.
    List(Box<Type>, Length),
    /// `set<T>`.
    Set(Box<Type>),
    /// `dict<K, V>`, or `map<V>`, whose keys are `Text`.
    Dict(Box<Type>, Box<Type>),
    /// `tuple<T, U>`.
    Tuple(Vec<Type>),
    /// `generator<T>`.
    Generator(Box<Type>),
    /// A handle, with its index in [`Description::classes`](crate::Description::classes).
    Handle(usize),
    /// A record, with its index in [`Description::records`](crate::Description::records).
    Record(usize),
    /// An enum or flags, with the index in [`Description::enums`](crate::Description::enums).
    Enum(usize),
}

static PLAIN: [(&str, Type); 19] = [
    ("any", Type::Any),
    ("bool", Type::Bool),
    ("uint8", Type::Uint8),
    ("int16", Type::Int16),
    ("int", Type::Int),
    ("int64", Type::Int64),
    ("float", Type::Float),
    ("double", Type::Double),
    ("text", Type::Text),
    ("text|bytes", Type::TextOrBytes),
    ("bytes", Type::Bytes),
    ("stream", Type::Stream),
    ("timedelta", Type::Timedelta),
    ("datetime", Type::Datetime),
    ("date", Type::Date),
    ("time", Type::Time),
    ("decimal", Type::Decimal),
    ("uuid", Type::Uuid),
    ("path", Type::Path),
];

/// The length of a list, which a C server checks in arguments.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Length {
    /// Any length.
    Free,
    /// Exactly this many items.
    Fixed(u64),
    /// The value of the parameter with this name, or else the length of the other lists that use the name.
    Tied(String),
}

impl Length {
    fn parse(text: &str) -> Self {
        match text.trim() {
            "" => Self::Free,
            text => text.parse().map_or_else(|_| Self::Tied(text.to_owned()), Self::Fixed),
        }
    }
}

/// Finds the class, record or enum with a name.
pub(crate) type Declared<'a> = &'a dyn Fn(&str) -> Option<Type>;

impl Type {
    /// Parses the type of a value. Each part that it does not understand becomes `Any`. Returns `None` if the type is
    /// nested too deeply.
    pub(crate) fn parse(text: &str, declared: Declared) -> Option<Self> {
        Self::parse_at(0, text, declared)
    }

    fn parse_at(depth: usize, text: &str, declared: Declared) -> Option<Self> {
        if depth > MAX_DEPTH {
            return None;
        }
        let text = text.trim();
        let part = |text| Self::parse_at(depth + 1, text, declared);
        Some(if let Some(known) = Self::plain(text).or_else(|| declared(text)) {
            known
        } else if let Some(inner) = text.strip_suffix('?') {
            match part(inner)? {
                nullable @ (Self::Any | Self::Optional(_)) => nullable,
                other => Self::Optional(other.into()),
            }
        } else if let Some((item, length)) = text.strip_suffix(']').and_then(|rest| rest.rsplit_once('[')) {
            Self::List(part(item)?.into(), Length::parse(length))
        } else if let Some((name, items)) = text.strip_suffix('>').and_then(|rest| rest.split_once('<')) {
            match (name, split(items).as_slice()) {
                ("set", [item]) => Self::Set(part(item)?.into()),
                ("generator", [item]) => Self::Generator(part(item)?.into()),
                ("map", [value]) => Self::Dict(Self::Text.into(), part(value)?.into()),
                ("dict", [key, value]) => Self::Dict(part(key)?.into(), part(value)?.into()),
                ("tuple", all) if !items.is_empty() => {
                    Self::Tuple(all.iter().copied().map(part).collect::<Option<_>>()?)
                }
                _ => Self::Any,
            }
        } else {
            Self::Any
        })
    }

    fn plain(name: &str) -> Option<Self> {
        if let Some((_, kind)) = PLAIN.iter().find(|(known, _)| *known == name) {
            return Some(kind.clone());
        }
        let (least, most) = name.split_once("..")?;
        Some(Self::Range(least.parse().ok()?, most.parse().ok()?))
    }

    /// Returns the server's name for a type that has no parts and needs no declaration.
    pub(crate) fn plain_name(&self) -> Option<&'static str> {
        PLAIN.iter().find(|(_, kind)| kind == self).map(|(name, _)| *name)
    }

    /// Returns `T` for `T?`, and any other type unchanged.
    #[must_use]
    pub fn required(&self) -> &Self {
        match self {
            Self::Optional(inner) => inner,
            other => other,
        }
    }

    /// Whether this is one of the six types of numbers, which a C server packs into arrays.
    pub fn is_number(&self) -> bool {
        matches!(
            self,
            Self::Uint8 | Self::Int16 | Self::Int | Self::Int64 | Self::Float | Self::Double
        )
    }

    /// Returns the least and the greatest value of an integer.
    pub(crate) fn range(&self) -> Option<(i64, i64)> {
        Some(match self {
            Self::Uint8 => (0, u8::MAX.into()),
            Self::Int16 => (i16::MIN.into(), i16::MAX.into()),
            Self::Int => (i32::MIN.into(), i32::MAX.into()),
            Self::Int64 => (i64::MIN, i64::MAX),
            Self::Range(least, most) => (*least, *most),
            _ => return None,
        })
    }

    /// Returns the types that this one is written with. A record's fields do not count.
    pub fn parts(&self) -> Vec<&Self> {
        match self {
            Self::Optional(item) | Self::List(item, _) | Self::Set(item) | Self::Generator(item) => vec![item],
            Self::Dict(key, value) => vec![key, value],
            Self::Tuple(items) => items.iter().collect(),
            _ => Vec::new(),
        }
    }
}

/// Splits at the commas that are outside angle brackets.
fn split(list: &str) -> Vec<&str> {
    let mut depth = 0;
    list.split(|letter| {
        depth += i64::from(letter == '<') - i64::from(letter == '>');
        letter == ',' && depth == 0
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::Length::{Fixed, Free, Tied};
    use super::Type::{self, Any, Dict, Double, Generator, Int, List, Optional, Record, Set, Text, Tuple};

    fn parse(text: &str) -> Type {
        Type::parse(text, &|name| (name == "Row").then_some(Record(3))).unwrap()
    }

    #[test]
    fn suffixes_apply_from_left_to_right() {
        assert_eq!(parse("Row?[]"), List(Optional(Record(3).into()).into(), Free));
        assert_eq!(parse("double[4]?"), Optional(List(Double.into(), Fixed(4)).into()));
        assert_eq!(parse("int[n]"), List(Int.into(), Tied("n".to_owned())));
    }

    #[test]
    fn commas_belong_to_the_nearest_brackets() {
        let pair = Tuple(vec![Int, Set(Text.into())]);
        assert_eq!(
            parse("dict<tuple<int, set<text>>, map<int>>"),
            Dict(pair.into(), Dict(Text.into(), Int.into()).into())
        );
    }

    #[test]
    fn an_unknown_part_becomes_any() {
        for text in [
            "",
            "Other",
            "Other?",
            "void",
            "map<int, int>",
            "tuple<>",
            "set<int",
            "queue<int>",
            "]",
        ] {
            assert_eq!(parse(text), Any, "{text}");
        }
        assert_eq!(parse("generator<Other>"), Generator(Any.into()));
        assert_eq!(Type::parse(&format!("int{}", "?".repeat(100_000)), &|_| None), None);
    }
}
