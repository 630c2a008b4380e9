//! Switches for single rules of the protocol. A test switches one off, and then a simulator must find a seed that
//! fails.
//!
//! In a release build, all rules are on, and [`is_off`] costs nothing.

use std::cell::Cell;

/// A rule that a test can switch off. Each comment says what zhit does without the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// A sender ignores its credit.
    Credit,
    /// Acknowledgements may move backward, and a receiver accepts bytes at any place.
    S1,
    /// Empty requests cost no credit.
    S2,
    /// A sender puts its whole credit in flight at once, and resends those bytes after a pause.
    S5,
    /// The broker leases a slot without looking up the key.
    O1,
    /// A slot records a request after its handler has ended instead of before the handler starts.
    O2,
    /// A Hit is lost if its slot ends before the Hit has begun.
    O3,
    /// If a new broker gets a repeated OPEN, it ignores the leases of its predecessor.
    O4,
    /// A client repeats OPEN forever and believes the answer, even in another runtime directory.
    O5,
    /// A client reports "no slot" before a broker has confirmed its WITHDRAW.
    O6,
    /// A slot that has offered itself takes another Hit even though a client has already accepted the offer.
    O7,
    /// O7: a slot offers itself before the broker has chosen its next client.
    Starving,
    /// Q1: a listener keeps holding callers although there is an idle slot that makes no offer.
    HoldsBesideRoom,
    /// Q1: a broker sends no ROOM.
    UntoldRoom,
    /// Q2: a listener keeps holding callers although another client is waiting.
    HoldsBesideOthers,
    /// Q2: the client that has waited longest is next, even if its host has had the last turn.
    NoTurns,
    /// Q7: a listener does not limit its backlog.
    UnlimitedBacklog,
    /// Q7: a listener refuses callers before other hosts can offer their slots.
    RefusesBeforeRoom,
    /// Q7: a listener takes every queue for a sign of a full pool.
    RefusesWithoutSlots,
    /// Q3: a broker does not immediately report that a pool appeared or disappeared.
    UntoldEnd,
    /// Q3: a caller ignores what its listener knows about the hosts.
    UnwatchedHosts,
    /// A worker that cannot start its program gets Hits like any other.
    Q4,
    /// A drained host leases its slots.
    Q5,
    /// A failing worker gets Hits like any other.
    Q6,
    /// Q6: a client never takes the slot of such a worker while another host is healthy, even if that host is full.
    EndlessHold,
    /// Q6: a client gets a failing slot at once if the only healthy workers are on the same host, and busy.
    FeedsFailing,
    /// Q6: a client is held even if its wait ends first.
    HoldOutlastsWait,
    /// Q6: a short wait ends a hold even beside a worker that lacks its program or disk space.
    SettlesForBroken,
    /// Q6: a guest's hold starts over whenever it repeats OPEN.
    RestartedHold,
    /// Q6: a client whose wait is about to end is not sent to a failing host.
    UnsentUrgent,
    /// Q6: such a client is sent there again each time it returns.
    SentAgain,
    /// Q6: the pause between a failing worker's test Hits never grows.
    SteadyTestHits,
    /// Q6: any result resets the count of crashed Hits, even if its own Hit crashes later.
    AnyResultResets,
    /// A Hit passes a trial with its first success.
    FirstSuccessPasses,
    /// An issuer does not check a quiet relay, and mistakes it for a silent one.
    B10,
    /// Messages with an old attach number are accepted.
    O8,
    /// A client that leaves a host keeps its attach number.
    N1,
    /// A broker gives a returning client the lease that this client has given up.
    N2,
    /// When a lease ends, the broker forgets which requests the slot has started.
    N3,
    /// A client moves on after a refusal, although an earlier OPEN with its request can still get a slot.
    N4,
    /// A broker treats a repeated ENDHIT as a new one.
    N5,
    /// A broker does not tell a client that the worker of its slot is silent.
    N6,
    /// N6: a client with a deadline waits for a silent worker although it has all its replies.
    WaitsWhenDone,
    /// A broker forwards OPENED although it has told the slot to end the unused Hit.
    N7,
    /// A client without `--wait` soon gives up after it has lost a host that had its OPEN.
    N8,
    /// N8: the time that such a client has left does not restart when it starts over.
    StartOverKeepsClock,
    /// A lasting Hit moves to another host although its caller has the key.
    N9,
    /// N4: a broker that was paused forgets ended Hits before it reads the messages that arrived meanwhile.
    ForgetsInPause,
    /// A broker leases a slot for a repeated OPEN whose Hit it does not hold.
    E1,
    /// A client believes a refusal although the broker may have forgotten the Hit by now.
    E2,
    /// E2: a client believes a broker whose records begin after its first OPEN.
    LostRecordsCount,
    /// E2: a host refuses an OPEN for the previous owner of its address as if it knew the Hit.
    StrangerRefuses,
    /// E2: such a host confirms WITHDRAW.
    StrangerConfirms,
    /// E2: a client with `--on` keeps waiting because such a host names others that serve the pool.
    StrangerGivesHope,
    /// E2: a client doubts a broker that has held its Hit all along.
    HeldLeaseUnproven,
    /// E2: a client doubts the refusal of its first OPEN.
    FirstRefusalUnproven,
    /// A broker believes any slot's report that nothing ran, even if the Hit has moved.
    E3,
    /// E3: a new broker ignores leases that are older than two ttls.
    OldLeaseIgnored,
    /// A new broker revokes the lease of a Hit that its slot has served.
    E4,
    /// A broker moves a declined Hit although its reminder is still on the way to the slot.
    E5,
    /// The first OPEN carries the request to any host.
    E6,
    /// E6: a client that has withheld its request leaves a host that does not answer within an interval.
    LeavesSlowHost,
    /// A client keeps its attach number after a repeat is refused, although its first OPEN may still arrive.
    E7,
    /// O6: the caller of a server that speaks first takes a request without bytes for one that cannot have started.
    EmptyRequestUnsent,
    /// O6: the slot starts such a request before its client has read OPENED.
    EmptyRequestStartsEarly,
    /// A shared Hit ends when a client leaves it.
    H1,
    /// `--close` succeeds as soon as it has sent CLOSE.
    H2,
    /// A Hit outlives the process of its holder.
    H3,
    /// H3: a held Hit expires if no command uses it for the ttl.
    IdleHold,
    /// A client takes over a Hit that another one is still using.
    H4,
    /// A client of a shared Hit acts as if there had been no earlier requests.
    H5,
    /// A long computation counts as hung.
    A2,
    /// A process that was stopped itself immediately blames others for the silence.
    A3,
    /// A socket caller may stall forever after a missed deadline.
    D1,
    /// D1: a reply counts as read once the listener has acknowledged it.
    AckedIsRead,
    /// D1: the caller's time runs while its listener cannot be heard.
    SilenceCounts,
    /// A client stays on a dead direct route.
    R1,
    /// Each ROSTER replaces the issuer's list of workers.
    B1,
    /// A repeated ASK runs the broadcast again.
    B2,
    /// B2: a broadcast whose answer was not fetched in time fails, even if no output is missing.
    ForgottenStatus,
    /// B2: such a broadcast succeeds, even if its output is gone.
    UntoldDrop,
    /// B2: confirmed broadcasts make a worker forget unconfirmed ones.
    CrowdedOut,
    /// Each answer of a worker counts.
    B4,
    /// B4: the workers of an unreachable host count again when the host comes back.
    CountedTwice,
    /// A broadcast starts after its deadline.
    B6,
    /// A worker ignores the cancellation of a broadcast that it has not received yet.
    B7,
    /// B7: an issuer cancels only on the workers that have no verdict.
    UncancelledHung,
    /// An issuer accepts a repeated part of the output.
    B8,
    /// B8: a worker answers before the issuer has all of its output.
    EarlyAnswer,
    /// A streamed command does not block when its reader is behind.
    B9,
    /// B9: a command stays blocked although its reader is gone.
    EndlessBlock,
    /// B9: the answer does not mention dropped output.
    SilentGap,
    /// `--skip-unreachable` excuses no host.
    B11,
    /// `--batch-wait` leaves no place empty.
    B12,
    /// The issuer gives up on a silent host whose workers are still waiting for their turn.
    B13,
    /// B13: the relay's report ends the issuer's patience.
    RelayGivesUp,
    /// `--stop-after` ignores a host that is down until its turn.
    B14,
    /// B14: an issuer that was stopped asks the next worker before it knows which hosts are up.
    AsksAfterPause,
    /// A vote remains valid after a sign of life.
    L12,
    /// Workers that have not voted are not counted, even if their loops are running.
    L13,
    /// A worker kills the process that it suspected, without checking it again.
    L14,
    /// A broker records a lease after sending it.
    L16,
    /// A slot accepts leases of earlier brokers.
    L17,
    /// A broker uses a slot that has not confirmed the broker's term.
    L18,
    /// If the end of a message is lost, the sender does not repeat it.
    LostEnd,
    /// The broker leases a busy slot, and the slot accepts the lease.
    DoubleLease,
}

thread_local! {
    static OFF: Cell<Option<Rule>> = const { Cell::new(None) };
}

/// Whether the rule is switched off in this thread.
#[inline]
pub fn is_off(rule: Rule) -> bool {
    cfg!(debug_assertions) && OFF.get() == Some(rule)
}

/// Whether any rule is switched off in this thread.
pub fn is_any_off() -> bool {
    cfg!(debug_assertions) && OFF.get().is_some()
}

/// Switches off one rule in this thread. `None` switches on all rules again.
pub fn switch_off(rule: Option<Rule>) {
    OFF.set(rule);
}
