//! Finds the positions of values in a layout's text, any number of them in one pass.
//!
//! `serde_yaml` reports positions only in errors, and only one error leaves the parser where it was, so that it can
//! continue: the one for too deep a recursion. [`Locate`] provokes it in front of each value that is wanted.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{
    Deserialize as _, DeserializeSeed, Deserializer, EnumAccess, IgnoredAny, MapAccess, SeqAccess, VariantAccess as _,
    Visitor,
};
use zhit_core::text::TextPosition;

use super::kind::visit_scalars;

/// Parses the end of a `serde_yaml` error, such as `3 column 21`.
pub(super) fn parse_position(text: &str) -> Option<TextPosition> {
    let (line, column) = text.split_once(" column ")?;
    Some(TextPosition {
        line: line.parse().ok()?,
        column: column.parse().ok()?,
    })
}

/// What a [`Step`] returns.
type Found = Option<TextPosition>;

/// The position of the value under each path of keys. If a path's last keys are missing because the entry inherits them
/// through a merge key, its position is the entry's.
pub(super) fn of_values(document: serde_yaml::Deserializer<'_>, paths: &[&[String]]) -> Vec<Option<TextPosition>> {
    let mut root = Wanted::default();
    for path in paths {
        path.iter()
            .fold(&mut root, |wanted, key| wanted.children.entry(key).or_default());
    }
    // The document has been read before, so this cannot fail.
    let _ = document.deserialize_any(&mut root);
    paths.iter().map(|path| root.position_of(path)).collect()
}

/// A value on one of the paths.
#[derive(Default)]
struct Wanted<'k> {
    position: Option<TextPosition>,
    /// By key, or by index in a list.
    children: BTreeMap<&'k str, Self>,
}

impl<'k> Wanted<'k> {
    fn position_of(&self, path: &[String]) -> Option<TextPosition> {
        let inner = path
            .split_first()
            .and_then(|(key, rest)| self.children.get(key.as_str())?.position_of(rest));
        inner.or(self.position)
    }

    /// Passes the parser's next value, which has this key. `run` applies a step to that value, and returns `None` if a
    /// list has ended.
    fn pass<E>(
        &mut self,
        key: &str,
        mut run: impl FnMut(Step<'_, 'k>) -> Result<Option<Found>, E>,
    ) -> Result<Option<()>, E> {
        let Some(child) = self.children.get_mut(key) else {
            return Ok(run(Step::Skip)?.map(drop));
        };
        let Some(position) = run(Step::Locate)? else {
            return Ok(None);
        };
        child.position = position;
        if !child.children.is_empty() {
            return Ok(run(Step::Enter(child))?.map(drop));
        }
        let target = run(Step::LocateTarget)?.flatten();
        if target == position {
            run(Step::Skip)?;
        }
        child.position = target.or(position);
        Ok(Some(()))
    }
}

impl<'de> Visitor<'de> for &mut Wanted<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    visit_scalars!(self, _value => Ok(()));
    visit_scalars!(self, _value => Ok(()), visit_str &str, visit_i128 i128);

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    /// A value with a tag.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        let (IgnoredAny, value) = tagged.variant()?;
        value.newtype_variant_seed(Step::Enter(self)).map(drop)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            self.pass(&key, |step| map.next_value_seed(step).map(Some))?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let mut index = 0_usize;
        while self
            .pass(&index.to_string(), |step| list.next_element_seed(step))?
            .is_some()
        {
            index += 1;
        }
        Ok(())
    }
}

/// What to do with the parser's next value.
enum Step<'a, 'k> {
    /// Return its position, and stay in front of it.
    Locate,
    /// Like `Locate`, but pass an alias and return the position of its anchor. Pass a null too, and return `None`.
    LocateTarget,
    /// Pass it, and locate its children.
    Enter(&'a mut Wanted<'k>),
    /// Pass it.
    Skip,
}

impl<'de> DeserializeSeed<'de> for Step<'_, '_> {
    type Value = Found;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        match self {
            Self::Locate => Locate.visit_some(deserializer),
            Self::LocateTarget => deserializer.deserialize_option(Locate),
            Self::Enter(wanted) => deserializer.deserialize_any(wanted).map(|()| None),
            Self::Skip => IgnoredAny::deserialize(deserializer).map(|_| None),
        }
    }
}

/// Asks for one newtype inside another until the parser refuses, and returns the position from that error.
struct Locate;

impl<'de> Visitor<'de> for Locate {
    type Value = Found;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_none<E: serde::de::Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        let refusal = self.visit_newtype_struct(deserializer).err();
        Ok(refusal.and_then(|error| {
            let text = error.to_string();
            let (_, position) = text.rsplit_once(" at line ")?;
            parse_position(position)
        }))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_newtype_struct("", self)
    }
}
