//! Maps the messages that share a command number to their encodings. No other module knows how they differ on the wire.
//!
//! Each of them is a special case of another command. That is the wire format: a number of its own would take one
//! release to learn, one to send and a third to delete the old form, and users would gain nothing.
//!
//! If a peer combines the marks of several meanings, the first match in the `read_` function wins, and fields without a
//! use in that meaning are dropped like unknown ones. Permissions belong to the command, so no combination gains any.

use bytes::Bytes;
use minicbor::{Decode, Encode};

use super::codec::{self, Payload};
use super::fields;
use super::head::{Encoded, Head, MessageError};
use super::ids::{BroadcastId, ReturnPath, SlotId, WorkerInstance};
use super::limits::{MEMBERS_LISTED_MAX, NAME_BYTES_MAX};
use super::message::{
    Ask, Cancel, Confirm, ListBroadcasts, ListHosts, ListUsage, Message, Ping, Pong, Probe, Pull, PullOutput, Roll,
    Roster, TurnedAway, Unfinished, Watch, Withdraw,
};

/// The nonce that turns PING into [`Watch`].
const WATCH_NONCE: u64 = u64::from_be_bytes(*b"watching");

/// The nonce that turns PING into [`ListHosts`].
const LIST_HOSTS_NONCE: u64 = u64::from_be_bytes(*b"allhosts");

/// The ROLL that stands for [`ListBroadcasts`].
const LIST_BROADCASTS: Roll = Roll {
    id: BroadcastId(*b"list unfinished "),
    pool: None,
};

/// The `reply_max` of an unlimited stream.
const UNLIMITED: u32 = u32::MAX;

/// A message that shares its command number with others.
pub(super) trait Overload {
    fn write(&self, head: &Head) -> Encoded;
}

pub(super) fn read_ping(head: &Head, header: &Bytes, _: Option<Bytes>) -> Result<Message, MessageError> {
    let (ping, _) = codec::read::<Ping>(head.command, header)?;
    Ok(match ping.nonce {
        WATCH_NONCE => Message::Watch(Watch),
        LIST_HOSTS_NONCE => Message::ListHosts(ListHosts),
        _ => Message::Ping(ping),
    })
}

impl Overload for Ping {
    fn write(&self, head: &Head) -> Encoded {
        codec::write(head, self, None)
    }
}

impl Watch {
    /// The PING that a broker answers instead if it cannot subscribe the sender.
    pub(crate) const AS_PING: Ping = Ping { nonce: WATCH_NONCE };
}

impl Overload for Watch {
    fn write(&self, head: &Head) -> Encoded {
        Self::AS_PING.write(head)
    }
}

impl Overload for ListHosts {
    fn write(&self, head: &Head) -> Encoded {
        Ping {
            nonce: LIST_HOSTS_NONCE,
        }
        .write(head)
    }
}

impl Pong {
    /// An answer to [`ListHosts`].
    pub(crate) fn host_list(hosts: Vec<String>) -> Self {
        Self {
            nonce: LIST_HOSTS_NONCE,
            hosts,
            ..Self::default()
        }
    }

    /// Whether this answers [`ListHosts`].
    pub const fn is_host_list(&self) -> bool {
        self.nonce == LIST_HOSTS_NONCE
    }
}

pub(super) fn read_probe(head: &Head, header: &Bytes, _: Option<Bytes>) -> Result<Message, MessageError> {
    let (probe, _) = codec::read::<Probe>(head.command, header)?;
    if probe.slot == SlotId::default() {
        return Ok(Message::ListUsage(ListUsage { nonce: probe.nonce }));
    }
    Ok(Message::Probe(probe))
}

impl Overload for Probe {
    fn write(&self, head: &Head) -> Encoded {
        codec::write(head, self, None)
    }
}

impl Overload for ListUsage {
    fn write(&self, head: &Head) -> Encoded {
        let probe = Probe {
            nonce: self.nonce,
            slot: SlotId::default(),
            path: ReturnPath::default(),
        };
        probe.write(head)
    }
}

pub(super) fn read_roll(head: &Head, header: &Bytes, _: Option<Bytes>) -> Result<Message, MessageError> {
    let (roll, _) = codec::read::<Roll>(head.command, header)?;
    if roll == LIST_BROADCASTS {
        return Ok(Message::ListBroadcasts(ListBroadcasts));
    }
    Ok(Message::Roll(roll))
}

impl Overload for Roll {
    fn write(&self, head: &Head) -> Encoded {
        codec::write(head, self, None)
    }
}

impl Overload for ListBroadcasts {
    fn write(&self, head: &Head) -> Encoded {
        LIST_BROADCASTS.write(head)
    }
}

impl Roster {
    /// The answer to [`ListBroadcasts`].
    pub(crate) fn broadcast_list(unfinished: Vec<Unfinished>) -> Self {
        Self {
            id: LIST_BROADCASTS.id,
            total: 0,
            members: Vec::new(),
            unfinished,
        }
    }
}

/// WITHDRAW on the wire.
#[derive(Default, Encode, Decode)]
struct WithdrawFields {
    #[cbor(n(0), decode_with = "fields::optional_name")]
    turned_away: Option<String>,
    #[cbor(n(2), skip_if = "fields::is_default")]
    needs_proof: bool,
    #[cbor(
        n(3),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    wanted_host: String,
}

pub(super) fn read_withdraw(head: &Head, header: &Bytes, _: Option<Bytes>) -> Result<Message, MessageError> {
    let (fields, _) = codec::read::<WithdrawFields>(head.command, header)?;
    let Head { hit, attempt, .. } = *head;
    Ok(match fields.turned_away {
        Some(pool) => Message::TurnedAway(TurnedAway { hit, attempt, pool }),
        None => Message::Withdraw(Withdraw {
            hit,
            attempt,
            needs_proof: fields.needs_proof,
            wanted_host: fields.wanted_host,
        }),
    })
}

impl Overload for Withdraw {
    fn write(&self, head: &Head) -> Encoded {
        let fields = WithdrawFields {
            needs_proof: self.needs_proof,
            wanted_host: self.wanted_host.clone(),
            ..WithdrawFields::default()
        };
        codec::write(head, &fields, None)
    }
}

impl Overload for TurnedAway {
    fn write(&self, head: &Head) -> Encoded {
        let fields = WithdrawFields {
            turned_away: Some(self.pool.clone()),
            ..WithdrawFields::default()
        };
        codec::write(head, &fields, None)
    }
}

/// ASK on the wire. [`Ask`] describes most of the fields.
#[derive(Default, Encode, Decode)]
struct AskFields {
    #[n(0)]
    id: BroadcastId,
    #[n(1)]
    timeout_ms: u32,
    #[n(2)]
    reply_max: u32,
    #[n(3)]
    path: ReturnPath,
    #[cbor(n(4), decode_with = "fields::list::<MEMBERS_LISTED_MAX, _, _>")]
    members: Vec<WorkerInstance>,
    #[n(5)]
    is_confirmation: bool,
    #[n(6)]
    start_within_ms: Option<u32>,
    #[n(7)]
    start_before: Option<u64>,
    #[n(8)]
    pull: Option<Pull>,
    #[cbor(n(9), skip_if = "fields::is_default")]
    cancels: bool,
    #[cbor(n(10), skip_if = "fields::is_default")]
    is_call: bool,
}

pub(super) fn read_ask(head: &Head, header: &Bytes, second: Option<Bytes>) -> Result<Message, MessageError> {
    let (fields, end) = codec::read::<AskFields>(head.command, header)?;
    let mut body = Bytes::new();
    body.join(codec::inline_body(header, end), second)
        .map_err(|what| MessageError::Bad(head.command, what.to_owned()))?;
    let AskFields {
        id,
        timeout_ms,
        reply_max,
        path,
        members,
        is_confirmation,
        start_within_ms,
        start_before,
        pull,
        cancels,
        is_call,
    } = fields;
    if cancels {
        return Ok(Message::Cancel(Cancel { id, path, members }));
    }
    if is_confirmation {
        return Ok(Message::Confirm(Confirm { id, path, members }));
    }
    let reply_max = (reply_max != UNLIMITED).then_some(reply_max);
    let has_request = !body.is_empty() || timeout_ms != 0 || start_within_ms != Some(0);
    Ok(match pull {
        Some(pull) if !has_request => Message::PullOutput(PullOutput {
            id,
            reply_max,
            path,
            members,
            forwarded_at: start_before,
            pull,
        }),
        _ => Message::Ask(Ask {
            id,
            timeout_ms,
            reply_max,
            path,
            members,
            start_within_ms,
            start_before,
            pull,
            is_call,
            body,
        }),
    })
}

impl Overload for Ask {
    fn write(&self, head: &Head) -> Encoded {
        let fields = AskFields {
            id: self.id,
            timeout_ms: self.timeout_ms,
            reply_max: self.reply_max.unwrap_or(UNLIMITED),
            path: self.path.clone(),
            members: self.members.clone(),
            start_within_ms: self.start_within_ms,
            start_before: self.start_before,
            pull: self.pull,
            is_call: self.is_call,
            ..AskFields::default()
        };
        codec::write(head, &fields, Some(&self.body))
    }
}

impl PullOutput {
    /// The equivalent repeat of the request. It lacks the body, so it has no time left to start the command.
    pub(crate) fn into_repeat(self) -> Ask {
        Ask {
            id: self.id,
            reply_max: self.reply_max,
            path: self.path,
            members: self.members,
            start_within_ms: Some(0),
            start_before: self.forwarded_at,
            pull: Some(self.pull),
            ..Ask::default()
        }
    }
}

impl Overload for PullOutput {
    fn write(&self, head: &Head) -> Encoded {
        self.clone().into_repeat().write(head)
    }
}

impl Overload for Confirm {
    fn write(&self, head: &Head) -> Encoded {
        let fields = AskFields {
            id: self.id,
            path: self.path.clone(),
            members: self.members.clone(),
            is_confirmation: true,
            ..AskFields::default()
        };
        codec::write(head, &fields, None)
    }
}

impl Overload for Cancel {
    fn write(&self, head: &Head) -> Encoded {
        let fields = AskFields {
            id: self.id,
            path: self.path.clone(),
            members: self.members.clone(),
            // On the wire, a cancellation is a special case of a confirmation, which runs nothing.
            is_confirmation: true,
            cancels: true,
            ..AskFields::default()
        };
        codec::write(head, &fields, None)
    }
}
