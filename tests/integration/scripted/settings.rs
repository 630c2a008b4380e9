//! The combinations of flags under which the scripted program runs.

use std::collections::BTreeSet;

use support::host::NEVER;
use support::rng::Rng;

/// The value of `--max-hits`. It is low enough for a series of clean Hits to reach it.
pub(super) const HITS_MAX: usize = 2;
const HITS_MAX_TEXT: &str = "2";

/// The number of random combinations that `pairwise` chooses from. Enough for even the rarest pair of values to occur
/// dozens of times.
const CANDIDATES: usize = 500;

/// How a reply ends.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Ends {
    #[default]
    Mark,
    Fixed,
    Lines,
}

/// What happens to the program after a clean Hit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Keep {
    #[default]
    No,
    Reuse,
    Reset,
}

#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(super) struct Settings {
    pub(super) ends: Ends,
    pub(super) keep: Keep,
    pub(super) init: bool,
    pub(super) interrupt: bool,
    pub(super) warm: bool,
    pub(super) max_hits: bool,
    pub(super) reload: bool,
    /// With a short grace period, the test can make the program hang and ignore signals, but on a busy machine even a
    /// healthy program can run out of time. Without this flag, the grace period never expires and every outcome is
    /// deterministic.
    pub(super) short_grace: bool,
    pub(super) fail_on_stderr: bool,
    /// The program keeps running after its stdin is closed.
    pub(super) lingers: bool,
    pub(super) sandbox: bool,
    pub(super) several_slots: bool,
}

/// Two settings, each given as its index and its value.
type Pair = [(usize, u8); 2];

impl Settings {
    /// Returns a few combinations that together contain every valid pair of values.
    pub(super) fn pairwise(seed: u64) -> Vec<Self> {
        let mut rng = Rng::new(seed);
        let candidates: Vec<Self> = (0..CANDIDATES).map(|_| Self::random(&mut rng)).collect();
        let mut missing: BTreeSet<Pair> = candidates.iter().flat_map(Self::pairs).collect();
        let mut chosen = Vec::new();
        while !missing.is_empty() {
            let gain = |settings: &&Self| settings.pairs().iter().filter(|pair| missing.contains(*pair)).count();
            let best = *candidates.iter().max_by_key(gain).unwrap();
            for pair in best.pairs() {
                missing.remove(&pair);
            }
            chosen.push(best);
        }
        chosen
    }

    fn random(rng: &mut Rng) -> Self {
        let ends = rng.pick(&[(2, Ends::Mark), (1, Ends::Fixed), (1, Ends::Lines)]);
        let keep = rng.pick(&[(1, Keep::No), (2, Keep::Reuse), (2, Keep::Reset)]);
        Self {
            ends,
            keep,
            init: rng.chance(50.0),
            interrupt: ends == Ends::Mark && rng.chance(50.0),
            warm: rng.chance(50.0),
            max_hits: keep != Keep::No && rng.chance(50.0),
            reload: rng.chance(50.0),
            short_grace: rng.chance(50.0),
            fail_on_stderr: ends != Ends::Lines && rng.chance(50.0),
            lingers: rng.chance(50.0),
            sandbox: rng.chance(50.0),
            several_slots: rng.chance(50.0),
        }
    }

    fn pairs(&self) -> Vec<Pair> {
        let switches = [
            self.init,
            self.interrupt,
            self.warm,
            self.max_hits,
            self.reload,
            self.short_grace,
            self.fail_on_stderr,
            self.lingers,
            self.sandbox,
            self.several_slots,
        ];
        let mut values = vec![self.ends as u8, self.keep as u8];
        values.extend(switches.map(u8::from));
        let mut pairs = Vec::new();
        for second in 0..values.len() {
            for first in 0..second {
                pairs.push([(first, values[first]), (second, values[second])]);
            }
        }
        pairs
    }

    pub(super) const fn slots(&self) -> u32 {
        if self.several_slots { 3 } else { 1 }
    }

    /// Whether consecutive Hits may go to different slots, because another slot can be just as ready as the last one.
    /// Several programs may then be kept.
    pub(super) fn spreads_hits(&self) -> bool {
        self.several_slots && (self.keep == Keep::Reset || self.warm)
    }

    /// Whether, with these settings, the next request has to wait for a program to start, and that program keeps
    /// starting even if the client gives up.
    pub(super) fn spares_next_start(&self) -> bool {
        let has_start_up = self.ends == Ends::Mark || self.init;
        let may_find_another = self.warm || self.several_slots;
        self.keep != Keep::No && has_start_up && !may_find_another
    }

    /// Returns the arguments of `zhit worker`.
    pub(super) fn arguments<'a>(&self, program: &'a str, room: &'a str) -> Vec<&'a str> {
        let (framing, name): (&[&str], &str) = match self.ends {
            Ends::Mark => (
                &["--request-end", "end {mark}", "--reply-end", "{mark} {status}"],
                "mark",
            ),
            Ends::Fixed => (&["--reply-end", "EOS"], "fixed"),
            Ends::Lines => (&["--framing", "lines"], "lines"),
        };
        let may_print_banner = self.ends == Ends::Mark || (self.ends == Ends::Fixed && self.init);
        let parts: [(bool, &[&str]); 18] = [
            (true, framing),
            (true, &["--grace", if self.short_grace { "100ms" } else { NEVER }]),
            (self.keep == Keep::Reuse, &["--reuse"]),
            (self.keep == Keep::Reset, &["--reset", "reset"]),
            (
                self.keep != Keep::No && self.ends != Ends::Mark,
                &["--reuse-without-marks"],
            ),
            (self.init, &["--init", "init"]),
            (self.interrupt, &["--interrupt"]),
            (self.several_slots, &["--slots", "3"]),
            (self.warm, &["--warm", "1"]),
            (self.max_hits, &["--max-hits", HITS_MAX_TEXT]),
            (self.fail_on_stderr, &["--fail-on-stderr"]),
            (
                !self.fail_on_stderr && self.ends == Ends::Fixed,
                &["--no-fail-on-stderr"],
            ),
            (self.lingers, &["--exit-wait", "0s"]),
            (
                self.sandbox,
                &["--sandbox", "--allow-write", room, "--allow-env", "ROOM"],
            ),
            (true, &["--", program, name]),
            (may_print_banner, &["banner"]),
            (!self.fail_on_stderr, &["noisy"]),
            (self.lingers, &["lingers"]),
        ];
        let mut arguments = Vec::new();
        for (applies, words) in parts {
            if applies {
                arguments.extend(words);
            }
        }
        arguments
    }
}
