//! The methods that have crashed or hung in a trial. Each must return before the trial passes. Pure.
//!
//! Only a Hit that began after the loss can clear a method, and only if that Hit is not lost itself. Otherwise a
//! release that crashes in every second call would never be refused.

use std::collections::BTreeMap;

use super::ServerId;

/// The most suspects of one trial. A version can lose any number of Hits once it is the only one, and its server
/// chooses the names.
const SUSPECTS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Suspects {
    /// How many of the trial's losses each method has caused.
    losses: BTreeMap<String, u32>,
    /// The method that is responsible if this server's Hit now counts as lost.
    blamed: Option<(ServerId, String)>,
}

impl Suspects {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.losses.keys().map(String::as_str)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.losses.is_empty()
    }

    /// This method was running when its server crashed or was given up.
    pub(super) fn on_fault(&mut self, id: ServerId, method: String) {
        if self.losses.len() < SUSPECTS_MAX || self.losses.contains_key(&method) {
            self.losses.entry(method.clone()).or_default();
            self.blamed = Some((id, method));
        }
    }

    /// The trial has counted a loss of this server.
    pub(super) fn on_loss(&mut self, id: ServerId) {
        if let Some((_, method)) = self.blamed.take_if(|(server, _)| *server == id) {
            self.losses
                .entry(method)
                .and_modify(|losses| *losses = losses.saturating_add(1));
        }
    }

    /// Clears a method. Returns how many losses no longer count.
    pub(super) fn on_returned(&mut self, method: &str) -> u32 {
        self.losses.remove(method).unwrap_or(0)
    }
}

/// The suspects from the start of one Hit, and which of them have returned in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Retest {
    awaited: Vec<String>,
    returned: Vec<String>,
}

impl Retest {
    pub(super) fn of(suspects: &Suspects) -> Self {
        Self {
            awaited: suspects.names().map(str::to_owned).collect(),
            returned: Vec::new(),
        }
    }

    /// A method has returned. If it was the last suspect, this returns true, and the Hit's [`Proof`](super::Proof) must
    /// get [`Retested`](super::HitEvent::Retested) before the success.
    pub fn on_returned(&mut self, method: &str) -> bool {
        let Some(index) = self.awaited.iter().position(|awaited| awaited == method) else {
            return false;
        };
        self.returned.push(self.awaited.swap_remove(index));
        self.awaited.is_empty()
    }

    /// The suspects that have returned since the last call, for [`on_returned`](super::Fleet::on_returned).
    pub fn take_returned(&mut self) -> Vec<String> {
        std::mem::take(&mut self.returned)
    }
}
