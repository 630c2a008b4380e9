//! Checks what guests and other hosts may do, according to the layout, and restricts other local users.

use super::leasing::Leasing;
use super::queue::PendingOpen;
use super::registry::Registry;
use super::vetting::Sender;
use super::{Notice, Shared};
use crate::key::PublicKey;
use crate::permissions::{Access, AccessRole, Principal};
use crate::protocol::head::{Command, Head};
use crate::protocol::message::{Disconnect, Message, Open, Placement, RefusalReason};
use crate::protocol::{Attach, HitKey, Peer};

/// The owners of the layout's keys. A sender's `key` is `None` if the cluster uses no keys, in which case everything is
/// allowed.
#[derive(Clone, Debug, Default)]
pub(super) struct Guests {
    access: Access,
}

impl Guests {
    /// Sets each key's permissions, and ends the Hits whose owners may no longer use their pool.
    pub(super) fn set_access(&mut self, access: Access, leasing: &mut Leasing, shared: &mut Shared) {
        let previous = std::mem::replace(&mut self.access, access);
        let owned: Vec<HitKey> = leasing.owners().map(|(hit, _)| hit).collect();
        for hit in owned {
            if let Some(pending) = leasing.queued(hit)
                && let Some(owner) = leasing.owner_of(hit)
                && is_revoked(&previous, &self.access, owner, &pending.open.terms.pool)
            {
                refuse_waiting(shared, pending);
            }
            self.end_if_forbidden(leasing, shared, hit);
        }
    }

    /// Ends a Hit if its owner may no longer use the pool.
    pub(super) fn end_if_forbidden(&self, leasing: &mut Leasing, shared: &mut Shared, hit: HitKey) {
        let owner = leasing.owner_of(hit).filter(|owner| !owner.is_empty());
        let pool = leasing.pool_of(&shared.registry, hit);
        let may_go_on = |owner: &str| {
            let mut principals = self.access.values().filter(|guest| guest.name == owner);
            principals.any(|guest| pool.is_none_or(|pool| guest.may_use(pool)))
        };
        if owner.is_none_or(may_go_on) {
            return;
        }
        if let Some(slot) = leasing.cancel(hit) {
            let why = "your key may no longer use its pool";
            shared.abandon(slot, hit, Attach::ANY, why.to_owned());
        }
    }

    /// Whether the sender may talk to this broker at all.
    pub(super) fn knows(&self, key: Option<PublicKey>) -> bool {
        key.is_none_or(|key| self.access.contains_key(&key))
    }

    /// Whether the owner of `key` may send this message for an open Hit.
    pub(super) fn admits(&self, shared: &Shared, leasing: &Leasing, key: Option<PublicKey>, head: Head) -> bool {
        let may_send = |guest: &Principal| {
            let pool = leasing.pool_of(&shared.registry, head.hit);
            guest.role.may_send(head.command) && pool.is_none_or(|pool| guest.may_use(pool))
        };
        key.is_none_or(|key| self.access.get(&key).is_some_and(may_send))
    }

    /// Checks a message from the socket for other hosts, and corrects the fields that its sender may not choose,
    /// except those of OPEN. Returns `None` if the message was refused or dropped.
    pub(super) fn authorise(
        &self,
        shared: &mut Shared,
        leasing: &mut Leasing,
        from: Peer,
        key: Option<PublicKey>,
        message: &mut Message,
    ) -> Option<Sender<'_>> {
        let Some(key) = key else {
            return Some(Sender::WithoutKey);
        };
        let guest = self.access.get(&key)?;
        if let Message::Relay(relay) = message
            && let Some(Err(error)) = relay.command()
        {
            shared.actions.push(Notice::dropped(from, error));
            return None;
        }
        if !may_send(&self.access, guest, message) {
            shared.send(from, Message::Disconnect(Disconnect::Forbidden));
            return None;
        }
        sign(guest, message);
        let is_allowed = match message {
            Message::Open(open) => self.authorise_open(shared, leasing, from, guest, open),
            Message::TurnedAway(turned_away) => guest.may_use(&turned_away.pool),
            Message::Backlog(report) => {
                report.usage.queues.retain(|queue| guest.may_use(&queue.pool));
                true
            }
            _ => true,
        };
        is_allowed.then_some(Sender::WithKey(guest, &self.access))
    }

    fn authorise_open(
        &self,
        shared: &mut Shared,
        leasing: &mut Leasing,
        from: Peer,
        guest: &Principal,
        open: &Open,
    ) -> bool {
        if guest.hits_max.is_some() && open.may_start_hit() && !leasing.knows_all_hits(shared.now) {
            // The guest's Hits cannot be counted against its limit until all slots have reported theirs. The guest will
            // repeat OPEN.
            return false;
        }
        if let Some(reason) = refusal(guest, open, leasing, &shared.registry) {
            if reason == RefusalReason::Limit {
                leasing.bar_earlier_attempts(shared, open);
            }
            shared.refuse(from, open, reason);
            return false;
        }
        Sender::WithKey(guest, &self.access).may_pin() || !refuses_pin(shared, leasing, from, open)
    }

    #[cfg(test)]
    pub(super) const fn access_mut(&mut self) -> &mut Access {
        &mut self.access
    }
}

/// The answer of `host` to a message for an open Hit that its sender may not use.
pub(super) fn refusal_of(host: &str, head: Head) -> Message {
    if head.command != Command::Attach {
        return Message::Disconnect(Disconnect::Forbidden);
    }
    Message::Placement(Placement {
        hit: head.hit,
        attempt: head.attempt,
        refusal: Some(RefusalReason::Forbidden),
        trouble: format!(
            "your key may not use the pool of this Hit; add the pool to your entry under access, in the layout on {host}"
        ),
        ..Placement::default()
    })
}

/// Checks a message from another local user in the services' group. Returns false if it was refused.
pub(super) fn authorise_group_user(shared: &mut Shared, leasing: &Leasing, from: Peer, message: &Message) -> bool {
    match message {
        Message::Manage(_) => {
            shared.send(from, Message::Disconnect(Disconnect::Forbidden));
            false
        }
        Message::Open(open) => !refuses_pin(shared, leasing, from, open),
        _ => true,
    }
}

/// Handles `--on` from a client that may not use a drained host. Returns whether its OPEN was refused. A repeated OPEN
/// may already have a slot (rule O6), so it only loses its pin. So does a waiting client that asks anew.
fn refuses_pin(shared: &mut Shared, leasing: &Leasing, from: Peer, open: &Open) -> bool {
    let is_new = open.is_new_arrival() && leasing.owner_of(open.hit).is_none();
    let is_refused = open.search.is_pinned && is_new && shared.is_drained(&open.terms.pool);
    if is_refused {
        let placement = Placement {
            hit: open.hit,
            attempt: open.attempt,
            refusal: Some(RefusalReason::Forbidden),
            trouble: format!(
                "{} is drained, so only its own user and guests with operator: true may use it; omit --on",
                shared.config.host
            ),
            ..Placement::default()
        };
        shared.send(from, Message::Placement(placement));
    }
    is_refused
}

/// Whether the owner of a key may send this message. This depends on its role (the table in
/// [`permissions`](crate::permissions)), and on some fields of the message.
fn may_send(access: &Access, guest: &Principal, message: &Message) -> bool {
    let may = |command| guest.role.may_send(command);
    may(message.command())
        && match message {
            Message::Greet(greeting) => may_be(access, guest, &greeting.host),
            // Clients may relay only short messages. Otherwise queries to a slow host could pile up and exhaust the
            // broker's memory.
            Message::Relay(relay) if guest.role == AccessRole::Client && !relay.is_short() => false,
            Message::Relay(relay) => relay.command().is_some_and(|command| command.is_ok_and(may)),
            _ => true,
        }
}

/// Whether the owner of a key may claim this name. A host's key is valid only for that host, and a shared key for every
/// host without a key of its own.
pub(super) fn may_be(access: &Access, guest: &Principal, name: &str) -> bool {
    let has_name = |other: &Principal| other.name == name;
    has_name(guest) || (guest.is_shared && !name.is_empty() && !access.values().any(has_name))
}

/// Stamps ENDHIT and MANAGE with the guest that sent them, even if the ENDHIT is relayed to another host. Only
/// operators may end other people's Hits.
fn sign(guest: &Principal, message: &mut Message) {
    match message {
        Message::Manage(manage) if guest.role == AccessRole::Host => {
            manage.by = format!("{} ({})", guest.name, manage.by);
        }
        _ if guest.role == AccessRole::Host => {}
        Message::Manage(manage) => manage.by.clone_from(&guest.name),
        Message::EndHit(end) => {
            end.by.clone_from(&guest.name);
            if guest.role == AccessRole::Client {
                end.owner.clone_from(&guest.name);
            }
        }
        Message::Relay(relay) if matches!(relay.command(), Some(Ok(Command::EndHit))) => {
            let within = relay.message().and_then(Result::ok);
            relay.within = within.map(|mut within| {
                sign(guest, &mut within);
                within.encode()
            });
        }
        _ => {}
    }
}

/// Returns the reason to refuse a guest's OPEN, or `None` if the guest may have a slot.
fn refusal(guest: &Principal, open: &Open, leasing: &Leasing, registry: &Registry) -> Option<RefusalReason> {
    let pool = leasing.pool_of(registry, open.hit).unwrap_or(&open.terms.pool);
    if !guest.may_use(pool) || !guest.may_use(&open.terms.pool) {
        return Some(RefusalReason::Forbidden);
    }
    if !open.may_start_hit() {
        // This OPEN cannot add a Hit. If its Hit has ended, the answer must say so.
        return None;
    }
    let hits_max = guest.hits_max? as usize;
    let is_counted = leasing.owner_of(open.hit) == Some(&guest.name);
    let others = leasing.count_of(&guest.name) - usize::from(is_counted);
    (others >= hits_max).then_some(RefusalReason::Limit)
}

/// Whether a guest has lost its access to the pool. A renamed guest has not, and its waiting clients simply queue
/// again.
fn is_revoked(previous: &Access, access: &Access, owner: &str, pool: &str) -> bool {
    let has_access = access.iter().any(|(key, guest)| {
        let was_owner = previous.get(key).is_some_and(|old| old.name == owner);
        (guest.name == owner || was_owner) && guest.may_use(pool)
    });
    !owner.is_empty() && !has_access
}

/// Tells a client in the queue that it has lost its access. This is the last chance, because the socket drops all
/// further messages from a revoked key. Unlike other refusals, it names no other hosts.
fn refuse_waiting(shared: &mut Shared, pending: &PendingOpen) {
    let host = &shared.config.host;
    let pool = &pending.open.terms.pool;
    let placement = Placement {
        hit: pending.open.hit,
        attempt: pending.open.attempt,
        refusal: Some(RefusalReason::Forbidden),
        trouble: format!("your key may no longer use pool {pool} on {host}; check its entry in the layout on {host}"),
        ..Placement::default()
    };
    shared.send(pending.client, Message::Placement(placement));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::mesh::Greeting;
    use crate::protocol::{Incarnation, Term};

    #[test]
    fn a_shared_key_is_valid_for_all_hosts_without_their_own_one() {
        let [shared, own] = [1, 2].map(|byte| PublicKey::from([byte; 32]));
        let host = |name: &str, is_shared| Principal {
            name: name.to_owned(),
            role: AccessRole::Host,
            is_shared,
            pools: Vec::new(),
            hits_max: None,
        };
        let access = Access::from([(shared, host("web", true)), (own, host("db", false))]);
        let may_greet = |key, host: &str| {
            let greeting = Greeting {
                host: host.to_owned(),
                term: Term(1),
                incarnation: Incarnation(1),
                layout: [0; 16],
                interval_ms: 1000,
                liveness: 3,
                cannot_connect: false,
                cluster: String::new(),
            };
            may_send(&access, &access[&key], &Message::Greet(greeting))
        };
        assert!(may_greet(shared, "web-0") && may_greet(shared, "web-1"));
        assert!(!may_greet(shared, "db"), "this host has its own key");
        assert!(may_greet(own, "db") && !may_greet(own, "web-0"));
    }
}
