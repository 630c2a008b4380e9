//! Skips the top-level keys that begin with `x-`. As in Compose files, they hold anchors for the rest of the layout.

use std::fmt;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};

use super::Layout;

/// A layout that may contain `x-` keys.
pub(super) struct Document(pub(super) Layout);

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(DocumentVisitor)
    }
}

struct DocumentVisitor;

impl<'de> Visitor<'de> for DocumentVisitor {
    type Value = Document;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("keys, with at least cluster: NAME")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Document, A::Error> {
        Layout::deserialize(MapAccessDeserializer::new(WithoutExtensions(map))).map(Document)
    }
}

/// A mapping without its `x-` keys.
pub(super) struct WithoutExtensions<A>(pub(super) A);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WithoutExtensions<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, mut seed: S) -> Result<Option<S::Value>, A::Error> {
        loop {
            match self.0.next_key_seed(KeyFilter(seed))? {
                None => return Ok(None),
                Some(Filtered::Key(key)) => return Ok(Some(key)),
                Some(Filtered::Extension(unused)) => {
                    self.0.next_value::<IgnoredAny>()?;
                    seed = unused;
                }
            }
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}

/// Passes an ordinary key to a seed while the parser is still at that key, so that an error has the right line and
/// column.
struct KeyFilter<S>(S);

enum Filtered<K, S> {
    Key(K),
    /// The seed is still unused, and can read the next key.
    Extension(S),
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for KeyFilter<S> {
    type Value = Filtered<S::Value, S>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl<'de, S: DeserializeSeed<'de>> Visitor<'de> for KeyFilter<S> {
    type Value = Filtered<S::Value, S>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("field identifier")
    }

    fn visit_str<E: de::Error>(self, key: &str) -> Result<Self::Value, E> {
        if key.starts_with("x-") {
            return Ok(Filtered::Extension(self.0));
        }
        self.0.deserialize(StrDeserializer::new(key)).map(Filtered::Key)
    }
}
