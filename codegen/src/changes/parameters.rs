//! Compares the parameters of a method.

use std::collections::{HashMap, HashSet};

use super::Comparison;
use super::report::quoted;
use super::values::Direction;
use crate::{Length, Method, Parameter, Passing, Type};

/// A method's parameters, as callers address them.
struct Places<'a> {
    positions: Vec<&'a Parameter>,
    /// With each one's position, unless it has none.
    names: HashMap<&'a str, (Option<usize>, &'a Parameter)>,
}

impl<'a> Places<'a> {
    fn of(method: &'a Method) -> Self {
        let positions: Vec<_> = method.positions().collect();
        let all = method.parameters.iter().map(|one| (None, one));
        let placed = positions.iter().enumerate().map(|(index, one)| (Some(index), *one));
        let names = all.chain(placed).map(|place| (place.1.name.as_str(), place)).collect();
        Self { positions, names }
    }

    /// Returns the parameter that replaces an old one, if any, and what breaks on the way.
    fn successor(&self, earlier: &Self, old: &Parameter) -> (Option<&'a Parameter>, Option<String>) {
        let position = earlier.names.get(old.name.as_str()).and_then(|place| place.0);
        let Some(&(new_position, new)) = self.names.get(old.name.as_str()) else {
            let renamed = position.and_then(|index| self.positions.get(index).copied());
            return match renamed.filter(|new| !earlier.names.contains_key(new.name.as_str())) {
                // No caller can use the name of a positional-only parameter.
                Some(new) if old.passing == Passing::Position => (Some(new), None),
                Some(new) => (Some(new), Some(format!("was renamed to {}", quoted(&new.name)))),
                None => (None, Some("is gone".to_owned())),
            };
        };
        let change = match (position, new_position) {
            (Some(from), Some(to)) if from != to => Some(format!("moved from position {} to {}", from + 1, to + 1)),
            (Some(_), None) => Some("can no longer be passed by position".to_owned()),
            _ if new.passing == Passing::Position && old.passing != Passing::Position => {
                Some("can no longer be passed by name".to_owned())
            }
            _ => None,
        };
        (Some(new), change)
    }
}

impl<'a> Comparison<'a> {
    pub(super) fn parameters(&mut self, subject: &str, old: &'a Method, new: &'a Method) {
        let names = old.parameters.iter().chain(&new.parameters).map(|one| &one.name);
        // A decorator without `functools.wraps` takes every call, and leaves the real parameters undeclared.
        let is_undeclared = new.parameters.is_empty() && new.takes_more && new.takes_more_keywords;
        if is_undeclared || !self.report.spend_on(names) {
            return;
        }
        let (before, after) = (Places::of(old), Places::of(new));
        let mut kept = HashSet::new();
        for old in &old.parameters {
            let name = || format!("the parameter {}", quoted(&old.name));
            let (new, change) = after.successor(&before, old);
            if let Some(change) = change {
                self.report.add(subject, format!("{} {change}", name()));
            }
            let Some(new) = new else { continue };
            kept.insert(&new.name);
            let [(old, was_optional), (new, is_optional)] =
                [old, new].map(|one| self.as_argument(&one.kind, one.is_optional, one.accepted.as_ref()));
            if was_optional && !is_optional {
                self.report.add(subject, format!("{} is now required", name()));
            }
            self.value(subject, Direction::Argument, subject, &name, old, new);
        }
        for added in new
            .parameters
            .iter()
            .filter(|one| !one.is_optional && !kept.contains(&one.name))
        {
            self.report.add(
                subject,
                format!("the new parameter {} has no default", quoted(&added.name)),
            );
        }
        if old.takes_more && !new.takes_more {
            self.report.add(subject, "the method no longer takes *args");
        } else if old.takes_more
            && let Some(added) = after.positions.get(before.positions.len())
        {
            self.report.add(
                subject,
                format!("the parameter {} takes the place of *args", quoted(&added.name)),
            );
        }
        if old.takes_more_keywords && !new.takes_more_keywords {
            self.report.add(subject, "the method no longer takes **kwargs");
        }
        let typed = |method: &'a Method| method.parameters.iter().map(|one| (&one.name, &one.kind));
        self.tied_lengths(subject, typed(old), typed(new));
    }

    /// Reports the parameters or fields whose length a C server newly ties to another one, as in `double[n] x, int n`.
    pub(super) fn tied_lengths(
        &mut self,
        subject: &str,
        old: impl Iterator<Item = (&'a String, &'a Type)>,
        new: impl Iterator<Item = (&'a String, &'a Type)> + Clone,
    ) {
        let length = |kind: &'a Type| match kind.required() {
            Type::List(_, length) if *length != Length::Free => Some(length),
            _ => None,
        };
        let tie = |kind: &'a Type| match length(kind) {
            Some(Length::Tied(label)) => Some(label),
            _ => None,
        };
        let old: HashMap<_, _> = old.collect();
        let labels = old
            .values()
            .copied()
            .chain(new.clone().map(|(_, kind)| kind))
            .filter_map(tie);
        if !self.report.spend_on(labels) {
            return;
        }
        // Each label stands for the integer with that name, or else for the first list that uses it.
        let integers = new.clone().filter(|(_, kind)| kind.required().is_number());
        let mut sources: HashMap<_, _> = integers.map(|(name, _)| (name, name)).collect();
        for (name, label) in new.filter_map(|(name, kind)| Some((name, tie(kind)?))) {
            let source = *sources.entry(label).or_insert(name);
            let Some(before) = old.get(name).filter(|kind| source != name && ***kind != Type::Any) else {
                continue;
            };
            let had_same_length =
                length(before).is_some() && length(before) == old.get(source).and_then(|kind| length(kind));
            if tie(before) != Some(source) && !had_same_length {
                self.report.add(
                    subject,
                    format!("the length of {} must now match {}", quoted(name), quoted(source)),
                );
            }
        }
    }
}
