//! Warns when a worker joins a pool whose workers on this host run something else. They would answer in turn.

use std::ffi::OsStr;
use std::path::Path;

use tracing::warn;
use zhit_core::text::one_line;

use crate::layout::Handler;
use crate::runtime::{Presence, RuntimeDir};

/// Publishes what this worker runs, and compares it with the others. In this order, at least one of two workers that
/// start together sees the other.
pub(super) fn join(presence: &Presence, dir: &RuntimeDir, pool: &str, handler: &Handler) {
    let own = program_name(handler);
    presence.file().set_program(&own);
    if let Some((worker, other)) = presence.other_program_in_pool(dir) {
        warn!(
            "worker {worker} of pool {pool} runs {}, but this one runs {}, and a request may reach either; stop one of \
             them, or choose another --pool",
            one_line(&other),
            one_line(&own)
        );
    }
}

/// The builtin, or the base name of the program. Arguments may contain secrets. Empty if zhit cannot know the program.
pub(super) fn program_name(handler: &Handler) -> String {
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
