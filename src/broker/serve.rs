//! Runs a broker: becomes the host's only broker, serves, and removes its files on exit.

use tracing::{error, info, warn};
use zhit_core::broker::Config;
use zhit_core::protocol::Term;

use super::run::Loop;
use super::{BrokerOptions, Origin};
use crate::layout::{PlaceInCluster, Tracker};
use crate::leadership::incident::Incident;
use crate::leadership::takeover;
use crate::net::{Context, KeyChecker};
use crate::os::fault::Point;
use crate::os::signals::Stop;
use crate::os::{Waker, clock, fault, notify, raise_descriptor_limit};
use crate::runtime::state::BrokerFile;
use crate::runtime::{HostLock, RuntimeDir, link_layout};
use crate::term::exit::Failure;

/// Serves until `stop` receives a signal. A broker started by a worker also exits when it is unused. `read_options`
/// rereads the options after SIGHUP.
///
/// # Errors
/// [`Failure`] if the broker cannot start, or its files in the runtime directory are lost.
pub fn serve(
    options: &BrokerOptions,
    read_options: fn() -> Result<BrokerOptions, String>,
    dir: &RuntimeDir,
    context: &Context,
    stop: &Stop,
) -> Result<(), Failure> {
    raise_descriptor_limit();
    let waker = Waker::new()?;
    stop.register(&waker);
    let lock = HostLock::open(dir)?;
    // Rule L2: lock byte 0 before anything else.
    let Some(role) = takeover::become_broker(options.origin, dir, lock, stop, &waker)? else {
        return Ok(());
    };
    fault::at(Point::Locked);
    let started_by_worker = options.origin == Origin::Elected;
    let file = BrokerFile::take(dir, &role)?;
    let term = file.begin(started_by_worker);
    let config = Config {
        host: options.place.host.clone(),
        pid: std::process::id(),
        term,
        dir: file.id(),
        interval: options.timing.interval,
        liveness: options.timing.liveness,
        patience: options.timing.patience,
        started_by_worker,
    };
    // The key checker must run before the first socket that checks keys.
    let _key_checker = KeyChecker::open(context)?;
    let mut broker = Loop::new(config, context, dir.clone(), file)?;
    broker.set_layout(&options.place.host, options.layout.clone())?;
    broker.recover()?;
    link_layout(dir, options.place.layout_file());
    // Record a turn now. Otherwise workers that voted against this broker during a slow start would see no sign of life
    // until its first real turn (rule L12).
    broker.file().record_turn(clock::now());
    broker.file().serve(options.layout.digest());
    let (host, pid) = (&options.place.host, std::process::id());
    info!("broker of {host} serves (pid {pid}, term {term})");
    options.place.record(dir.place());
    notify::ready();
    report_incident(dir, broker.file(), term);
    let mut running = RunningBroker {
        options,
        place: options.place.clone(),
        dir,
        read_options,
        layout: Tracker::new(&options.place, options.timing.interval),
        lock,
        stop,
        waker: &waker,
        broker,
    };
    if running.serve()? {
        running.finish()?;
    } else {
        info!("exiting: no worker and no client is left");
        running.broker.refuse_last_clients(&waker)?;
    }
    notify::stopping();
    running.broker.disconnect_workers()?;
    running.broker.file().leave();
    link_layout(dir, None);
    // Remove the broker's files and sockets before the lock is released: the next broker creates its own.
    drop(running);
    fault::at(Point::Unlinked);
    drop(role);
    Ok(())
}

/// Logs why the workers killed the previous broker, and stores the reason for `zhit ping` (rule L15).
fn report_incident(dir: &RuntimeDir, file: &BrokerFile, term: Term) {
    match Incident::last(dir) {
        Ok(Some(incident)) if incident.lacks_successor() => {
            let incident = incident.replaced(std::process::id(), term, clock::now());
            warn!("{incident}");
            info!(event = %incident.to_json(), "verdict");
            file.keep_incident(&incident.to_json());
        }
        Ok(_) => {}
        Err(error) => warn!(%error, "cannot read the report on the previous broker's failure"),
    }
}

/// Rereads the options, and fails if they are for a different host or cluster.
fn read_for(here: &PlaceInCluster, read: fn() -> Result<BrokerOptions, String>) -> Result<BrokerOptions, String> {
    let options = read()?;
    let there = &options.place;
    if (&there.dir, &there.cluster) != (&here.dir, &here.cluster) {
        return Err(format!(
            "it is for host {} of cluster {}, but this broker serves host {} of cluster {}; restart the broker to change this",
            there.host, there.cluster, here.host, here.cluster
        ));
    }
    Ok(options)
}

/// A broker that has started.
struct RunningBroker<'a> {
    options: &'a BrokerOptions,
    /// This broker's host. It changes if the machine turns out to be a different host.
    place: PlaceInCluster,
    dir: &'a RuntimeDir,
    read_options: fn() -> Result<BrokerOptions, String>,
    layout: Tracker,
    lock: HostLock,
    stop: &'a Stop,
    waker: &'a Waker,
    broker: Loop,
}

impl RunningBroker<'_> {
    /// Serves until a signal arrives or the broker is no longer used. Returns `false` in the latter case.
    fn serve(&mut self) -> Result<bool, Failure> {
        let mut checked_at = clock::now();
        let mut may_change_host = true;
        while self.stop.stage() == 0 {
            let mut must_reload = false;
            // Rule L22: check the files every interval. This comes first because another broker may have started while
            // this process was paused.
            if clock::now().since(checked_at) >= self.options.timing.interval {
                if !self.lock.is_in_place() || !self.broker.file().is_in_place() {
                    let what = "cannot serve: the broker's files were removed from the runtime directory; start the broker again";
                    return Err(what.into());
                }
                self.broker.restore_socket()?;
                self.broker.update_hosts()?;
                checked_at = clock::now();
                if may_change_host && self.place.is_outdated(self.dir.place()) {
                    // If the reload does not change the host, don't try again until SIGHUP.
                    may_change_host = false;
                    must_reload = true;
                }
            }
            self.broker.turn(self.waker)?;
            must_reload |= self.stop.take_reload();
            let is_ordered = self
                .broker
                .take_reload()
                .is_some_and(|order| self.layout.accept(&order));
            if must_reload || is_ordered {
                let new_options = self.layout.read(|| read_for(&self.place, self.read_options));
                // Exit only if this reload did not come from `zhit reload`, which never stops a process.
                if must_reload && self.has_new_key(&new_options) {
                    info!("exiting: this host has a new key, and only a new broker can use it");
                    return Ok(true);
                }
                let before = self.place.host.clone();
                self.reload(new_options)?;
                may_change_host |= self.place.host != before;
            }
            self.broker.machine_mut().set_layout_state(self.layout.state());
            if let Some(term) = self.broker.machine().later_term() {
                self.broker.file().raise_term(term);
                let what = format!(
                    "cannot serve: the workers have seen a broker with a later term ({term}), because the runtime directory was removed \
                    and the clock was set back; start the broker again"
                );
                return Err(what.into());
            }
            if self.broker.machine().is_unused(clock::now()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether this host has a new key and workers would start a replacement broker. Only a new broker can use the key.
    fn has_new_key(&self, new_options: &Result<BrokerOptions, String>) -> bool {
        let has_other_key = |new: &BrokerOptions| new.place.key != self.options.place.key;
        self.options.origin == Origin::Elected && new_options.as_ref().is_ok_and(has_other_key)
    }

    /// Applies the hosts and permissions of a new layout. Other options need a restart.
    fn reload(&mut self, new_options: Result<BrokerOptions, String>) -> Result<(), Failure> {
        let here = &self.place;
        match new_options {
            Err(cause) => error!("cannot reload the layout: {cause}; the broker keeps the old one"),
            Ok(new) => {
                if new.place.host != here.host {
                    info!("this machine is host {} now", new.place.host);
                }
                new.place.record(self.dir.place());
                link_layout(self.dir, new.place.layout_file());
                self.broker.file().serve(new.layout.digest());
                let count = new.layout.remotes().len();
                self.broker.set_layout(&new.place.host, new.layout)?;
                info!("the layout was read again: {count} hosts have an address");
                let mut changes = Vec::new();
                changes.extend((new.timing != self.options.timing).then_some("interval, liveness, patience"));
                changes.extend((new.place.key != self.options.place.key).then_some("the host's key"));
                if !changes.is_empty() {
                    warn!("restart the broker to apply: {}", changes.join(", "));
                }
                self.layout.need_restart(changes.join(", "));
                self.place = new.place;
            }
        }
        Ok(())
    }

    /// Prepares to exit after a signal. If another broker takes over, running Hits continue there. Otherwise they may
    /// finish within the grace period.
    fn finish(&mut self) -> Result<(), Failure> {
        self.broker.stop_leasing()?;
        if self.lock.has_starter()? {
            info!("exiting: another process becomes the broker");
            return Ok(());
        }
        let hits = self.broker.machine().hits();
        let grace = self.options.grace;
        if self.broker.machine().is_replaceable() {
            info!("exiting; if workers keep running, they start a new broker in the background");
            return Ok(());
        }
        if hits == 0 {
            info!("exiting");
            return Ok(());
        }
        let grace_text = humantime::format_duration(grace);
        info!("exiting; {hits} running Hits have {grace_text} to finish");
        let until = clock::now() + grace;
        while self.broker.machine().hits() > 0 && clock::now() < until && self.stop.stage() < 2 {
            self.broker.turn(self.waker)?;
        }
        let hits = self.broker.machine().hits();
        if hits > 0 {
            warn!("exiting; {hits} Hits are still running, and the next broker will take them over");
        }
        Ok(())
    }
}
