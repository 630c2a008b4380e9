//! Finds settings of a reused program that are valid, but unsafe or probably not what the user meant.

use super::handler::{Ends, Framing, Handler};

/// The words that YAML files use for a switch.
const BOOLEANS: [&str; 6] = ["true", "false", "yes", "no", "on", "off"];

/// Returns a warning for each such setting, with the key that it concerns. `has_overruled_reuse` is
/// [that of the handler's pool](super::Pool::has_overruled_reuse).
pub fn reuse_doubts(handler: &Handler, has_overruled_reuse: bool) -> Vec<(&'static str, String)> {
    let Handler::Coprocess { framing, lifecycle, .. } = handler else {
        return Vec::new();
    };
    let reset = lifecycle.reuse.as_ref().and_then(|reuse| reuse.reset.as_deref());
    let mut doubts = Vec::new();
    for (key, text, effect) in [
        ("init", lifecycle.init.as_deref(), "at each start"),
        ("reset", reset, "between Hits, and later Hits share its state"),
    ] {
        if let Some(text) = text.filter(|text| BOOLEANS.contains(&text.to_ascii_lowercase().as_str())) {
            let warning = format!(
                "--{key} ({key} in the layout) is not a switch: the program receives the request {text:?} {effect}; to turn it off, \
                 remove it"
            );
            doubts.push((key, warning));
        }
    }
    if has_overruled_reuse && reset.is_some() {
        let warning =
            "reuse: false has no effect, because reset implies reuse; to give each Hit a new program, remove reset";
        doubts.push(("reuse", warning.to_owned()));
    }
    let unsafe_ends = match framing {
        Ends::Framed(Framing::Lines) => Some(("framing", "--framing lines")),
        Ends::Marked(marks) if !marks.has_mark() => Some(("reply_end", "a fixed --reply-end")),
        Ends::Framed(_) | Ends::Marked(_) => None,
    };
    let has_later_hits = lifecycle.reuse.as_ref().is_some_and(|reuse| reuse.max_hits != Some(1));
    if has_later_hits && let Some((key, ends)) = unsafe_ends {
        let warning = format!(
            "--reuse is unsafe with {ends}: if the program ever answers a request twice, later callers can receive each other's \
             replies; use --request-end with a {{mark}}, or a length prefix (--framing u32)"
        );
        doubts.push((key, warning));
    }
    doubts
}
