//! The notes that tell users why a request failed and what to do about it.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use humantime::format_duration;
use nix::errno::Errno;
use nix::sys::signal::Signal;
use rustix::fs::{Access, StatVfsMountFlags, access, statvfs};
use zhit_core::protocol::Status;
use zhit_core::text::{quoted, shortened};

use crate::layout::Handler;
use crate::os::{closed_directory, path_in, search_path};

/// The maximum number of output bytes to examine for an excerpt.
const EXCERPT_BYTES_MAX: usize = 240;

/// The kernel reads this many bytes of a script to find its interpreter.
const SCRIPT_HEAD_BYTES: usize = 256;

/// The cause and the advice for a program on a `noexec` file system, where `chmod +x` does not help.
const NOEXEC: &str = "its file system is mounted with noexec; move the program to another one, such as /usr/local/bin";

/// The name of a handler in notes: the last part of its program's path, or the start of its shell command.
pub fn name_of(handler: &Handler) -> String {
    match handler {
        Handler::Command(words) => {
            let program = words
                .first()
                .map_or(OsStr::new(""), |word| Path::new(word).file_name().unwrap_or(word));
            shorten(&program.to_string_lossy())
        }
        Handler::Shell(text) => shorten(&text.to_string_lossy()),
        Handler::Coprocess { program, .. } => name_of(program),
        Handler::Server(_) => "the server".to_owned(),
        Handler::Builtin(builtin) => builtin.to_string(),
    }
}

/// The start of a text, without control characters.
fn shorten(text: &str) -> String {
    shortened(text).replace(char::is_control, " ")
}

/// The start of a program's output, in quotes. White space stays visible, because a trailing space or a carriage return
/// may be all that keeps a line from matching. Only the newline at the end of a line is omitted.
pub(super) fn excerpt(bytes: &[u8]) -> String {
    let text = match bytes {
        [text @ .., b'\n'] if !text.is_empty() => text,
        _ => bytes,
    };
    quoted(&String::from_utf8_lossy(&text[..text.len().min(EXCERPT_BYTES_MAX)]))
}

/// Whether the program is on a file system that forbids execution; `false` if that cannot be determined.
fn is_on_noexec_mount(dir: &Path, program: &OsStr) -> bool {
    let found = path_in(dir, program).and_then(|path| statvfs(&path).ok());
    found.is_some_and(|found| found.f_flag.contains(StatVfsMountFlags::NOEXEC))
}

/// The first line of a script, after `#!`; `None` if the file is not a script.
fn first_line(script: &Path) -> Option<Vec<u8>> {
    let mut start = [0; SCRIPT_HEAD_BYTES];
    let count = File::open(script).and_then(|mut file| file.read(&mut start)).ok()?;
    let line = start[..count]
        .strip_prefix(b"#!")?
        .split(|byte| *byte == b'\n')
        .next()?;
    Some(line.to_owned())
}

/// Whether a script's first line ends with a carriage return, which the kernel treats as part of the interpreter's
/// name.
fn has_dos_lines(script: &Path) -> bool {
    first_line(script).is_some_and(|line| line.ends_with(b"\r"))
}

/// The program that a script names in its first line.
fn interpreter_of(script: &Path) -> Option<PathBuf> {
    let line = first_line(script)?;
    let mut words = line.split(|byte| matches!(byte, b' ' | b'\t'));
    Some(OsStr::from_bytes(words.find(|word| !word.is_empty())?).into())
}

/// Why this script cannot be started, if the interpreter in its first line is missing.
pub(super) fn lacks_interpreter(dir: &Path, program: &OsStr, host: &str) -> Option<String> {
    // If a script's interpreter is missing, the search for the program continues in the next directory of PATH.
    let script = path_in(dir, program).filter(|path| *path == dir.join(program) && path.is_file())?;
    let interpreter = interpreter_of(&script)?;
    let is_missing = interpreter.is_absolute() && matches!(interpreter.try_exists(), Ok(false));
    is_missing.then(|| start_error_in(dir, program, host, &io::ErrorKind::NotFound.into()))
}

/// Why this program cannot be started on this host, judging only by its file.
pub fn cannot_start(program: &OsStr, host: &str) -> Option<String> {
    cannot_start_in(Path::new(""), program, host)
}

/// Like [`cannot_start`], for a process that starts in `dir`.
pub(super) fn cannot_start_in(dir: &Path, program: &OsStr, host: &str) -> Option<String> {
    let error = match path_in(dir, program) {
        None => io::ErrorKind::NotFound,
        Some(path) if path.is_dir() || access(&path, Access::EXEC_OK).is_err() => io::ErrorKind::PermissionDenied,
        Some(_) if is_on_noexec_mount(dir, program) => io::ErrorKind::PermissionDenied,
        Some(_) => return None,
    };
    Some(start_error_in(dir, program, host, &error.into()))
}

/// Whether this is a program followed by arguments, such as `sort -n`, rather than the name of a file.
fn is_whole_command(dir: &Path, text: &OsStr) -> bool {
    let Some((first_word, _)) = text.to_str().and_then(|text| text.split_once(' ')) else {
        return false;
    };
    let is_program = !first_word.contains('/') || dir.join(first_word).is_file();
    is_program && !dir.join(text).exists()
}

/// Why a program could not be started, and what to do.
pub fn start_error(program: &OsStr, host: &str, error: &io::Error) -> String {
    start_error_in(Path::new(""), program, host, error)
}

/// Like [`start_error`], for a process that was to start in `dir`.
pub(super) fn start_error_in(dir: &Path, program: &OsStr, host: &str, error: &io::Error) -> String {
    let quoted = shorten(&program.to_string_lossy());
    let has_path = program.as_encoded_bytes().contains(&b'/');
    let why = match error.kind() {
        // A file behind a closed directory looks like a missing one.
        io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied if has_path && dir.join(program).try_exists().is_err() => {
            why_unreachable(&dir.join(program), "it")
        }
        io::ErrorKind::NotFound if has_path && has_dos_lines(&dir.join(program)) => {
            "it has Windows (CRLF) line endings; save it with Unix line endings (sed -i 's/\\r$//' FILE)"
                .to_owned()
        }
        io::ErrorKind::NotFound if is_whole_command(dir, program) => {
            "no such program, because the whole text is taken as its name; remove the quotes around the command, or in a layout's list, \
             separate its words with commas"
                .to_owned()
        }
        io::ErrorKind::NotFound if has_path => {
            "no such file, or the interpreter in its #! line is missing; check the path".to_owned()
        }
        io::ErrorKind::NotFound if dir.join(program).is_file() => {
            format!("no such command on PATH; to run the file in the working directory, write ./{quoted}")
        }
        io::ErrorKind::NotFound => "no such command on PATH; give its path or install it there".to_owned(),
        io::ErrorKind::PermissionDenied if dir.join(program).is_dir() => {
            "it is a directory; name the program in it".to_owned()
        }
        io::ErrorKind::PermissionDenied if is_on_noexec_mount(dir, program) => NOEXEC.to_owned(),
        io::ErrorKind::PermissionDenied => why_denied(dir, program),
        _ if error.raw_os_error() == Some(Errno::ENOEXEC as i32) => {
            "it is damaged, or was built for another processor or operating system; install a build for this host".to_owned()
        }
        io::ErrorKind::ArgumentListTooLong => {
            "arguments and environment are too long; pass fewer or shorter ones".to_owned()
        }
        io::ErrorKind::InvalidInput => "the command contains a zero byte; remove it".to_owned(),
        _ => match error.raw_os_error().map(Errno::from_raw) {
            Some(Errno::EMFILE | Errno::ENFILE) => {
                "too many open files; raise `ulimit -n` or run fewer slots".to_owned()
            }
            Some(Errno::EAGAIN) => "too many processes; raise `ulimit -u` or run fewer slots".to_owned(),
            Some(Errno::ENOMEM) => "not enough memory; run fewer slots".to_owned(),
            _ => error.to_string(),
        },
    };
    format!("cannot start \"{quoted}\" on {host}: {why}")
}

/// Why this user cannot even tell whether the file exists. `subject` is its name in the sentence.
fn why_unreachable(path: &Path, subject: &str) -> String {
    match (closed_directory(path), path.metadata()) {
        (Some(closed), _) => format!(
            "{subject} is behind the directory {}, which this user may not enter; grant access, or install it elsewhere",
            closed.display()
        ),
        (None, Err(error)) => format!("{subject} cannot be reached: {error}; check the path"),
        (None, Ok(_)) => format!("{subject} could not be reached; check the path"),
    }
}

/// Why the kernel refused a program that is neither a directory nor on a `noexec` file system.
fn why_denied(dir: &Path, program: &OsStr) -> String {
    let Some(path) = path_in(dir, program) else {
        // execvp(3) reports a closed directory on PATH, even if the program is not in it.
        let closed =
            std::env::split_paths(&search_path()).find_map(|entry| closed_directory(&dir.join(entry).join(program)));
        let unsearched = closed.map(|closed| format!(", although this user may not look into {}", closed.display()));
        return format!(
            "no such command on PATH{}; give its path or install it there",
            unsearched.unwrap_or_default()
        );
    };
    let is_denied = |file: &Path| access(file, Access::EXEC_OK).is_err();
    match interpreter_of(&path).map(|interpreter| dir.join(interpreter)) {
        Some(interpreter) if !is_denied(&path) && is_denied(&interpreter) => {
            let subject = format!("its interpreter {}", interpreter.display());
            if interpreter.try_exists().is_err() {
                why_unreachable(&interpreter, &subject)
            } else {
                format!("{subject} may not be executed; check that file's mode and owner")
            }
        }
        _ => "it may not be executed; check its mode (chmod +x) and owner".to_owned(),
    }
}

/// The usual cause and the fix if SIGSYS killed a process; `None` for any other status.
pub fn cause_of_sigsys(status: Status, is_sandboxed: bool) -> Option<String> {
    let cause = "the usual cause is a filter of system calls, such as systemd's SystemCallFilter=; allow the call that the \
                 kernel's log names, or add SystemCallErrorNumber=EPERM";
    let other = if is_sandboxed {
        "; a sandbox also kills every 32-bit program this way"
    } else {
        ""
    };
    matches!(status, Status::Signal(number) if i32::from(number) == Signal::SIGSYS as i32)
        .then(|| format!("{cause}{other}"))
}

/// The note for this status; empty if the request succeeded. `has_core_file` says whether the process dumped core, and
/// `killed_after` is its grace period if it had to be killed.
pub(super) fn end_note(
    name: &str,
    status: Status,
    has_core_file: bool,
    timeout: Option<Duration>,
    killed_after: Option<Duration>,
) -> String {
    match status {
        Status::Ok => String::new(),
        Status::Signal(number) => {
            let core = if has_core_file { ", core dumped" } else { "" };
            Signal::try_from(i32::from(number)).map_or_else(
                |_| format!("{name}: killed by signal {number}{core}"),
                |signal| format!("{name}: killed by {signal} (signal {number}){core}"),
            )
        }
        Status::Deadline => {
            let limit = timeout.map_or_else(String::new, |timeout| format!(" of {}", format_duration(timeout)));
            let stopped = killed_after.map_or_else(
                || "stopped".to_owned(),
                |grace| format!("asked to stop, killed {} later", format_duration(grace)),
            );
            format!("{name}: deadline{limit} passed; {stopped}")
        }
        Status::Cancelled if killed_after.is_some() => format!("{name}: cancelled; killed"),
        other => format!("{name}: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_shows_white_space() {
        for (output, expected) in [
            ("END\n", r#""END""#),
            ("END \n", r#""END ""#),
            ("\tEND\r\n", r#""\tEND\r""#),
            ("a\nb\n", r#""a\nb""#),
            ("a\\nb", r#""a\\nb""#),
            ("\n", r#""\n""#),
        ] {
            assert_eq!(excerpt(output.as_bytes()), expected);
        }
    }

    #[test]
    fn a_script_from_windows_is_recognised_by_its_first_line() {
        let dir = tempfile::tempdir().unwrap();
        let script = dir.path().join("run.sh");
        for (text, expected) in [
            ("#!/bin/sh\r\necho\r\n", true),
            ("#!/bin/sh\necho\r\n", false),
            ("\r\n", false),
        ] {
            std::fs::write(&script, text).unwrap();
            let why = start_error(script.as_os_str(), "alpha", &io::ErrorKind::NotFound.into());
            assert_eq!(why.contains("CRLF"), expected, "{why}");
        }
    }
}
