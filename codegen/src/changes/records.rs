//! Compares two records by their fields. Their names don't travel, except in Python's markers.

use std::collections::HashSet;

use super::report::{quoted, shown};
use super::values::{Direction, Pair};
use super::{Comparison, Names};
use crate::{Field, Record, Server};

fn field_names(record: &Record) -> impl Iterator<Item = &String> {
    record.fields.iter().map(|field| &field.name)
}

fn is_required(field: &Field) -> bool {
    !field
        .accepted
        .as_ref()
        .map_or(field.is_optional, |accepted| accepted.is_optional)
}

impl<'a> Comparison<'a> {
    pub(super) fn record(&mut self, pair: &Pair<'a>, old: usize, new: usize) {
        let (old, new) = (&self.old.records[old], &self.new.records[new]);
        let classes = [old, new]
            .into_iter()
            .filter_map(|one| Some(&one.marker.as_ref()?.class));
        if !self
            .report
            .spend_on(field_names(old).chain(field_names(new)).chain(classes))
        {
            return;
        }
        let (subject, usage) = (shown(&old.name), pair.usage());
        let is_argument = pair.direction == Direction::Argument;
        let goes_to_c = is_argument && self.new.server == Server::C;
        if old.marker != new.marker && !goes_to_c {
            let form = |record: &Record| match &record.marker {
                Some(marker) => format!("the {} {}", marker.kind, shown(&marker.class)),
                None => "a dict".to_owned(),
            };
            self.report.add(
                &subject,
                format!("the record {usage} changed from {} to {}", form(old), form(new)),
            );
        }
        let successors = Names::new(new.fields.iter(), |field| &field.name, goes_to_c);
        let mut kept = HashSet::new();
        for old in &old.fields {
            let name = || format!("the field {} {usage}", quoted(&old.name));
            // Two old fields cannot share a successor.
            let Some(new) = successors.get(&old.name).filter(|new| kept.insert(&new.name)) else {
                self.report.add(&subject, format!("{} is gone", name()));
                continue;
            };
            let [(old, was_optional), (new, is_optional)] = [old, new].map(|one| match pair.direction {
                Direction::Argument => self.as_argument(&one.kind, one.is_optional, one.accepted.as_ref()),
                Direction::Result => (&one.kind, false),
            });
            if was_optional && !is_optional {
                self.report.add(&subject, format!("{} is now required", name()));
            }
            self.value(&subject, pair.direction, &pair.method, &name, old, new);
        }
        if is_argument {
            let why = match &new.marker {
                Some(marker) => format!("is required, like every field of a {}", marker.kind),
                None => "has no default".to_owned(),
            };
            for added in new
                .fields
                .iter()
                .filter(|one| is_required(one) && !kept.contains(&one.name))
            {
                self.report
                    .add(&subject, format!("the new field {} {usage} {why}", quoted(&added.name)));
            }
            let typed = |record: &'a Record| record.fields.iter().map(|one| (&one.name, &one.kind));
            self.tied_lengths(&subject, typed(old), typed(new));
        }
    }

    /// Callers pass a record back with all the fields that it arrived with, and C refuses those that it doesn't know.
    /// This matters if a release splits a record into one for results and one for arguments.
    pub(super) fn round_trips(&mut self) {
        if self.new.server != Server::C {
            return;
        }
        let arguments = self.values.records(Direction::Argument);
        for (old, returned) in self.values.records(Direction::Result) {
            let own = &arguments[arguments.partition_point(|pair| pair.0 < old)..];
            for (_, taken) in own
                .iter()
                .take_while(|pair| pair.0 == old)
                .filter(|pair| pair.1 != returned)
            {
                let (old, returned, taken) = (
                    &self.old.records[old],
                    &self.new.records[returned],
                    &self.new.records[*taken],
                );
                if !self.report.spend(1)
                    || !self
                        .report
                        .spend_on([old, returned, taken].into_iter().flat_map(field_names))
                {
                    return;
                }
                let known = Names::new(old.fields.iter().chain(&taken.fields), |field| &field.name, true);
                for Field { name, .. } in returned.fields.iter().filter(|one| known.get(&one.name).is_none()) {
                    let (name, taken) = (quoted(name), shown(&taken.name));
                    let change = format!("a result cannot be passed back, because {taken} lacks its new field {name}");
                    self.report.add(&shown(&old.name), change);
                }
            }
        }
    }
}
