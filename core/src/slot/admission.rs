//! Decides whether a slot accepts, postpones, declines or refuses a lease, and when it offers itself to the listener
//! whose caller it served last (rule O7).
//!
//! The [loop](super::turn) withdraws offers itself, because it must first take any connection that has already arrived.

use super::connection::Reserved;
use super::{Action, Slot};
use crate::protocol::limits::OFFER_MAX;
use crate::protocol::message::{Close, DeclineReason, Open, Readiness};
use crate::protocol::{HitKey, Message, Moment};

/// What a slot needs from its worker to begin a Hit.
pub trait Resources {
    /// False while too many earlier callers are still reading their last replies.
    fn has_room(&self) -> bool;

    /// Whether a server would take a Hit now, or the handler needs no server.
    fn can_serve(&self) -> bool;

    /// Connects to a server, or checks the program. Returns [`Reserved::NoProgram`] only if the Hit `needs_program`.
    fn reserve(&mut self, needs_program: bool) -> Reserved;

    /// Whether the handler that was just reserved is a program whose exit the Hit's client should await (rule H6).
    fn reports_exit(&self) -> bool {
        false
    }

    /// Whether the handler that was just reserved is a server that may have methods (rule H7). A reload can change
    /// that.
    fn serves_methods(&self) -> bool {
        false
    }

    /// Stops connecting to a server.
    fn cancel_reservation(&mut self);

    /// Why the server has failed, if clients should be told instead of waiting for another slot.
    fn failure(&self) -> Option<String>;
}

/// What became of an OPEN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseDecision {
    /// The slot serves the Hit. Its handler starts with the first request.
    Accepted,
    /// The slot serves the Hit, and has connected to a server. Perform the actions, and then call
    /// [`Hit::on_handler_ready`](super::Hit::on_handler_ready).
    AcceptedWithServer,
    /// The slot is still connecting to a server. See [`Admission::take_postponed`].
    Postponed,
    /// The slot lacks a resource, so the broker gives the Hit to another slot.
    Declined,
    /// The Hit has ended, and its client is told why the server failed.
    Refused,
    /// Resources played no part: the OPEN is for the current Hit, or the slot's own state rules it out.
    LeftToSlot,
}

/// Whether a worker's slots may take callers without the broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WorkerCondition {
    /// They may.
    #[default]
    Healthy,
    /// The program cannot start, or the worker steps back (rules Q4 and Q6).
    Failing,
    /// The host is drained (rule Q5).
    Drained,
}

/// The next offer of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Offering {
    /// No offer is due. A slot offers itself only after serving a listener's caller, which never asks for its Hit
    /// again. After any other client, the next broker needs the last lease.
    #[default]
    No,
    /// The slot has received a caller, and will offer itself as soon as it is idle.
    Due,
    /// The slot made its last offer at this time.
    MadeAt(Moment),
}

/// The lease that a [`Slot`] has postponed, and the timing of its next offer. Each slot has one beside it.
#[derive(Clone, Debug, Default)]
pub struct Admission {
    /// A lease that is waiting for the connection to the server.
    postponed: Option<Open>,
    /// Set when the slot declines a Hit for lack of a server or of room. The broker then sends no more leases until the
    /// slot registers again.
    has_declined: bool,
    offering: Offering,
    worker: WorkerCondition,
    /// Whether the next offer must wait until a reused program is ready.
    awaits_program: bool,
}

impl Admission {
    // Leases.

    /// Whether the slot must withdraw its offer before it [handles](Self::on_open) this OPEN.
    pub const fn displaces_offer(open: &Open) -> bool {
        open.may_start_hit()
    }

    /// Handles OPEN from the broker. The slot accepts a new Hit only once it has what the Hit needs, because until then
    /// the broker can still choose another slot. `has_caller` says whether the slot holds a caller's connection.
    pub fn on_open(
        &mut self,
        now: Moment,
        open: Open,
        has_caller: bool,
        slot: &mut Slot,
        resources: &mut impl Resources,
        out: &mut Vec<Action>,
    ) -> LeaseDecision {
        if !slot.would_accept(&open) {
            // A caller that took the slot's offer may still be waiting for its server.
            if !has_caller {
                resources.cancel_reservation();
            }
            if slot.open_hit(open.hit).is_none() {
                self.forget_postponed(open.hit);
            }
            slot.on_message(now, Message::Open(open), out);
            return LeaseDecision::LeftToSlot;
        }
        self.offering = Offering::No;
        let reserved = if resources.has_room() {
            resources.reserve(open.grant.needs_program)
        } else {
            Reserved::No
        };
        slot.set_reports_exit(resources.reports_exit());
        slot.set_serves_methods(resources.serves_methods());
        match reserved {
            Reserved::NotNeeded => {
                slot.on_message(now, Message::Open(open), out);
                LeaseDecision::Accepted
            }
            Reserved::Server => {
                slot.on_message(now, Message::Open(open), out);
                LeaseDecision::AcceptedWithServer
            }
            Reserved::Later => {
                self.postponed = Some(open);
                LeaseDecision::Postponed
            }
            Reserved::NoProgram => {
                self.forget_postponed(open.hit);
                slot.decline(now, &open, DeclineReason::NoProgram, out);
                LeaseDecision::Declined
            }
            Reserved::No => {
                if let Some(why) = resources.failure() {
                    slot.refuse(now, open, why, out);
                    return LeaseDecision::Refused;
                }
                self.has_declined = true;
                self.forget_postponed(open.hit);
                slot.decline(now, &open, DeclineReason::Draining, out);
                LeaseDecision::Declined
            }
        }
    }

    /// The slot must not accept an earlier OPEN of a lease that it has declined (rule E5).
    fn forget_postponed(&mut self, declined: HitKey) {
        self.postponed.take_if(|open| open.hit == declined);
    }

    /// Whether a lease is waiting for the connection to the server.
    pub const fn has_postponed(&self) -> bool {
        self.postponed.is_some()
    }

    /// Takes that lease. Call this in every turn, and handle the OPEN as if it had just arrived.
    pub const fn take_postponed(&mut self) -> Option<Open> {
        self.postponed.take()
    }

    /// Handles CLOSE from the broker, which may end the Hit of the postponed lease.
    pub fn on_close(
        &mut self,
        now: Moment,
        close: Close,
        slot: &mut Slot,
        resources: &mut impl Resources,
        out: &mut Vec<Action>,
    ) {
        if self.has_postponed() {
            slot.close_waiting(now, &mut self.postponed, &close, out);
            if !self.has_postponed() {
                resources.cancel_reservation();
            }
        }
        slot.on_message(now, Message::Close(close), out);
    }

    /// Asks for leases again if the slot has declined one, and could now serve it.
    pub fn register_if_recovered(&mut self, now: Moment, slot: &mut Slot, resources: &impl Resources) {
        if self.has_declined && resources.can_serve() && resources.has_room() {
            self.has_declined = false;
            slot.register_again(now);
        }
    }

    // Offers.

    /// Records that the slot has begun to serve a listener's caller, so it will offer itself afterwards.
    pub const fn on_caller_connected(&mut self) {
        self.offering = Offering::Due;
    }

    /// Records the worker's condition. Afterwards, check whether it [forbids offers](Self::forbids_offers).
    pub const fn follow_worker(&mut self, condition: WorkerCondition) {
        self.worker = condition;
    }

    /// Whether only the broker may choose this slot, which must then withdraw its offer.
    pub fn forbids_offers(&self) -> bool {
        self.worker != WorkerCondition::Healthy
    }

    /// Delays the next offer while a reused program is resetting. A slot without a ready program drops the offer, and
    /// leaves the choice to the broker, which knows the slots that have one.
    pub fn follow_program(&mut self, now: Moment, slot: &mut Slot, reuses_programs: bool) {
        let is_due = self.is_offer_due() && slot.serving().is_none();
        self.awaits_program = is_due && reuses_programs && slot.has_siblings() && slot.readiness() != Readiness::Ready;
        if self.awaits_program && matches!(slot.readiness(), Readiness::Usual | Readiness::Starting) {
            self.offering = Offering::No;
            // This makes the broker recall any callers that are waiting for the offer.
            slot.register_again(now);
        }
    }

    /// Whether the slot will offer itself as soon as it can.
    pub fn is_offer_due(&self) -> bool {
        self.offering == Offering::Due
    }

    /// Makes the offer if it is due and allowed, and the slot [`has_room`](Resources::has_room). If `send` returns
    /// false because the listener's socket is full, this method also returns false, and the next call tries again.
    pub fn offer(
        &mut self,
        now: Moment,
        slot: &mut Slot,
        has_room: bool,
        key: impl FnOnce() -> Option<HitKey>,
        send: impl FnOnce(Message) -> bool,
    ) -> bool {
        if !self.is_offer_due() || self.forbids_offers() || self.awaits_program || !has_room {
            return true;
        }
        let Some(opened) = slot.offer(key) else { return true };
        let is_sent = send(opened);
        if is_sent {
            self.offering = Offering::MadeAt(now);
        } else {
            slot.withdraw_offer();
        }
        is_sent
    }

    /// Whether the slot has waited long enough for a caller and must withdraw its offer.
    pub fn has_offer_expired(&self, now: Moment, slot: &Slot) -> bool {
        slot.has_offered() && matches!(self.offering, Offering::MadeAt(at) if now.since(at) >= OFFER_MAX)
    }
}
