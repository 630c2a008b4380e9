//! Looks at each host before and after its reload, to find out what the reload left out, and whether that is an error.

use std::collections::BTreeSet;

use zhit_core::Exit;
use zhit_core::protocol::mesh::LayoutDigest;
use zhit_core::protocol::message::{Inventory, Outcome, Pong, PrivatePool, Reloaded};

use super::interfaces;
use super::report::{Report, is_worker};
use crate::inspect::PingOptions;
use crate::inspect::query::troubles::listener_notes;
use crate::layout::{Tracker, read_file};
use crate::manage::orders::{HostConnection, has_worker, private_pools, require_nothing_omitted};
use crate::manage::{ReloadOptions, Strictness};
use crate::omitted::{Layouts, OldKeys, Omitted, What};
use crate::runtime::{RuntimePath, layout_of_broker};
use crate::term::exit::{ExitError, Failure};
use crate::term::{fold, note};

pub(super) struct Findings<'a> {
    options: &'a PingOptions,
    reload: &'a ReloadOptions,
    /// This host's runtime directory.
    home: RuntimePath,
    omitted: Omitted,
    layouts: Layouts,
    /// The reloaded hosts that have no worker, or none of `--pool`.
    without_worker: Vec<String>,
    /// The processes that need a restart, such as `alpha/w1`.
    to_restart: Vec<String>,
    /// The skipped private pools that cannot admit a removed guest.
    skipped_pools: Omitted,
    has_reloaded_worker: bool,
    /// Whether `--pool` names a private pool on one of the reloaded hosts.
    is_pool_private: bool,
    /// The hosts that a reloaded broker knows but this command does not, each group with the first such broker's note.
    unknown_hosts: Omitted,
}

pub(super) struct Conclusion {
    pub(super) omitted: Omitted,
    /// Whether the findings make a reload fail that has otherwise succeeded.
    pub(super) verdict: Result<(), Failure>,
}

impl<'a> Findings<'a> {
    pub(super) fn new(options: &'a PingOptions, reload: &'a ReloadOptions, home: RuntimePath) -> Self {
        Self {
            options,
            reload,
            home,
            omitted: Omitted::default(),
            layouts: Layouts::default(),
            without_worker: Vec::new(),
            to_restart: Vec::new(),
            skipped_pools: Omitted::default(),
            has_reloaded_worker: false,
            is_pool_private: false,
            unknown_hosts: Omitted::default(),
        }
    }

    pub(super) const fn is_pool_private(&self) -> bool {
        self.is_pool_private
    }

    /// Whether a reloaded host has or had guests that only use TLS. Even a cluster without keys can have those.
    pub(super) fn has_keyless_guests(&self) -> bool {
        self.layouts.has_keyless_guests()
    }

    /// Returns the layout of the host that sent `pong`, unless the reload leaves its broker alone.
    pub(super) fn look_before(
        &mut self,
        host: &mut HostConnection<'_, '_>,
        pong: &Pong,
    ) -> Result<Option<LayoutDigest>, Failure> {
        if self.options.pool.is_some() {
            return Ok(None);
        }
        let inventory = host.inventory()?;
        Ok(self.record_layout(pong, inventory))
    }

    fn record_layout(&mut self, pong: &Pong, inventory: Option<Inventory>) -> Option<LayoutDigest> {
        let Some(Inventory { layout, admitted, .. }) = inventory else {
            return Some(pong.state.as_ref()?.layout);
        };
        self.layouts.add_entries(layout, admitted);
        Some(layout)
    }

    /// Looks at a host whose `processes` have answered. `before` is the result of [`look_before`](Self::look_before).
    pub(super) fn look_after(
        &mut self,
        host: &mut HostConnection<'_, '_>,
        before: Option<LayoutDigest>,
        processes: &[Reloaded],
        report: &mut Report,
    ) -> Result<(), Failure> {
        let pool = self.options.pool.as_deref();
        let (pong, mut unknown) = host.ping_with_hosts()?;
        let inventory = host.inventory()?;
        // The reload has made the listeners check whether their sockets stayed in an earlier release.
        for text in listener_notes(&pong, pool) {
            note(&format_args!("reload: {text}"));
        }
        for text in interfaces::notes(&pong, processes, self.reload.is_layout_only) {
            note(&format_args!("reload: {text}"));
        }
        for private in private_pools(&pong, inventory.as_ref()) {
            self.add_private_pool(host, &private, processes, report);
        }
        if self.reload.hosts.is_none() {
            unknown.retain(|other| !report.lists(other));
            report.add_unknown(&unknown);
            host.omit_unknown_hosts(&unknown, &mut self.unknown_hosts);
        }
        if !has_worker(&pong, pool) {
            self.without_worker.push(host.name.to_owned());
        }
        self.has_reloaded_worker |= processes.iter().any(is_worker);
        let to_restart = processes.iter().filter(|process| needs_restart(process, &pong));
        self.to_restart
            .extend(to_restart.map(|process| format!("{}/{}", host.name, process.process)));
        // A process that has refused its file already fails the reload, with a better explanation.
        let has_read = |process: &Reloaded| !matches!(process.outcome, Outcome::Refused | Outcome::Pending);
        if host.is_here() && processes.iter().all(has_read) {
            self.check_own_file(&pong, processes);
        }
        let has_broker_read = processes
            .iter()
            .all(|process| !process.pool.is_empty() || has_read(process));
        if let Some(before) = before
            && has_broker_read
            && let Some(after) = self.record_layout(&pong, inventory)
        {
            self.layouts.add_change(host.name, before, after);
            if self.layouts.revokes(before, after) {
                self.check_other_files(host.name, processes, report);
            }
        }
        Ok(())
    }

    /// The hosts are compared by their brokers, but a listener or worker admits guests by its own layout file.
    fn check_other_files(&mut self, host: &str, processes: &[Reloaded], report: &mut Report) {
        let broker = processes.iter().find(|process| process.pool.is_empty());
        let Some(of_broker) = broker.and_then(|broker| broker.text) else {
            return;
        };
        let reads_other = |process: &&Reloaded| process.text.is_some_and(|text| text != of_broker);
        let others: Vec<&str> = processes
            .iter()
            .filter(reads_other)
            .map(|process| &*process.process)
            .collect();
        if !others.is_empty() {
            let hosts = [host.to_owned()];
            let what = if self.has_keyless_guests() {
                "key or certificate"
            } else {
                "key"
            };
            let why = format!(
                "a removed {what} may still work on {host}, where the broker's layout is not that of {}; remove it there too",
                others.join(", ")
            );
            self.omitted.add(What::Host, &hosts, why);
            report.doubt_keys(&hosts);
        }
    }

    fn add_private_pool(
        &mut self,
        host: &HostConnection<'_, '_>,
        private: &PrivatePool,
        processes: &[Reloaded],
        report: &mut Report,
    ) {
        let is_named = self.options.pool.as_ref() == Some(&private.pool);
        self.is_pool_private |= is_named;
        // Unless the pool is named, only a listener that follows its layout file can have taken part.
        let has_answered = processes.iter().any(|process| process.pool == private.pool);
        let has_old_guests = private.admits_guests && !has_answered;
        let is_skipped = match self.options.pool {
            Some(_) => is_named && !has_answered,
            // The layout does not describe a private pool, apart from its guests.
            None => !self.reload.is_layout_only || has_old_guests,
        };
        if is_skipped {
            if has_old_guests {
                self.omitted.add_unreloaded_pool(private, host.name, host.is_here());
                report.doubt_keys(&[host.name.to_owned()]);
            } else {
                self.skipped_pools
                    .add_unreloaded_pool(private, host.name, host.is_here());
            }
        }
    }

    /// Users expect `--layout new.yaml` to install that file, but each process rereads its own. The file is compared
    /// only with the processes of this host, because on another machine it may be a guest's shorter copy.
    fn check_own_file(&mut self, pong: &Pong, processes: &[Reloaded]) {
        let Some(file) = &self.options.place.layout else { return };
        let Ok(text) = read_file(file, "") else { return };
        let texts: BTreeSet<Option<u64>> = processes.iter().map(|process| process.text).collect();
        let is_read = texts.is_empty() || texts.contains(&None) || texts.contains(&Some(Tracker::hash_of(&text)));
        let is_equivalent = pong
            .state
            .as_ref()
            .is_some_and(|state| state.layout == self.reload.layout);
        let theirs = layout_of_broker(&self.home);
        // If it is the same file, someone has edited it in the meantime, which `zhit ping` reports.
        if !is_read && !is_equivalent && theirs.as_ref() != Some(file) {
            self.omitted.add_unread_layout(file, &pong.host, theirs.as_deref());
        }
    }

    /// Called if the reload has reached all these hosts, because until then another one may still have a worker.
    pub(super) fn on_all_reloaded(&mut self, hosts: &[String]) {
        let mut idle = Omitted::default();
        let has_no_worker = self.without_worker == hosts;
        let is_rollout = self.reload.hosts.is_none() && !self.reload.is_layout_only;
        match self.options.pool.as_deref() {
            Some(pool) if has_no_worker => idle.add_pool_without_worker(pool, hosts),
            pool if self.reload.names_hosts || (is_rollout && has_no_worker) => {
                idle.add_hosts_without_worker("no handler was reloaded", &self.without_worker, pool);
            }
            _ => {}
        }
        // A named host may run only a broker or listeners.
        self.add_ordinary(idle, self.reload.names_hosts);
    }

    /// Adds omissions that make only a typed `--strict` fail, provided that they are harmless in this reload.
    fn add_ordinary(&mut self, omitted: Omitted, is_harmless: bool) {
        let is_excused = is_harmless && self.reload.strictness != Strictness::Full;
        self.omitted.append(omitted.excused_if(is_excused));
    }

    /// Compares the hosts, and tells `report` where old keys may work. `has_keys` is set if the cluster uses keys.
    pub(super) fn conclude(mut self, has_keys: bool, report: &mut Report) -> Conclusion {
        // If no other worker was reloaded, the user must have meant the private pools.
        let skipped_pools = std::mem::take(&mut self.skipped_pools);
        self.add_ordinary(skipped_pools, self.has_reloaded_worker || self.reload.is_layout_only);
        // No other host can have a worker of a private pool.
        if !self.is_pool_private {
            self.omitted.append(std::mem::take(&mut self.unknown_hosts));
            let mut off = Omitted::default();
            off.add_hosts_that_are_off(&report.drained());
            self.add_ordinary(off, !self.layouts.has_revoked());
        }
        let OldKeys { certain, possible } = self.layouts.compare(has_keys, &mut self.omitted);
        report.doubt_keys(&certain);
        report.doubt_keys(&possible);
        let incomplete = |why: String| Err(ExitError::with(Exit::Incomplete, why));
        let verdict = if self.reload.strictness == Strictness::Off {
            Ok(())
        } else if !certain.is_empty() {
            incomplete(format!("the revocation has missed {}", fold(&certain)))
        } else if !self.to_restart.is_empty() {
            incomplete(format!(
                "cannot apply the whole layout without restarting {}; to allow that, add --no-strict",
                fold(&self.to_restart)
            ))
        } else {
            require_nothing_omitted(&self.omitted)
        };
        Conclusion {
            omitted: self.omitted,
            verdict,
        }
    }
}

/// A process that is on trial may need a restart too, which only its host's `pong` shows.
fn needs_restart(process: &Reloaded, pong: &Pong) -> bool {
    let mut remarks = pong.state.iter().flat_map(|state| &state.remarks);
    process.outcome == Outcome::NeedsRestart
        || remarks.any(|remark| remark.process == process.process && !remark.restart.is_empty())
}
