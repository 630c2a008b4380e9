//! Reads settings from the keys of a pool, its handler or its listener.
//!
//! Serde's `flatten` would lose the line and column of an error, so the owner of a mapping loops over its keys with a
//! [`KeyReader`], and passes the settings among them to [`SettingKeys`].

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};

use super::field::{Field, Shape};
use super::{Key, Setting, Settings};
use crate::layout::kind::visit_scalars;

/// The names of a mapping's `own` keys, followed by those of the settings that are allowed in this `place`.
pub(in crate::layout) fn key_names(own: &[&'static str], place: Key) -> Vec<&'static str> {
    let fits = |key| key == place || (key == Key::PoolOrServer && place != Key::Listen);
    let settings = Setting::all().filter(|setting| fits(setting.key));
    let mut names = own.to_vec();
    names.extend(settings.map(|setting| setting.name));
    names
}

/// Reads the keys of a mapping, and rejects unknown and repeated ones.
pub(in crate::layout) struct KeyReader {
    known: &'static [&'static str],
    seen: Vec<&'static str>,
}

impl KeyReader {
    pub(in crate::layout) const fn new(known: &'static [&'static str]) -> Self {
        Self {
            known,
            seen: Vec::new(),
        }
    }

    /// The next key. The caller must then read its value.
    pub(in crate::layout) fn next<'de, A: MapAccess<'de>>(
        &mut self,
        map: &mut A,
    ) -> Result<Option<&'static str>, A::Error> {
        let Some(name) = map.next_key_seed(KnownKey(self.known))? else {
            return Ok(None);
        };
        if self.seen.contains(&name) {
            return Err(A::Error::duplicate_field(name));
        }
        self.seen.push(name);
        Ok(Some(name))
    }
}

/// The settings in one mapping.
#[derive(Default)]
pub(in crate::layout) struct SettingKeys {
    pub(in crate::layout) values: Settings,
    /// The keys that have a value, even if it is false or an empty list.
    written: Vec<&'static str>,
}

impl SettingKeys {
    /// Reads the value of the setting with this name.
    pub(in crate::layout) fn read<'de, A: MapAccess<'de>>(&mut self, name: &str, map: &mut A) -> Result<(), A::Error> {
        let Some(setting) = Setting::all().find(|setting| setting.name == name) else {
            return Err(A::Error::unknown_field(name, &[]));
        };
        let target = Target {
            field: &*setting.field,
            settings: &mut self.values,
        };
        let has_value = map.next_value_seed(OptionalValue(target))?;
        if has_value {
            self.written.push(setting.name);
        }
        Ok(())
    }

    /// Copies any missing keys from the target of a merge key (`<<`).
    pub(in crate::layout) fn inherit(&mut self, base: &Self) {
        for setting in Setting::all() {
            if base.has(setting.name) && !self.has(setting.name) {
                setting.field.copy(&base.values, &mut self.values);
                self.written.push(setting.name);
            }
        }
    }

    pub(in crate::layout) fn has(&self, name: &str) -> bool {
        self.written.contains(&name)
    }

    pub(in crate::layout) const fn is_empty(&self) -> bool {
        self.written.is_empty()
    }
}

/// Reads one of these names.
struct KnownKey(&'static [&'static str]);

impl<'de> DeserializeSeed<'de> for KnownKey {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<&'static str, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for KnownKey {
    type Value = &'static str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("field identifier")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<&'static str, E> {
        let found = self.0.iter().copied().find(|name| *name == text);
        found.ok_or_else(|| E::unknown_field(text, self.0))
    }
}

/// Reads a single value into a field.
struct Target<'a> {
    field: &'a dyn Field,
    settings: &'a mut Settings,
}

impl<'de> DeserializeSeed<'de> for Target<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.field.is_literal() {
            deserializer.deserialize_str(self)
        } else {
            deserializer.deserialize_any(self)
        }
    }
}

impl Visitor<'_> for Target<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.field.expected())
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.field.read_key(self.settings, text).map_err(E::custom)
    }

    visit_scalars!(self, value => self.visit_str(&value.to_string()));
}

/// Reads a key's value, and returns false if the key was left empty.
struct OptionalValue<'a>(Target<'a>);

impl<'de> DeserializeSeed<'de> for OptionalValue<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for OptionalValue<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_none<E: de::Error>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        match self.0.field.shape() {
            Shape::List(_) => deserializer.deserialize_seq(ListOfValues(self.0))?,
            Shape::Switch | Shape::Value(_) => self.0.deserialize(deserializer)?,
        }
        Ok(true)
    }
}

/// Reads each value of a list into a field.
struct ListOfValues<'a>(Target<'a>);

impl<'de> Visitor<'de> for ListOfValues<'_> {
    type Value = ();

    // `error.rs` recognises serde's own wording.
    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let Target { field, settings } = self.0;
        while list.next_element_seed(Target { field, settings })?.is_some() {}
        Ok(())
    }
}
