//! Notices when a worker joins a pool whose workers on this host run something else. They would answer in turn.

use std::ffi::{OsStr, OsString};
use std::num::NonZeroU64;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::Duration;

use tracing::warn;
use xxhash_rust::xxh3::xxh3_64;
use zhit_core::text::one_line;

use crate::layout::{DEFAULT_POOL, Handler, Server, ServerAddress, ServerSource};
use crate::net::Poll;
use crate::os::signals::Stop;
use crate::os::{clock, start_dir};
use crate::runtime::{Presence, RuntimeDir};
use crate::term::exit::Failure;

/// How long a predecessor may take to notice its SIGTERM. Scripts start its successor right after `kill`.
const EXIT_NOTICE_MAX: Duration = Duration::from_secs(1);

/// How often to look at the other workers during that time.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Publishes what this worker runs. Call it before comparing, so that at least one of two workers that start together
/// sees the other.
pub(super) fn publish(presence: &Presence, handler: &Handler) {
    let dir = start_dir().canonicalize().unwrap_or_else(|_| start_dir().to_owned());
    presence
        .file()
        .set_program(&program_name(handler), NonZeroU64::new(command_hash(handler, &dir)));
}

/// Lets a worker that replaces this one run anything.
pub(super) fn withdraw(presence: &Presence) {
    presence.file().set_program("", None);
}

/// Fails if another worker of the default pool has a different command or directory, and is not exiting.
pub(super) fn refuse_other_commands(presence: &Presence, dir: &RuntimeDir, stop: &Stop) -> Result<(), Failure> {
    let until = clock::now() + EXIT_NOTICE_MAX;
    while stop.stage() == 0
        && let Some((worker, pid)) = presence.other_command_in_pool(dir)
    {
        if clock::now() >= until {
            withdraw(presence);
            let pid = pid.map_or_default(|pid| format!(" (pid {pid})"));
            return Err(format!(
                "cannot join pool {DEFAULT_POOL}: worker {worker}{pid} serves it with another command or directory, and a request \
                 could reach either; stop that worker, choose another --pool, or share the pool with --pool {DEFAULT_POOL}"
            ).into());
        }
        Poll::new().wait(Some(LOOK_EVERY))?;
    }
    Ok(())
}

/// Warns if another worker of the pool runs a program with a different name.
pub(super) fn warn_of_other_programs(presence: &Presence, dir: &RuntimeDir, pool: &str, handler: &Handler) {
    if let Some((worker, other)) = presence.other_program_in_pool(dir) {
        warn!(
            "worker {worker} of pool {pool} runs {}, but this one runs {}, and a request may reach either; stop one of \
             them, or choose another --pool",
            one_line(&other),
            one_line(&program_name(handler))
        );
    }
}

/// Identifies a handler that starts in `dir`, without revealing its arguments. Workers of different releases compare
/// the result.
fn command_hash(handler: &Handler, dir: &Path) -> u64 {
    let hash = |words: &[&OsStr]| {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        xxh3_64(&words.join(&0))
    };
    match handler.started_program().unwrap_or(handler) {
        Handler::Command(words) => {
            let mut all = vec![dir.as_os_str()];
            all.extend(words.iter().map(OsString::as_os_str));
            hash(&all)
        }
        Handler::Shell(text) => hash(&[dir.as_ref(), "sh".as_ref(), "-c".as_ref(), text]),
        Handler::Server(Server {
            source: ServerSource::Connected(address),
            ..
        }) => match address {
            ServerAddress::Path(path) => hash(&[dir.join(path).as_ref()]),
            ServerAddress::Tcp(address) => hash(&[address.to_string().as_ref()]),
        },
        builtin => hash(&[program_name(builtin).as_ref()]),
    }
}

/// The builtin, or the base name of the program. Arguments may contain secrets. Empty if zhit cannot know the program.
fn program_name(handler: &Handler) -> String {
    let program = match (handler, handler.started_program()) {
        (Handler::Builtin(builtin), _) => return format!("the builtin {builtin}"),
        (_, Some(Handler::Command(words))) => words.first().map(AsRef::as_ref),
        (_, Some(Handler::Shell(text))) => only_command(text),
        _ => None,
    };
    let name = program.and_then(|program| Path::new(program).file_name());
    name.unwrap_or_default().to_string_lossy().into_owned()
}

/// The first word of a text for the shell, if the text is a plain command without assignments or other syntax.
fn only_command(text: &OsStr) -> Option<&OsStr> {
    let is_plain = |c: char| c.is_alphanumeric() || " ._-+/:,=".contains(c);
    let text = text.to_str().filter(|text| text.chars().all(is_plain))?;
    let first = text.split_whitespace().find(|word| *word != "exec")?;
    (!first.contains('=')).then_some(first.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_counts_only_where_it_can_change_the_replies() {
        let command = |words: &[&str]| Handler::Command(words.iter().map(OsString::from).collect());
        let socket = |path: &str| Handler::connected(ServerAddress::Path(path.into()));
        let hashes = |handler: &Handler| ["/a", "/b"].map(|dir| command_hash(handler, Path::new(dir)));
        for (handler, counts) in [
            (command(&["sh", "x"]), true),
            (socket("app.sock"), true),
            (socket("/run/app.sock"), false),
            (Handler::default(), false),
        ] {
            let [one, other] = hashes(&handler);
            assert_eq!(one != other, counts, "{handler:?}");
        }
        assert_ne!(hashes(&command(&["sh", "a b"])), hashes(&command(&["sh", "a", "b"])));
    }

    #[test]
    fn only_a_program_that_is_certain_has_a_name() {
        let command = Handler::Command(vec!["/usr/bin/sort".into(), "--key=secret".into()]);
        assert_eq!(program_name(&command), "sort");
        assert_eq!(program_name(&Handler::default()), "the builtin hello");
        for (text, name) in [
            ("exec ./sort -r", "sort"),
            ("TOKEN=secret sort", ""),
            ("cd data && sort", ""),
        ] {
            assert_eq!(program_name(&Handler::Shell(text.into())), name, "{text}");
        }
    }
}
