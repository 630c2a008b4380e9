//! Texts that only the man pages have, from `man/source/`. An empty line separates two parts of a file, and the first
//! line of each part explains the others.

/// The parts of a text: the explanation, and the lines below it.
pub fn parts(text: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    text.split("\n\n")
        .filter(|part| !part.is_empty())
        .map(|part| part.split_once('\n').unwrap_or((part, "")))
}

/// The objects that a command prints with `--format json` or `--access-log`: when, and their keys. Each key takes two lines, for its path
/// and its meaning. Programs read these objects, so keys are added, and never renamed or removed.
pub fn json_objects(command: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    parts(match command {
        "client" => include_str!("../../../man/source/json/client.txt"),
        "broadcast" => include_str!("../../../man/source/json/broadcast.txt"),
        "ping" => include_str!("../../../man/source/json/ping.txt"),
        "worker" => include_str!("../../../man/source/json/worker.txt"),
        "reload" => include_str!("../../../man/source/json/reload.txt"),
        "drain" => include_str!("../../../man/source/json/drain.txt"),
        "resume" => include_str!("../../../man/source/json/resume.txt"),
        _ => "",
    })
}
