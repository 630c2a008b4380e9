//! The state that all threads of a worker share.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use zhit_core::health::{Event, HandlerFacts, Health, Report, StartTest};
use zhit_core::protocol::message::{Reentry, Register, ServerState, Work};
use zhit_core::protocol::{Moment, SlotId, WorkerInstance};

use super::generation::Generation;
use super::handler::{HandlerProcess, RequestContext, cannot_start_handler, memory_kills};
use super::health::SharedHealth;
use super::journal::Journals;
use super::scratch::Scratch;
use super::server::Servers;
use super::start_test::Candidate;
use super::{FixedOptions, Foreground};
use crate::layout::Handler;
use crate::net::Context;
use crate::os::{clock, start_ticks};
use crate::runtime::Presence;
use crate::sandbox::Sandbox;
use crate::sync;

/// An order from the control thread to all slots. Each order includes the ones before it.
#[derive(Clone, Copy, Debug)]
pub(super) enum ShutdownOrder {
    /// Take no new Hits.
    Drain = 1,
    /// The grace period has expired: end the Hit.
    Abandon,
    /// Kill the handler.
    Kill,
}

pub(super) struct WorkerShared {
    pub(super) fixed: FixedOptions,
    /// The options after the last SIGHUP; new Hits use them.
    pub(super) reloadable: RwLock<Arc<Generation>>,
    /// The options that a reload is testing.
    pub(super) candidate: RwLock<Option<Candidate>>,
    /// `None` unless the worker is part of `zhit serve`.
    pub(super) foreground: Option<Arc<Foreground>>,
    /// Its number, state file and scratch directory on this host.
    pub(super) presence: Arc<Presence>,
    /// `None` unless this process has registered anew.
    pub(super) reentry: Option<Reentry>,
    pub(super) context: Context,
    pub(super) broker_socket: PathBuf,
    pub(super) servers: Arc<Servers>,
    pub(super) health: Arc<SharedHealth>,
    pub(super) sandbox: Option<Arc<Sandbox>>,
    pub(super) journals: Arc<Journals>,
    /// The highest [`ShutdownOrder`] so far, or 0 for none. Each slot reads it in every turn of its loop.
    pub(super) order: AtomicU8,
    /// How many times the control thread has been registered as new by a broker. Each time, the slots must register
    /// again too.
    pub(super) registrations: AtomicU64,
    /// The number of slots that exited with an error.
    pub(super) failed_slots: AtomicU32,
    pub(super) host_drain: HostDrain,
}

/// The slots' view of a host drain. The broker stops leasing slots, but only the slots know about their own offers
/// (rule Q5).
pub(super) struct HostDrain {
    is_drained: AtomicBool,
    /// For each slot: whether it knows of the drain, and has neither a Hit nor an offer.
    quiet: Vec<AtomicBool>,
}

impl HostDrain {
    pub(super) fn new(slots: u32) -> Self {
        Self {
            is_drained: AtomicBool::new(false),
            quiet: (0..slots).map(|_| AtomicBool::new(false)).collect(),
        }
    }

    pub(super) fn is_drained(&self) -> bool {
        self.is_drained.load(Ordering::Acquire)
    }

    /// Returns whether the value changed.
    pub(super) fn set_drained(&self, is_drained: bool) -> bool {
        self.is_drained.swap(is_drained, Ordering::AcqRel) != is_drained
    }

    pub(super) fn set_quiet(&self, slot: SlotId, is_quiet: bool) {
        self.quiet[slot.number as usize - 1].store(is_quiet, Ordering::Release);
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.is_drained() && self.quiet.iter().all(|slot| slot.load(Ordering::Acquire))
    }
}

impl WorkerShared {
    /// The constant fields of REGISTER for a slot; number 0 is the control thread.
    pub(super) fn registration_of(&self, number: u32) -> Register {
        let WorkerInstance { worker, incarnation } = self.presence.member();
        let pid = std::process::id();
        Register {
            slot: SlotId { worker, number },
            incarnation,
            pid,
            start_ticks: start_ticks(pid).unwrap_or(0),
            pool: self.fixed.pool.clone(),
            slots: self.fixed.slots,
            votes: self.fixed.elects,
            server: match self.reloadable().handler {
                Handler::Server(_) => ServerState::Starting,
                _ => ServerState::Working,
            },
            is_private: self.is_private(),
            reentry: self.reentry,
            ..Register::default()
        }
    }

    /// The link from this process's next entry to its earlier ones.
    pub(super) fn next_reentry(&self) -> Reentry {
        let mut reentry = self.reentry.unwrap_or(Reentry::of_first_entry(self.presence.member()));
        reentry.count += 1;
        reentry
    }

    /// Whether it serves only its own host.
    pub(super) fn is_private(&self) -> bool {
        self.foreground.as_ref().is_some_and(|foreground| foreground.is_private)
    }

    /// The requirements of `zhit serve`; `None` once the worker has been ready.
    pub(super) fn starting(&self) -> Option<&Foreground> {
        self.foreground.as_deref().filter(|foreground| !foreground.is_ready())
    }

    /// The context of a handler that this worker starts. The caller adds the Hit or broadcast.
    pub(super) fn request_context<'a>(
        &'a self,
        slot: SlotId,
        scratch: &'a Arc<Scratch>,
        grace: Duration,
    ) -> RequestContext<'a> {
        RequestContext {
            hit: None,
            seq: 0,
            broadcast: None,
            pool: &self.fixed.pool,
            host: &self.fixed.place.host,
            slot,
            scratch,
            sandbox: self.sandbox.as_ref(),
            health: None,
            grace,
            timeout: None,
            kill_memory: None,
            adds_newline: false,
            fails_on_stderr: false,
            group_record: None,
            label: "",
        }
    }

    /// Checks the program in these options, and returns whether it can start.
    pub(super) fn check_program(&self, options: &Generation) -> bool {
        let now = clock::now();
        let problem = cannot_start_handler(&self.fixed, &options.handler, &options.dir);
        self.health.on(now, Event::FileChecked(problem));
        self.health.read(|health| health.can_start(now))
    }

    /// If a start failed for lack of a resource, checks whether that resource is available again.
    pub(super) fn check_resources(&self) {
        if self.health.read(Health::needs_resource_check) {
            let shortage = self.find_shortage(&self.reloadable());
            self.health.on(clock::now(), Event::ResourcesChecked(shortage));
        }
    }

    /// The resource that the host lacks to start the program in these options, if any.
    pub(super) fn find_shortage(&self, options: &Generation) -> Option<String> {
        let control = SlotId {
            worker: self.presence.member().worker,
            number: 0,
        };
        let scratch = Arc::new(Scratch::new(self.presence.scratch(), control, "probe", &""));
        let context = self.request_context(control, &scratch, options.grace);
        HandlerProcess::find_shortage(&options.handler, &context, clock::now())
    }

    /// See [`Health::may_offer`].
    pub(super) fn may_offer(&self, now: Moment) -> bool {
        let are_servers_failing = self.servers.is_failing();
        self.health.read(|health| health.may_offer(now, are_servers_failing))
    }

    /// Whether this worker can serve. `held_back` is the reason why it keeps its old handler, if it does.
    pub(super) fn report(&self, start_test: Option<StartTest>, held_back: Option<String>) -> Report {
        let handler_facts = HandlerFacts {
            servers: self.servers.condition(),
            start_test,
            held_back,
        };
        self.health.read(|health| health.report(clock::now(), &handler_facts))
    }

    /// Whether the control thread has given this order, or a later one.
    pub(super) fn has_order(&self, order: ShutdownOrder) -> bool {
        self.order.load(Ordering::Acquire) >= order as u8
    }

    /// The totals across all slots, including their Hit count.
    pub(super) fn total_work(&self) -> Work {
        let hits = self.presence.file().tally().ended_hits;
        Work {
            hits,
            memory_kills: memory_kills().0,
            failures: self.health.read(|health| health.failures(clock::now())),
            peak_memory: match self.reloadable().kill_memory {
                Some(_) => crate::os::memory::peak(),
                None => 0,
            },
            ..self.journals.work().clone()
        }
    }

    /// The options for the next Hit.
    pub(super) fn reloadable(&self) -> Arc<Generation> {
        sync::ignore_poison(self.reloadable.read()).clone()
    }

    /// Whether no reload has replaced these options.
    pub(super) fn is_current(&self, options: &Arc<Generation>) -> bool {
        Arc::ptr_eq(options, &self.reloadable())
    }

    /// Sets the options for the next Hits.
    pub(super) fn set_reloadable(&self, new_options: Arc<Generation>) {
        *sync::ignore_poison(self.reloadable.write()) = new_options;
    }

    pub(super) fn candidate(&self) -> Option<Candidate> {
        sync::ignore_poison(self.candidate.read()).clone()
    }

    /// A candidate that has passed must become the [current options](Self::set_reloadable) before it is removed here.
    pub(super) fn set_candidate(&self, candidate: Option<Candidate>) {
        *sync::ignore_poison(self.candidate.write()) = candidate;
    }

    /// Whether these options are neither being tested nor current.
    pub(super) fn is_outdated(&self, options: &Arc<Generation>) -> bool {
        // In this order, a candidate that is passing right now is found in at least one place.
        let is_tested = self
            .candidate()
            .is_some_and(|one| Arc::ptr_eq(&one.generation, options));
        !is_tested && !self.is_current(options)
    }
}
