//! Bugs that a test can plant in the state machines, to prove that a simulator would notice them.
//!
//! A release build contains none of them, and [`is_planted`] costs nothing there.

use std::cell::Cell;

/// A bug that a test can plant. Each comment names the protocol rule that the bug breaks, and says what goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A sender ignores its credit.
    IgnoresCredit,
    /// S1: acknowledgements may move backward, and a receiver accepts bytes at any place.
    UnorderedStream,
    /// S2: empty requests cost no credit.
    FreeEmptyRequests,
    /// S5: a sender puts its whole credit in flight at once, and resends those bytes after a pause.
    UnpacedSender,
    /// S6: a slot ignores `fails_fast`, and starts requests after a failure.
    RunsAfterFailure,
    /// O1: the broker leases a slot without looking up the key.
    LeasesWithoutLookup,
    /// O2: a slot records a request after its handler has ended instead of before the handler starts.
    RecordsAfterHandler,
    /// O3: a Hit is lost if its slot ends before the Hit has begun.
    LosesUnstartedHit,
    /// O3: a slot starts a caller's request before it marks the connection, so the listener may still move the caller.
    StartsBeforeMark,
    /// O4: if a new broker gets a repeated OPEN, it ignores the leases of its predecessor.
    IgnoresPredecessor,
    /// O5: a client repeats OPEN forever and believes the answer, even in another runtime directory.
    RepeatsOpenForever,
    /// O6: a client reports "no slot" before a broker has confirmed its WITHDRAW.
    UnconfirmedNoSlot,
    /// O7: a slot that has offered itself takes another Hit even though a client has already accepted the offer.
    TakesHitAfterOffer,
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
    /// Q4: a worker that cannot start its program gets Hits like any other.
    UsesWorkerWithoutProgram,
    /// Q5: a drained host leases its slots.
    IgnoresDrain,
    /// Q6: a failing worker gets Hits like any other.
    NeverStepsBack,
    /// Q6: a client never takes the slot of such a worker while another host is healthy, even if that host is full.
    EndlessWaitForHealthy,
    /// Q6: a client gets a failing slot at once if the only healthy workers are on the same host, and busy.
    FeedsFailing,
    /// Q6: a client waits for a healthy worker even if its `--wait` ends first.
    WaitForHealthyOutlastsClient,
    /// Q6: a short `--wait` ends the wait for a healthy worker even beside a worker that lacks its program or disk
    /// space.
    SettlesForBroken,
    /// Q6: a guest's wait for a healthy worker starts over whenever it repeats OPEN.
    RestartedWaitForHealthy,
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
    /// Listing, opening or closing counts as a success in a trial.
    AuxiliaryRequestPasses,
    /// In a trial, a Hit keeps its earlier successes after an error.
    ErrorKeepsSuccesses,
    /// A server that is killed after its caller has cancelled counts towards the refusal of its version.
    CancelsRefuse,
    /// A trial passes on another method, although one that crashed in it has not returned.
    PassesOnOtherMethod,
    /// A long Hit stops looking for the method that crashed once others have returned often enough.
    StopsBeforeRetest,
    /// After a Hit that only lacked the method that crashed, the next one waits for the grace period.
    InconclusiveHitKeepsPace,
    /// A loss counts towards the refusal although its method has returned since.
    LossOutlivesReturn,
    /// A method that returns in a Hit is cleared, although that Hit is lost later.
    LostHitClearsMethod,
    /// A version that breaks callers begins its trial.
    AdmitsBreakingChanges,
    /// A version gets a Hit while its interface is being compared.
    HitBeforeComparison,
    /// The interface that served before the present one is refused.
    RefusesRollback,
    /// A version that breaks callers counts as refused although no old server is left.
    RefusesOnlyVersion,
    /// A version is compared with one that never took over.
    ComparesWithRefusedVersion,
    /// `--allow-breaking` also admits later releases.
    PermissionOutlivesRelease,
    /// A replacement starts the installed file during a trial, although the old program is kept.
    FallbackStartsNewFile,
    /// The old program stays the fallback although it has loaded other libraries.
    FallbackOutlivesLibraries,
    /// B10: an issuer does not check a quiet relay, and mistakes it for a silent one.
    UncheckedRelay,
    /// O8: messages with an old attach number are accepted.
    AcceptsOldAttach,
    /// N1: a client that leaves a host keeps its attach number.
    KeepsAttachOnLeaving,
    /// N2: a broker gives a returning client the lease that this client has given up.
    RevivesAbandonedLease,
    /// N3: when a lease ends, the broker forgets which requests the slot has started.
    ForgetsStartedRequests,
    /// N4: a client moves on after a refusal, although an earlier OPEN with its request can still get a slot.
    MovesOnTooEarly,
    /// N5: a broker treats a repeated ENDHIT as a new one.
    RepeatsEndHit,
    /// N6: a broker does not tell a client that the worker of its slot is silent.
    UntoldSilence,
    /// N6: a client with a deadline waits for a silent worker although it has all its replies.
    WaitsWhenDone,
    /// N7: a broker forwards OPENED although it has told the slot to end the unused Hit.
    ForwardsStaleOpened,
    /// N8: a client without `--wait` soon gives up after it has lost a host that had its OPEN.
    GivesUpAfterLostHost,
    /// N8: the time that such a client has left does not restart when it starts over.
    StartOverKeepsClock,
    /// N9: a lasting Hit moves to another host although its caller has the key.
    MovesLastingHit,
    /// N4: a broker that was paused forgets ended Hits before it reads the messages that arrived meanwhile.
    ForgetsInPause,
    /// E1: a broker leases a slot for a repeated OPEN whose Hit it does not hold.
    LeasesForRepeat,
    /// E2: a client believes a refusal although the broker may have forgotten the Hit by now.
    BelievesLateRefusal,
    /// E2: a client believes a broker whose records begin after its first OPEN.
    LostRecordsCount,
    /// E2: a host refuses an OPEN for the previous owner of its address, without saying that it is another host.
    StrangerRefuses,
    /// E2: such a host confirms WITHDRAW from its own records.
    StrangerConfirms,
    /// E2: a client with `--on` keeps waiting because such a host names others that serve the pool.
    StrangerGivesHope,
    /// E2: a client doubts a broker that has held its Hit all along.
    HeldLeaseUnproven,
    /// E2: a client doubts the refusal of its first OPEN.
    FirstRefusalUnproven,
    /// E3: a broker believes any slot's report that nothing ran, even if the Hit has moved.
    BelievesAnySlot,
    /// E3: a new broker ignores leases that are older than two ttls.
    OldLeaseIgnored,
    /// E4: a new broker revokes the lease of a Hit that its slot has served.
    RevokesServedLease,
    /// E5: a broker moves a declined Hit although its reminder is still on the way to the slot.
    MovesBeforeReminder,
    /// E6: the first OPEN carries the request to any host.
    RequestInFirstOpen,
    /// E6: a client that has withheld its request leaves a host that does not answer within an interval.
    LeavesSlowHost,
    /// E7: a client keeps its attach number after a repeat is refused, although its first OPEN may still arrive.
    KeepsAttachOnRefusal,
    /// O6: the caller of a server that speaks first takes a request without bytes for one that cannot have started.
    EmptyRequestUnsent,
    /// O6: the slot starts such a request before its client has read OPENED.
    EmptyRequestStartsEarly,
    /// H1: a shared Hit ends when a client leaves it.
    EndsOnDetach,
    /// H2: `--close` succeeds as soon as it has sent CLOSE.
    UnconfirmedClose,
    /// H3: a Hit outlives the process of its holder.
    OutlivesHolder,
    /// H3: a held Hit expires if no command uses it for the ttl.
    IdleHold,
    /// H4: a client takes over a Hit that another one is still using.
    TakesOverBusyHit,
    /// H5: a client of a shared Hit acts as if there had been no earlier requests.
    IgnoresEarlierRequests,
    /// H6: a client exits without waiting for the program that ends with its Hit.
    LeavesBeforeExit,
    /// H6: a client that has not learned how the program ended assumes that it ended well.
    AssumesCleanExit,
    /// H6: a slot reports the program's result before the program has ended.
    ReportsExitEarly,
    /// H6: a broker forgets the result in a CLOSED that its client has missed.
    ForgetsExit,
    /// H7: a client that leaves without a report counts as a success.
    TrustsUnreportedCall,
    /// H8: a client gives the Hit that it takes over its default ttl.
    AppliesDefaultTtl,
    /// A2: a long computation counts as hung.
    BusyCountsAsHung,
    /// A3: a process that was stopped itself immediately blames others for the silence.
    BlamesOthersForPause,
    /// D1: a socket caller may stall forever after a missed deadline.
    EndlessStall,
    /// D1: a reply counts as read once the listener has acknowledged it.
    AckedIsRead,
    /// D1: the caller's time runs while its listener cannot be heard.
    SilenceCounts,
    /// R1: a client stays on a dead direct route.
    StaysOnDeadRoute,
    /// B1: each ROSTER replaces the issuer's list of workers.
    RosterReplacesList,
    /// B2: a repeated ASK runs the broadcast again.
    RunsRepeatedAsk,
    /// B2: a broadcast whose answer was not fetched in time fails, even if no output is missing.
    ForgottenStatus,
    /// B2: such a broadcast succeeds, even if its output is gone.
    UntoldDrop,
    /// B2: confirmed broadcasts make a worker forget unconfirmed ones.
    CrowdedOut,
    /// B4: each answer of a worker counts.
    CountsEveryAnswer,
    /// B4: the workers of an unreachable host count again when the host comes back.
    CountedTwice,
    /// B6: a broadcast starts after its deadline.
    StartsAfterDeadline,
    /// B7: a worker ignores the cancellation of a broadcast that it has not received yet.
    IgnoresEarlyCancel,
    /// B7: an issuer cancels only on the workers that have no verdict.
    UncancelledHung,
    /// B8: an issuer accepts a repeated part of the output.
    AcceptsRepeatedPart,
    /// B8: a worker answers before the issuer has all of its output.
    EarlyAnswer,
    /// B9: a streamed command does not block when its reader is behind.
    NoBackpressure,
    /// B9: a command stays blocked although its reader is gone.
    EndlessBlock,
    /// B9: the answer does not mention dropped output.
    SilentGap,
    /// B11: `--skip-unreachable` excuses no host.
    SkipsNoHost,
    /// B12: `--batch-wait` leaves no place empty.
    NoBatchWait,
    /// B13: the issuer gives up on a silent host whose workers are still waiting for their turn.
    GivesUpBeforeTurn,
    /// B13: the relay's report ends the issuer's patience.
    RelayGivesUp,
    /// B14: `--stop-after` ignores a host that is down until its turn.
    StopAfterIgnoresOutage,
    /// B14: an issuer that was stopped asks the next worker before it knows which hosts are up.
    AsksAfterPause,
    /// L12: a vote remains valid after a sign of life.
    KeepsStaleVote,
    /// L13: workers that have not voted are not counted, even if their loops are running.
    IgnoresNonVoters,
    /// L14: a worker kills the process that it suspected, without checking it again.
    KillsWithoutRecheck,
    /// L16: a broker records a lease after sending it.
    RecordsAfterSending,
    /// L17: a slot accepts leases of earlier brokers.
    AcceptsStaleTerm,
    /// L18: a broker uses a slot that has not confirmed the broker's term.
    UsesUnconfirmedSlot,
    /// If the end of a message is lost, the sender does not repeat it.
    LostEnd,
    /// The broker leases a busy slot, and the slot accepts the lease.
    DoubleLease,
}

thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Whether a test has planted this bug in this thread.
#[inline]
pub fn is_planted(bug: Bug) -> bool {
    cfg!(debug_assertions) && PLANTED.get() == Some(bug)
}

/// Whether a test has planted any bug in this thread.
pub fn is_any_planted() -> bool {
    cfg!(debug_assertions) && PLANTED.get().is_some()
}

/// Plants one bug in this thread, in place of any earlier one. `None` removes it.
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Asserts that `holds` returns true, but false while this bug is planted.
#[cfg(test)]
#[track_caller]
pub(crate) fn assert_broken_by(bug: Bug, holds: impl Fn() -> bool) {
    assert!(holds(), "the rule is broken although no bug is planted");
    if cfg!(debug_assertions) {
        plant(Some(bug));
        let is_unnoticed = holds();
        plant(None);
        assert!(!is_unnoticed, "the test does not notice {bug:?}");
    }
}
