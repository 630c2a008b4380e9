//! The settings that end the requests and replies of an interactive program, such as sqlite3.

use super::kind::Kind;

/// The maximum length of `request_end` or `reply_end`. It bounds the output that a worker holds back while looking for
/// a reply's end.
const END_BYTES_MAX: usize = 1024;

/// A variable that belongs to the program's own syntax, as in exiftool. zhit passes it on unchanged.
const OWN_STATUS: &str = "${status}";

/// How the requests and replies of an interactive program end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marks {
    /// The command that follows each request, or `None` if the program marks the end of its replies by itself.
    pub request_end: Option<String>,
    /// What the program prints after each reply, without the newline.
    pub reply_end: String,
}

impl Marks {
    /// The placeholder for a random number, which changes with each request.
    pub const MARK: &str = "{mark}";
    /// The placeholder for the request's exit code.
    pub const STATUS: &str = "{status}";

    /// Combines the flags or keys. Returns `None` if neither end is set.
    ///
    /// # Errors
    /// If the end of a reply could never be found, or would be ambiguous.
    pub fn new(request_end: Option<String>, reply_end: Option<String>) -> Result<Option<Self>, String> {
        if request_end.is_none() && reply_end.is_none() {
            return Ok(None);
        }
        let reply_end = reply_end.unwrap_or_else(|| Self::MARK.to_owned());
        let command = request_end.as_deref().unwrap_or_default();
        let has_mark = reply_end.contains(Self::MARK);
        let cause = if has_mark && !command.contains(Self::MARK) {
            "the program never receives the {mark}; set --request-end (request_end in the layout) to a command that prints it, such as \
             'echo {mark}', or set --reply-end to a fixed line"
        } else if command.replace(OWN_STATUS, "").contains(Self::STATUS) {
            "only the program knows the {status}; in --request-end (request_end in the layout), use its own syntax, such as $? or ${status}"
        } else if reply_end.contains('\n') {
            "--reply-end (reply_end in the layout) contains a newline; write only the last line, without its newline"
        } else if reply_end.matches(Self::STATUS).count() > 1 {
            "--reply-end (reply_end in the layout) contains {status} more than once; keep one"
        } else if has_mark && reply_end.starts_with(Self::STATUS) {
            "a leading {status} would absorb the reply's last digits; print the mark first, as in '{mark} {status}'"
        } else {
            return Ok(Some(Self { request_end, reply_end }));
        };
        Err(format!("cannot find the end of a reply: {cause}"))
    }

    /// Points out a `\n` that may have been meant as a newline. Many programs interpret it themselves, so it is not an
    /// error.
    pub fn escape_hint(&self) -> Option<&'static str> {
        if self.reply_end.contains(r"\n") {
            return Some(
                r"--reply-end (reply_end in the layout) contains a literal \n; write only the last line, without its newline",
            );
        }
        self.request_end.as_ref()?.contains(r"\n").then_some(
            "--request-end (request_end in the layout) contains a literal \\n; if you meant a newline, use double quotes in YAML, \
             or $'...' in bash",
        )
    }

    /// Whether replies end with a random number, rather than with a fixed line.
    pub fn has_mark(&self) -> bool {
        self.reply_end.contains(Self::MARK)
    }

    /// Whether the program prints an exit code after each reply.
    pub fn has_status(&self) -> bool {
        self.reply_end.contains(Self::STATUS)
    }
}

/// A `request_end` or `reply_end`. Its quotes and white space belong to the program's language, so they are kept.
#[derive(Debug)]
pub(super) struct EndText;

impl Kind for EndText {
    type Value = String;
    const EXPECTED: &'static str = "a quoted string, such as \"echo {mark}\"";
    const IS_LITERAL: bool = true;

    fn read(text: &str) -> Result<String, String> {
        if text.len() > END_BYTES_MAX {
            return Err(format!("the text is longer than {END_BYTES_MAX} bytes: shorten it"));
        }
        Ok(text.to_owned())
    }
}
