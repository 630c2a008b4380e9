//! What a scenario with a listener can vary, and the transitions on the connection's way.

use crate::search::world::Transition;

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::search) struct Setup {
    /// Whether the servers take loans, like those that use `zhit.h`.
    pub(in crate::search) lends: bool,
    /// An earlier caller makes its slot offer itself.
    pub(in crate::search) has_earlier_caller: bool,
    /// Whether the subject's first server crashes before it reads anything.
    pub(in crate::search) has_crash: bool,
    pub(in crate::search) flaw: Option<Flaw>,
}

/// A mutation of a rule that lives outside `core/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::search) enum Flaw {
    NeverMarks,
    MarksAfterReading,
    NeverMoves,
    /// The slot assumes that a server which died without a reply has read nothing.
    AlwaysResends,
}

impl Transition {
    pub(super) const PASSED_BY_LEASE: Self = Self::Did("the listener has passed the connection to a leased slot");
    pub(super) const PASSED_BY_OFFER: Self = Self::Did("the listener has passed the connection to an offered slot");
    pub(super) const REFUSED: Self = Self::Did("the listener has refused the caller");
    pub(super) const RELAYING: Self = Self::Did("the listener has begun to relay");
    pub(super) const SLOT_MARKED: Self = Self::Did("the slot has marked the connection");
    pub(super) const SLOT_READ: Self = Self::Did("the slot has read the request");
    pub(super) const HANDED_BACK: Self = Self::Did("the slot has handed the connection back");
    pub(super) const LENT: Self = Self::Did("the slot has lent the connection");
    pub(super) const TAKEN_BACK: Self = Self::Did("the slot has taken the connection back");
    pub(super) const SERVER_MARKED: Self = Self::Did("the server has marked the connection");
    pub(super) const SERVER_READ: Self = Self::Did("the server has read the request");
    pub(super) const LOAN_OVER: Self = Self::Did("the server has ended the loan");
}
