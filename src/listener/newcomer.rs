//! A client that has no Hit yet: reads its options, and decides whether and when it gets one.

use std::os::fd::OwnedFd;
use std::time::Duration;

use humantime::format_duration;
use tracing::warn;
use zhit_core::Exit;
use zhit_core::frame::{Busy, Over};
use zhit_core::protocol::limits::CALLER_BYTES_MAX;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{HitKey, Moment, SocketFraming};
use zhit_core::session::{Config, HitName, Leave};
use zhit_core::text::human::count;

use super::announcement::Announcement;
use super::backlogs::WaitingCaller;
use super::counts::log_failure;
use super::greeting::{Greeted, Greeting, Options};
use super::guest::{Guest, refusal};
use super::options::ListenOptions;
use super::shared::Shared;
use crate::driver::WAIT_MIN;
use crate::os::flood;

/// If a `--framing raw` client has sent nothing for this long, the listener logs a hint about why nothing is happening.
const SILENCE_EXPLAINED_AFTER: Duration = Duration::from_secs(5);

/// How long a TCP client may be connected before its first request.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long to look for the Hit that a client wants to continue, unless the client sets its own `wait`.
const FOUND_WITHIN: Duration = Duration::from_secs(1);

/// The reason given to clients that are still without a slot when the listener exits.
pub(super) const EXITING: &str = "the listener is exiting; nothing ran";

/// The answer to a queued caller that found `max` others waiting. Unless its host `is_full`, some slots are missing or
/// cannot serve.
pub(super) fn too_many_waiting(pool: &str, max: u32, is_full: bool) -> Over {
    let callers = count(max.into(), "waiting caller");
    let (state, advice) = if is_full {
        ("is full", "add slots")
    } else {
        ("has no slot ready", "check its servers with zhit ping")
    };
    let text = format!(
        "pool {pool} {state} and has reached its limit of {callers} (--max-waiting, or max_waiting); nothing ran; try again \
         later, or {advice}"
    );
    Over::busy(Busy::Full, text)
}

pub(super) struct Newcomer {
    pub(super) connection: OwnedFd,
    pub(super) guest: Guest,
    phase: Phase,
}

enum Phase {
    /// The client has not sent its options or its first byte yet.
    Silent {
        greeting: Greeting,
        /// When to disconnect the client.
        until: Option<Moment>,
        /// When to log why nothing is happening.
        explain_at: Option<Moment>,
    },
    /// The client is held up by a limit, or by another client that is using the Hit it wants.
    Postponed {
        requested: Options,
        since: Moment,
        until: Moment,
        cause: Busy,
    },
}

/// The result of a turn.
pub(super) enum Admission {
    Stays,
    Gone,
    Refused(Over),
    /// The client starts a Hit with these options, or continues the Hit with this key.
    Begins(Box<Config>, Option<HitKey>, Announcement),
}

impl Newcomer {
    /// A client that has just connected.
    pub(super) fn new(now: Moment, connection: OwnedFd, guest: Guest, options: &ListenOptions) -> Self {
        let waits_for_byte = options.framing == SocketFraming::Raw && !options.hit.server_speaks_first;
        let phase = Phase::Silent {
            greeting: Greeting::default(),
            until: guest.is_remote().then(|| now + SILENCE_MAX),
            explain_at: waits_for_byte.then(|| now + SILENCE_EXPLAINED_AFTER),
        };
        Self {
            connection,
            guest,
            phase,
        }
    }

    pub(super) const fn is_postponed(&self) -> bool {
        matches!(self.phase, Phase::Postponed { .. })
    }

    /// Whether the client is postponed because of `--limit`.
    pub(super) const fn is_at_limit(&self) -> bool {
        matches!(self.phase, Phase::Postponed { cause: Busy::Full, .. })
    }

    /// The time of the next turn, unless an event arrives first.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        match self.phase {
            Phase::Silent { until, explain_at, .. } => earliest(until, explain_at),
            Phase::Postponed { until, .. } => Some(until),
        }
    }

    pub(super) fn turn(&mut self, now: Moment, shared: &mut Shared<'_>) -> Admission {
        let options = shared.options;
        let (greeting, until, explain_at) = match &mut self.phase {
            Phase::Silent {
                greeting,
                until,
                explain_at,
            } => (greeting, until, explain_at),
            Phase::Postponed { requested, until, .. } => {
                let requested = std::mem::take(requested);
                let until = *until;
                return self.admit(now, requested, until, shared);
            }
        };
        let greeted = match options.framing {
            SocketFraming::Raw if options.hit.server_speaks_first => Greeted::Begins(Options::default()),
            SocketFraming::Raw => Greeting::wait_for_byte(&self.connection),
            SocketFraming::Zhit => greeting.read(&self.connection),
        };
        *until = earliest(*until, shared.first_byte_until);
        match greeted {
            Greeted::Begins(requested) => {
                let default = match requested.hit {
                    Some(_) => Some(FOUND_WITHIN),
                    None => options.hit.wait,
                };
                let wait = requested.wait.or(default);
                let until = now + wait.map_or(Duration::MAX, |wait| wait.max(WAIT_MIN));
                self.admit(now, requested, until, shared)
            }
            Greeted::Wrong(why) => self.refuse(now, Over::new(Exit::Usage, why)),
            Greeted::Gone => Admission::Gone,
            Greeted::NotYet if shared.first_byte_until.is_some_and(|until| until <= now) => {
                Admission::Refused(Over::new(Exit::NoSlot, EXITING))
            }
            Greeted::NotYet if until.is_some_and(|until| until <= now) => {
                let silence = format_duration(SILENCE_MAX);
                let text = format!("you sent no request within {silence} of connecting; nothing ran");
                Admission::Refused(Over::new(Exit::Deadline, text))
            }
            Greeted::NotYet => {
                if explain_at.take_if(|at| *at <= now).is_some() && flood::may_log_line(now) {
                    let silence = SILENCE_EXPLAINED_AFTER.as_secs();
                    warn!(
                        "a client: connected {silence} s ago and has sent nothing, so it has no slot; if the server speaks first \
                         (MariaDB, SMTP), start this listener with --server-speaks-first"
                    );
                }
                Admission::Stays
            }
        }
    }

    /// Whether the client's options name a Hit. Reads the options if they have arrived.
    pub(super) fn continues_lasting_hit(&mut self) -> bool {
        match &mut self.phase {
            Phase::Silent { greeting, .. } => {
                matches!(
                    greeting.read(&self.connection),
                    Greeted::Begins(Options { hit: Some(_), .. })
                )
            }
            Phase::Postponed { requested, .. } => requested.hit.is_some(),
        }
    }

    /// Returns the pool, label and start time of a client that is waiting for a new Hit because of a limit.
    pub(super) fn waits_for<'a>(&'a self, options: &'a ListenOptions) -> Option<WaitingCaller<'a>> {
        let Phase::Postponed { requested, since, .. } = &self.phase else {
            return None;
        };
        let pool = options.pool.as_ref().or(requested.pool.as_ref());
        let pool = pool.unwrap_or(&options.hit.pool);
        if requested.hit.is_some() || self.guest.may_use(pool).is_err() {
            return None;
        }
        Some(WaitingCaller {
            pool,
            label: &requested.label,
            since: *since,
        })
    }

    /// Handles a client that leaves without a Hit. If it was waiting for a new one, it counts as turned away.
    pub(super) fn give_up(&self, shared: &mut Shared<'_>) {
        if let Some(WaitingCaller { pool, .. }) = self.waits_for(shared.options) {
            shared.brokers.report_turned_away(pool);
        }
    }

    /// Refuses a postponed client because `max` others are waiting. Returns the answer for the client.
    pub(super) fn turn_away(&self, now: Moment, max: u32, shared: &mut Shared<'_>) -> Option<Over> {
        let pool = self.waits_for(shared.options)?.pool;
        // The pool may have idle slots, so adding more would not help.
        let text = format!(
            "this listener has reached its --limit of clients, and its limit of {} for pool {pool} (--max-waiting); \
             nothing ran; try again later, or raise --limit",
            count(max.into(), "waiting caller")
        );
        let over = Over::busy(Busy::Full, text);
        if shared.refusals.on_refused(now, pool) {
            log_failure(now, None, &self.guest.origin, &over.text);
        }
        self.give_up(shared);
        Some(over)
    }

    fn refuse(&self, now: Moment, over: Over) -> Admission {
        log_failure(now, None, &self.guest.origin, &over.text);
        Admission::Refused(over)
    }

    /// Begins a Hit as soon as the limits allow. An existing Hit can be continued only after its previous client has
    /// left. `until` is the deadline for both of these waits, and for finding a slot.
    fn admit(&mut self, now: Moment, mut requested: Options, until: Moment, shared: &mut Shared<'_>) -> Admission {
        let wanted = requested.hit.as_ref().map(|hit| hit.key);
        let is_counted = wanted.is_some_and(|key| shared.lasting_hits.is_of(key, &self.guest));
        let (busy, why) = if wanted.is_some_and(|key| shared.hits.client_of(key).is_some()) {
            (Busy::Other, "another client is using this Hit")
        } else if shared.is_full() {
            (Busy::Full, "this listener has reached its --limit of clients")
        } else if shared.readers.is_full() {
            (
                Busy::Other,
                "too many clients of this listener have not read their replies",
            )
        } else if self.guest.is_full() && !is_counted {
            (
                Busy::Other,
                "your certificate has reached the layout's limit on Hits at this listener (hits)",
            )
        } else {
            requested.wait = (until < now + Duration::MAX).then(|| until.since(now).max(WAIT_MIN));
            let announcement = requested.announcement;
            return match self.config(requested, shared) {
                Ok(config) => {
                    if is_counted {
                        self.guest.stop_counting();
                    }
                    Admission::Begins(config, wanted, announcement)
                }
                Err((exit, why)) => self.refuse(now, Over::new(exit, why)),
            };
        };
        let since = match self.phase {
            Phase::Postponed { since, .. } => since,
            Phase::Silent { .. } => now,
        };
        self.phase = Phase::Postponed {
            requested,
            since,
            until,
            cause: busy,
        };
        if until <= now {
            self.give_up(shared);
            return self.refuse(now, Over::busy(busy, format!("{why}; nothing ran")));
        }
        Admission::Stays
    }

    /// Builds the options of the client's Hit, or returns the reason for refusing it.
    fn config(&self, requested: Options, shared: &mut Shared<'_>) -> Result<Box<Config>, (Exit, String)> {
        if let (Some(ours), Some(theirs)) = (&shared.options.pool, &requested.pool)
            && ours != theirs
        {
            return Err((Exit::Usage, format!("this socket serves pool {ours}, not {theirs}")));
        }
        let mut defaults = shared.options.hit.clone();
        shared.brokers.update(&mut defaults.hosts);
        let names_pool = requested.pool.is_some() || shared.options.pool.is_some();
        let pool = requested.pool.unwrap_or(defaults.pool);
        // The pool of a resumed Hit is checked once its slot has named it.
        let permission = match requested.hit {
            None => self.guest.choose_pool(&pool),
            Some(_) if names_pool => self.guest.may_use(&pool),
            Some(_) => Ok(()),
        };
        permission.map_err(|why| (Exit::Refused, refusal(&shared.options.place.host, &why)))?;
        let labels = [requested.label, defaults.label, self.guest.origin.clone()];
        let mut config = Box::new(Config {
            label: labels.into_iter().find(|label| !label.is_empty()).unwrap_or_default(),
            trace: requested.trace,
            origin: self.guest.origin.clone(),
            pool,
            wait: requested.wait,
            timeout: requested.timeout.or(defaults.timeout),
            process: shared.process,
            replies_max: CALLER_BYTES_MAX as u64,
            is_listener: shared.hears_slots,
            needs_public_pool: shared.options.pool.is_none(),
            counts_from_one: true,
            ..defaults
        });
        if let Some(ttl) = requested.ttl {
            // A lasting Hit must also outlive this process.
            config.leave = Leave::Keep;
            config.ttl = ttl;
            config.changes_ttl = true;
            config.process = None;
        }
        if let Some(HitName { host, .. }) = requested.hit.map(|hit| *hit) {
            if host != shared.options.place.host && !shared.brokers.knows(&host) {
                return Err((
                    Exit::Usage,
                    format!("this listener does not know host {host}; nothing ran"),
                ));
            }
            config.hosts.only = Some(host);
            config.process = None;
        }
        Ok(config)
    }
}
