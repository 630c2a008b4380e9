//! A hint or warning from zhit itself, as opposed to a handler's output.

/// A hint or warning about a request. A client shows it as a line on stderr, and the log shows only its text.
#[derive(Clone, Debug)]
pub struct Remark {
    prefix: &'static str,
    text: String,
}

impl Remark {
    /// A remark that helps to explain what is happening.
    pub fn hint(text: impl Into<String>) -> Self {
        Self {
            prefix: "zhit: ",
            text: text.into(),
        }
    }

    /// A remark about something that may be wrong.
    pub fn warning(text: impl Into<String>) -> Self {
        Self {
            prefix: "zhit: warning: ",
            text: text.into(),
        }
    }

    /// The remark without any prefix.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The remarks as lines for a client's stderr.
    pub fn lines(remarks: &[Self]) -> String {
        remarks
            .iter()
            .flat_map(|remark| [remark.prefix, &remark.text, "\n"])
            .collect()
    }

    /// The length of the remark's line, which counts against the room for output.
    pub const fn line_bytes(&self) -> usize {
        self.prefix.len() + self.text.len() + 1
    }
}
