//! Finds settings of a reused program that are valid in a layout, but unsafe or probably not what the user meant.

use super::handler::{Ends, Framing, Handler};
use super::settings::ProgramSettings;

/// The words that YAML files use for a switch.
const BOOLEANS: [&str; 6] = ["true", "false", "yes", "no", "on", "off"];

/// Returns a warning for each misleading setting, with the key that it concerns. `has_overruled_reuse` is
/// [that of the handler's pool](super::Pool::has_overruled_reuse).
pub fn reuse_doubts(handler: &Handler, has_overruled_reuse: bool) -> Vec<(&'static str, String)> {
    let Handler::Coprocess { lifecycle, .. } = handler else {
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
    doubts
}

/// Explains why a worker must not reuse this handler, if one Hit could harm another without the user's consent.
pub fn unsafe_reuse(handler: &Handler, settings: &ProgramSettings) -> Option<String> {
    let Handler::Coprocess { framing, lifecycle, .. } = handler else {
        return None;
    };
    if lifecycle.reuse.as_ref()?.max_hits == Some(1) {
        return None;
    }
    let ends = match framing {
        Ends::Framed(Framing::Netstring | Framing::U32) => return None,
        Ends::Marked(marks) if marks.has_mark() => {
            let text = "cannot reuse the program without --reset: one caller's writes could join a transaction that another left open; \
                        add --reset TEXT with a request that cleans up, or --reset '' if there is nothing to clean up (reset in the layout)";
            return (!marks.has_status() && settings.reset.is_none()).then(|| text.to_owned());
        }
        Ends::Marked(_) => "a fixed --reply-end",
        Ends::Framed(Framing::Lines) => "--framing lines",
    };
    (!settings.may_reuse_without_marks).then(|| {
        format!(
            "cannot reuse a program with {ends}: if it ever answers a request twice, callers can receive each other's replies; use a \
             {{mark}} or --framing u32, replace --reuse with --warm 1, or accept the risk with --reuse-without-marks \
             (reuse_without_marks: true in the layout)"
        )
    })
}
