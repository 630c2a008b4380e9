//! Generates a sequence of Hits for one worker, and predicts which process may serve each.

use std::collections::{BTreeMap, BTreeSet};

use rustix::process::Signal;
use support::host::{Host, NEVER, Process, eventually, try_signal};
use support::rng::Rng;
use support::site::{self, Reply};

use super::program::{self, Programs};
use super::requests::{Client, Outcome, Request, Verb};
use super::settings::{Ends, HITS_MAX, Keep, Settings};

/// The name of the listener's socket in the host's test directory.
const SOCKET: &str = "socket";

/// The `--timeout` for requests that are meant to time out. They would miss any deadline, so it can be short.
const DEADLINE: &str = "50ms";

/// The process that must serve the next Hit.
#[derive(Clone, Copy, Debug)]
enum Next {
    /// A process that has not served a Hit yet.
    New,
    Same(u32),
    /// Either this process or a new one, depending on a race.
    Either(u32),
}

type KindOfHit = fn(&mut Run);

pub(super) struct Run {
    host: Host,
    listener: Process,
    programs: Programs,
    settings: Settings,
    rng: Rng,
    last_number: u64,
    /// The number of Hits that each process has served.
    hits: BTreeMap<u32, usize>,
    next: Next,
    /// The programs that other slots may have kept.
    others: BTreeSet<u32>,
}

impl Run {
    pub(super) fn start(settings: Settings, seed: u64) -> Self {
        let mut host = Host::new();
        let (program, room) = (program::build(), host.room());
        let programs = Programs::new(&room);
        host.start_broker(&[]);
        // Start the worker with SIGINT ignored, like a background job in a script. The program must not inherit that.
        let mut command = vec!["--ignore-signal=INT", "zhit", "worker"];
        command.extend(settings.arguments(&program, room.to_str().unwrap()));
        host.add_worker(host.run_program("env", &command).start());
        host.wait_for_slots(settings.slots());
        Self {
            listener: site::listen(&host, SOCKET, &["--wait", NEVER, "--ttl", NEVER, "--patience", NEVER]),
            host,
            programs,
            settings,
            rng: Rng::new(seed),
            last_number: 0,
            hits: BTreeMap::new(),
            next: Next::New,
            others: BTreeSet::new(),
        }
    }

    /// Runs a random Hit, and sometimes disturbs the program afterwards.
    pub(super) fn hit(&mut self) {
        let kinds: [(u64, KindOfHit); 6] = [
            (
                2 * u64::from(self.settings.spares_next_start()),
                Self::hits_with_a_slow_start,
            ),
            (10, Self::clean_hit),
            (1, Self::broken_hit),
            (1, Self::abandoned_hit),
            (2, Self::hit_with_a_deadline),
            (2, Self::hit_with_a_cancel),
        ];
        self.rng.pick(&kinds)(self);
        self.wait_for_all_slots();
        if let Next::Same(pid) | Next::Either(pid) = self.next
            && self.rng.chance(30.0)
        {
            self.write_between_hits(pid);
        }
        if self.settings.reload && self.rng.chance(15.0) {
            reload(&self.host);
            self.next = Next::New;
            self.others.clear();
        }
    }

    /// Waits until all slots are idle. Otherwise the next Hit could go to another slot while the last one is still
    /// cleaning up.
    fn wait_for_all_slots(&self) {
        if self.settings.several_slots {
            self.host.wait_for_slots(self.settings.slots());
        }
    }

    fn request(&mut self, verbs: &[(u64, Verb)]) -> Request {
        self.last_number += 1;
        Request {
            verb: self.rng.pick(verbs),
            number: self.last_number,
        }
    }

    /// Returns up to two requests that leave the program usable.
    fn harmless_requests(&mut self) -> Vec<Request> {
        let verbs = [
            Verb::Answer,
            Verb::Late,
            Verb::Pieces,
            Verb::Stderr,
            Verb::Fail,
            Verb::Spawn,
        ]
        .map(|verb| (1, verb));
        let count = self.rng.within(0..3);
        (0..count).map(|_| self.request(&verbs)).collect()
    }

    fn stuck_request(&mut self) -> Request {
        let deaf = if self.settings.short_grace { 2 } else { 0 };
        self.request(&[(3, Verb::TooLate), (1, Verb::Never), (deaf, Verb::Deaf)])
    }

    fn send(&self, flags: &[&str], requests: &[Request]) -> Outcome {
        let mut client = Client::start(&self.host, &self.programs, flags, requests);
        client.release_late_replies(|| ());
        client.finish()
    }

    fn expect_results(&self, outcome: &Outcome, requests: &[Request]) {
        for request in requests {
            let must_succeed = match request.verb {
                Verb::Fail | Verb::Crash => false,
                Verb::Chatter => self.settings.ends == Ends::Mark,
                Verb::Stderr => !self.settings.fail_on_stderr,
                _ => true,
            };
            outcome.expect(*request, must_succeed);
        }
    }

    /// Checks that all of a Hit's `requests` were served by the same process, and that it was the predicted one.
    /// Returns its pid.
    fn check_process(&mut self, requests: &[Request]) -> u32 {
        let pid = self.programs.receiver_of(requests[0].number).expect("a process");
        for request in requests {
            assert_eq!(
                self.programs.receiver_of(request.number),
                Some(pid),
                "the process of {request:?}"
            );
        }
        let earlier_hits = self.hits.get(&pid).copied().unwrap_or(0);
        if let (Next::Same(kept) | Next::Either(kept), true) = (self.next, self.settings.spreads_hits()) {
            self.others.insert(kept);
        }
        let is_expected = match self.next {
            _ if self.settings.spreads_hits() => self.others.remove(&pid) || earlier_hits == 0,
            Next::New => earlier_hits == 0,
            Next::Same(kept) => pid == kept,
            Next::Either(kept) => pid == kept || earlier_hits == 0,
        };
        assert!(
            is_expected,
            "expected {:?}, but got {pid} after {earlier_hits} Hits",
            self.next
        );
        assert_eq!(
            self.programs.count(pid, "init"),
            usize::from(self.settings.init),
            "inits of {pid}"
        );
        if self.settings.keep == Keep::Reset {
            assert_eq!(
                self.programs.resets_before(pid, requests[0].number),
                earlier_hits,
                "resets of {pid}"
            );
        }
        self.hits.insert(pid, earlier_hits + 1);
        self.next = Next::New;
        pid
    }

    fn clean_hit(&mut self) {
        let resets = u64::from(self.settings.keep == Keep::Reset);
        let hangs = if self.settings.short_grace { resets } else { 0 };
        let mut requests = self.harmless_requests();
        let last = self.request(&[
            (5, Verb::Answer),
            (2, Verb::Fail),
            (2 * resets, Verb::DelayReset),
            (resets, Verb::FailReset),
            (resets, Verb::CrashInReset),
            (hangs, Verb::HangInReset),
        ]);
        requests.push(last);
        let mut has_reloaded = false;
        let mut client = Client::start(&self.host, &self.programs, &[], &requests);
        client.release_late_replies(|| {
            if self.settings.reload && self.rng.chance(25.0) {
                reload(&self.host);
                has_reloaded = true;
            }
        });
        let outcome = client.finish();
        self.expect_results(&outcome, &requests);
        let pid = self.check_process(&requests);
        if has_reloaded {
            self.others.clear();
        }
        if last.verb == Verb::DelayReset {
            // The client has exited, which proves that it did not wait for this reset. The signal that releases the
            // reset stays pending until the program waits for it.
            try_signal(pid, Signal::USR1);
        }
        let is_worn_out = self.settings.max_hits && self.hits[&pid] == HITS_MAX;
        let reset_fails = matches!(last.verb, Verb::FailReset | Verb::CrashInReset | Verb::HangInReset);
        self.next = match self.settings.keep {
            _ if is_worn_out || reset_fails || has_reloaded => Next::New,
            Keep::No => Next::New,
            Keep::Reset if self.settings.short_grace => Next::Either(pid),
            Keep::Reuse | Keep::Reset => Next::Same(pid),
        };
    }

    fn broken_hit(&mut self) {
        let mut requests = self.harmless_requests();
        requests.push(self.request(&[(1, Verb::Crash), (1, Verb::Chatter)]));
        let outcome = self.send(&[], &requests);
        self.expect_results(&outcome, &requests);
        self.check_process(&requests);
    }

    /// Two clients give up while the program is starting. Neither request may run, and the same program must then serve
    /// the next Hit.
    fn hits_with_a_slow_start(&mut self) {
        self.broken_hit();
        self.wait_for_all_slots();
        self.programs.hold_starts(true);
        let earlier = self.programs.noted("start", 0).len();
        let first = [self.request(&[(1, Verb::Answer)])];
        let mut client = Client::start(&self.host, &self.programs, &[], &first);
        let pid = eventually("a start", || self.programs.noted("start", 0).get(earlier).copied());
        client.signal(self.rng.pick(&[(1, Signal::INT), (1, Signal::KILL)]));
        client.finish().expect(first[0], false);
        self.wait_for_all_slots();
        let late = [self.request(&[(1, Verb::Answer)])];
        self.send(&["--timeout", DEADLINE], &late).expect(late[0], false);
        self.host.wait_for_slots(self.settings.slots());
        self.programs.hold_starts(false);
        self.next = Next::Same(pid);
        self.clean_hit();
        for request in [first[0], late[0]] {
            assert_eq!(self.programs.receiver_of(request.number), None, "{request:?} ran");
        }
    }

    /// The client is interrupted or killed during a request.
    fn abandoned_hit(&mut self) {
        let requests = [self.stuck_request()];
        let mut client = Client::start(&self.host, &self.programs, &[], &requests);
        client.abandon(self.rng.pick(&[(1, Signal::INT), (1, Signal::KILL)]));
        client.finish().expect(requests[0], false);
        self.check_process(&requests);
    }

    /// A request misses its deadline, and another one follows in the same Hit.
    fn hit_with_a_deadline(&mut self) {
        let opened = self
            .host
            .client(&["--open", "--wait", NEVER, "--ttl", NEVER])
            .run()
            .code(0)
            .text();
        let key = opened.trim();
        let first = [self.request(&[(1, Verb::Answer)])];
        self.send(&["--hit", key], &first).expect(first[0], true);
        let pid = self.check_process(&first);

        let stuck = [self.stuck_request()];
        let outcome = self.send(&["--hit", key, "--timeout", DEADLINE], &stuck);
        outcome.expect(stuck[0], false);

        let last = [self.request(&[(1, Verb::Answer)])];
        let outcome = self.send(&["--hit", key], &last);
        // On a busy machine, the deadline can pass before the request reaches the program.
        let has_begun = self.programs.receiver_of(stuck[0].number).is_some();
        if has_begun && let Some(must_survive) = self.survives(stuck[0]) {
            outcome.expect(last[0], must_survive);
        }
        let receiver = self.programs.receiver_of(last[0].number);
        assert!(
            receiver.is_none_or(|other| other == pid),
            "the Hit moved from {pid} to {receiver:?}"
        );
        // Ignore the exit code, because `--close` fails if the Hit was lost.
        self.host.client(&["--close", key]).run();
    }

    /// A caller on a socket cancels a request. It has already sent the next one, which must not get the late reply.
    fn hit_with_a_cancel(&mut self) {
        let (stuck, last) = (self.stuck_request(), self.request(&[(1, Verb::Answer)]));
        eprintln!("  {stuck:?} is cancelled, then {last:?}");
        let mut caller = site::Client::connect(&self.host.room().join(SOCKET));
        caller.send(stuck.text().as_bytes());
        caller.send(last.text().as_bytes());
        eventually("a blocked program", || self.programs.noted("waits", stuck.number).pop());
        caller.cancel(1);
        let pid = self.check_process(&[stuck]);
        let reply = caller.reply();
        assert!(!matches!(reply, Reply::Answer(_)), "{stuck:?} was answered: {reply:?}");
        let reply = caller.reply();
        if let Reply::Answer(body) = &reply {
            assert_eq!(String::from_utf8_lossy(body).trim_end(), last.reply_from(pid));
        }
        if let Some(must_survive) = self.survives(stuck) {
            assert_eq!(matches!(reply, Reply::Answer(_)), must_survive, "{last:?}: {reply:?}");
        }
    }

    /// Whether the Hit continues after zhit has stopped this request. `None` means that it depends on the machine's
    /// speed.
    fn survives(&self, stuck: Request) -> Option<bool> {
        let can_recover = self.settings.interrupt && stuck.verb == Verb::TooLate;
        if can_recover && self.settings.short_grace {
            return None;
        }
        Some(can_recover)
    }

    fn write_between_hits(&mut self, pid: u32) {
        let (name, signal) = self.rng.pick(&[
            (1, ("stdout", Signal::USR2)),
            (1, ("stderr", Signal::ALARM)),
            (1, ("descriptor 3", Signal::VTALARM)),
        ]);
        eprintln!("  output on {name}");
        self.host.wait_for_slots(self.settings.slots());
        let resets = self.settings.keep == Keep::Reset;
        if resets {
            self.programs.wait_for(pid, "reset", self.hits[&pid]);
        }
        // Until zhit has read the end of a reset's reply, it may attribute output on the other pipes to that reset. So
        // repeat the output until the program is discarded.
        let may_be_dropped = resets && signal != Signal::USR2;
        if may_be_dropped || self.rng.chance(50.0) {
            eventually("the end of a program that writes between Hits", || {
                let has_ended = !self.programs.is_running(pid) || !try_signal(pid, signal);
                has_ended.then_some(())
            });
        } else if self.programs.is_running(pid) {
            // Do not wait for zhit to discard the program, so that the next Hit races with it.
            try_signal(pid, signal);
            self.programs.wait_for(pid, "strayed", 1);
        }
        self.next = Next::New;
    }

    /// Checks that all discarded programs have exited, and that the rest exit with the worker, even if the worker is
    /// killed.
    pub(super) fn finish(mut self) {
        let requests = [self.request(&[(1, Verb::Spawn)])];
        self.send(&[], &requests).expect(requests[0], true);
        let last = self.check_process(&requests);
        eventually("the end of all discarded programs", || {
            let is_discarded = |pid: &u32| *pid != last && self.hits.contains_key(pid) && !self.others.contains(pid);
            (!self.programs.running().iter().any(is_discarded)).then_some(())
        });
        self.listener.end_by(Signal::TERM).code(0);
        if self.rng.chance(50.0) {
            eprintln!("  the worker is killed");
            self.host.take_worker().end_by(Signal::KILL);
        } else {
            self.host.take_worker().end_by(Signal::TERM).code(0);
        }
        eventually("the end of all programs and their children", || {
            self.programs.running().is_empty().then_some(())
        });
        self.host.stop();
    }
}

fn reload(host: &Host) {
    eprintln!("  reload");
    host.zhit(&["reload"]).run().code(0);
}
