//! Says which workers did not compare the interfaces of their old and new servers. Pure.

use zhit_core::protocol::message::{InterfaceCheck, Outcome, Pong, Reloaded};

/// The notes about the `processes` of the host that sent `pong`.
pub(super) fn notes(pong: &Pong, processes: &[Reloaded], is_layout_only: bool) -> Vec<String> {
    let note = |process: &Reloaded| {
        let has_servers = || {
            let mut workers = pong.workers.iter();
            workers.any(|worker| worker.worker.to_string() == process.process && !worker.processes.list.is_empty())
        };
        let why = match process.interface {
            _ if matches!(process.outcome, Outcome::Refused | Outcome::Pending) => return None,
            InterfaceCheck::NoOldList => "the old server has not listed its methods",
            InterfaceCheck::NoNewList => "the new server has not listed its methods",
            InterfaceCheck::Unreadable => "a list of methods is invalid; see the worker's log",
            // Needed by: 0.18.0, which has workers that do not compare, and brokers that drop a newer worker's result.
            InterfaceCheck::Unreported if !is_layout_only && has_servers() => {
                "it runs zhit 0.18.0, or its broker does and hides the result"
            }
            InterfaceCheck::Unreported | InterfaceCheck::Passed | InterfaceCheck::Breaks => return None,
        };
        Some(format!(
            "{}/{} did not compare the interfaces: {why}",
            pong.host, process.process
        ))
    };
    processes.iter().filter_map(note).collect()
}
