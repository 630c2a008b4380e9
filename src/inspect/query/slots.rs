//! Shows what the slots of one worker are doing. The slots themselves answer, through their broker. Pure.

use std::num::NonZeroU32;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use zhit_core::protocol::SlotId;
use zhit_core::protocol::message::{Pong, State, WorkState};
use zhit_core::text::human::{count, millis, span};
use zhit_core::text::one_line;

use super::inquiry::{Answer, Inquiry, Question};
use crate::inspect::Target;
use crate::term::progress::bytes;
use crate::term::{Cell, Format, Paint, Screen, Table, json};

/// Index of the column STATE.
const STATE_COLUMN: usize = 6;

/// The questions for the slots of `target`, or `None` if the target is a whole host.
///
/// # Errors
/// A message for the user, if the broker does not know this worker or slot.
pub(crate) fn inquiry(target: &Target, pong: &Pong) -> Result<Option<Inquiry>, String> {
    let Some(id) = target.worker else { return Ok(None) };
    let host = &pong.host;
    let Some(worker) = pong.workers.iter().find(|worker| worker.worker == id) else {
        let known: Vec<String> = pong.workers.iter().map(|worker| worker.worker.to_string()).collect();
        return Err(match known.len() {
            0 => format!("{host} has no worker {id}, because it has no workers at all"),
            _ => format!("{host} has no worker {id}; there are: {}", known.join(", ")),
        });
    };
    let numbers = match target.slot {
        // For a draining worker, `slots` counts only the remaining slots, which keep their original numbers.
        Some(number) if number > worker.slots && !worker.draining => {
            let all = count(worker.slots.into(), "slot");
            return Err(format!("{host}/{id} has no slot {number}: it has {all}"));
        }
        None => 1..=worker.slots,
        Some(number) => number..=number,
    };
    let slot = |number| (host.clone(), Question::Slot(SlotId::new(id, number)));
    Ok(Some(Inquiry::new(numbers.map(slot))))
}

/// A slot, with its answer and the round-trip time.
pub(crate) struct ProbedSlot<'a> {
    pub(crate) host: &'a str,
    pub(crate) slot: SlotId,
    pub(crate) answer: Option<(&'a State, Duration)>,
}

impl ProbedSlot<'_> {
    /// Whether it serves no Hit.
    pub(crate) fn is_idle(&self) -> bool {
        self.answer.is_some_and(|(state, _)| state.hit.is_none())
    }

    /// Whether the slot or its handler hangs.
    pub(crate) fn is_hung(&self) -> bool {
        self.answer
            .is_none_or(|(state, _)| matches!(state.state, WorkState::Stopped | WorkState::Stalled))
    }

    /// The slot's name, such as `alpha/w1/1`.
    pub(crate) fn name(&self) -> String {
        format!("{}/{}", self.host, self.slot)
    }
}

/// All slots that were asked.
pub(crate) fn probed(slots: &Inquiry) -> impl Iterator<Item = ProbedSlot<'_>> {
    slots.answers().filter_map(|((host, question), answer)| {
        let Question::Slot(slot) = *question else { return None };
        let answer = match answer {
            Answer::State(state, rtt) => Some((&**state, *rtt)),
            _ => None,
        };
        Some(ProbedSlot { host, slot, answer })
    })
}

/// Formats these slots. `has_server` is set if their worker can serve Hits.
pub(crate) fn report(slots: &Inquiry, format: Format, screen: Screen, has_server: bool) -> String {
    if format == Format::Json {
        return probed(slots).map(|slot| json::line(&object(&slot))).collect();
    }
    let mut table = Table::new(&[
        "SLOT", "HIT", ">HELD", ">REQUEST", ">FOR", ">HANDLER", "STATE", ">RTT", "CLIENT", "PROGRESS",
    ]);
    for slot in probed(slots) {
        let name = slot.name();
        if let Some((state, rtt)) = slot.answer {
            let mut cells = row(name, state, rtt);
            if !has_server && state.hit.is_none() {
                cells[STATE_COLUMN] = Cell::painted("no server", Paint::Warn);
            }
            table.row(cells);
            continue;
        }
        let mut row = vec![name.into()];
        row.extend(["-"; 5].map(Cell::from));
        row.push(Cell::painted("no answer", Paint::Bad));
        row.extend(["-"; 2].map(Cell::from));
        table.row(row);
    }
    table.render(screen) + &tools(slots)
}

/// Suggests commands for inspecting the slot's process, if exactly one slot was asked and a process serves it.
fn tools(slots: &Inquiry) -> String {
    let mut answers = slots.answers();
    let (Some(((host, _), Answer::State(state, _))), None) = (answers.next(), answers.next()) else {
        return String::new();
    };
    match (state.pid, state.thread) {
        (0, _) => String::new(),
        (pid, 0) => format!("on {host}: gdb -p {pid}, or strace -f -p {pid}\n"),
        (pid, thread) => format!("on {host}: gdb -p {pid} -ex 'thread find {thread}', or strace -p {thread}\n"),
    }
}

fn row(name: String, state: &State, rtt: Duration) -> Vec<Cell> {
    let has_hit = !state.hit.is_none();
    // A finished Hit may still be waiting for its handler, although no request is running.
    let is_waiting = state.state == WorkState::Idle || (state.state == WorkState::Ending && state.elapsed_ms == 0);
    let is_running = has_hit && !is_waiting;
    let or_dash = |has_value: bool, text: String| Cell::from(if has_value { text } else { "-".to_owned() });
    vec![
        name.into(),
        or_dash(has_hit, state.hit.to_string()),
        or_dash(has_hit, span(Duration::from_millis(state.held_ms))),
        or_dash(state.seq > 0, state.seq.to_string()),
        or_dash(is_running, span(Duration::from_millis(state.elapsed_ms))),
        or_dash(state.pid != 0, state.pid.to_string()),
        state_cell(state),
        format!("{} ms", millis(rtt)).into(),
        client(state).into(),
        (if is_running { progress(state) } else { String::new() }).into(),
    ]
}

/// The JSON object of a slot. Programs read it: add keys, but never change one. `null` means unknown or not applicable.
#[derive(Default, Serialize)]
struct SlotJson<'a> {
    kind: &'static str,
    slot: String,
    answered: bool,
    rtt_ms: Option<f64>,
    state: Option<&'static str>,
    #[serde(flatten)]
    hit: HitJson<'a>,
    #[serde(flatten)]
    client: ClientJson<'a>,
}

/// The keys of [`SlotJson`] that describe the slot's Hit and its current request.
#[derive(Default, Serialize)]
struct HitJson<'a> {
    hit: Option<String>,
    held_ms: Option<u64>,
    seq: Option<u64>,
    method: Option<&'a str>,
    elapsed_ms: Option<u64>,
    idle_ms: Option<u64>,
    pid: Option<NonZeroU32>,
    thread: Option<NonZeroU32>,
    bytes_in: Option<u64>,
    bytes_out: Option<u64>,
    done: Option<u64>,
    total: Option<u64>,
    note: Option<&'a str>,
}

impl<'a> HitJson<'a> {
    fn new(host: &str, state: &'a State) -> Self {
        let progress = state.progress.as_ref();
        Self {
            hit: Some(format!("{host}/{}", state.hit)),
            held_ms: Some(state.held_ms),
            seq: Some(state.seq),
            method: json::null_if_empty(&state.method),
            elapsed_ms: Some(state.elapsed_ms),
            idle_ms: state.idle_ms,
            pid: NonZeroU32::new(state.pid),
            thread: NonZeroU32::new(state.thread),
            bytes_in: Some(state.bytes_in),
            bytes_out: Some(state.bytes_out),
            done: progress.map(|progress| progress.done),
            total: progress.map(|progress| progress.total),
            note: progress.map(|progress| progress.note.as_str()),
        }
    }
}

/// The keys of [`SlotJson`] that describe the client that holds the Hit.
#[derive(Default, Serialize)]
struct ClientJson<'a> {
    client_pid: Option<NonZeroU32>,
    client_uid: Option<u32>,
    client_user: Option<&'a str>,
    client_program: Option<&'a str>,
    label: Option<&'a str>,
}

impl<'a> ClientJson<'a> {
    fn new(state: &'a State) -> Self {
        Self {
            client_pid: NonZeroU32::new(state.client_pid),
            client_uid: state.client_uid,
            client_user: json::null_if_empty(&state.user),
            client_program: json::null_if_empty(&state.program),
            label: json::null_if_empty(&state.label),
        }
    }
}

/// Describes a slot for `--format json`.
pub(crate) fn object(probed: &ProbedSlot<'_>) -> Value {
    let mut object = SlotJson {
        kind: "slot",
        slot: probed.name(),
        ..SlotJson::default()
    };
    if let Some((state, rtt)) = probed.answer {
        object.answered = true;
        object.rtt_ms = Some(json::millis(rtt));
        object.state = Some(state_name(state));
        if !state.hit.is_none() {
            object.hit = HitJson::new(probed.host, state);
            object.client = ClientJson::new(state);
        }
    }
    json!(object)
}

/// The client that holds the Hit, such as `/orders (www-data, php-fpm 4711)`.
pub(crate) fn client(state: &State) -> String {
    let user = match state.client_uid {
        Some(uid) if state.user.is_empty() => format!("uid {uid}"),
        _ => state.user.clone(),
    };
    let process = match state.client_pid {
        0 => String::new(),
        pid if state.program.is_empty() => format!("pid {pid}"),
        pid => format!("{} {pid}", state.program),
    };
    let known = [user, process].into_iter().filter(|text| !text.is_empty());
    let known = known.collect::<Vec<_>>().join(", ");
    match (&*state.label, &*known) {
        ("", "") => "-".to_owned(),
        (text, "") | ("", text) => text.to_owned(),
        (label, known) => format!("{label} ({known})"),
    }
}

/// The slot's activity, in words. These strings appear in JSON output, so never change them.
fn state_name(state: &State) -> &'static str {
    match state.state {
        WorkState::Idle if state.hit.is_none() => "idle",
        WorkState::Idle => "waits for a request",
        WorkState::Running => "runs",
        WorkState::Stopped => "hung: handler stopped",
        WorkState::Ending | WorkState::Killing => "ends",
        WorkState::Stalled => "hung: no progress",
        WorkState::Held => "held by a debugger",
        WorkState::Crashed => "crashed",
    }
}

fn state_cell(state: &State) -> Cell {
    let paint = match state.state {
        WorkState::Stopped | WorkState::Stalled | WorkState::Crashed => Paint::Bad,
        WorkState::Ending | WorkState::Killing | WorkState::Held => Paint::Warn,
        WorkState::Idle | WorkState::Running => Paint::Plain,
    };
    Cell::painted(state_name(state), paint)
}

/// The running method and its progress, such as `Doc.render: 42% (21 of 50) halfway`. Empty if no request is running.
pub(crate) fn progress(state: &State) -> String {
    match &*state.method {
        _ if state.idle_ms.is_some() => String::new(),
        "" => amount_done(state),
        method => format!("{}: {}", one_line(method), amount_done(state)),
    }
}

/// The progress reported by the handler or, if it reports none, the number of bytes that it has read and written.
fn amount_done(state: &State) -> String {
    let Some(progress) = &state.progress else {
        return format!("{} in, {} out", bytes(state.bytes_in), bytes(state.bytes_out));
    };
    let (done, total) = (progress.done, progress.total);
    let share = match done.saturating_mul(100).checked_div(total) {
        Some(percent) => format!("{percent}% ({done} of {total})"),
        None => done.to_string(),
    };
    format!("{share} {}", one_line(&progress.note)).trim_end().to_owned()
}

/// How long the slot has been running its request or waiting for one, if known.
pub(crate) fn does_since(state: &State) -> Option<Duration> {
    let idle_ms = state.idle_ms.or((state.elapsed_ms > 0).then_some(state.elapsed_ms));
    idle_ms.map(Duration::from_millis)
}

/// What the slot is doing for its Hit, in one word.
pub(crate) fn activity(state: &State) -> Cell {
    match state.state {
        WorkState::Idle => "idle".into(),
        WorkState::Running => "runs".into(),
        WorkState::Ending | WorkState::Killing => Cell::painted("ends", Paint::Warn),
        WorkState::Held => Cell::painted("debugged", Paint::Warn),
        WorkState::Crashed => Cell::painted("crashed", Paint::Bad),
        WorkState::Stopped | WorkState::Stalled => Cell::painted("hung", Paint::Bad),
    }
}

#[cfg(test)]
mod tests;
