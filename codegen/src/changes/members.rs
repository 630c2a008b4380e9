//! Compares two enums. A member travels by name, and flags also by number.

use super::report::{quoted, shown};
use super::values::{Direction, Pair};
use super::{Comparison, Names};
use crate::{Enum, Member, Server};

impl<'a> Comparison<'a> {
    pub(super) fn members(&mut self, pair: &Pair<'a>, old: usize, new: usize) {
        let (old, new) = (&self.old.enums[old], &self.new.enums[new]);
        let names = old.members.iter().chain(&new.members).map(|one| &one.name);
        if !self.report.spend_on(names.chain(&old.class).chain(&new.class)) {
            return;
        }
        let (subject, usage) = (shown(&old.name), pair.usage());
        let is_argument = pair.direction == Direction::Argument;
        let goes_to_c = is_argument && self.new.server == Server::C;
        // Flags take a single member, too.
        let changes_kind = old.is_flags != new.is_flags && !(is_argument && new.is_flags);
        if changes_kind || (old.class != new.class && !goes_to_c) {
            self.report.add(
                &subject,
                format!("the type {usage} changed from {} to {}", form(old), form(new)),
            );
            return;
        }
        let successors = Names::new(new.members.iter(), |member| &member.name, goes_to_c);
        for member in &old.members {
            let name = || format!("the member {} {usage}", quoted(&member.name));
            match successors.get(&member.name).map(|new| member.number.zip(new.number)) {
                None if is_argument => self.report.add(&subject, format!("{} is gone", name())),
                Some(Some((from, to))) if old.is_flags && from != to && !has_grown(from, to) => {
                    self.report
                        .add(&subject, format!("{} was renumbered from {from} to {to}", name()));
                }
                _ => {}
            }
        }
        if !is_argument {
            for added in unknown_results(old, new, self.new.server) {
                self.report
                    .add(&subject, format!("the member {} {usage} is new", quoted(&added.name)));
            }
        }
    }
}

fn form(listed: &Enum) -> String {
    let kind = if listed.is_flags { "the flags" } else { "the enum" };
    format!("{kind} {}", shown(listed.class.as_ref().unwrap_or(&listed.name)))
}

/// Whether a combination such as `ALL` has gained bits, which all libraries tolerate.
const fn has_grown(old: i64, new: i64) -> bool {
    old.count_ones() > 1 && old & !new == 0
}

/// Returns the members that the new server may name in a result, and that old callers don't know. Neither side uses
/// aliases, and C names a combination of flags only if single ones don't cover it.
fn unknown_results<'a>(old: &Enum, new: &'a Enum, server: Server) -> Vec<&'a Member> {
    let known = Names::new(old.constants(), |member| &member.name, false);
    let bits = |member: &Member| member.number.unwrap_or(-1);
    let singles = new.constants().map(bits).filter(|bits| bits.count_ones() == 1);
    let covered = singles.fold(0, |all, bit| all | bit);
    let is_never_named =
        |bits: i64| new.is_flags && server == Server::C && bits.count_ones() != 1 && bits & !covered == 0;
    let unknown = new.constants().filter(|member| known.get(&member.name).is_none());
    unknown.filter(|member| !is_never_named(bits(member))).collect()
}
