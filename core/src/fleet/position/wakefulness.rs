//! Whether a position should have a server, and how long it must stay awake. Pure.

use std::time::Duration;

use crate::fleet::Shrinking;
use crate::protocol::Moment;

/// A newly woken server stays awake at least this long, so that the Hit it was woken for can reach it.
const FIRST_HIT_WITHIN: Duration = Duration::from_secs(1);

/// Whether a position is asleep, waking or awake, and whether it replaces the servers that it loses.
///
/// A sleeping position is never wanted, so nothing but a wake starts a server in it. A woken position counts as waking
/// until one of its servers takes Hits, and then waits [`FIRST_HIT_WITHIN`] for a Hit or a renewal before it may sleep.
/// The broker relies on both: it counts a waking position that is not failing as room on its way, and orders no other
/// wake for that Hit. Without the second rule, a `--shrink-after` of 1 ms would put the new server to sleep before the
/// broker has heard of it. The broker would order another wake, and the caller would wait through one start after
/// another.
#[derive(Debug, Default)]
pub(in crate::fleet) struct Wakefulness {
    is_asleep: bool,
    is_waking: bool,
    is_wanted: bool,
    awake_until: Moment,
}

impl Wakefulness {
    /// Whether the position is asleep. Its last server may still be exiting.
    pub(super) const fn is_asleep(&self) -> bool {
        self.is_asleep
    }

    /// Whether the position was woken, and none of its servers has taken Hits since.
    pub(in crate::fleet) const fn is_waking(&self) -> bool {
        self.is_waking
    }

    /// Whether new Hits need a server here, so that one that fails or wears out gets a successor.
    pub(in crate::fleet) const fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    /// The position does not fall asleep before this time, nor while it has a Hit.
    pub(in crate::fleet) const fn awake_until(&self) -> Moment {
        self.awake_until
    }

    /// The position has been idle for `--shrink-after`, or has stopped trying to start.
    pub(super) const fn on_fell_asleep(&mut self) {
        self.is_asleep = true;
        self.is_waking = false;
        self.is_wanted = false;
    }

    /// A version that may shrink has begun or has lost its fallback, and the position is not wanted and has no server.
    /// It begins asleep, even if it was waking when the fleet dismissed it.
    pub(in crate::fleet) const fn on_found_unused(&mut self) {
        self.is_asleep = true;
        self.is_waking = false;
    }

    /// The sleeping position is needed for a waiting Hit, for the minimum, or to start a new version. The caller must
    /// renew it next, because only that starts a server.
    pub(in crate::fleet) const fn on_woken(&mut self, now: Moment) {
        self.is_asleep = false;
        self.is_waking = true;
        self.awake_until = now;
    }

    /// A reload is about to start its version in this canary, however the last trial left it. No Hit is waiting for
    /// that server, so the canary does not count as waking.
    pub(in crate::fleet) const fn on_canary_needed(&mut self) {
        self.is_asleep = false;
        self.is_waking = false;
    }

    /// The first server of a new version works in this canary while all other positions sleep. The canary counts as
    /// waking, so that its server takes the next Hit without resting first.
    pub(in crate::fleet) const fn on_canary_ready_alone(&mut self) {
        self.is_waking = true;
    }

    /// The position was given a version to run, by a reload, an edit or a wake. If it is asleep, it stays so.
    pub(super) fn on_renewed(&mut self, now: Moment, shrinking: Option<Shrinking>) {
        self.is_wanted = !self.is_asleep;
        if self.is_wanted {
            // The new policy may have a shorter `--shrink-after`, so the old time does not count.
            self.awake_until = now + shrinking.map_or(Duration::ZERO, |shrinking| shrinking.after);
        }
    }

    /// The position drains or leaves: the worker needs no more servers, the fleet has given up, or this canary's trial
    /// is over.
    pub(super) const fn on_dismissed(&mut self) {
        self.is_wanted = false;
    }

    /// A server has begun to take Hits.
    pub(super) fn on_server_takes_hits(&mut self, now: Moment) {
        if self.is_waking {
            self.is_waking = false;
            self.awake_until = self.awake_until.max(now + FIRST_HIT_WITHIN);
        }
    }

    /// A Hit has begun. From now on that Hit keeps the position awake, and `--shrink-after` counts from its end.
    pub(super) const fn on_hit_begun(&mut self, now: Moment) {
        self.awake_until = now;
    }

    /// A server has finished starting, or one of its Hits was released. `--shrink-after` begins again.
    pub(super) fn on_server_free(&mut self, now: Moment, shrinking: Option<Shrinking>) {
        if let Some(shrinking) = shrinking {
            self.awake_until = self.awake_until.max(now + shrinking.after);
        }
    }
}
