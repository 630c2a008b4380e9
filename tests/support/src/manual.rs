//! Text from `man/source/` that appears only in the man pages. Each file consists of parts separated by blank lines,
//! and a part's first line introduces the rest of it.

/// Splits a file into its parts, each as a pair of the first line and the lines below it.
pub fn parts(text: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    text.split("\n\n")
        .filter(|part| !part.is_empty())
        .map(|part| part.split_once('\n').unwrap_or((part, "")))
}

/// Describes the objects that a command prints with `--format json` or `--access-log`, as pairs of when the object is
/// printed and which keys it has. Each key takes two lines, its path and its meaning. Programs parse these objects, so
/// keys may be added but never renamed or removed.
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
