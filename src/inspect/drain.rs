//! `zhit drain` and `zhit resume`: take a host out of use, and bring it back.

use std::time::Duration;

use zhit_core::Exit;
use zhit_core::protocol::message::{Order, State};
use zhit_core::text::human::{count, span};
use zhit_core::text::one_line;

use super::cluster::{busy_slots, pool_of};
use super::inquiry::{Answer, Inquiry, Question};
use super::orders::Host;
use super::prober::Prober;
use super::slots::client;
use super::{DrainOptions, PingOptions};
use crate::os::clock;
use crate::term::exit::{Ended, Failure};
use crate::term::{Bar, Output, Progress, print, shell};

/// The progress line names so many Hits, and counts the others.
const NAMED_MAX: usize = 3;

/// Pause between two looks at these Hits. Each look is a question to their slots.
const NAMES_PAUSE: Duration = Duration::from_millis(500);

fn target(options: &PingOptions) -> &str {
    options
        .target
        .as_ref()
        .map_or(&options.place.host, |target| &target.host)
}

/// Drains the host, and waits for its last Hit.
pub(super) fn drain(options: &PingOptions, drain: &DrainOptions, prober: &mut Prober<'_>) -> Result<Exit, Failure> {
    let (name, zhit) = (target(options), shell::zhit());
    let mut host = Host::connect(name, "drain", options, prober)?;
    host.state()?;
    let order = host.order(if drain.is_forced {
        Order::ForceDrain
    } else {
        Order::Drain
    })?;
    host.send(&order)?;
    print(
        &mut Output::Stdout,
        format!("{name} gets no new Hits until you run {zhit} resume {name}\n"),
    )?;
    let began_at = clock::now();
    let (mut bar, mut look_at) = (Bar::new(Progress::Auto, "drain", began_at), began_at);
    // The workers confirm a drain within a heartbeat, so an idle host needs no `--wait`.
    let until = drain.wait.map(|wait| began_at + wait.max(options.timing.interval));
    loop {
        let state = host.state()?;
        if state.is_quiet {
            break;
        }
        if state.drain.is_none() {
            return Err(host.error(Exit::Incomplete, "it was resumed or rebooted in the meantime"));
        }
        if until.is_some_and(|until| until <= clock::now()) {
            let waited = span(clock::now().since(began_at));
            let why = format!(
                "{name} stays drained, but after {waited} it still waits for {}; to end a Hit, run {zhit} client --close ID",
                running(&mut host)?
            );
            return Err(Ended::with(Exit::Incomplete, why));
        }
        if look_at <= clock::now() {
            let hits = running(&mut host)?;
            bar.wait_for(|| Some(format!("waiting for {hits}")));
            look_at = clock::now() + NAMES_PAUSE;
        }
        bar.tick(clock::now());
        host.pause()?;
    }
    bar.finish();
    print(
        &mut Output::Stdout,
        format!("{name} is drained: its last Hit has ended\n"),
    )?;
    Ok(Exit::Success)
}

/// Ends the drain of the host.
pub(super) fn resume(options: &PingOptions, prober: &mut Prober<'_>) -> Result<Exit, Failure> {
    let name = target(options);
    let mut host = Host::connect(name, "resume", options, prober)?;
    let was_drained = host.state()?.drain.is_some();
    let order = host.order(Order::Resume)?;
    host.send(&order)?;
    let result = if was_drained {
        "gets new Hits again"
    } else {
        "was not drained"
    };
    print(&mut Output::Stdout, format!("{name} {result}\n"))?;
    Ok(Exit::Success)
}

/// Names the Hits that still run, such as `2 Hits: 1933f5b764407117 of /orders (www-data) for 12s, …`.
fn running(host: &mut Host<'_, '_>) -> Result<String, Failure> {
    let usage = host.try_to_ask(Inquiry::of_hosts(&[host.name.to_owned()], &[Question::Usage]))?;
    let workers = || usage.pongs().flat_map(|pong| &pong.workers);
    let is_drained = |pool: &str| workers().any(|worker| worker.pool == pool && worker.is_drained);
    let mut slots = busy_slots(&usage, None, None);
    slots.retain(|(name, question)| {
        matches!(question, Question::Slot(slot) if pool_of(&usage, name, slot.worker).is_none_or(is_drained))
    });
    if slots.is_empty() {
        return Ok("its workers to confirm".to_owned());
    }
    let hits = count(slots.len() as u64, "Hit");
    let more = if slots.len() > NAMED_MAX { ", …" } else { "" };
    let answers = host.try_to_ask(Inquiry::new(slots.into_iter().take(NAMED_MAX)))?;
    let names = answers
        .answers()
        .filter_map(|((_, question), answer)| match (question, answer) {
            (_, Answer::State(state, _)) => (!state.hit.is_none()).then(|| describe(state)),
            (Question::Slot(slot), _) => Some(format!("the silent slot {slot}")),
            _ => None,
        });
    Ok(format!("{hits}: {}{more}", names.collect::<Vec<_>>().join(", ")))
}

fn describe(state: &State) -> String {
    let age = span(Duration::from_millis(state.held_ms));
    let idle = if state.idle_ms.is_some() { ", idle" } else { "" };
    format!("{} of {} ({age}{idle})", state.hit, one_line(&client(state)))
}
