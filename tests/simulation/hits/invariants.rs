//! Records the work of handlers, slots and clients, and checks after each step that the promises of the protocol hold.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use bytes::Bytes;
use support::rng::{Rng, mix};
use zhit_core::protocol::message::{Channel, Closed, ClosedReason, Message};
use zhit_core::protocol::stream::Piece;
use zhit_core::protocol::{Attach, Status};
use zhit_core::session::{Ledger, Outcome};

use super::trace::hit_index;
use crate::seeds::{Verdict, require};

/// The size of the largest body in any plan.
const BODY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Returns a fixed block of random bytes. Every body is a slice of it, so bodies are distinct, yet cheap to create and
/// compare.
fn pattern() -> &'static [u8] {
    static PATTERN: OnceLock<Vec<u8>> = OnceLock::new();
    PATTERN.get_or_init(|| {
        let mut rng = Rng::new(42);
        (0..2 * BODY_BYTES_MAX / 8)
            .flat_map(|_| rng.next().to_le_bytes())
            .collect()
    })
}

/// A body, identified by where it starts in `pattern`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Body(usize);

impl Body {
    /// Returns the body of a client's request number `seq`.
    pub(crate) const fn request(client: usize, seq: u64) -> Self {
        Self(mix(mix(client as u64) ^ seq) as usize % BODY_BYTES_MAX)
    }

    /// Returns the reply of a handler that has read `length` bytes of its request.
    pub(crate) const fn reply(hit: usize, seq: u64, length: u64, channel: Channel) -> Self {
        Self(mix(mix(mix(hit as u64 + 1000) ^ seq) ^ length ^ ((channel as u64) << 60)) as usize % BODY_BYTES_MAX)
    }

    pub(crate) fn piece(self, from: u64, length: u64) -> Bytes {
        let from = self.0 + from as usize;
        Bytes::from_static(&pattern()[from..from + length as usize])
    }
}

/// The part of a reply that the handler has written to one channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) body: Option<Body>,
    pub(crate) length: u64,
}

/// A request whose handler was started.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) slot: usize,
    /// The client that has sent the request.
    pub(crate) client: usize,
    /// How many bytes the handler has received, and whether they include the end of the request.
    pub(crate) read: u64,
    pub(crate) has_eof: bool,
    /// The output of the handler: body and stderr.
    pub(crate) written: [Written; 2],
    /// How the handler ended. `None` while it runs.
    pub(crate) ended: Option<(Status, String)>,
}

/// The events of one Hit.
#[derive(Clone, Debug, Default)]
pub(crate) struct HitBook {
    /// The clients that have used the Hit, in order, each with the number of its first request.
    pub(crate) attached: Vec<(u64, usize)>,
    pub(crate) runs: BTreeMap<u64, Run>,
    /// The attach numbers whose clients have closed the Hit, or will close it after the last reply.
    closed: Vec<u32>,
    /// The live slots that are currently serving the Hit.
    serving: Vec<usize>,
    /// The highest attach number in OPENED. If a slot ends before the Hit has begun, the next slot gets a higher one.
    attach: Attach,
}

/// The replies that a client has read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Read {
    /// The number of the current reply, and how many of its bytes were read on each channel.
    seq: u64,
    bytes: [u64; 2],
    note: Vec<u8>,
    /// How many replies were read completely.
    pub(crate) ended: u64,
}

/// The events of all Hits, clients and slots.
#[derive(Debug)]
pub(crate) struct Books {
    pub(crate) hits: Vec<HitBook>,
    /// The length of each request of each client, in bytes.
    pub(crate) requests: Vec<Vec<u64>>,
    pub(crate) reads: Vec<Read>,
    /// The number of each client's first request.
    pub(crate) first_seq: Vec<Option<u64>>,
    /// For each slot, the Hit that it serves, and whether its handler runs.
    slots: BTreeMap<usize, (Option<usize>, bool)>,
}

impl Books {
    /// Creates empty records. For each client, `clients` yields the lengths of its requests and whether it takes over
    /// an existing Hit.
    pub(crate) fn new(clients: impl Iterator<Item = (Vec<u64>, bool)>) -> Self {
        let (requests, attaches): (Vec<_>, Vec<_>) = clients.unzip();
        Self {
            hits: vec![HitBook::default(); requests.len()],
            reads: vec![Read::default(); requests.len()],
            first_seq: attaches.into_iter().map(|attaches| (!attaches).then_some(1)).collect(),
            requests,
            slots: BTreeMap::new(),
        }
    }

    /// Records a slot's report that this client has the Hit, starting with request `first_seq`.
    pub(crate) fn attached(&mut self, hit: usize, attach: Attach, client: usize, first_seq: u64) {
        self.hits[hit].attach = attach.max(self.hits[hit].attach);
        let attached = &mut self.hits[hit].attached;
        if attached.last() != Some(&(first_seq, client)) {
            attached.push((first_seq, client));
            // The latest report wins, because a client that missed the first one may attach again with a higher number.
            self.first_seq[client] = Some(first_seq);
        }
    }

    /// Records a message from a client or a slot, and checks that only the Hit's current client closes it.
    pub(crate) fn sent(&mut self, message: &Message) -> Verdict {
        match message {
            Message::Close(close) => self.hits[hit_index(close.hit)].closed.push(close.attach.0),
            // Rule N2: a client that asks with a higher attach number has given up its earlier leases.
            Message::Open(open) if !open.resume => self.hits[hit_index(open.hit)].closed.extend(1..open.attach.0),
            Message::Closed(message) if message.reason == ClosedReason::Done => {
                let closed = &self.hits[hit_index(message.hit)].closed;
                return require(
                    closed.contains(&message.attach.0),
                    "O8: only the client that has a Hit closes it",
                    || format!("{message:?}, closed by {closed:?}"),
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Records which Hit a live slot is serving. Called after each step.
    pub(crate) fn serves(&mut self, slot: usize, hit: Option<usize>) -> Verdict {
        let (before, _) = self.slots.entry(slot).or_default();
        if *before == hit {
            return Ok(());
        }
        require(before.is_none(), "a slot serves one Hit at a time", || {
            format!("slot {slot} changed from hit {before:?} to {hit:?} without ending the first one")
        })?;
        *before = hit;
        let Some(hit) = hit else { return Ok(()) };
        self.hits[hit].serving.push(slot);
        let serving = &self.hits[hit].serving;
        require(serving.len() == 1, "a Hit is served by one slot only", || {
            format!("hit {hit} is served by slots {serving:?}")
        })
    }

    /// Records that the slot's process has died, along with its handler.
    pub(crate) fn slot_died(&mut self, slot: usize) {
        if let Some((Some(hit), _)) = self.slots.remove(&slot) {
            self.hits[hit].serving.retain(|other| *other != slot);
        }
    }

    /// Records that a handler has started, and checks that it was allowed to.
    pub(crate) fn started(&mut self, slot: usize, hit: usize, seq: u64) -> Verdict {
        let (_, handler) = self.slots.entry(slot).or_default();
        require(!*handler, "a slot runs one handler at a time", || {
            format!("slot {slot} starts hit {hit} seq {seq}")
        })?;
        *handler = true;
        let book = &mut self.hits[hit];
        let last = book.runs.last_key_value().map_or(0, |(seq, _)| *seq);
        require(!book.runs.contains_key(&seq), "a request runs at most once", || {
            format!(
                "hit {hit} seq {seq} ran in slot {}, and starts in {slot}",
                book.runs[&seq].slot
            )
        })?;
        require(seq > last, "requests run in order", || {
            format!("hit {hit}: {seq} after {last}")
        })?;
        let Some((first_seq, client)) = book.attached.last().copied() else {
            return require(false, "a Hit runs only after OPENED", || format!("hit {hit} seq {seq}"));
        };
        require(
            seq >= first_seq,
            "O8: after a takeover, waiting requests of the first client never run",
            || format!("hit {hit} seq {seq}, taken over from {first_seq} on"),
        )?;
        let run = Run {
            slot,
            client,
            read: 0,
            has_eof: false,
            written: [Written::default(); 2],
            ended: None,
        };
        book.runs.insert(seq, run);
        Ok(())
    }

    /// Checks a piece of a request that a handler receives.
    pub(crate) fn handler_read(&mut self, hit: usize, seq: u64, piece: &Piece) -> Verdict {
        let Some(run) = self.hits[hit].runs.get_mut(&seq) else {
            return require(false, "only running handlers get input", || {
                format!("hit {hit} seq {seq}")
            });
        };
        let first = self.first_seq[run.client].unwrap_or(1);
        let length = self.requests[run.client].get((seq - first) as usize).copied();
        let describe = || {
            format!(
                "hit {hit} seq {seq} of client {}, at byte {}: {piece:?}",
                run.client, run.read
            )
        };
        let Some(length) = length else {
            return require(false, "handlers get the bytes that the client wrote", describe);
        };
        let after = run.read + piece.bytes.len() as u64;
        let fits = piece.seq == seq && !run.has_eof && after <= length && (piece.end.is_none() || after == length);
        let right = fits && Body::request(run.client, seq).piece(run.read, after - run.read) == piece.bytes;
        require(right, "handlers get the bytes that the client wrote", describe)?;
        run.read = after;
        run.has_eof = piece.end.is_some();
        Ok(())
    }

    /// Records a piece of a reply that a handler writes.
    pub(crate) fn handler_wrote(&mut self, hit: usize, seq: u64, channel: Channel, body: Body, length: u64) {
        if let Some(run) = self.hits[hit].runs.get_mut(&seq) {
            let written = &mut run.written[channel as usize];
            written.body = Some(body);
            written.length += length;
        }
    }

    /// Records how a handler ended.
    pub(crate) fn ended(&mut self, slot: usize, hit: usize, seq: u64, status: Status, note: &str) {
        if let Some((_, handler)) = self.slots.get_mut(&slot) {
            *handler = false;
        }
        if let Some(run) = self.hits[hit].runs.get_mut(&seq) {
            run.ended = Some((status, note.to_owned()));
        }
    }

    /// Records a slot's report that its Hit is over.
    pub(crate) fn slot_ended_hit(&mut self, slot: usize) -> Verdict {
        let (before, handler) = self.slots.remove(&slot).unwrap_or_default();
        if let Some(before) = before {
            self.hits[before].serving.retain(|other| *other != slot);
        }
        require(!handler, "a Hit is over only after its handler has ended", || {
            format!("slot {slot}")
        })
    }

    /// Checks a piece of a reply that a client reads.
    pub(crate) fn read(&mut self, client: usize, hit: usize, piece: &Piece) -> Verdict {
        let first = self.first_seq[client].unwrap_or(1);
        let read = &mut self.reads[client];
        if read.seq == 0 {
            read.seq = first;
        }
        let describe = || format!("client {client}, hit {hit}, at reply {}: {piece:?}", read.seq);
        let run = self.hits[hit].runs.get(&piece.seq).filter(|run| run.client == client);
        let Some(run) = run.filter(|_| piece.seq == read.seq) else {
            return require(false, "clients read the bytes that the handler wrote", describe);
        };
        let length = piece.bytes.len() as u64;
        let right = match piece.channel {
            Channel::Note => {
                read.note.extend_from_slice(&piece.bytes);
                true
            }
            channel if length > 0 => {
                let written = run.written[channel as usize];
                let from = std::mem::replace(&mut read.bytes[channel as usize], length);
                read.bytes[channel as usize] += from;
                from + length <= written.length
                    && written.body.is_some_and(|body| body.piece(from, length) == piece.bytes)
            }
            _ => true,
        };
        require(right, "clients read the bytes that the handler wrote", describe)?;
        let Some(status) = piece.end else { return Ok(()) };
        let whole = [run.written[0].length, run.written[1].length] == read.bytes
            && run
                .ended
                .as_ref()
                .is_some_and(|(ended, note)| *ended == status && note.as_bytes() == read.note);
        require(whole, "a reply has the status of its handler", || {
            format!(
                "client {client}, hit {hit}, reply {}: {piece:?}, client {read:?}, handler {run:?}",
                piece.seq
            )
        })?;
        *read = Read {
            seq: read.seq + 1,
            ended: read.ended + 1,
            ..Read::default()
        };
        Ok(())
    }

    /// Checks the request numbers in CLOSED against the handlers that actually ran.
    pub(crate) fn check_closed(&self, hit: usize, closed: &Closed) -> Verdict {
        let HitBook { runs, attach, .. } = &self.hits[hit];
        if closed.attach < *attach {
            // This CLOSED refers to an earlier slot or client.
            return Ok(());
        }
        let started = runs.last_key_value().map_or(0, |(seq, _)| *seq);
        let ended = runs.iter().rev().find(|(_, run)| run.ended.is_some());
        let ended = ended.map_or(0, |(seq, _)| *seq);
        let describe = || format!("hit {hit}: {closed:?}, started {started}, ended {ended}");
        if closed.started != u64::MAX {
            require(
                closed.started == started,
                "O2: CLOSED names the last request that has started",
                describe,
            )?;
        }
        let answered = closed.answered == u64::MAX || closed.answered <= ended;
        require(
            answered,
            "O2: requests that CLOSED reports as answered have ended",
            describe,
        )
    }

    /// Checks the result that a client reports.
    pub(crate) fn check_outcome(&self, client: usize, hit: usize, outcome: &Outcome, ledger: Ledger) -> Verdict {
        let runs = self.hits[hit].runs.iter().filter(|(_, run)| run.client == client);
        let started = runs.clone().map(|(seq, _)| *seq).max().unwrap_or(0);
        let describe = || format!("client {client}, hit {hit}: {outcome:?}, {ledger:?}, started up to {started}");
        if matches!(outcome, Outcome::NoSlot(_) | Outcome::NoBroker) {
            require(
                started == 0,
                "O6: if a client reports no slot, nothing has run",
                describe,
            )?;
        }
        if *outcome == Outcome::Done {
            let asked = self.requests[client].len() as u64;
            require(
                self.reads[client].ended == asked,
                "a client that is done has read every reply",
                describe,
            )?;
        }
        require(
            started <= ledger.maybe,
            "ledger: a request that has started may have run",
            describe,
        )?;
        require(
            !ledger.exact || ledger.maybe <= ledger.answered.max(started),
            "ledger: exact numbers are exact",
            describe,
        )?;
        let unanswered = runs
            .clone()
            .find(|(seq, run)| **seq <= ledger.answered && run.ended.is_none());
        require(unanswered.is_none(), "ledger: answered requests have ended", || {
            format!("{}, {unanswered:?}", describe())
        })
    }
}
