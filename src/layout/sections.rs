//! Finds the sections of a layout in which a key is valid, for the error about a key in the wrong place.

use serde::de::{self, DeserializeOwned, Deserializer, Visitor};
use serde::forward_to_deserialize_any;

use super::{ClientDefaults, Layout, TimingDefaults, entries, handler, listen, pools};

/// Says where this key belongs, or `None` if it is valid nowhere. `known` lists the keys of the section that has it.
pub(super) fn place_of(key: &str, known: &[&str]) -> Option<String> {
    let sections: [(&str, &[&str]); 9] = [
        ("", keys_of::<Layout>()),
        ("pools.NAME", &pools::KEYS),
        ("pools.NAME.handler", &handler::KEYS),
        ("pools.NAME.listen", &listen::KEYS),
        ("pools.NAME.limits", keys_of::<pools::Limits>()),
        ("hosts.NAME", keys_of::<entries::HostKeys>()),
        ("access.NAME", keys_of::<entries::GuestKeys>()),
        ("client", keys_of::<ClientDefaults>()),
        ("timing", keys_of::<TimingDefaults>()),
    ];
    let paths = sections.into_iter().filter(|(_, keys)| keys.contains(&key));
    let paths: Vec<&str> = paths.map(|(path, _)| path).collect();
    let mut names = paths.iter().filter_map(|path| path.strip_prefix("pools.NAME."));
    if let Some(name) = names.find(|name| known.contains(name)) {
        return Some(format!("under \"{name}\"; write {name}: {{{key}: VALUE}}"));
    }
    let describe = |path: &&str| match *path {
        "" => "at the top level".to_owned(),
        path => format!("under {path}"),
    };
    (!paths.is_empty()).then(|| paths.iter().map(describe).collect::<Vec<_>>().join(" or "))
}

/// The keys of a struct that derives `Deserialize`, which passes them to its deserializer.
fn keys_of<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut keys = &[][..];
    let _ = T::deserialize(KeyProbe(&mut keys));
    keys
}

/// A deserializer that records the keys that it is asked for, and then fails.
struct KeyProbe<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for KeyProbe<'_> {
    type Error = de::value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("a probe has no values"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = keys;
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_of_each_section_is_found() {
        for (key, place) in [
            ("insecure", "at the top level or under pools.NAME.listen"),
            ("slots", "under pools.NAME"),
            ("builtin", "under pools.NAME.handler"),
            ("frame_max", "under pools.NAME.limits"),
            ("key", "under hosts.NAME or under access.NAME"),
            ("pool", "under client"),
            ("liveness", "under timing"),
        ] {
            assert_eq!(place_of(key, &[]).as_deref(), Some(place));
        }
        assert_eq!(place_of("colour", &[]), None);
    }
}
