//! Runs a program in a new process, optionally with `LISTEN_PID` set to that process's id (`sd_listen_fds(3)`). The
//! standard library cannot do this, because it builds the environment before the fork.

#![allow(unsafe_code, reason = "only `pre_exec` can run code between fork and exec")]

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, OsStr, OsString, c_char};
use std::io;
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::ptr;

use nix::libc;
use rustix::fs::{Mode, OFlags};
use rustix::process::getpid;

use super::user_files::search_path;

const ELF_MAGIC: &[u8; 4] = b"\x7fELF";

/// Like bash, zhit examines this many bytes to tell a binary from a script.
const SAMPLE_BYTES: usize = 128;

const NAME: &[u8] = b"LISTEN_PID=";

/// A pid has at most ten digits, followed by a NUL byte.
const LISTEN_PID_BYTES: usize = NAME.len() + 11;

/// Everything that execve(2) needs.
pub(super) struct Image {
    arguments: Vec<*const c_char>,
    variables: Vec<*const c_char>,
    /// The files that the program's name can refer to, in the order of `PATH`.
    candidates: Vec<CString>,
    /// The open file to run instead of the candidates.
    executable: Option<RawFd>,
    /// `LISTEN_PID=…`; the last entry of `variables` may point to it.
    listen_pid: Box<[u8; LISTEN_PID_BYTES]>,
    #[expect(dead_code, reason = "the pointers lead to these texts")]
    texts: Vec<CString>,
}

// SAFETY: the pointers refer to heap memory that this value owns and nothing else uses.
unsafe impl Send for Image {}
// SAFETY: a shared reference gives no access to the memory.
unsafe impl Sync for Image {}

impl Image {
    pub(super) fn new(command: &Command, has_listen_pid: bool) -> io::Result<Self> {
        let mut variables: BTreeMap<OsString, OsString> = std::env::vars_os().collect();
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => variables.insert(name.to_owned(), value.to_owned()),
                None => variables.remove(name),
            };
        }
        if has_listen_pid {
            variables.retain(|name, _| name != "LISTEN_PID" && name != "LISTEN_PIDFDID");
        }
        let mut texts = Vec::new();
        let mut point_to = |bytes: Vec<u8>| -> io::Result<*const c_char> {
            let text = CString::new(bytes)?;
            // The string is on the heap, so it does not move when the vector grows.
            let pointer = text.as_ptr();
            texts.push(text);
            Ok(pointer)
        };
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let mut arguments = words
            .map(|word| point_to(word.to_owned().into_vec()))
            .collect::<io::Result<Vec<_>>>()?;
        arguments.push(ptr::null());
        let mut listen_pid = Box::new([0; LISTEN_PID_BYTES]);
        listen_pid[..NAME.len()].copy_from_slice(NAME);
        let mut variables = variables
            .into_iter()
            .map(|(name, value)| point_to([name.into_vec(), value.into_vec()].join(&b'=')))
            .collect::<io::Result<Vec<_>>>()?;
        variables.extend(has_listen_pid.then(|| listen_pid.as_ptr().cast()));
        variables.push(ptr::null());
        Ok(Self {
            arguments,
            variables,
            candidates: candidates(command.get_program())?,
            executable: None,
            listen_pid,
            texts,
        })
    }

    /// Runs this open binary, if there is one, instead of the file that the program's name refers to.
    pub(super) fn with_executable(self, executable: Option<RawFd>) -> Self {
        Self { executable, ..self }
    }

    /// The bytes that [`run`](Self::run) needs on the stack for a copy of the arguments, if the program is a script
    /// without `#!`.
    pub(super) fn argument_bytes(&self) -> usize {
        size_of_val(self.arguments.as_slice())
    }

    /// Runs the program in this process. Returns only if that fails. Allocates nothing.
    pub(super) fn run(&mut self) -> io::Error {
        write_number(getpid().as_raw_pid().unsigned_abs(), &mut self.listen_pid[NAME.len()..]);
        let (arguments, variables) = (self.arguments.as_ptr(), self.variables.as_ptr());
        if let Some(file) = self.executable {
            // SAFETY: as for execve(2) below. The kernel refuses a number that is not open.
            unsafe {
                libc::syscall(
                    libc::SYS_execveat,
                    file,
                    c"".as_ptr(),
                    arguments,
                    variables,
                    libc::AT_EMPTY_PATH,
                )
            };
            return io::Error::last_os_error();
        }
        // execvpe(3) passes every file that the kernel rejects to /bin/sh, even a binary for another system, so try the
        // files first.
        for file in &self.candidates {
            // SAFETY: both arrays end with a null pointer, and all other pointers refer to NUL-terminated strings. If
            // the call succeeds, it never returns.
            unsafe { libc::execve(file.as_ptr(), arguments, variables) };
            match io::Error::last_os_error().raw_os_error() {
                Some(libc::ENOEXEC) if is_binary(file) => return io::Error::from_raw_os_error(libc::ENOEXEC),
                Some(libc::ENOENT | libc::ENOTDIR | libc::EACCES) => {}
                _ => break,
            }
        }
        // This runs a script without `#!`, or finds the error to report.
        // SAFETY: as above. The first argument always exists.
        unsafe { libc::execvpe(*arguments, arguments, variables) };
        io::Error::last_os_error()
    }
}

/// The paths that execvpe(3) tries for this program.
fn candidates(program: &OsStr) -> io::Result<Vec<CString>> {
    let paths: Vec<PathBuf> = if program.as_encoded_bytes().contains(&b'/') {
        vec![program.into()]
    } else {
        std::env::split_paths(&search_path())
            .map(|dir| dir.join(program))
            .collect()
    };
    let names = paths
        .into_iter()
        .map(|path| CString::new(path.into_os_string().into_vec()));
    Ok(names.collect::<Result<_, _>>()?)
}

/// Whether the file is an ELF binary or has a zero byte in its first line, as those of macOS and Windows do. Later
/// lines do not count, because a script may carry an archive. Allocates nothing.
fn is_binary(file: &CStr) -> bool {
    let mut sample = [0; SAMPLE_BYTES];
    let file = rustix::fs::open(file, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    let length = file.and_then(|file| rustix::io::read(file, &mut sample)).unwrap_or(0);
    let sample = &sample[..length];
    let mut first_line = sample.iter().take_while(|byte| **byte != b'\n');
    sample.starts_with(ELF_MAGIC) || first_line.any(|byte| *byte == 0)
}

/// Adds `LISTEN_PID` to the environment of `command`. Call this after all other functions that prepare the command.
///
/// # Errors
/// If a word of the command contains a zero byte.
pub(super) fn add_listen_pid(command: &mut Command) -> io::Result<()> {
    replace_exec(command, true)
}

/// Keeps `command` from passing a binary for another system to /bin/sh. Otherwise like [`add_listen_pid`].
pub(super) fn refuse_foreign_binary(command: &mut Command) -> io::Result<()> {
    replace_exec(command, false)
}

fn replace_exec(command: &mut Command, has_listen_pid: bool) -> io::Result<()> {
    let mut image = Image::new(command, has_listen_pid)?;
    // SAFETY: the closure runs in the forked child. It writes into memory that was allocated before, and makes system
    // calls.
    unsafe {
        command.pre_exec(move || Err(image.run()));
    }
    Ok(())
}

/// Writes the decimal digits of a number, and a zero byte.
fn write_number(number: u32, out: &mut [u8]) {
    let digits = number.checked_ilog10().unwrap_or(0) as usize + 1;
    let mut rest = number;
    for place in out[..digits].iter_mut().rev() {
        *place = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
    out[digits] = 0;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_text() {
        for number in [0, 7, 10, 4711, u32::MAX] {
            let mut out = [b'x'; 11];
            write_number(number, &mut out);
            let text = CStr::from_bytes_until_nul(&out).unwrap();
            assert_eq!(text.to_str().unwrap(), number.to_string());
        }
    }

    #[test]
    fn the_program_gets_its_number_and_all_variables() {
        let mut command = Command::new("env");
        command
            .env("app.mode", "live")
            .env("LISTEN_PID", "1")
            .env_remove("HOME");
        add_listen_pid(&mut command).unwrap();
        let child = command.stdout(std::process::Stdio::piped()).spawn().unwrap();
        let pid = format!("LISTEN_PID={}", child.id());
        let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        let has = |wanted: &str| output.lines().filter(|line| *line == wanted).count();
        assert_eq!((has(&pid), has("app.mode=live")), (1, 1), "{output}");
        assert!(
            !output
                .lines()
                .any(|line| line.starts_with("HOME=") || line == "LISTEN_PID=1")
        );
    }

    #[test]
    fn a_missing_program_is_an_error() {
        let mut command = Command::new("no-such-program");
        add_listen_pid(&mut command).unwrap();
        assert_eq!(command.spawn().unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
