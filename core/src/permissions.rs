//! The permissions of other hosts and of guests: a table of messages and roles. All other messages are refused. Pure.
//!
//! Local processes connect through the Unix sockets, whose directory belongs to one user. They have no restrictions.

use std::collections::BTreeMap;
use std::fmt;

use crate::key::PublicKey;
use crate::protocol::head::Command;

/// The role of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessRole {
    /// A guest, which may open Hits in the pools that the layout lists for it, and run `zhit ping`.
    Client,
    /// A guest with `operator: true`, which may open Hits in all pools, broadcast, reload and drain.
    Operator,
    /// The broker of a host.
    Host,
}

/// Commands that a broker accepts from other hosts, each with the lowest role that may send it, and its purpose.
/// Messages that share a command share its permission, because a broker checks a relayed message by its head alone.
pub const TABLE: [(Command, AccessRole, &str); 17] = [
    (Command::Open, AccessRole::Client, "lease a slot"),
    (Command::Withdraw, AccessRole::Client, "withdraw that request"),
    (
        Command::Attach,
        AccessRole::Client,
        "take over a Hit, by its secret key",
    ),
    (
        Command::Data,
        AccessRole::Client,
        "send requests, and acknowledge replies",
    ),
    (Command::KeepAlive, AccessRole::Client, "keep an idle Hit alive"),
    (Command::Close, AccessRole::Client, "end a Hit"),
    (
        Command::Relay,
        AccessRole::Client,
        "send one of these messages to the broker of another host",
    ),
    (
        Command::Backlog,
        AccessRole::Client,
        "report how many callers are waiting in a listener (WITHDRAW can also do this)",
    ),
    (Command::Ping, AccessRole::Client, "list hosts, pools and workers"),
    (
        Command::Probe,
        AccessRole::Operator,
        "see what each slot is doing for which client, and who is waiting",
    ),
    (
        Command::EndHit,
        AccessRole::Client,
        "end its own Hits (operators can end any Hit)",
    ),
    (
        Command::Roll,
        AccessRole::Operator,
        "broadcast: list the workers, or the running and queued broadcasts",
    ),
    (
        Command::Ask,
        AccessRole::Operator,
        "broadcast: run or cancel a request, pull its output, or acknowledge the answer",
    ),
    (
        Command::Check,
        AccessRole::Operator,
        "broadcast: ask why an answer is missing",
    ),
    (
        Command::Manage,
        AccessRole::Operator,
        "reload, drain or resume the host",
    ),
    (Command::Greet, AccessRole::Host, "introduce the broker of a host"),
    (Command::Want, AccessRole::Host, "be notified of idle slots"),
];

impl AccessRole {
    /// Whether this role may send the message.
    pub fn may_send(self, command: Command) -> bool {
        TABLE
            .iter()
            .any(|(allowed, least, _)| *allowed == command && self >= *least)
    }
}

impl fmt::Display for AccessRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Client => "client",
            Self::Operator => "operator",
            Self::Host => "host",
        })
    }
}

/// The owner of a key, and its permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// Its name in the layout.
    pub name: String,
    /// Its role.
    pub role: AccessRole,
    /// Whether this key is shared by all the hosts that a name server lists. Each of them has its own name.
    pub is_shared: bool,
    /// The pools that a client may use.
    pub pools: Vec<String>,
    /// A client's maximum number of concurrent Hits per host.
    pub hits_max: Option<u32>,
}

impl Principal {
    /// Whether this principal may lease slots of the pool.
    pub fn may_use(&self, pool: &str) -> bool {
        self.role > AccessRole::Client || self.pools.iter().any(|one| one == pool)
    }
}

/// The owners of all keys in the layout.
pub type Access = BTreeMap<PublicKey, Principal>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_in_the_table_is_refused_to_all() {
        let open: Vec<Command> = TABLE.iter().map(|(command, ..)| *command).collect();
        for command in Command::ALL {
            for role in [AccessRole::Client, AccessRole::Operator, AccessRole::Host] {
                assert!(
                    open.contains(command) || !role.may_send(*command),
                    "{command:?} of a {role}"
                );
            }
        }
        assert!(AccessRole::Client.may_send(Command::Open) && !AccessRole::Client.may_send(Command::Ask));
        assert!(AccessRole::Operator.may_send(Command::Ask) && !AccessRole::Operator.may_send(Command::Greet));
        assert!(AccessRole::Host.may_send(Command::Greet) && !AccessRole::Host.may_send(Command::Register));
    }
}
