//! Runs one test in a child process: sets up its environment, enforces its time limit, and kills any processes that it
//! leaves behind.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use std::{env, io, thread};

use libtest_mimic::{Completion, Failed};
use rustix::process::{Pid, Signal, kill_process};

use crate::room::{self, Room};
use crate::{IN_THIS_PROCESS, evidence, excuses};

/// How many seconds a test may run without progress, allowing for a busy machine. `$ZHIT_TEST_SECONDS` overrides both
/// limits.
const SECONDS_MAX: u32 = 180;
const SECONDS_ALONE_MAX: u32 = 900;

/// How many seconds a test may take in total, including its builds.
const SECONDS_WITH_BUILDS_MAX: u32 = 1800;

/// If this variable names a file, each test's duration and name are appended to it.
const TIMES: &str = "ZHIT_TEST_TIMES";

/// How many times to repeat killing a test's processes, since they may start new ones in the meantime.
const KILLS_MAX: usize = 100;

/// A buffer of this size holds the environment of most processes.
const ENVIRONMENT_BYTES: usize = 64 * 1024;

/// Prefixes of the variables that affect zhit or the test server. Tests do not inherit them.
const FOREIGN: [&str; 9] = [
    "ZHIT_",
    "LISTEN_",
    "NOTIFY_SOCKET",
    "NO_COLOR",
    "CLICOLOR",
    "COLUMNS",
    "LINES",
    "LOCK",
    "ALONE",
];

/// Variables that configure the tests themselves, and are therefore passed on.
pub(crate) const FOR_TESTS: [&str; 11] = [
    "ZHIT_GENERATE",
    "ZHIT_LAYOUTS_WRITE",
    "ZHIT_SCALE",
    "ZHIT_SIM_FIRST_SEED",
    "ZHIT_SIM_PLAN",
    "ZHIT_SIM_SCENARIO",
    "ZHIT_SIM_SEED",
    "ZHIT_SIM_SEEDS",
    "ZHIT_STORM",
    "ZHIT_STORM_PROGRAM",
    "ZHIT_STORM_SEED",
];

/// Runs a test in a new process of this program. If `captures` is set, the output is shown only on failure.
pub(crate) fn run(name: &str, is_alone: bool, captures: bool) -> Result<Completion, Failed> {
    let room = Room::new()?;
    let (mut command, output) = (command(name, &room)?, room.path().join("output"));
    if captures {
        // Use a file, because any process that the test leaves behind would keep a pipe open.
        let file = File::options().append(true).create(true).open(&output)?;
        command.stdout(file.try_clone()?).stderr(file);
    }
    let chosen = env::var("ZHIT_TEST_SECONDS")
        .ok()
        .map(|text| text.parse())
        .transpose()?;
    let limit = chosen.unwrap_or(if is_alone { SECONDS_ALONE_MAX } else { SECONDS_MAX });
    let (mut child, (sender, end)) = (command.spawn()?, channel());
    thread::spawn(move || sender.send(child.wait()));
    let (status, seconds) = wait(&end, &room, limit);
    if let Some(path) = env::var_os(TIMES) {
        let mut times = File::options().append(true).create(true).open(path)?;
        times.write_all(format!("{seconds} s {name}\n").as_bytes())?;
    }
    let failure = match status {
        Ok(status) => {
            let status = status?;
            (!status.success()).then(|| format!("the process of the test has ended with {status}"))
        }
        Err(why) => Some(format!("the test {name} {why}\n{}", describe(&room)?)),
    };
    kill_all(&room);
    let Some(failure) = failure else {
        return match room.why_ignored() {
            Some(reason) => excuses::judge(name, &reason),
            None => Ok(Completion::Completed),
        };
    };
    let output = fs::read(output).unwrap_or_default();
    let report = format!("{}{failure}", String::from_utf8_lossy(&output));
    Err(evidence::keep(name, room.path(), &report)?.into())
}

/// Prepares a test's command, isolated from the user's and the machine's zhit configuration.
fn command(name: &str, room: &Room) -> io::Result<Command> {
    // Reset the signal handlers: a shell starts background commands with SIGINT ignored, and children inherit that.
    let mut command = Command::new("env");
    command
        .arg("--default-signal")
        .arg(env::current_exe()?)
        .args([IN_THIS_PROCESS, name]);
    for (variable, _) in env::vars_os() {
        let text = variable.to_string_lossy();
        if FOREIGN.iter().any(|start| text.starts_with(start)) && !FOR_TESTS.contains(&&*text) {
            command.env_remove(&variable);
        }
    }
    for variable in [room::VARIABLE, "TMPDIR", "XDG_CONFIG_HOME", "ZHIT_ETC"] {
        command.env(variable, room.path());
    }
    command.stdin(Stdio::null());
    Ok(command)
}

/// Waits for a test to finish, or reports which time limit it exceeded. Also returns its duration in seconds, excluding
/// builds.
fn wait<T>(end: &Receiver<T>, room: &Room, limit: u32) -> (Result<T, String>, u32) {
    let (mut seconds, mut progress_at) = (0, 0);
    let total_max = SECONDS_WITH_BUILDS_MAX.max(limit);
    for _ in 0..total_max {
        let ended = end.recv_timeout(Duration::from_secs(1)).ok();
        seconds += u32::from(room.is_timed());
        if room.has_made_progress() {
            progress_at = seconds;
        }
        if ended.is_some() || seconds - progress_at >= limit {
            return (
                ended.ok_or_else(|| format!("has made no progress for {limit} s")),
                seconds,
            );
        }
    }
    (Err(format!("has not ended within {total_max} s")), seconds)
}

/// Lists a test's processes and the end of their logs, for the report after a timeout.
fn describe(room: &Room) -> io::Result<String> {
    let mut text = "--- its processes: pid, state, where it waits, command\n".to_owned();
    for pid in processes_of(room) {
        let read = |file| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let state = read("stat").rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
        let (state, command) = (state.unwrap_or('?'), read("cmdline").replace('\0', " "));
        let _ = writeln!(text, "{pid} {state} {} {command}", read("wchan"));
    }
    let shown = room.describe().stdin(Stdio::null()).output()?;
    Ok(text + &String::from_utf8_lossy(&[shown.stdout, shown.stderr].concat()))
}

fn kill_all(room: &Room) {
    let rounds = std::iter::repeat_with(|| processes_of(room)).take_while(|left| !left.is_empty());
    for pid in rounds.take(KILLS_MAX).flatten() {
        // The process may already have exited.
        let _ = kill_process(pid, Signal::KILL);
    }
}

/// The processes that have the path of this room in their environment.
fn processes_of(room: &Room) -> Vec<Pid> {
    processes_with(room::VARIABLE, room.path())
}

/// Returns the processes whose environment sets `variable` to `path`. Tests poll this function, which is why this crate
/// is built with optimisation.
pub fn processes_with(variable: &str, path: &Path) -> Vec<Pid> {
    let wanted = format!("{variable}={}", path.display());
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
    // A large buffer reads each environment in few system calls.
    let mut environment = Vec::with_capacity(ENVIRONMENT_BYTES);
    let has_variable = |pid: &Pid| {
        environment.clear();
        // If the process has ended, or belongs to another user, its environment cannot be read.
        let _ = File::open(format!("/proc/{pid}/environ")).and_then(|mut file| file.read_to_end(&mut environment));
        environment.split(|byte| *byte == 0).any(|one| one == wanted.as_bytes())
    };
    pids.filter(has_variable).collect()
}
