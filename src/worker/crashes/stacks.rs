//! Reads the stacks of all threads of a process or a core file with gdb or eu-stack, whichever is installed.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use humantime::format_duration;
use rustix::fs::{Access, MemfdFlags, access, memfd_create};
use rustix::process::Signal;
use zhit_core::text::one_line;

use super::overflow;
use crate::net::{Interest, Poll};
use crate::os::spawn::SpawnOptions;
use crate::os::{Stat, search_path, signal_process};
use crate::sandbox::{Home, Sandbox, SandboxEntry};
use crate::worker::handler::GroupLeader;

/// How long a tool may inspect a live process. The hung server's other callers wait meanwhile.
const PROCESS_MAX: Duration = Duration::from_secs(10);

/// How long a tool may spend reading a core file. This delays only the report.
const CORE_FILE_MAX: Duration = Duration::from_secs(60);

/// The maximum number of frames per thread. Infinite recursion produces a hundred thousand.
const FRAMES_MAX: &str = "50";

/// The maximum size of a report, and so of its stacks. A server with a thousand threads needs about 1 MiB.
pub(super) const REPORT_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The tools, in order of preference.
const TOOLS: [&str; 2] = ["gdb", "eu-stack"];

/// How much of a tool's output is quoted if it printed no frame.
const QUOTED_CHARS_MAX: usize = 300;

pub(super) const NO_DEBUGGER: &str = "install gdb or eu-stack (Debian: apt install gdb)";

/// The stacks to read.
pub(super) enum Subject {
    /// The stacks of a running process.
    Process { pid: u32, start_ticks: u64 },
    /// The stacks of a dying process, which must remain stopped. If core files are forbidden, the values of arguments
    /// may be secret.
    Stopped {
        pid: u32,
        hides_values: bool,
        is_overflow: bool,
    },
    /// The stacks in the core file of a crashed process. Both files are open, because neither may have a path any more.
    Core {
        executable: File,
        file: File,
        is_overflow: bool,
    },
}

/// The paths by which a tool reaches the two files of [`Subject::Core`].
const CORE_FILE: &str = "/proc/self/fd/0";
const EXECUTABLE: &str = "/proc/self/fd/3";

/// The sandbox that a server runs in, and the server's private directory.
#[derive(Clone, Debug)]
pub(crate) struct ServerSandbox {
    pub(crate) sandbox: Arc<Sandbox>,
    pub(crate) home: Arc<Home>,
}

pub(super) fn has_debugger() -> bool {
    let has_tool = |dir: PathBuf| TOOLS.iter().any(|tool| access(dir.join(tool), Access::EXEC_OK).is_ok());
    std::env::split_paths(&search_path()).any(has_tool)
}

/// Returns the stacks, or explains why it cannot. The tool parses data that the server wrote, so it runs in the
/// server's `sandbox`.
pub(super) fn read(subject: &Subject, sandbox: Option<&ServerSandbox>) -> Result<String, String> {
    let output = memfd_create("zhit-stacks", MemfdFlags::CLOEXEC);
    let mut output = File::from(output.map_err(|error| format!("cannot run a debugger: {error}"))?);
    let result = run_first_tool(subject, sandbox, &output);
    let mut bytes = Vec::new();
    let _ = output
        .rewind()
        .and_then(|()| output.take(REPORT_BYTES_MAX).read_to_end(&mut bytes));
    let output = overflow::put_outermost_first(String::from_utf8_lossy(&bytes).into_owned());
    judge(subject, result, output)
}

/// Only the output shows whether a tool succeeded: gdb exits with 0 even if it cannot attach.
fn judge(subject: &Subject, result: Result<&str, String>, output: String) -> Result<String, String> {
    let has_frame = output.lines().any(|line| line.starts_with("#0 "));
    match result {
        Ok(_) if has_frame => Ok(output),
        Err(why) if has_frame => Ok(format!("{output}\nStacks are incomplete: {why}\n")),
        Err(why) => Err(why),
        Ok(tool) => {
            let words = one_line(&output.split_whitespace().collect::<Vec<_>>().join(" ")).to_string();
            let quoted: String = words.chars().take(QUOTED_CHARS_MAX).collect();
            let fix = match subject {
                Subject::Core { .. } => "the core file may be truncated",
                Subject::Process { .. } | Subject::Stopped { .. } => "check that it may use ptrace",
            };
            Err(format!("{tool} printed no frame (\"{quoted}\"); {fix}"))
        }
    }
}

/// Runs the first tool that is installed, and returns its name.
fn run_first_tool(subject: &Subject, sandbox: Option<&ServerSandbox>, output: &File) -> Result<&'static str, String> {
    if let Subject::Process { pid, .. } = subject {
        match Stat::of(*pid).map(|stat| stat.state) {
            Some('T') => return Err(format!("it was suspended by a signal; resume it with kill -CONT {pid}")),
            Some('t') => return Err("a debugger is attached to it".to_owned()),
            _ => {}
        }
    }
    let longest = match subject {
        Subject::Process { .. } | Subject::Stopped { .. } => PROCESS_MAX,
        Subject::Core { .. } => CORE_FILE_MAX,
    };
    for (name, mut command) in TOOLS.into_iter().zip([gdb(subject), eu_stack(subject)]) {
        let sandbox_entry = sandbox.map(|ServerSandbox { sandbox, home }| sandbox.enclose_debugger(&mut command, home));
        match sandbox_entry
            .transpose()
            .and_then(|sandbox_entry| run(&mut command, subject, sandbox_entry, output, longest))
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot run {name}: {error}")),
            Ok(true) => return Ok(name),
            Ok(false) => {
                if let Subject::Process { pid, start_ticks } = subject {
                    // The killed tool may have left the process stopped.
                    let _ = signal_process(*pid, *start_ticks, Signal::CONT);
                }
                return Err(format!("{name} took longer than {}", format_duration(longest)));
            }
        }
    }
    Err(NO_DEBUGGER.to_owned())
}

/// Runs a tool that writes to `output`. Returns whether it finished in time.
fn run(
    command: &mut Command,
    subject: &Subject,
    sandbox_entry: Option<SandboxEntry>,
    output: &File,
    longest: Duration,
) -> io::Result<bool> {
    // Otherwise the tools would download symbols.
    command.env("DEBUGINFOD_URLS", "");
    let (first, last) = match subject {
        Subject::Core { executable, file, .. } => (file.try_clone()?, executable.try_clone()?),
        Subject::Process { .. } | Subject::Stopped { .. } => (File::open("/dev/null")?, File::open("/dev/null")?),
    };
    let files = [first, output.try_clone()?, output.try_clone()?, last];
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
    if matches!(subject, Subject::Stopped { hides_values: true, .. }) {
        command.args(["-iex", "set print frame-arguments none"]);
    }
    command.args(["-nx", "-batch", "-ex", &stacks]);
    if let Subject::Stopped { is_overflow: true, .. } | Subject::Core { is_overflow: true, .. } = subject {
        for text in overflow::gdb_commands() {
            command.args(["-ex", &text]);
        }
    }
    match subject {
        Subject::Process { pid, .. } | Subject::Stopped { pid, .. } => {
            command.args([&format!("/proc/{pid}/exe"), "-p", &pid.to_string()])
        }
        Subject::Core { .. } => command.args([EXECUTABLE, CORE_FILE]),
    };
    command
}

fn eu_stack(subject: &Subject) -> Command {
    let mut command = Command::new("eu-stack");
    command.args(["-n", FRAMES_MAX]);
    match subject {
        Subject::Process { pid, .. } | Subject::Stopped { pid, .. } => command.args(["-p", &pid.to_string()]),
        Subject::Core { .. } => command.args(["-e", EXECUTABLE, "--core", CORE_FILE]),
    };
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_debugger_has_failed_unless_it_printed_a_frame() {
        let subject = Subject::Process { pid: 7, start_ticks: 0 };
        let judge = |result, output: &str| judge(&subject, result, output.to_owned());
        let why = judge(Ok("gdb"), "ptrace: Operation not permitted.\n").unwrap_err();
        assert!(
            why.starts_with("gdb printed no frame (\"ptrace: Operation not permitted.\")"),
            "{why}"
        );
        assert_eq!(judge(Ok("gdb"), "#0  main ()\n").unwrap(), "#0  main ()\n");
        let partial = judge(Err("too slow".to_owned()), "#0  main ()\n").unwrap();
        assert!(partial.ends_with("Stacks are incomplete: too slow\n"), "{partial}");
    }
}
