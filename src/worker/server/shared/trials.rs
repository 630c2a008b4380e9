//! Compares the interfaces of two releases, and tells the operator how to move a trial on.

use std::fmt::Write as _;
use std::sync::Arc;

use zhit_codegen::{Description, breaking_changes};
use zhit_core::fleet::{Comparison, Difference, Fleet, Interface, ServerId};
use zhit_core::protocol::limits::NOTE_BYTES_MAX;
use zhit_core::protocol::message::InterfaceCheck;
use zhit_core::text::human::count;
use zhit_core::text::one_line;

use super::servers::Servers;
use super::state::{LogLine, State};
use super::task::Task;
use crate::os::signals;
use crate::term::shell;

/// How many bytes of changes a trouble lists, and how many `zhit reload` prints. The log has all of them.
const TROUBLE_BYTES_MAX: usize = 400;
const RELOAD_BYTES_MAX: usize = NOTE_BYTES_MAX * 3 / 4;

/// The longest explanation of why a list cannot be read. It may quote the list.
const REASON_BYTES_MAX: usize = 300;

impl Servers {
    /// Lets the release that was just [set](Self::set) break its callers.
    pub fn allow_breaking(&self) {
        self.update(|state| state.change_fleet(|fleet, _, _| fleet.allow_breaking()));
    }

    /// See [`Fleet::interface_check`].
    pub fn interface_check(&self) -> InterfaceCheck {
        self.read(|state| state.fleet().interface_check())
    }

    /// Runs a comparison on its own thread, because long lists would delay the control thread's heartbeats.
    pub(crate) fn compare(self: &Arc<Self>, comparison: &Comparison) {
        let (servers, own) = (Arc::clone(self), comparison.clone());
        let thread = signals::spawn("compare", move || {
            let difference = own.run(changes_between);
            servers.update(|state| state.on_compared(&own, &difference));
        });
        if let Err(error) = thread {
            // Without a thread, a late heartbeat is better than an unchecked release.
            tracing::debug!("cannot start a thread for the comparison: {error}");
            let difference = comparison.run(changes_between);
            self.update(|state| state.on_compared(comparison, &difference));
        }
    }
}

fn changes_between(old: &[u8], new: &[u8]) -> Result<Vec<String>, String> {
    let read = |list, age: &str| {
        let types = serde_json::from_slice(list).map_err(|error| format!("it is not JSON: {error}"));
        types.and_then(|types| Description::parse(&types)).map_err(|why| {
            let why = one_line(&why[..why.floor_char_boundary(REASON_BYTES_MAX)]);
            format!("the {age} server's list is invalid: {why}")
        })
    };
    let changes = breaking_changes(&read(old, "old")?, &read(new, "new")?);
    Ok(changes.iter().map(ToString::to_string).collect())
}

/// Joins as many changes as fit into `bytes_max`, but at least one, and counts the others.
fn list(changes: &[String], separator: &str, bytes_max: usize) -> String {
    let mut text = String::new();
    for (index, change) in changes.iter().enumerate() {
        let separator = if index == 0 { "" } else { separator };
        if index > 0 && text.len() + separator.len() + change.len() > bytes_max {
            let others = count((changes.len() - index) as u64, "more change");
            return format!("{text}{separator}see the worker's log for {others}");
        }
        text.extend([separator, change]);
    }
    text
}

impl State {
    /// Whether this server must hand over its list. A worker that watches files has no trials, and so needs none.
    pub(super) fn needs_interface(&self, id: ServerId) -> bool {
        let watches_files = self.context.foreground.as_ref().is_some_and(|one| one.files.is_some());
        !watches_files && self.fleet().needs_interface(id)
    }

    pub(super) fn on_listed(&mut self, id: ServerId, list: Option<Interface>) {
        let comparison = self.change_fleet(|fleet, now, actions| fleet.on_listed(now, id, list, actions));
        self.tasks().extend(comparison.map(Task::Compare));
    }

    fn on_compared(&mut self, comparison: &Comparison, difference: &Difference) {
        if !self.change_fleet(|fleet, now, actions| fleet.on_compared(now, comparison, difference, actions)) {
            return;
        }
        // The broker must learn that the reload is no longer pending.
        self.wake();
        match difference {
            Difference::Harmless => {}
            Difference::Breaking(changes) => {
                let is_admitted = self.fleet().breaking_changes().is_empty();
                let kind = if is_admitted { "admitted" } else { "breaking" };
                for change in changes {
                    self.log(LogLine::Foreground(format!("{kind} change: {change}")));
                }
            }
            Difference::Unknown(why) => self.log(LogLine::Warning(format!("cannot compare the interfaces: {why}"))),
        }
    }

    /// What is wrong with the latest version and what to do about it, on one line.
    pub(super) fn version_trouble(&self) -> Option<String> {
        let mut text = self.fleet().trouble()?;
        if let changes @ [_, ..] = self.fleet().breaking_changes() {
            let _ = write!(text, "; what breaks: {}", list(changes, "; ", TROUBLE_BYTES_MAX));
        }
        Some(self.with_next_step(text))
    }

    /// The same for `zhit reload`, which prints each change on its own line.
    pub(super) fn version_report(&self) -> Option<String> {
        let text = self.with_next_step(self.fleet().trouble()?);
        Some(match self.fleet().breaking_changes() {
            [] => text,
            changes => format!("{text}\n{}", list(changes, "\n", RELOAD_BYTES_MAX)),
        })
    }

    fn with_next_step(&self, trouble: String) -> String {
        let (fleet, zhit): (&Fleet, _) = (self.fleet(), shell::zhit());
        let (host, pool) = (shell::quote(&self.context.host), shell::quote(&self.context.pool));
        if !fleet.breaking_changes().is_empty() {
            let verb = if fleet.is_refused_for_interface() {
                "to admit it,"
            } else {
                "roll back, or"
            };
            return format!("{trouble}; {verb} run {zhit} reload {host} --pool {pool} --allow-breaking");
        }
        match fleet.awaited_method() {
            Some(method) if !self.context.has_keeper() => {
                let client = format!("{zhit} client --on {host} --pool {pool}");
                // A method of a handle, such as `Doc.render`, needs an earlier call in the same Hit.
                if method.contains('.') {
                    format!("{trouble}; to test it, call it in a script under {client} --hold -- SCRIPT")
                } else {
                    // `next(rows)` names a generator, which any method may have returned.
                    let method = shell::quote(if method.contains('(') { "METHOD" } else { method });
                    format!("{trouble}; to test it, run {client} --call {method} ARGUMENTS")
                }
            }
            _ => trouble,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_cut_between_changes_and_counts_the_rest() {
        let changes = ["aaaa", "bb", "cc", "dd"].map(str::to_owned);
        assert_eq!(list(&changes, "; ", 100), "aaaa; bb; cc; dd");
        assert_eq!(
            list(&changes, "; ", 8),
            "aaaa; bb; see the worker's log for 2 more changes"
        );
        assert_eq!(
            list(&changes[..2], "\n", 1),
            "aaaa\nsee the worker's log for 1 more change"
        );
    }

    #[test]
    fn an_invalid_list_gives_a_short_and_harmless_reason() {
        let valid = br#"{"language":"c","methods":[]}"#;
        let hostile = format!(r#"{{"language":"c","methods":"{}"}}"#, r"\u001b[2J".repeat(10_000));
        for invalid in [hostile.as_bytes(), b"\xff", "[".repeat(100_000).as_bytes()] {
            let why = changes_between(valid, invalid).unwrap_err();
            assert!(why.starts_with("the new server's list is invalid: "), "{why}");
            assert!(why.len() < 2000 && !why.contains(char::is_control), "{why}");
        }
    }
}
