//! `zhit reload`: makes one host after the other read its layout again, and prints the outcome of each process.

use zhit_core::Exit;
use zhit_core::protocol::message::{Order, Outcome, Reloaded};
use zhit_core::text::human::span;

use super::inquiry::{Answer, Question};
use super::orders::Host;
use super::prober::Prober;
use super::{PingOptions, ReloadOptions};
use crate::os::clock;
use crate::term::exit::{Ended, Failure};
use crate::term::{Bar, Cell, Output, Paint, Progress, Screen, fold, paragraph, print, shell};

/// Reloads the hosts, and returns the exit code.
pub(super) fn run(options: &PingOptions, reload: &ReloadOptions, prober: &mut Prober<'_>) -> Result<Exit, Failure> {
    let hosts = match &reload.hosts {
        Some(hosts) => hosts.clone(),
        None => all_hosts(options, prober)?,
    };
    let (mut too_old, mut has_process) = (Vec::new(), false);
    for (at, name) in hosts.iter().enumerate() {
        let mut host = Host::connect(name, "reload", options, prober)?;
        let processes = reload_host(&mut host, reload).inspect_err(|_| print_skipped(&hosts[at + 1..]))?;
        has_process |= !processes.is_empty();
        if processes.iter().any(|process| process.outcome == Outcome::TooOld) {
            too_old.push(name.clone());
        }
    }
    if !too_old.is_empty() {
        let why = format!(
            "the reload is incomplete on {}; send SIGHUP to the old processes there",
            fold(&too_old)
        );
        return Err(Ended::with(Exit::Incomplete, why));
    }
    match &options.pool {
        Some(pool) if !has_process => {
            let why = format!(
                "no worker or listener of pool {pool} runs on {}; check --pool",
                fold(&hosts)
            );
            Err(Ended::with(Exit::NoSlot, why))
        }
        _ => Ok(Exit::Success),
    }
}

/// The hosts of the cluster, except drained hosts that are switched off.
fn all_hosts(options: &PingOptions, prober: &mut Prober<'_>) -> Result<Vec<String>, Failure> {
    if let Some(why) = options.place.no_key() {
        return Err(Ended::with(Exit::Refused, format!("cannot reload all hosts: {why}")));
    }
    let answers = prober.ask_cluster(options, &[], String::new(), options.wait)?;
    let is_absent = |host: &String| *host == options.place.host && prober.is_outside_without_broker();
    let mut hosts = Vec::new();
    for ((host, question), answer) in answers.answers() {
        if matches!(answer, Answer::Off) {
            print(
                &mut Output::Stdout,
                format!("{host}: skipped: it was drained, and does not answer\n"),
            )?;
        } else if *question == Question::Broker && !is_absent(host) {
            hosts.push(host.clone());
        }
    }
    Ok(hosts)
}

fn print_skipped(hosts: &[String]) {
    if !hosts.is_empty() {
        // The command fails in any case.
        let _ = print(&mut Output::Stdout, format!("not reloaded: {}\n", fold(hosts)));
    }
}

/// Reloads a host, and prints and returns its processes. An error ends the rollout.
fn reload_host(host: &mut Host<'_, '_>, reload: &ReloadOptions) -> Result<Vec<Reloaded>, Failure> {
    let pong = host.ping()?;
    let processes = match pong.state {
        Some(_) => wait_for_outcomes(host, reload)?,
        None => vec![Reloaded {
            process: "broker".to_owned(),
            outcome: Outcome::TooOld,
            detail: format!("zhit {}", pong.version),
            ..Reloaded::default()
        }],
    };
    let lines: String = processes.iter().map(|process| line(host.name, process)).collect();
    print(&mut Output::Stdout, lines)?;
    let has = |outcome| processes.iter().any(|process| process.outcome == outcome);
    let tried = processes.iter().find(|process| process.outcome == Outcome::OnTrial);
    let (name, limit) = (host.name, span(reload.wait));
    let why = if has(Outcome::Refused) {
        format!("a process on {name} has refused the reload; correct the cause, and reload again")
    } else if has(Outcome::Pending) {
        format!(
            "{name} has not finished within {limit}; see {} ping {name}, or raise --wait",
            shell::zhit()
        )
    } else if let Some(tried) = tried.filter(|_| reload.hosts.is_none()) {
        format!(
            "no request has succeeded on the new servers of {name} within {limit}; raise --wait, and if the pool is idle or the host \
             is drained, send one meanwhile: {} client --on {name} --pool {}",
            shell::zhit(),
            tried.pool
        )
    } else {
        return Ok(processes);
    };
    Err(Ended::with(Exit::Incomplete, why))
}

/// Repeats the order until each process has an outcome, or `--wait` is over.
fn wait_for_outcomes(host: &mut Host<'_, '_>, reload: &ReloadOptions) -> Result<Vec<Reloaded>, Failure> {
    let (order, until) = (host.order(Order::Reload)?, clock::now() + reload.wait);
    let mut bar = Bar::new(Progress::Auto, "reload", clock::now());
    loop {
        let processes = host.send(&order)?.processes;
        let is_refused = processes.iter().any(|process| process.outcome == Outcome::Refused);
        let waits_for_trials = reload.hosts.is_none() && !is_refused;
        let open = processes.iter().find(|process| match process.outcome {
            Outcome::Pending => true,
            Outcome::OnTrial => waits_for_trials,
            _ => false,
        });
        let Some(open) = open.filter(|_| clock::now() < until) else {
            return Ok(processes);
        };
        let trial = if open.outcome == Outcome::OnTrial {
            "a request that succeeds on the new server of "
        } else {
            ""
        };
        bar.wait_for(|| Some(format!("waiting for {trial}{}/{}", host.name, open.process)));
        bar.tick(clock::now());
        host.pause()?;
    }
}

/// The line of a process, such as `alpha/w1 (pdf): done`.
fn line(host: &str, process: &Reloaded) -> String {
    let (word, paint) = match process.outcome {
        Outcome::Done => ("done", Paint::Plain),
        Outcome::Refused => ("refused", Paint::Bad),
        Outcome::NeedsRestart => ("needs a restart", Paint::Warn),
        Outcome::OnTrial => ("on trial", Paint::Warn),
        Outcome::Pending => ("not finished", Paint::Bad),
        Outcome::TooOld => ("too old", Paint::Bad),
    };
    let mut text = format!("{host}/{}", process.process);
    if !process.pool.is_empty() {
        text.extend([" (", &process.pool, ")"]);
    }
    let detail = match &process.detail[..] {
        "" => String::new(),
        detail => format!(": {detail}"),
    };
    paragraph(
        &Cell::painted(format!("{text}: {word}{detail}"), paint),
        Screen::stdout(),
    )
}
