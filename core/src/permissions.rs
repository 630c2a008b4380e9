//! The permissions of other hosts and of guests: a table of messages and roles. All other messages are refused. Pure.
//!
//! Processes of this host connect to its Unix sockets, whose directory belongs to one user. They may do everything.

use std::collections::BTreeMap;
use std::fmt;

use crate::key::PublicKey;
use crate::protocol::frame::Command;

/// The role of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A guest: Hits in the pools that the layout names, and `zhit ping`.
    Client,
    /// A guest with `operator: true`: Hits in all pools, and broadcasts.
    Operator,
    /// The broker of a host.
    Host,
}

/// Messages that a broker accepts from other hosts, each with the lowest role that may send it, and its purpose.
pub const TABLE: [(Command, Role, &str); 14] = [
    (Command::Open, Role::Client, "lease a slot"),
    (Command::Withdraw, Role::Client, "cancel this"),
    (Command::Attach, Role::Client, "take over a Hit, by its secret key"),
    (Command::Data, Role::Client, "send requests, and acknowledge replies"),
    (Command::KeepAlive, Role::Client, "keep an idle Hit"),
    (Command::Close, Role::Client, "end a Hit"),
    (
        Command::Relay,
        Role::Client,
        "send one of these messages to the broker of another host",
    ),
    (Command::Ping, Role::Client, "list hosts, pools and workers"),
    (
        Command::Probe,
        Role::Operator,
        "see what slots do, for which clients, and who waits",
    ),
    (
        Command::EndHit,
        Role::Client,
        "end one of its own Hits, and as an operator any Hit",
    ),
    (Command::Roll, Role::Operator, "broadcast: list the workers"),
    (
        Command::Ask,
        Role::Operator,
        "broadcast: run a request, or acknowledge the answer",
    ),
    (
        Command::Check,
        Role::Operator,
        "broadcast: ask why an answer is missing",
    ),
    (Command::Greet, Role::Host, "introduce the broker of a host"),
];

impl Role {
    /// Whether it may send this message.
    pub fn may_send(self, command: Command) -> bool {
        TABLE
            .iter()
            .any(|(allowed, least, _)| *allowed == command && self >= *least)
    }
}

impl fmt::Display for Role {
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
    pub role: Role,
    /// Whether all hosts that a name server lists have this key. Each of them has its own name.
    pub is_shared: bool,
    /// The pools of a client.
    pub pools: Vec<String>,
    /// The most Hits of a client at a time, on each host.
    pub hits_max: Option<u32>,
}

impl Principal {
    /// Whether it may have slots of this pool.
    pub fn may_use(&self, pool: &str) -> bool {
        self.role > Role::Client || self.pools.iter().any(|one| one == pool)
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
            for role in [Role::Client, Role::Operator, Role::Host] {
                assert!(
                    open.contains(command) || !role.may_send(*command),
                    "{command:?} of a {role}"
                );
            }
        }
        assert!(Role::Client.may_send(Command::Open) && !Role::Client.may_send(Command::Ask));
        assert!(Role::Operator.may_send(Command::Ask) && !Role::Operator.may_send(Command::Greet));
        assert!(Role::Host.may_send(Command::Greet) && !Role::Host.may_send(Command::Register));
    }
}
