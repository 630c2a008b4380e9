//! The trial of a new version while an older one serves. Pure.
//!
//! | on a server of the new version | then |
//! |---|---|
//! | a Hit begins | the next one comes after the grace, also if the server crashes meanwhile |
//! | a request succeeds | the trial is over, and the new version replaces the old one |
//! | a Hit ends with failed requests only | the trial goes on, because that may be the fault of the visitor |
//! | the server crashes or hangs in a Hit | the same, until this has happened [`LOST_MAX`] times; then the version is refused |
//! | no older server is left | it gets all Hits. If it has lost some, that stays a trouble until it replies |

use std::time::Duration;

use humantime::format_duration;

use super::Event;
use crate::protocol::Moment;
use crate::text::human::count;

/// A version is refused after it has lost so many Hits, and has served none.
pub(super) const LOST_MAX: u32 = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trial {
    next_hit_at: Moment,
    /// Whether the open Hit has got a reply.
    has_reply: bool,
    failed: u32,
    lost: u32,
    /// Whether no older server is left.
    pub(super) is_alone: bool,
}

impl Trial {
    /// When the new version gets its next Hit; `None`: it is refused.
    pub(super) fn next_hit_at(self) -> Option<Moment> {
        (self.lost < LOST_MAX).then_some(self.next_hit_at)
    }

    /// No older server is left. `None`: nothing remains to report.
    pub(super) fn left_alone(self) -> Option<Self> {
        (self.lost > 0).then_some(Self { is_alone: true, ..self })
    }

    pub(super) const fn on_hit(&mut self, next_hit_at: Moment) {
        self.next_hit_at = next_hit_at;
    }

    /// Something new has happened to a server of the new version.
    pub(super) fn on(&mut self, event: Event) {
        match event {
            Event::Replied => self.has_reply = true,
            Event::Released => self.failed += u32::from(std::mem::take(&mut self.has_reply)),
            Event::LostRequest | Event::Overdue | Event::Hung | Event::StuckHit => {
                (self.lost, self.has_reply) = (self.lost + 1, false);
            }
            _ => {}
        }
    }

    /// What is wrong with the new version, for people; `None`: nothing so far.
    pub(super) fn trouble(self, grace: Duration) -> Option<String> {
        let [lost, failed] = [self.lost, self.failed].map(|pages| count(pages.into(), "page"));
        let what = match (self.lost, self.failed) {
            (0, 0) => return None,
            (0, _) => format!("failed {failed}"),
            (_, 0) => format!("lost {lost}"),
            _ => format!("lost {lost}, failed {failed}"),
        };
        if self.is_alone {
            return Some(format!(
                "the new server has {what} and served none, and no old server is left"
            ));
        }
        let next = match self.next_hit_at() {
            Some(_) => format!("it gets one page every {}", format_duration(grace)),
            None => "it is refused until the next reload".to_owned(),
        };
        Some(format!(
            "the new server has {what} and served none, so {next}; the old server stays in use"
        ))
    }
}
