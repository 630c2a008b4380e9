//! The effect of a shared Hit's `--call` commands on the server's instance, and its consequence for the end of
//! the Hit (rule H7).
//!
//! Only a client reads the replies, so each reports to the slot when it leaves. The slot adds up the reports, and
//! tells the next client.

use minicbor::{Decode, Encode};

use super::fields::wire_enum;

/// The report of one client, or the sum of several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Calls {
    /// What the replies have revealed.
    #[n(0)]
    pub instance: Instance,
    /// Whether a call failed, or a client left without saying how its requests ended.
    #[n(1)]
    pub has_failed: bool,
}

wire_enum! {
    /// The server's instance. Within a Hit, it only advances in this order.
    #[derive(Default, PartialOrd, Ord)]
    pub enum Instance {
        /// No call has revealed one.
        #[default]
        Absent = 0,
        /// A call was sent, but its client has not reported the reply.
        Unknown = 1,
        /// It has no `__exit__`, so it cannot tell how the Hit ends.
        Plain = 2,
        /// Its `__exit__` has yet to run.
        ContextManager = 3,
        /// A call with `--last` has closed it.
        Closed = 4,
    } or Unknown
}

/// The way to end the instance once a script has succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstanceEnd {
    /// Ending the Hit loses nothing.
    Nothing,
    /// Send `close`, which lets `__exit__` commit.
    Close,
    /// End the Hit, which gives `__exit__` an exception, and report a failure.
    RollBack,
}

impl Calls {
    /// A client that left without a report. It may not even have received the failure of its call.
    pub const fn unreported(has_sent_call: bool) -> Self {
        Self {
            instance: if has_sent_call {
                Instance::Unknown
            } else {
                Instance::Absent
            },
            has_failed: true,
        }
    }

    /// The report of a client that leaves before its last reply, which may have been the one to `close`.
    #[must_use]
    pub const fn interrupted(self) -> Self {
        match self.instance {
            Instance::Closed => Self::unreported(true),
            instance => Self {
                instance,
                has_failed: true,
            },
        }
    }

    /// Adds the report of a later client.
    #[must_use]
    pub fn and(self, later: Self) -> Self {
        Self {
            instance: self.instance.max(later.instance),
            has_failed: self.has_failed || later.has_failed,
        }
    }

    /// Whether an `__exit__` may be waiting to learn how the Hit ends.
    pub const fn may_roll_back(self) -> bool {
        matches!(self.instance, Instance::Unknown | Instance::ContextManager)
    }

    /// The holder's next step after its command has exited with 0.
    pub const fn end(self) -> InstanceEnd {
        match self.instance {
            Instance::Plain | Instance::ContextManager if !self.has_failed => InstanceEnd::Close,
            _ if self.may_roll_back() => InstanceEnd::RollBack,
            _ => InstanceEnd::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_series_of_successes_commits() {
        let report = |instance, has_failed| Calls { instance, has_failed };
        let [plain, manager, closed] =
            [Instance::Plain, Instance::ContextManager, Instance::Closed].map(|instance| report(instance, false));
        let (failed, killed) = (report(Instance::Absent, true), Calls::unreported(true));
        for (series, end) in [
            (&[][..], InstanceEnd::Nothing),
            (&[plain], InstanceEnd::Close),
            (&[manager, manager], InstanceEnd::Close),
            (&[manager, closed], InstanceEnd::Nothing),
            (&[failed], InstanceEnd::Nothing),
            (&[plain, killed], InstanceEnd::Nothing),
            (&[failed, manager], InstanceEnd::RollBack),
            (&[manager, killed, manager], InstanceEnd::RollBack),
            (&[failed, killed], InstanceEnd::RollBack),
        ] {
            let sum = series.iter().copied().fold(Calls::default(), Calls::and);
            assert_eq!(sum.end(), end, "{series:?}");
        }
    }
}
