//! Reads the values of layouts, options and variables from text. Each type of value is a [`Kind`].

use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Unexpected, Visitor};
use zhit_core::text;
use zhit_core::text::quoted;

thread_local! {
    /// Set while a stored layout is being read leniently. This is thread-local because serde passes no context to the
    /// fields of a struct.
    static IS_STORED: Cell<bool> = const { Cell::new(false) };
}

/// A kind of value.
pub trait Kind: Sized {
    /// The type of the parsed value.
    type Value;
    /// The expected form, for messages.
    const EXPECTED: &'static str;
    /// Whether the text in a layout is taken literally even if it looks like a number, such as `+7` or `0x10`.
    const IS_LITERAL: bool = false;

    /// Parses a value without surrounding quotes or white space. By default, any text is an error, which `error.rs`
    /// rewords.
    fn parse(text: &str) -> Result<Self::Value, String> {
        Err(format!("invalid type: string {text:?}, expected {}", Self::EXPECTED))
    }

    /// Reads a value as the user typed it, possibly surrounded by white space or quotes.
    fn read(text: &str) -> Result<Self::Value, String> {
        let text = text::value(text);
        Self::parse(text).map_err(|cause| match text::misleading_in_name(text) {
            Some(found) => format!("{} contains {found}: {}", quoted(text), found.advice()),
            None if text.contains("${") || text.contains("{{") => {
                format!(
                    "{} is a template, which zhit does not fill in: write the value",
                    quoted(text)
                )
            }
            None => cause,
        })
    }

    /// What this text means in a stored layout, although `read` rejects it. A layout that zhit once accepted must still
    /// open whole, with the same meaning.
    fn stored(_text: &str) -> Option<Self::Value> {
        None
    }

    /// The value of a key that is left empty.
    fn of_nothing() -> Option<Self::Value> {
        None
    }

    /// Reads a YAML list.
    fn of_list<'de, A: SeqAccess<'de>>(_list: A) -> Result<Self::Value, A::Error> {
        Err(A::Error::invalid_type(Unexpected::Seq, &Self::EXPECTED))
    }

    /// Reads a YAML mapping.
    fn of_keys<'de, A: MapAccess<'de>>(_keys: A) -> Result<Self::Value, A::Error> {
        Err(A::Error::invalid_type(Unexpected::Map, &Self::EXPECTED))
    }
}

/// Runs `read` in a mode that accepts whatever a stored layout may contain ([`Kind::stored`]).
pub(super) fn as_stored<T>(read: impl FnOnce() -> T) -> T {
    IS_STORED.set(true);
    let result = read();
    IS_STORED.set(false);
    result
}

/// Defines serde's visitor methods for booleans and numbers, all with the same body.
macro_rules! visit_scalars {
    ($self:ident, $value:ident => $result:expr) => {
        visit_scalars!($self, $value => $result, visit_bool bool, visit_u64 u64, visit_i64 i64, visit_u128 u128, visit_f64 f64);
    };
    ($self:ident, $value:ident => $result:expr, $($visit:ident $scalar:ty),+) => {
        $(fn $visit<E: serde::de::Error>($self, $value: $scalar) -> Result<Self::Value, E> {
            $result
        })+
    };
}
pub(super) use visit_scalars;

/// Whether to reject only what no stored layout can contain.
pub(super) fn is_stored() -> bool {
    IS_STORED.get()
}

/// Reads the text of a value in a layout.
pub(super) fn read_key<K: Kind>(text: &str) -> Result<K::Value, String> {
    match K::read(text) {
        Err(cause) if is_stored() => K::stored(text).ok_or(cause),
        result => result,
    }
}

/// A value of this kind, for serde.
pub(super) struct Parsed<K: Kind>(pub(super) K::Value);

impl<'de, K: Kind> Deserialize<'de> for Parsed<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let reader = Reader::<K>(PhantomData);
        let value = if K::IS_LITERAL {
            deserializer.deserialize_str(reader)
        } else {
            deserializer.deserialize_any(reader)
        };
        value.map(Self)
    }
}

struct Reader<K>(PhantomData<K>);

impl<'de, K: Kind> Visitor<'de> for Reader<K> {
    type Value = K::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(K::EXPECTED)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<K::Value, E> {
        read_key::<K>(text).map_err(E::custom)
    }

    visit_scalars!(self, value => self.visit_str(&value.to_string()));

    fn visit_unit<E: de::Error>(self) -> Result<K::Value, E> {
        K::of_nothing().ok_or_else(|| E::invalid_type(Unexpected::Unit, &self))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<K::Value, A::Error> {
        K::of_list(list)
    }

    fn visit_map<A: MapAccess<'de>>(self, keys: A) -> Result<K::Value, A::Error> {
        K::of_keys(keys)
    }
}

/// Reads a required key, for serde.
pub(super) fn value<'de, K: Kind, D: Deserializer<'de>>(deserializer: D) -> Result<K::Value, D::Error> {
    Parsed::<K>::deserialize(deserializer).map(|value| value.0)
}

/// Reads an optional key, for serde.
pub(super) fn optional<'de, K: Kind, D: Deserializer<'de>>(deserializer: D) -> Result<Option<K::Value>, D::Error> {
    Option::<Parsed<K>>::deserialize(deserializer).map(|value| value.map(|value| value.0))
}
