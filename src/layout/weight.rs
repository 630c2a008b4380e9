//! Measures the memory that a layout's values need once its aliases are expanded, without keeping any of them.
//!
//! This goes through `serde_yaml` rather than the parser's events, because the limit must cover exactly what the reader
//! would expand, even where it misreads a repeated anchor.

use std::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IgnoredAny, MapAccess, SeqAccess, VariantAccess as _, Visitor,
};

use super::LAYOUT_BYTES_MAX;
use super::error::Source;
use super::extensions::WithoutExtensions;
use super::kind::visit_scalars;

/// The memory limit for the values of a file. A file without aliases always needs less.
const VALUES_BYTES_MAX: usize = 32 * LAYOUT_BYTES_MAX;

/// The memory that a value needs in addition to its text.
const VALUE_BYTES: usize = 60;

/// Refuses a text whose values exceed the limit, or are nested too deeply to measure.
pub(super) fn check(source: Source<'_>) -> Result<(), String> {
    let mut bytes_left = VALUES_BYTES_MAX;
    let weighed = serde_yaml::Deserializer::from_str(source.text)
        .try_for_each(|document| document.deserialize_option(WeighDocument(&mut bytes_left)));
    match weighed {
        Err(_) if bytes_left == 0 => {
            let cause = "the aliases expand to more than 32 MiB, the limit for a layout: use fewer of them";
            Err(source.error(None, cause))
        }
        Err(error) if error.to_string().contains("limit exceeded") => Err(source.yaml_error(&error)),
        // Reading the layout stops at any other error too, so it never expands a value that was not measured.
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Visits the same values as the reader, which skips empty documents and `x-` keys without expanding their aliases.
struct WeighDocument<'a>(&'a mut usize);

impl<'de> Visitor<'de> for WeighDocument<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("keys")
    }

    fn visit_none<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        Weigh(self.0).visit_map(WithoutExtensions(map))
    }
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
        deserializer.deserialize_any(Weigh(&mut *self.0)).or_else(|error| {
            // The reader may accept a scalar that contradicts its tag, as in `!!int one`. The error quotes its text.
            let text = error.to_string();
            if text.contains("invalid value: string") {
                self.spend(text.len())
            } else {
                Err(error)
            }
        })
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
    visit_scalars!(self, _value => self.spend(0), visit_i128 i128);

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

#[cfg(test)]
mod tests {
    use crate::layout::parse_all;

    #[test]
    fn nothing_earlier_in_the_file_switches_off_the_limit() {
        let levels = (1..7).map(|n| format!("x-{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 9].join(",")));
        let nested = format!("x-0: &a0 [x]\n{}", levels.collect::<String>());
        let hosts: Vec<_> = (0..40).map(|n| format!("h{n}: {{tags: [*long]}}")).collect();
        let large = format!(
            "x-long: &long {}\nhosts: {{{}}}\n",
            "a".repeat(1 << 20),
            hosts.join(",")
        );
        for earlier in [
            format!("{nested}---\ncluster: b\n"),
            nested.clone(),
            "x-loop: &loop [*loop]\n".to_owned(),
            "---\n---\ncluster: b\n".to_owned(),
            "pools: {p: {handler: [echo, -99999999999999999999, !!int one]}}\n".to_owned(),
        ] {
            let error = parse_all("l", &format!("cluster: a\n{earlier}{large}"))
                .err()
                .unwrap_or_default();
            assert!(error.contains("more than 32 MiB"), "{earlier}: {error}");
        }
        assert!(parse_all("l", &format!("cluster: a\n{nested}")).is_ok());
    }
}
