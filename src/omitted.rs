//! What a command left out, although its success might suggest otherwise. `zhit reload`, `drain`, `resume` and
//! `broadcast` all keep this list, so that they report the same situation in the same way: as a note on stderr, and
//! under `omitted` in their final JSON object.
//!
//! A command adds only what bears on its job. Hosts without workers, `--except` and pools that differ between hosts are
//! normal, and cause no entry unless the user asked for them by name, or the command found no worker at all.

mod layouts;

use std::path::Path;

use serde::{Serialize, Serializer};
use zhit_core::protocol::message::{PrivatePool, Starter};
use zhit_core::text::human::count;

pub(crate) use self::layouts::{Layouts, OldKeys};
use crate::layout::PlaceInCluster;
use crate::runtime::RuntimePath;
use crate::term::{fold, note, shell};

/// The kind of thing that was left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum What {
    /// A host that was not reached, has no worker, or missed a change.
    Host,
    /// A worker that does not exist, or that appeared too late.
    Worker,
    /// A pool without a worker.
    Pool,
    /// A pool of `zhit serve` or of a Python application, which only its own host can use.
    PrivatePool,
    /// A file that the command was given, but the running processes do not read.
    Layout,
}

/// One element of `omitted`. Programs read these keys: add others, but never change one.
#[derive(Serialize)]
struct Omission<'a> {
    what: What,
    name: &'a str,
    why: &'a str,
}

/// Things that were left out for the same reason, and share a note.
#[derive(Clone, Debug)]
struct Entry {
    what: What,
    names: Vec<String>,
    /// The reason and the remedy, as a sentence that makes sense by itself.
    why: String,
    /// Set if it does not make the command fail.
    is_excused: bool,
}

/// Everything that one command left out. It serialises as the value of `omitted`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Omitted(Vec<Entry>);

impl Omitted {
    /// Adds these names, if there are any.
    pub(crate) fn add(&mut self, what: What, names: &[String], why: String) {
        if !names.is_empty() {
            self.0.push(Entry {
                what,
                names: names.to_vec(),
                why,
                is_excused: false,
            });
        }
    }

    /// Adds hosts that the command names, but where no worker of `pool`, or of any pool, runs. `lead` says what that
    /// means for the command, such as "not asked".
    pub(crate) fn add_hosts_without_worker(&mut self, lead: &str, hosts: &[String], pool: Option<&str>) {
        let of_pool = pool.map_or_default(|pool| format!(" of pool {pool}"));
        let why = format!(
            "{lead}: {}, where no worker{of_pool} runs; start one there",
            fold(hosts)
        );
        self.add(What::Host, hosts, why);
    }

    /// Adds the `hosts` that the layout of the broker on the host `broker` lists, but the command's layout lacks.
    pub(crate) fn add_unknown_hosts(
        &mut self,
        hosts: &[String],
        broker: &str,
        place: &PlaceInCluster,
        home: &RuntimePath,
    ) {
        if !hosts.is_empty() {
            self.add(
                What::Host,
                hosts,
                place.explain_unknown_hosts(&fold(hosts), broker, home),
            );
        }
    }

    /// Adds the pool that the command names, which has no worker on these hosts.
    pub(crate) fn add_pool_without_worker(&mut self, pool: &str, hosts: &[String]) {
        let why = format!(
            "no worker of pool {pool} runs on {}; start one, or check --pool",
            fold(hosts)
        );
        self.add(What::Pool, &[pool.to_owned()], why);
    }

    /// Adds drained hosts that are switched off, and will come back with whatever layout they have.
    pub(crate) fn add_hosts_that_are_off(&mut self, hosts: &[String]) {
        let why = format!(
            "not reloaded: {}, drained and down; update the layout there before you start zhit again",
            fold(hosts)
        );
        self.add(What::Host, hosts, why);
    }

    /// Adds the command's layout file, which no reloaded process on this `host` reads. `theirs` is the broker's file.
    pub(crate) fn add_unread_layout(&mut self, file: &Path, host: &str, theirs: Option<&Path>) {
        let advice = match theirs {
            Some(theirs) => format!(
                "they read {}, so make your change there, and reload again",
                shell::quote(theirs)
            ),
            None => "restart them with this --layout".to_owned(),
        };
        let file = file.display().to_string();
        let why = format!("the processes on {host} do not read {file}, and zhit copies no files; {advice}");
        self.add(What::Layout, &[file], why);
    }

    /// Adds a private pool that a reload skipped. `is_here` is set if the command runs on the pool's host.
    pub(crate) fn add_unreloaded_pool(&mut self, private: &PrivatePool, host: &str, is_here: bool) {
        let pool = &private.pool;
        let advice = match private.starter {
            Starter::Serve if is_here => format!("to reload it, run {} reload --pool {pool}", shell::zhit()),
            Starter::Serve => format!("to reload it, run zhit reload --pool {pool} on that host"),
            Starter::Python => "restart the Python application that owns it".to_owned(),
            Starter::Unknown => "restart the program that owns it".to_owned(),
        };
        self.add_private_pool(private, format!("skipped the private pool {pool} on {host}; {advice}"));
    }

    /// Adds a private pool that keeps serving on a drained host.
    pub(crate) fn add_undrained_pool(&mut self, private: &PrivatePool, host: &str) {
        let activity = match private.busy {
            0 => "still takes new Hits".to_owned(),
            busy => format!("is running {}, and takes new ones", count(busy.into(), "Hit")),
        };
        let owner = match private.starter {
            Starter::Serve => "its zhit serve",
            Starter::Python => "its Python application",
            Starter::Unknown => "the program that owns it",
        };
        let pool = &private.pool;
        let why = format!("the private pool {pool} on {host} {activity}; stop {owner} before you power the host off");
        self.add_private_pool(private, why);
    }

    fn add_private_pool(&mut self, private: &PrivatePool, why: String) {
        self.0.push(Entry {
            what: What::PrivatePool,
            names: vec![private.pool.clone()],
            why,
            is_excused: private.starter == Starter::Python,
        });
    }

    /// Adds the entries of another list.
    pub(crate) fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Keeps these entries from making the command fail, if `is_excused` is set.
    pub(crate) fn excused_if(mut self, is_excused: bool) -> Self {
        for entry in &mut self.0 {
            entry.is_excused |= is_excused;
        }
        self
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn notes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|entry| entry.why.as_str())
    }

    /// Prints the notes on stderr, in the name of this command.
    pub(crate) fn print(&self, command: &str) {
        for why in self.notes() {
            note(&format_args!("{command}: {why}"));
        }
    }

    /// The names that make a strict command fail, or `None` if there are none.
    pub(crate) fn unexcused(&self) -> Option<String> {
        let entries = self.0.iter().filter(|entry| !entry.is_excused);
        let names: Vec<String> = entries.flat_map(|entry| entry.names.clone()).collect();
        (!names.is_empty()).then(|| fold(&names))
    }
}

impl Serialize for Omitted {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().flat_map(|entry| {
            let (what, why) = (entry.what, entry.why.as_str());
            entry.names.iter().map(move |name| Omission { what, name, why })
        }))
    }
}
