//! Random plans for the callers of a Hit.

use std::time::Duration;

use support::rng::Rng;

/// The deadline for callers that send a request whose reply the server holds back.
const SHORT_DEADLINE: Duration = Duration::from_millis(100);

/// Larger than the buffer of `zhit.serve`, so that the caller receives the start of a reply before it is complete.
const FLUSHED_BYTES: usize = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Transport {
    Unix,
    Tcp,
    Tls,
}

pub(super) const TRANSPORTS: [Transport; 3] = [Transport::Unix, Transport::Tcp, Transport::Tls];

/// The language of a server. Each has its own pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Language {
    C,
    Python,
}

impl Language {
    pub(super) const fn pool(self) -> &'static str {
        match self {
            Self::C => "c",
            Self::Python => "python",
        }
    }
}

/// Where a request is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Spot {
    Head,
    Payload,
    BetweenFrames,
    LastByte,
}

/// What a caller does with one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Act {
    Ask,
    /// The server fails the request.
    Fail,
    /// The server holds back the end of the reply until the deadline has passed.
    MissDeadline,
    /// The caller sends a cancel (`C`) together with the request.
    CancelAtOnce,
    /// The caller sends `C` once the reply has begun.
    CancelRunning,
    /// The server closes its connection. Only callers that continue a session use this, to check the request counts in
    /// their `X` frame.
    LoseHit,
    CutRequest(Spot),
    /// The caller disconnects before the reply, or within the head of its first frame.
    CutReplyHead,
    CutReply,
}

/// All acts, with their weights.
pub(super) const ACTS: [(u64, Act); 12] = [
    (40, Act::Ask),
    (3, Act::Fail),
    (2, Act::MissDeadline),
    (4, Act::CancelAtOnce),
    (4, Act::CancelRunning),
    (10, Act::LoseHit),
    (2, Act::CutRequest(Spot::Head)),
    (2, Act::CutRequest(Spot::Payload)),
    (2, Act::CutRequest(Spot::BetweenFrames)),
    (2, Act::CutRequest(Spot::LastByte)),
    (2, Act::CutReplyHead),
    (2, Act::CutReply),
];

impl Act {
    pub(super) const fn disconnects(self) -> bool {
        matches!(self, Self::CutRequest(_) | Self::CutReplyHead | Self::CutReply)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) act: Act,
    /// The size of the request, excluding its first line.
    pub(super) request_bytes: usize,
    pub(super) reply_bytes: usize,
    pub(super) frames: u64,
    /// How long the caller pauses after writing the request.
    pub(super) pause: Duration,
}

impl Step {
    pub(super) fn random(act: Act, rng: &mut Rng) -> Self {
        let mut size = || {
            let most = if rng.chance(20.0) { 300_000 } else { 200 };
            rng.within(0..most) as usize
        };
        let (request_bytes, reply_bytes) = (size(), size());
        let has_many_frames = act == Act::CutRequest(Spot::BetweenFrames) || rng.chance(40.0);
        let pause = match act {
            // Give the server time to read the incomplete request.
            Act::CutRequest(_) if rng.chance(60.0) => rng.millis(1..30),
            Act::Ask if rng.chance(0.5) => rng.millis(1..1500),
            _ => Duration::ZERO,
        };
        Self {
            act,
            request_bytes,
            reply_bytes: reply_bytes + if act == Act::CancelRunning { FLUSHED_BYTES } else { 0 },
            frames: if has_many_frames { rng.within(2..6) } else { 1 },
            pause,
        }
    }
}

/// The plan for one connection.
#[derive(Clone, Debug)]
pub(super) struct CallerPlan {
    pub(super) transport: Transport,
    pub(super) language: Language,
    pub(super) deadline: Option<Duration>,
    /// Whether the Hit outlives this caller, as a session.
    pub(super) keeps_hit: bool,
    /// If empty, the caller disconnects in the middle of its options or its TLS handshake.
    pub(super) steps: Vec<Step>,
}

/// Plans the callers of one Hit. If there are several, they form a session. Most of them get `deadline`.
pub(super) fn hit(languages: &[Language], deadline: Option<Duration>, rng: &mut Rng) -> Vec<CallerPlan> {
    let language = languages[rng.within(0..languages.len() as u64) as usize];
    let callers = if rng.chance(30.0) { rng.within(2..5) } else { 1 };
    let caller = |at| {
        let (continues, keeps_hit) = (at > 0, at + 1 < callers);
        let count = if callers == 1 && rng.chance(12.0) {
            0
        } else {
            rng.within(1..9)
        };
        let mut steps: Vec<Step> = Vec::new();
        while (steps.len() as u64) < count && !steps.last().is_some_and(|step| step.act.disconnects()) {
            let act = match rng.pick(&ACTS) {
                Act::LoseHit if !continues => Act::Ask,
                // The last caller of a session must reach the slot, or the slot would stay busy until the ttl expires.
                act if act.disconnects() && continues && !keeps_hit && steps.is_empty() => Act::Ask,
                act => act,
            };
            steps.push(Step::random(act, rng));
        }
        let misses_deadline = steps.iter().any(|step| step.act == Act::MissDeadline);
        // Do not combine `LoseHit` with a short deadline. If the deadline passed first, a later request would get the
        // `X` frame.
        for step in steps
            .iter_mut()
            .filter(|step| misses_deadline && step.act == Act::LoseHit)
        {
            step.act = Act::Ask;
        }
        CallerPlan {
            transport: rng.pick(&[(3, Transport::Unix), (2, Transport::Tcp), (2, Transport::Tls)]),
            language,
            deadline: if misses_deadline {
                Some(SHORT_DEADLINE)
            } else {
                deadline.filter(|_| rng.chance(80.0))
            },
            keeps_hit,
            steps,
        }
    };
    (0..callers).map(caller).collect()
}
