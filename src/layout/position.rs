//! Finds the position of a value in a layout's text, and the memory that the layout's aliases need.
//!
//! `serde_yaml` reports positions only in errors, so these functions parse the text again and deliberately fail at the value.

use std::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, IgnoredAny, MapAccess, SeqAccess, VariantAccess as _,
    Visitor,
};

use super::kind::visit_scalars;

/// The line and column, from 1, of the value under these keys in one document of the text, or `None` if there is no such document. If the
/// last keys are missing because the entry inherits them through a merge key, returns the entry's position.
pub(super) fn of_value(text: &str, document: usize, keys: &[String]) -> Option<(usize, usize)> {
    let document = serde_yaml::Deserializer::from_str(text).nth(document)?;
    let error = Seek(keys).deserialize(document).err()?;
    error.location().map(|place| (place.line(), place.column()))
}

/// A visitor that deliberately fails when it reaches the value under these keys.
struct Seek<'a>(&'a [String]);

impl<'de> DeserializeSeed<'de> for Seek<'_> {
    type Value = ();
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

// Scalars have no keys, so any scalar is the value we want. Serde's default methods for them already fail.
impl<'de> Visitor<'de> for Seek<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("keys")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        if let Some((key, rest)) = self.0.split_first() {
            while let Some(found) = map.next_key::<String>()? {
                if found == *key {
                    map.next_value_seed(Seek(rest))?;
                }
                map.next_value::<IgnoredAny>()?;
            }
        }
        Err(A::Error::custom("found"))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if let Some((index, rest)) = self.0.split_first() {
            for _ in 0..index.parse().unwrap_or(0) {
                list.next_element::<IgnoredAny>()?;
            }
            list.next_element_seed(Seek(rest))?;
        }
        Err(A::Error::custom("found"))
    }
}

/// The memory that a value needs in addition to its text.
const VALUE_BYTES: usize = 60;

/// Whether the values in a text need more than `bytes_max` once all aliases are expanded. Stops at the limit, and keeps nothing in memory.
pub(super) fn needs_more_than(text: &str, bytes_max: usize) -> bool {
    let mut bytes_left = bytes_max;
    // The first error ends the loop, because the parser would repeat it forever. It appears again when the layout is read.
    let _ =
        serde_yaml::Deserializer::from_str(text).try_for_each(|document| Weigh(&mut bytes_left).deserialize(document));
    bytes_left == 0
}

/// A visitor that subtracts each value's memory from the remaining budget.
struct Weigh<'a>(&'a mut usize);

impl Weigh<'_> {
    fn spend<E: serde::de::Error>(self, bytes: usize) -> Result<(), E> {
        *self.0 = self.0.saturating_sub(VALUE_BYTES + bytes);
        if *self.0 == 0 {
            Err(E::custom("too large"))
        } else {
            Ok(())
        }
    }
}

impl<'de> DeserializeSeed<'de> for Weigh<'_> {
    type Value = ();
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Weigh<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<(), E> {
        self.spend(text.len())
    }

    visit_scalars!(self, _value => self.spend(0));

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        self.spend(0)
    }

    /// A value with a tag.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        let (IgnoredAny, value) = tagged.variant()?;
        value.newtype_variant_seed(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(Weigh(&mut *self.0))?.is_some() {}
        self.spend(0)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while map.next_key_seed(Weigh(&mut *self.0))?.is_some() {
            map.next_value_seed(Weigh(&mut *self.0))?;
        }
        self.spend(0)
    }
}
