//! Reads the stacks of all threads in a snapshot or a core file with gdb or eu-stack, whichever is installed.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use humantime::format_duration;
use rustix::fs::{Access, MemfdFlags, access, memfd_create};
use serde::{Deserialize, Serialize};
use zhit_core::text::one_line;

use super::overflow;
use crate::net::{Interest, Poll};
use crate::os::search_path;
use crate::os::spawn::SpawnOptions;
use crate::sandbox::{Home, Sandbox, SandboxEntry};
use crate::worker::handler::GroupLeader;

/// How long a tool may run. This delays only the report.
const TOOL_MAX: Duration = Duration::from_secs(60);

/// The maximum number of frames per thread. Infinite recursion produces a hundred thousand.
const FRAMES_MAX: &str = "50";

/// The maximum size of a report's stacks. A server with a thousand threads needs about 1 MiB.
const STACKS_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The tools, in order of preference.
const TOOLS: [&str; 2] = ["gdb", "eu-stack"];

/// How much of a tool's output is quoted if it printed no frame.
const QUOTED_CHARS_MAX: usize = 300;

pub(super) const NO_DEBUGGER: &str = "install gdb or eu-stack (Debian: apt install gdb)";

/// What to show of the stacks.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Subject {
    /// If core files are forbidden, the values of arguments may be secret.
    pub(super) hides_values: bool,
    pub(super) is_overflow: bool,
}

/// A snapshot or core file, and its program. Both are open, because neither may have a path.
pub(super) struct Dumped {
    pub(super) core: File,
    pub(super) executable: File,
}

/// The paths by which a tool reaches these two files.
const CORE_FILE: &str = "/proc/self/fd/0";
pub(super) const EXECUTABLE: &str = "/proc/self/fd/3";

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
pub(super) fn read(subject: Subject, files: &Dumped, sandbox: Option<&ServerSandbox>) -> Result<String, String> {
    let output = memfd_create("zhit-stacks", MemfdFlags::CLOEXEC);
    let mut output = File::from(output.map_err(|error| format!("cannot run a debugger: {error}"))?);
    let result = run_first_tool(subject, files, sandbox, &output);
    let mut bytes = Vec::new();
    let _ = output
        .rewind()
        .and_then(|()| output.take(STACKS_BYTES_MAX).read_to_end(&mut bytes));
    judge(result, String::from_utf8_lossy(&bytes).into_owned())
}

/// Only the output shows whether a tool succeeded: gdb exits with 0 even if it cannot read the file.
fn judge(result: Result<&str, String>, output: String) -> Result<String, String> {
    let has_frame = output.lines().any(|line| line.starts_with("#0 "));
    match result {
        Ok(_) if has_frame => Ok(output),
        Err(why) if has_frame => Ok(format!("{output}\nStacks are incomplete: {why}\n")),
        Err(why) => Err(why),
        Ok(tool) => {
            let words = one_line(&output.split_whitespace().collect::<Vec<_>>().join(" ")).to_string();
            let quoted: String = words.chars().take(QUOTED_CHARS_MAX).collect();
            Err(format!("{tool} printed no frame (\"{quoted}\")"))
        }
    }
}

/// Runs the first tool that is installed, and returns its name.
fn run_first_tool(
    subject: Subject,
    files: &Dumped,
    sandbox: Option<&ServerSandbox>,
    output: &File,
) -> Result<&'static str, String> {
    let mut eu_stack = Command::new("eu-stack");
    eu_stack.args(["-n", FRAMES_MAX, "-e", EXECUTABLE, "--core", CORE_FILE]);
    for (name, mut command) in TOOLS.into_iter().zip([gdb(subject), eu_stack]) {
        let sandbox_entry = sandbox.map(|ServerSandbox { sandbox, home }| sandbox.enclose_debugger(&mut command, home));
        match sandbox_entry
            .transpose()
            .and_then(|sandbox_entry| run(&mut command, files, sandbox_entry, output))
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot run {name}: {error}")),
            Ok(true) => return Ok(name),
            Ok(false) => return Err(format!("{name} took longer than {}", format_duration(TOOL_MAX))),
        }
    }
    Err(NO_DEBUGGER.to_owned())
}

/// Runs a tool that writes to `output`. Returns whether it finished in time.
fn run(command: &mut Command, files: &Dumped, sandbox_entry: Option<SandboxEntry>, output: &File) -> io::Result<bool> {
    // Otherwise the tools would download symbols.
    command.env("DEBUGINFOD_URLS", "");
    let (first, last) = (files.core.try_clone()?, files.executable.try_clone()?);
    let files = [first, output.try_clone()?, output.try_clone()?, last];
    // If the tool has not finished, dropping this value kills it.
    let mut tool = GroupLeader::start(command, SpawnOptions::of(files.map(Into::into)), sandbox_entry)?;
    tool.exclude_from_peak();
    let mut poll = Poll::new();
    poll.fd(&tool, Interest::READ);
    poll.wait(Some(TOOL_MAX)).map_err(io::Error::other)?;
    Ok(tool.exit().is_some())
}

fn gdb(subject: Subject) -> Command {
    let mut command = Command::new("gdb");
    let stacks = format!("thread apply all -ascending backtrace {FRAMES_MAX}");
    if subject.hides_values {
        command.args(["-iex", "set print frame-arguments none"]);
    }
    command.args(["-nx", "-batch", "-ex", &stacks]);
    if subject.is_overflow {
        for text in overflow::gdb_commands() {
            command.args(["-ex", &text]);
        }
    }
    command.args([EXECUTABLE, CORE_FILE]);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_debugger_has_failed_unless_it_printed_a_frame() {
        let judge = |result, output: &str| judge(result, output.to_owned());
        let why = judge(Ok("gdb"), "not a core\ndump\n").unwrap_err();
        assert_eq!(why, "gdb printed no frame (\"not a core dump\")");
        assert_eq!(judge(Ok("gdb"), "#0  main ()\n").unwrap(), "#0  main ()\n");
        let partial = judge(Err("too slow".to_owned()), "#0  main ()\n").unwrap();
        assert!(partial.ends_with("Stacks are incomplete: too slow\n"), "{partial}");
    }
}
