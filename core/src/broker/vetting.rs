//! Corrects the fields of an OPEN that its sender may not choose. `guests.rs` has already decided whether the sender
//! may ask at all.

use super::guests::may_be;
use crate::permissions::{Access, AccessRole, Principal};
use crate::protocol::message::{CallerInfo, Grant, Open, Search, Source, Terms};

/// Who sent a message.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sender<'a> {
    /// A local process that may manage the host.
    OwnUser,
    /// Another local user in the services' group.
    GroupUser,
    /// A process on the socket for other hosts, in a cluster without keys.
    WithoutKey,
    /// The owner of one of the layout's keys.
    WithKey(&'a Principal, &'a Access),
}

/// An OPEN that claims nothing beyond its sender's rights. The broker leases slots only for these.
#[derive(Debug)]
pub(super) struct Vetted(Open);

impl Vetted {
    pub(super) fn new(mut open: Open, sender: Sender<'_>) -> Self {
        // This pattern has no `..`, so a new field doesn't compile until you decide who may write it. `_` means anyone.
        let Open {
            hit: _,
            attach: _,
            attempt: _,
            resume: _,
            is_repeat: _,
            dir: _,
            age_ms: _,
            packet: _,
            takes_late: _,
            terms:
                Terms {
                    pool: _,
                    ttl_ms: _,
                    timeout_ms: _,
                    hold: _,
                    is_socket_caller: _,
                    server_speaks_first: _,
                    starts_over: _,
                    fails_fast: _,
                    needs_public_pool: _,
                },
            caller:
                CallerInfo {
                    label: _,
                    trace: _,
                    origin: _,
                    waited_ms,
                },
            source: Source {
                host,
                process,
                listener,
            },
            search:
                Search {
                    queue: _,
                    moves: _,
                    spreads: _,
                    was_queued: _,
                    spare_ms: _,
                    is_pinned,
                    wanted_host: _,
                    cluster: _,
                },
            grant,
        } = &mut open;
        *grant = Grant::default();
        *is_pinned &= sender.may_pin();
        if !sender.is_local() {
            // Workers here can neither watch such a client's process nor make offers to it.
            *process = None;
            *listener = 0;
        }
        if let Sender::WithKey(guest, access) = sender {
            grant.owner.clone_from(&guest.name);
            if !may_be(access, guest, host) {
                host.clone_from(&guest.name);
            }
            if guest.role < AccessRole::Host {
                // A guest could claim any waiting time, so measure its wait from its first OPEN here.
                *waited_ms = 0;
            }
        }
        Self(open)
    }

    pub(super) const fn open(&self) -> &Open {
        &self.0
    }

    pub(super) fn into_open(self) -> Open {
        self.0
    }
}

impl Sender<'_> {
    const fn is_local(self) -> bool {
        matches!(self, Self::OwnUser | Self::GroupUser)
    }

    /// Whether the sender may use a drained host with `--on` (rule Q5).
    pub(super) fn may_pin(self) -> bool {
        match self {
            Self::OwnUser | Self::WithoutKey => true,
            Self::GroupUser => false,
            Self::WithKey(guest, _) => guest.role >= AccessRole::Operator,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Term;
    use crate::protocol::message::ProcessIdentity;

    #[test]
    fn each_sender_keeps_only_the_claims_that_it_may_make() {
        let claims = Open::default().with(|open| {
            open.source = Source {
                host: "db".to_owned(),
                process: Some(ProcessIdentity {
                    pid: 1,
                    namespace: 1,
                    start_ticks: 1,
                }),
                listener: 7,
            };
            open.caller.waited_ms = 60_000;
            open.search.is_pinned = true;
            open.grant = Grant {
                term: Term(u64::MAX),
                owner: "db".to_owned(),
                needs_program: true,
                reminders: 3,
            };
        });
        let [client, operator, host] =
            [AccessRole::Client, AccessRole::Operator, AccessRole::Host].map(|role| Principal {
                name: "web".to_owned(),
                role,
                is_shared: false,
                pools: Vec::new(),
                hits_max: None,
            });
        let access = Access::new();
        for (sender, expected) in [
            // The owner, the host, whether it is local, whether it is pinned, and the wait.
            (Sender::OwnUser, ("", "db", true, true, 60_000)),
            (Sender::GroupUser, ("", "db", true, false, 60_000)),
            (Sender::WithoutKey, ("", "db", false, true, 60_000)),
            (Sender::WithKey(&client, &access), ("web", "web", false, false, 0)),
            (Sender::WithKey(&operator, &access), ("web", "web", false, true, 0)),
            (Sender::WithKey(&host, &access), ("web", "web", false, true, 60_000)),
        ] {
            let (owner, host, is_local, is_pinned, waited_ms) = expected;
            let expected = claims.clone().with(|open| {
                open.grant = Grant::default();
                open.grant.owner = owner.to_owned();
                if !is_local {
                    open.source = Source::default();
                }
                open.source.host = host.to_owned();
                open.search.is_pinned = is_pinned;
                open.caller.waited_ms = waited_ms;
            });
            assert_eq!(Vetted::new(claims.clone(), sender).into_open(), expected, "{sender:?}");
        }
    }
}
