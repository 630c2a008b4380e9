//! Reads the stacks of all threads of a process or a core file with gdb or eu-stack, whichever is installed.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use humantime::format_duration;
use rustix::process::Signal;

use crate::net::{Interest, Poll};
use crate::os::spawn::SpawnOptions;
use crate::os::{Stat, signal_process};
use crate::sandbox::{Home, Sandbox, SandboxEntry};
use crate::worker::handler::GroupLeader;

/// How long a tool may inspect a live process. The hung server's other callers wait meanwhile.
const PROCESS_MAX: Duration = Duration::from_secs(10);

/// How long a tool may spend reading a core file. This delays only the report.
const CORE_FILE_MAX: Duration = Duration::from_secs(60);

/// The maximum number of frames per thread. Infinite recursion produces a hundred thousand.
const FRAMES_MAX: &str = "50";

/// The stacks to read.
pub(super) enum Subject {
    /// The stacks of a running process.
    Process { pid: u32, start_ticks: u64 },
    /// The stacks in the core file of a crashed process.
    Core { program: PathBuf, file: PathBuf },
}

/// The sandbox that a server runs in, and the server's private directory.
#[derive(Clone, Debug)]
pub(crate) struct ServerSandbox {
    pub(crate) sandbox: Arc<Sandbox>,
    pub(crate) home: Arc<Home>,
}

/// Appends the stacks to a report, or explains why it cannot. The tool parses data that the server wrote, so it runs in
/// the server's `sandbox`.
pub(super) fn read(subject: &Subject, sandbox: Option<&ServerSandbox>, report: &File) -> Result<(), String> {
    if let Subject::Process { pid, .. } = subject {
        match Stat::of(*pid).map(|stat| stat.state) {
            Some('T') => return Err(format!("it was suspended by a signal; resume it with kill -CONT {pid}")),
            Some('t') => return Err("a debugger is attached to it".to_owned()),
            _ => {}
        }
    }
    let longest = match subject {
        Subject::Process { .. } => PROCESS_MAX,
        Subject::Core { .. } => CORE_FILE_MAX,
    };
    for (name, mut command) in [("gdb", gdb(subject)), ("eu-stack", eu_stack(subject))] {
        let sandbox_entry = sandbox.map(|ServerSandbox { sandbox, home }| sandbox.enclose_debugger(&mut command, home));
        match sandbox_entry
            .transpose()
            .and_then(|sandbox_entry| run(&mut command, sandbox_entry, report, longest))
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot run {name}: {error}")),
            Ok(true) => return Ok(()),
            Ok(false) => {
                if let Subject::Process { pid, start_ticks } = subject {
                    // The killed tool may have left the process stopped.
                    let _ = signal_process(*pid, *start_ticks, Signal::CONT);
                }
                return Err(format!("{name} took longer than {}", format_duration(longest)));
            }
        }
    }
    Err("install gdb or eu-stack (Debian: apt install gdb)".to_owned())
}

/// Runs a tool that appends to the report. Returns whether it finished in time.
fn run(
    command: &mut Command,
    sandbox_entry: Option<SandboxEntry>,
    report: &File,
    longest: Duration,
) -> io::Result<bool> {
    // Otherwise the tools would download symbols.
    command.env("DEBUGINFOD_URLS", "");
    let null = File::open("/dev/null")?;
    let files = [null.try_clone()?, report.try_clone()?, report.try_clone()?, null];
    // If the tool has not finished, dropping this value kills it.
    let mut tool = GroupLeader::start(command, SpawnOptions::of(files.map(Into::into)), sandbox_entry)?;
    tool.exclude_from_peak();
    let mut poll = Poll::new();
    poll.fd(&tool, Interest::READ);
    poll.wait(Some(longest)).map_err(io::Error::other)?;
    Ok(tool.exit().is_some())
}

fn gdb(subject: &Subject) -> Command {
    let mut command = Command::new("gdb");
    let stacks = format!("thread apply all -ascending backtrace {FRAMES_MAX}");
    command.args(["-nx", "-batch", "-ex", &stacks]);
    match subject {
        Subject::Process { pid, .. } => command.args(["-p", &pid.to_string()]),
        Subject::Core { program, file } => command.arg(program).arg(file),
    };
    command
}

fn eu_stack(subject: &Subject) -> Command {
    let mut command = Command::new("eu-stack");
    command.args(["-n", FRAMES_MAX]);
    match subject {
        Subject::Process { pid, .. } => command.args(["-p", &pid.to_string()]),
        Subject::Core { program, file } => command.arg("-e").arg(program).arg("--core").arg(file),
    };
    command
}
