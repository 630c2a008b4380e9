//! `zhit drain` and `zhit resume`: take a host out of use, and bring it back.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use zhit_core::Exit;
use zhit_core::protocol::message::{OperatorOrder, PrivatePool, ServerState, Starter, State};
use zhit_core::text::human::{count, span};
use zhit_core::text::one_line;

use super::DrainOptions;
use super::orders::{HostConnection, OrderError, error_text, has_worker, private_pools, require_nothing_omitted};
use crate::inspect::PingOptions;
use crate::inspect::query::cluster::{busy_slots, pool_of};
use crate::inspect::query::hosts::unstored_drain;
use crate::inspect::query::inquirer::Inquirer;
use crate::inspect::query::inquiry::{Answer, Inquiry, Question};
use crate::inspect::query::ready::{has_healthy_slot, has_slot, workers_of};
use crate::omitted::Omitted;
use crate::os::clock;
use crate::runtime::has_workers;
use crate::term::exit::{ExitError, Failure};
use crate::term::{Bar, Format, Output, Progress, json, note, print, shell};

/// The progress line names this many Hits, and only counts the rest.
const NAMED_MAX: usize = 2;

/// How often to refresh these names. Each refresh queries the slots.
const NAMES_PAUSE: Duration = Duration::from_millis(500);

fn target(options: &PingOptions) -> &str {
    options
        .target
        .as_ref()
        .map_or(&options.place.host, |target| &target.host)
}

/// Prints a line, unless the output is JSON.
fn say(options: &PingOptions, text: &str) -> Result<(), Failure> {
    match options.format {
        Format::Text => print(&mut Output::Stdout, format!("{text}\n")),
        Format::Json => Ok(()),
    }
}

/// Finishes a command. With JSON output, prints `object` together with any error.
fn finish(options: &PingOptions, mut object: Value, result: Result<(), Failure>) -> Result<Exit, Failure> {
    object["error"] = result.as_ref().err().map(error_text).into();
    let printed = match options.format {
        Format::Text => Ok(()),
        Format::Json => print(&mut Output::Stdout, json::line(&object)),
    };
    result.and(printed).map(|()| Exit::Success)
}

/// What the broker last reported; `None` if unknown.
#[derive(Default)]
struct LastReport {
    is_drained: Option<bool>,
    /// Whether the drain will survive a broker restart.
    is_stored: Option<bool>,
    /// What keeps running despite the drain, or was not considered.
    omitted: Omitted,
}

/// Drains the host, and waits for its last Hit.
pub(super) fn drain(options: &PingOptions, drain: &DrainOptions, inquirer: &mut Inquirer<'_>) -> Result<Exit, Failure> {
    let mut last_report = LastReport::default();
    let mut result = drain_and_wait(options, drain, inquirer, &mut last_report);
    last_report.omitted.print("drain");
    if drain.is_strict {
        result = result.and_then(|()| require_complete(target(options), &last_report));
    }
    let object = json!({
        "kind": "drain", "host": target(options), "drained": last_report.is_drained,
        "stored": last_report.is_stored, "finished": result.is_ok(), "omitted": last_report.omitted,
    });
    finish(options, object, result)
}

/// The verdict, unless the user passed `--no-strict`.
fn require_complete(host: &str, last_report: &LastReport) -> Result<(), Failure> {
    if last_report.is_stored == Some(false) {
        let why = format!("cannot save the drain on {host}; to allow that, add --no-strict");
        return Err(ExitError::with(Exit::Incomplete, why));
    }
    require_nothing_omitted(&last_report.omitted)
}

/// Lists the host's private pools, which a drain does not affect.
fn undrained_pools(host: &mut HostConnection<'_, '_>, drain: &DrainOptions) -> Result<Omitted, Failure> {
    let pong = host.ping()?;
    let mut pools = private_pools(&pong, host.inventory()?.as_ref());
    // These pools have their own broker, so only a command on their host can notice them.
    if let Some(apart) = &drain.python_pools
        && host.is_here()
        && has_workers(apart).unwrap_or(false)
    {
        pools.push(PrivatePool {
            pool: apart.cluster().to_owned(),
            starter: Starter::Python,
            ..PrivatePool::default()
        });
    }
    let mut omitted = Omitted::default();
    for pool in &pools {
        omitted.add_undrained_pool(pool, host.name);
    }
    Ok(omitted)
}

/// Updates `last_report` whenever the broker reports its state.
fn drain_and_wait(
    options: &PingOptions,
    drain: &DrainOptions,
    inquirer: &mut Inquirer<'_>,
    last_report: &mut LastReport,
) -> Result<(), Failure> {
    let name = target(options);
    let zhit = shell::zhit();
    let mut host = HostConnection::connect(name, "drain", options, inquirer)?;
    if host.state()?.drain.is_none() {
        last_report.is_drained = Some(false);
        begin(&mut host, drain.is_forced, last_report)?;
    }
    last_report.is_drained = Some(true);
    last_report.omitted = undrained_pools(&mut host, drain)?;
    let except = if last_report.omitted.is_empty() {
        ""
    } else {
        " (except in private pools)"
    };
    say(
        options,
        &format!("{name} gets no new Hits until you run {zhit} resume {name}{except}"),
    )?;
    wait_until_quiet(&mut host, options, drain, last_report)?;
    // The wait may have been long.
    last_report.omitted = undrained_pools(&mut host, drain)?;
    let except = if last_report.omitted.is_empty() {
        ""
    } else {
        ", not counting private pools"
    };
    say(options, &format!("{name} is drained: its last Hit has ended{except}"))
}

/// Waits for the last Hit of the public pools.
fn wait_until_quiet(
    host: &mut HostConnection<'_, '_>,
    options: &PingOptions,
    drain: &DrainOptions,
    last_report: &mut LastReport,
) -> Result<(), Failure> {
    let name = host.name;
    let zhit = shell::zhit();
    let began_at = clock::now();
    let mut bar = Bar::new(Progress::Auto, "drain", began_at);
    let mut look_at = began_at;
    // The workers confirm a drain within a heartbeat, so an idle host needs no `--wait`.
    let until = drain.wait.map(|wait| began_at + wait.max(options.timing.interval));
    loop {
        let state = host.state()?;
        let was_unstored = last_report.is_stored == Some(false);
        if let Some(warning) = unstored_drain(&state)
            && !was_unstored
        {
            note(&format_args!("drain: {warning}"));
        }
        last_report.is_stored = state.drain.as_ref().map(|drain| drain.store_error.is_empty());
        if state.is_quiet {
            break;
        }
        if state.drain.is_none() {
            last_report.is_drained = Some(false);
            let why = if was_unstored {
                "it was resumed, or a new broker did not know of the drain"
            } else {
                "it was resumed or rebooted in the meantime"
            };
            return Err(host.error(Exit::Incomplete, why));
        }
        if until.is_some_and(|until| until <= clock::now()) {
            let waited = span(clock::now().since(began_at));
            let why = format!(
                "{name} stays drained, but after {waited} it is still waiting for {}; to see more, run {zhit} ping {name} --hits",
                running(host)?
            );
            return Err(ExitError::with(Exit::Incomplete, why));
        }
        if look_at <= clock::now() {
            let hits = running(host)?;
            bar.wait_for(|| Some(format!("waiting for {hits}")));
            look_at = clock::now() + NAMES_PAUSE;
        }
        bar.tick(clock::now());
        host.pause()?;
    }
    bar.finish();
    Ok(())
}

/// Drains the host, unless a pool would have no slots left.
fn begin(host: &mut HostConnection<'_, '_>, is_forced: bool, last_report: &mut LastReport) -> Result<(), Failure> {
    if is_forced {
        return give_order(host, OperatorOrder::Drain, last_report);
    }
    let (pong, mut unknown) = host.ping_with_hosts()?;
    let public = pong.workers.iter().filter(|worker| !worker.is_private);
    let pools: BTreeSet<&str> = public.map(|worker| worker.pool.as_str()).collect();
    let pools: Vec<&str> = pools.into_iter().filter(|pool| has_slot(&pong, Some(pool))).collect();
    if let Err(failure) = require_other_slots(host, &pools) {
        // The missing slots may be on a host that this command does not know.
        let asked = host.others();
        unknown.retain(|other| !asked.contains(other));
        host.omit_unknown_hosts(&unknown, &mut last_report.omitted);
        return Err(failure);
    }
    give_order(host, OperatorOrder::Drain, last_report)?;
    // Another operator may have drained the last other host at the same time.
    let second_check = require_other_slots(host, &pools);
    if second_check.is_err() {
        give_order(host, OperatorOrder::Resume, last_report)?;
    }
    second_check
}

/// Orders the drain or takes it back, and records what is known afterwards.
fn give_order(
    host: &mut HostConnection<'_, '_>,
    order: OperatorOrder,
    last_report: &mut LastReport,
) -> Result<(), Failure> {
    let is_drain = order == OperatorOrder::Drain;
    let manage = host.order(order)?;
    match host.try_to_send(&manage) {
        Ok(_) => {
            last_report.is_drained = Some(is_drain);
            Ok(())
        }
        Err(OrderError::Refused(failure)) => Err(failure),
        Err(OrderError::Unconfirmed(failure)) => {
            last_report.is_drained = None;
            let doubt = if is_drain {
                "the order was sent, and may still take effect"
            } else {
                "the order to undo the drain was not confirmed, so the host may still be drained"
            };
            let advice = format!("{doubt}; check with {} ping {}", shell::zhit(), host.name);
            Err(with_advice(failure, &advice))
        }
    }
}

/// Appends `advice` to a failure, and keeps its exit code. After a signal, which has no text, prints it instead.
fn with_advice(failure: Failure, advice: &str) -> Failure {
    match failure.downcast_ref::<ExitError>() {
        Some(ended) if ended.why.is_empty() => {
            note(&format_args!("drain: {advice}"));
            failure
        }
        Some(ended) => ExitError::with(ended.exit, format!("{failure}; {advice}")),
        None => format!("{failure}; {advice}").into(),
    }
}

/// Asks the other hosts, and fails unless they can serve each of these pools.
fn require_other_slots(host: &mut HostConnection<'_, '_>, pools: &[&str]) -> Result<(), Failure> {
    let others = host.others();
    let answers = host.try_to_ask(Inquiry::of_hosts(&others, &[]))?;
    let is_last = |pool: &&str| !answers.pongs().any(|pong| has_healthy_slot(pong, pool));
    let last: Vec<&str> = pools.iter().copied().filter(is_last).collect();
    if last.is_empty() {
        return Ok(());
    }
    Err(host.error(Exit::Incomplete, &explain_missing_slots(&answers, &last)))
}

/// Explains why no other host has a healthy slot for these pools, and what to do about it.
fn explain_missing_slots(answers: &Inquiry, pools: &[&str]) -> String {
    // A worker that has stepped back may be healthy by now, but without traffic only a reload resets it.
    let mut hosts_to_reload = BTreeSet::new();
    let mut only_failing_versions = true;
    let mut only_broken_workers = true;
    for pool in pools {
        let workers: Vec<_> = answers.pongs().flat_map(|pong| workers_of(pong, Some(pool))).collect();
        let is_broken = workers.iter().any(|worker| {
            worker.processes.is_frozen || matches!(worker.server, ServerState::NoProgram | ServerState::Failed)
        });
        let has_setback = workers.iter().any(|worker| worker.processes.setback.is_some());
        let stepped_back = answers.pongs().find(|pong| has_slot(pong, Some(pool)));
        if let Some(pong) = stepped_back {
            hosts_to_reload.insert(&pong.host);
        }
        only_failing_versions &= stepped_back.is_some() && !has_setback;
        only_broken_workers &= stepped_back.is_some() || has_setback || is_broken;
    }
    let pools = pools.join(", ");
    let zhit = shell::zhit();
    let reloads: Vec<String> = hosts_to_reload
        .iter()
        .map(|host| format!("{zhit} reload {host}"))
        .collect();
    let reloads = reloads.join(" and ");
    if only_failing_versions {
        format!(
            "the other hosts have only a failing version of pool {pools}; install a working one and run {reloads}, or add --force"
        )
    } else if only_broken_workers {
        let then = if hosts_to_reload.is_empty() {
            String::new()
        } else {
            format!(" and run {reloads}")
        };
        format!(
            "the other hosts have only broken workers of pool {pools}; fix what {zhit} ping reports{then}, or add --force"
        )
    } else {
        format!("no other host has slots of pool {pools}; start a worker on another host, or add --force")
    }
}

/// Ends the drain of the host.
pub(super) fn resume(options: &PingOptions, inquirer: &mut Inquirer<'_>) -> Result<Exit, Failure> {
    let mut omitted = Omitted::default();
    let result = end_drain(options, inquirer, &mut omitted);
    omitted.print("resume");
    let object = json!({
        "kind": "resume", "host": target(options), "was_drained": result.as_ref().ok(), "omitted": omitted,
    });
    finish(options, object, result.map(drop))
}

/// Returns whether the host was drained.
fn end_drain(options: &PingOptions, inquirer: &mut Inquirer<'_>, omitted: &mut Omitted) -> Result<bool, Failure> {
    let name = target(options);
    let mut host = HostConnection::connect(name, "resume", options, inquirer)?;
    let was_drained = host.state()?.drain.is_some();
    let can_serve = has_worker(&host.ping()?, None);
    let order = host.order(OperatorOrder::Resume)?;
    host.send(&order)?;
    if !can_serve {
        omitted.add_hosts_without_worker("not serving", &[name.to_owned()], None);
    }
    let result = match (was_drained, can_serve) {
        (true, true) => "gets new Hits again",
        (true, false) => "gets new Hits again once it has a worker",
        (false, _) => "was not drained",
    };
    say(options, &format!("{name} {result}"))?;
    Ok(was_drained)
}

/// Names the Hits that are still running, such as `2 Hits: 1933f5b764407117 (web, 12s, /orders), …`.
fn running(host: &mut HostConnection<'_, '_>) -> Result<String, Failure> {
    let usage = host.try_to_ask(Inquiry::of_hosts(&[host.name.to_owned()], &[Question::Usage]))?;
    let workers = || usage.pongs().flat_map(|pong| &pong.workers);
    let is_drained = |pool: &str| workers().any(|worker| worker.pool == pool && worker.is_drained);
    let mut slots = busy_slots(&usage, None, None);
    slots.retain(|(name, question)| {
        matches!(question, Question::Slot(slot) if pool_of(&usage, name, slot.worker).is_none_or(is_drained))
    });
    if slots.is_empty() {
        let silent = workers().find(|worker| worker.silent);
        return Ok(silent.map_or_else(
            || "its workers".to_owned(),
            |worker| format!("the silent worker {}", worker.worker),
        ));
    }
    let hits = count(slots.len() as u64, "Hit");
    let more = if slots.len() > NAMED_MAX { ", …" } else { "" };
    let answers = host.try_to_ask(Inquiry::new(slots.into_iter().take(NAMED_MAX)))?;
    let names = answers
        .answers()
        .filter_map(|((_, question), answer)| match (question, answer) {
            (_, Answer::State(state, _)) => {
                (!state.hit.is_none()).then(|| describe(state, pool_of(&usage, host.name, state.slot.worker)))
            }
            (Question::Slot(slot), _) => Some(format!("the silent slot {slot}")),
            _ => None,
        });
    Ok(format!("{hits}: {}{more}", names.collect::<Vec<_>>().join(", ")))
}

fn describe(state: &State, pool: Option<&str>) -> String {
    let mut facts: Vec<String> = pool.map(str::to_owned).into_iter().collect();
    facts.push(span(Duration::from_millis(state.held_ms)));
    if state.idle_ms.is_some() {
        facts.push("idle".to_owned());
    }
    facts.extend(
        [&state.label, &state.user]
            .into_iter()
            .find(|name| !name.is_empty())
            .cloned(),
    );
    format!("{} ({})", state.hit, one_line(&facts.join(", ")))
}
