//! Formats the answers of brokers: as JSON objects, and as the table of other hosts. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use zhit_core::protocol::limits::LISTED_PROCESSES_MAX;
use zhit_core::protocol::message::{
    HostState, Pong, PongListener, PongWorker, ProcessState, ServerProcess, ServerState, Setback,
};
use zhit_core::text::human::{count, millis, span};
use zhit_core::text::one_line;

use super::inquiry::{Answer, Inquiry};
use super::pools::pools_of;
use super::streak::FailureStreak;
use super::troubles::{self, LastCrash, listeners};
use crate::term::{Cell, Format, Paint, Screen, Table, json, paragraph, shell};

/// The state of a drained host that does not answer.
pub(crate) const OFF: &str = "drained, and not reached";

/// The JSON object for ping number `seq` to this host. Programs read it: add keys, but never change one.
pub(crate) fn object(seq: u32, host: &str, answer: &Answer) -> Value {
    if let Answer::Pong(pong, rtt) = answer {
        return json!({
            "kind": "probe",
            "seq": seq,
            "host": pong.host,
            "answered": true,
            "rtt_ms": json::millis(*rtt),
            "broker": {
                "pid": pong.pid,
                "term": pong.term.0,
                "uptime_ms": pong.uptime_ms,
                "version": pong.version,
                "trouble": Some(&pong.trouble).filter(|trouble| !trouble.is_empty()),
            },
            "queued": pong.queued,
            "workers_total": pong.workers_total,
            "slots": SlotCounts::of(pong),
            "pools": pool_objects(pong),
            "workers": pong.workers.iter().map(worker_object).collect::<Vec<_>>(),
            "listeners": listeners(pong).map(listener_object).collect::<Vec<_>>(),
            "drained": drained_by(pong).is_some(),
            "drained_by": drained_by(pong),
            "layout": pong.state.as_deref().map(layout_object),
        });
    }
    let mut object = json!({
        "kind": "probe", "seq": seq, "host": host, "answered": false, "evidence": answer.silence_reason(),
        "drained": matches!(answer, Answer::Off),
    });
    if let Answer::Silent(waited) | Answer::Unconnected(waited, _) = answer {
        object["waited_ms"] = json!(json::millis(*waited));
    }
    object
}

fn pool_objects(pong: &Pong) -> Vec<Value> {
    let pools = pools_of(pong).into_iter();
    let objects = pools.map(|(name, pool)| {
        let state = &pool.state;
        json!({
            "pool": name, "slots": state.slots, "idle": state.idle, "busy": state.busy, "waiting": pool.waiting,
            "state": state.cell().text(),
        })
    });
    objects.collect()
}

fn listener_object(PongListener { pid, pool, socket }: &PongListener) -> Value {
    json!({
        "pid": pid,
        "pool": pool,
        "address": socket.address,
        "trouble": Some(&socket.trouble).filter(|trouble| !trouble.is_empty()),
        "note": Some(&socket.note).filter(|note| !note.is_empty()),
        "unreachable": socket.is_unreachable,
        "certificate_expires_at": socket.certificate_expires_at,
    })
}

fn layout_object(state: &HostState) -> Value {
    let outdated = state.remarks.iter().filter(|remark| remark.is_outdated);
    let restart = state.remarks.iter().filter(|remark| !remark.restart.is_empty());
    json!({
        "hash": format!("{:032x}", u128::from_be_bytes(state.layout)),
        "outdated": outdated.map(|remark| &remark.process).collect::<Vec<_>>(),
        "restart": restart
            .map(|remark| json!({ "process": remark.process, "changes": remark.restart }))
            .collect::<Vec<_>>(),
    })
}

/// The operator who drained this host, if it is drained.
pub(crate) fn drained_by(pong: &Pong) -> Option<&str> {
    Some(&pong.state.as_ref()?.drain.as_ref()?.by)
}

/// The warning about a drain that exists only in the broker's memory.
pub(crate) fn unstored_drain(state: &HostState) -> Option<String> {
    let why = &state.drain.as_ref()?.store_error;
    if why.is_empty() {
        return None;
    }
    Some(format!(
        "cannot save the drain yet, so a broker restart would undo it: {}",
        one_line(why)
    ))
}

/// The line that describes this host's drain, if it is drained.
pub(crate) fn drain_of(pong: &Pong) -> Option<Cell> {
    let by = drained_by(pong)?;
    let host = &pong.host;
    let mut text = format!(
        "{by} has drained {host}, so it gets no new Hits; to end this, run {} resume {host}",
        shell::zhit()
    );
    if let Some(warning) = pong.state.as_deref().and_then(unstored_drain) {
        text = format!("{text}; {warning}");
    }
    Some(Cell::painted(text, Paint::Warn))
}

/// The state of a host without a problem.
pub(crate) fn state_without_problem(pong: &Pong) -> Cell {
    drained_by(pong).map_or_else(|| "ok".into(), |_| Cell::painted("drained", Paint::Warn))
}

fn worker_object(worker: &PongWorker) -> Value {
    let crash = LastCrash::of(worker);
    let streak = FailureStreak::of(worker);
    let refused_template = worker.processes.refused_template.as_deref();
    let mut object = json!({
        "worker": worker.worker.to_string(),
        "pool": worker.pool,
        "pid": (worker.pid != 0).then_some(worker.pid),
        "slots": worker.slots,
        "idle": idle_slots(worker),
        "busy": worker.busy,
        "silent_ms": worker.silent_ms,
        "draining": worker.draining,
        "hung": worker.hung,
        "still_ms": worker.loop_stopped_ms,
        "silent": worker.silent,
        "server": match worker.server {
            ServerState::Working => "working",
            ServerState::Starting => "starting",
            ServerState::Failed | ServerState::NoProgram => "failed",
        },
        "trouble": json::null_if_empty(&worker.trouble),
        "last_crash": crash.as_ref().map(|crash| &crash.how),
        "last_crash_ago_ms": crash.as_ref().map(|crash| crash.ago.as_millis() as u64),
        "last_crash_report": crash.as_ref().and_then(|crash| json::null_if_empty(&crash.report)),
        "failures_in_a_row": streak.as_ref().map_or(0, |streak| streak.count),
        "failing_for_ms": streak.as_ref().map(|streak| streak.first_ago.as_millis() as u64),
        "last_failure": streak.as_ref().map(|streak| &streak.last_status),
        "steps_back": reason_to_step_back(worker),
        "sandbox": worker.processes.is_sandboxed,
        "memory_kills": worker.work.as_ref().map_or(0, |work| work.memory_kills),
        "peak_memory": peak_memory(worker),
        "refused_template_pid": refused_template.map(|template| template.pid),
        "refused_template_memory_bytes": refused_template.map(|template| template.memory_bytes),
        "processes": worker.processes.list.iter().map(process_object).collect::<Vec<_>>(),
    });
    if let Some(demand) = &worker.processes.demand {
        object["servers"] = json!({
            "min": demand.minimum, "max": demand.processes, "running": demand.running, "waking": demand.waking, "asleep": demand.asleep,
        });
    }
    object
}

fn reason_to_step_back(worker: &PongWorker) -> Option<&'static str> {
    worker.processes.test_hit_pause_ms?;
    Some(match worker.processes.setback {
        Some(Setback::CannotRun) => "cannot_run",
        Some(Setback::NoSpace) => "no_space",
        None => "refused_release",
    })
}

/// The highest peak memory among the worker's processes, in bytes. `None` without `--kill-memory`, or before the first
/// measurement.
pub(crate) fn peak_memory(worker: &PongWorker) -> Option<u64> {
    Some(worker.work.as_ref()?.peak_memory).filter(|bytes| *bytes > 0)
}

fn process_object(process: &ServerProcess) -> Value {
    json!({
        "number": process.number,
        "pid": (process.pid != 0).then_some(process.pid),
        "state": process.state.name(),
        "busy": process.busy,
        "hits": process.hits,
        "memory_bytes": process.memory_bytes,
        "release": (process.release != 0).then_some(process.release),
        "build": build_of(process),
    })
}

/// The hash of the code that a server runs, if its worker knows it.
pub(crate) fn build_of(process: &ServerProcess) -> Option<String> {
    process.build.map(|build| format!("{build:08x}"))
}

/// Number of the worker's slots that can take a new Hit now.
pub(crate) fn idle_slots(worker: &PongWorker) -> u32 {
    if worker.draining || worker.is_drained || worker.silent || worker.server != ServerState::Working {
        0
    } else {
        slots_with_server(worker).saturating_sub(worker.busy)
    }
}

/// The number of the worker's slots, excluding those that belong to processes that cannot start. Ordinary restarts are
/// ignored, because they take less than a heartbeat.
fn slots_with_server(worker: &PongWorker) -> u32 {
    if let Some(demand) = &worker.processes.demand {
        let servers = demand
            .running
            .saturating_add(demand.waking)
            .saturating_add(demand.wakeable);
        return servers.saturating_mul(demand.share).min(worker.slots);
    }
    let list = &worker.processes.list;
    let may_lack_one = worker.processes.unstarted > 0 || !worker.trouble.is_empty();
    if !may_lack_one || list.is_empty() || list.len() >= LISTED_PROCESSES_MAX {
        return worker.slots;
    }
    let numbers = |is_counted: fn(ProcessState) -> bool| {
        let counted = list.iter().filter(|process| is_counted(process.state));
        counted.map(|process| process.number).collect::<BTreeSet<_>>().len() as u32
    };
    let serving = numbers(|state| matches!(state, ProcessState::Serving | ProcessState::OnTrial));
    let share = worker.slots.div_ceil(numbers(|_| true));
    share.saturating_mul(serving).min(worker.slots)
}

/// The slots of all workers in a PONG, counted by their state. The fields are keys of the JSON object.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct SlotCounts {
    pub(crate) slots: u64,
    pub(crate) idle: u64,
    pub(crate) busy: u64,
    /// Slots that are not busy, but get no new Hits because their worker is about to leave.
    pub(crate) draining: u64,
    /// Slots that are not busy, but get no new Hits because their host is drained.
    pub(crate) drained: u64,
    /// Slots that are not busy, but get no new Hits because their worker sends no heartbeats.
    pub(crate) silent: u64,
    /// Slots that are not busy, but get no new Hits because the server of their worker does not work, or its program
    /// cannot start.
    pub(crate) without_server: u64,
}

impl SlotCounts {
    pub(crate) fn of(pong: &Pong) -> Self {
        Self::of_workers(&pong.workers)
    }

    pub(crate) fn of_workers(workers: &[PongWorker]) -> Self {
        let mut all = Self::default();
        for worker in workers {
            let idle = idle_slots(worker);
            let unusable = match worker {
                worker if worker.silent => &mut all.silent,
                worker if worker.draining => &mut all.draining,
                worker if worker.is_drained && worker.server == ServerState::Working => &mut all.drained,
                _ => &mut all.without_server,
            };
            *unusable += u64::from(worker.slots.saturating_sub(worker.busy) - idle);
            all.idle += u64::from(idle);
            all.busy += u64::from(worker.busy);
            all.slots += u64::from(worker.slots);
        }
        all
    }
}

/// A host's most important problem, if any, with the command that shows more.
pub(crate) fn problem(pong: &Pong) -> Option<Cell> {
    let short = short_problem(pong)?;
    let advice = if short.paint() == Paint::Bad {
        format!("; see {} ping {}", shell::zhit(), pong.host)
    } else {
        String::new()
    };
    Some(short.followed_by(&advice))
}

/// A short form of [`problem`]. In order of priority, it reports hung slots, silent workers, failing servers or
/// listeners, and the broker's own problems.
pub(crate) fn short_problem(pong: &Pong) -> Option<Cell> {
    let hung: u32 = pong.workers.iter().map(|worker| worker.hung).sum();
    let silent = pong.workers.iter().filter(|worker| worker.silent).count() as u64;
    let in_trouble = pong.workers.iter().filter(|worker| !worker.trouble.is_empty());
    let mut pools: BTreeSet<&str> = in_trouble.map(|worker| worker.pool.as_str()).collect();
    let failing = listeners(pong).filter(|listener| listener.socket.is_failing());
    pools.extend(failing.map(|listener| listener.pool.as_str()));
    let (text, word) = match (hung, silent, pools.len()) {
        (0, 0, 0) if pong.trouble.is_empty() => return None,
        (0, 0, 0) => return Some(Cell::painted(one_line(&pong.trouble), Paint::Warn).or_word("trouble")),
        (0, 0, 1) => (format!("trouble in pool {}", pools.first()?), "trouble"),
        (0, 0, pools) => (format!("trouble in {pools} pools"), "trouble"),
        (0, silent, _) => (format!("{} silent", count(silent, "worker")), "silent"),
        (hung, ..) => (format!("{} hung", count(hung.into(), "slot")), "hung"),
    };
    Some(Cell::painted(text, Paint::Bad).or_word(word))
}

/// The text to print after ping number `seq` to these hosts.
pub(crate) fn report(hosts: &Inquiry, seq: u32, format: Format, screen: Screen) -> String {
    let answers = hosts.answers().map(|((host, _), answer)| (host, answer));
    if format == Format::Json {
        return answers
            .map(|(host, answer)| json::line(&object(seq, host, answer)))
            .collect();
    }
    let mut table = Table::new(&[
        "HOST", ">BROKER", ">TERM", ">UP", ">WORKERS", ">IDLE", ">BUSY", ">WAITING", ">RTT MS", "STATE",
    ]);
    answers.for_each(|(host, answer)| table.row(row(hosts, host, answer)));
    let troubles: String = troubles::lines(hosts.pongs())
        .iter()
        .map(|line| paragraph(line, screen))
        .collect();
    let table = table.without_spare(&["TERM", "BROKER", "UP", "RTT MS"], screen);
    format!("\n{troubles}{}", table.render_with_reasons(screen))
}

fn row(hosts: &Inquiry, host: &str, answer: &Answer) -> Vec<Cell> {
    let Answer::Pong(pong, rtt) = answer else {
        let state = match answer {
            Answer::Off => Cell::painted(OFF, Paint::Warn).or_word("drained"),
            _ => Cell::painted(hosts.not_reached(host, answer), Paint::Bad).or_word("absent"),
        };
        let mut row = vec![host.into()];
        row.extend(["-"; 8].map(Cell::from));
        row.push(state);
        return row;
    };
    let slots = SlotCounts::of(pong);
    vec![
        host.into(),
        pong.pid.to_string().into(),
        pong.term.to_string().into(),
        span(Duration::from_millis(pong.uptime_ms)).into(),
        pong.workers_total.to_string().into(),
        slots.idle.to_string().into(),
        slots.busy.to_string().into(),
        Cell::painted(
            pong.queued.to_string(),
            if pong.queued > 0 { Paint::Warn } else { Paint::Plain },
        ),
        millis(*rtt).into(),
        problem(pong).unwrap_or_else(|| state_without_problem(pong)),
    ]
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::Ping;
    use zhit_core::protocol::{Message, Term};

    use super::*;

    fn pong(host: &str, nonce: u64) -> Message {
        Message::Pong(Pong {
            nonce,
            host: host.to_owned(),
            pid: 4711,
            term: Term(12),
            queued: 13,
            ..Pong::default()
        })
    }

    #[test]
    fn the_table_shows_each_host_or_why_it_cannot_be_reached() {
        let mut hosts = Inquiry::of_hosts(&["beta", "gamma", "delta"].map(str::to_owned), &[]);
        let rtt = |nonce| (nonce == 1).then_some(Duration::from_micros(850));
        assert!(hosts.questions(1).len() == 3 && hosts.is_incomplete() && !hosts.has_answer());
        hosts.record("delta".to_owned(), Ok(pong("delta", 7)), rtt);
        assert!(!hosts.has_answer(), "this inquiry has not asked question 7");
        hosts.record("beta".to_owned(), Ok(pong("beta", 1)), rtt);
        let reason = "its broker has not answered alpha for 9s".to_owned();
        hosts.record("gamma".to_owned(), Err(reason), rtt);
        hosts.record("stranger".to_owned(), Ok(pong("stranger", 1)), rtt);
        assert_eq!(hosts.questions(2), [("delta", Message::Ping(Ping { nonce: 2 }))]);
        hosts.give_up(Duration::from_secs(1));
        assert!(hosts.questions(3).is_empty() && hosts.is_incomplete() && hosts.has_answer());
        let text = report(&hosts, 1, Format::Text, Screen::PLAIN);
        let rows: Vec<&str> = text.lines().collect();
        assert_eq!(rows.len(), 5, "{text}");
        assert!(
            rows[2].starts_with("beta") && rows[2].contains("4711") && rows[2].ends_with("       13   0.850  ok"),
            "{text}"
        );
        assert!(
            rows[3].starts_with("delta") && rows[3].ends_with("not reached: no answer within 1.0s"),
            "{text}"
        );
        assert!(
            rows[4].ends_with("not reached: its broker has not answered alpha for 9s"),
            "{text}"
        );
        let objects = report(&hosts, 1, Format::Json, Screen::PLAIN);
        assert_eq!(objects.lines().count(), 3);
        assert!(objects.contains("\"evidence\":\"no answer within 1.0s\""), "{objects}");
    }
}
