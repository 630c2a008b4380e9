//! Control lines, which a handler can write to file descriptor 3 while it serves a request.
//!
//! ```text
//! progress DONE TOTAL [note]     how much of the request is done; TOTAL is 0 if unknown
//! fail CODE [message]            the request fails with this exit code (1 to 255)
//! ```

use zhit_core::protocol::message::Progress;

/// What a handler has reported about its request.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Reported {
    pub(super) progress: Option<Progress>,
    /// The code and message of `fail`.
    pub(super) failure: Option<(u8, String)>,
    /// The number of invalid lines; any of them causes a warning.
    pub(super) invalid_lines: u64,
}

impl Reported {
    /// Forgets the reports about an earlier request.
    pub(super) fn forget(&mut self) {
        self.progress = None;
        self.failure = None;
    }

    pub(super) fn on_line(&mut self, line: &str) {
        if self.parse_line(line).is_none() {
            self.invalid_lines += 1;
        }
    }

    fn parse_line(&mut self, line: &str) -> Option<()> {
        let (word, rest) = split_word(line.trim());
        let (number, rest) = split_word(rest);
        match word {
            "progress" => {
                let (total, note) = split_word(rest);
                self.progress = Some(Progress {
                    done: number.parse().ok()?,
                    total: total.parse().ok()?,
                    note: note.to_owned(),
                });
            }
            "fail" => {
                let code = number.parse().ok().filter(|code| *code > 0)?;
                self.failure.get_or_insert((code, rest.to_owned()));
            }
            _ => return None,
        }
        Some(())
    }
}

/// The first word, and the rest of the text.
fn split_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_lines_are_read_and_invalid_ones_counted() {
        let progress = |done, total, note: &str| {
            Some(Progress {
                done,
                total,
                note: note.to_owned(),
            })
        };
        let mut reported = Reported::default();
        reported.on_line("progress 1 10");
        assert_eq!(reported.progress, progress(1, 10, ""));
        reported.on_line("progress 2 0  half way ");
        assert_eq!(reported.progress, progress(2, 0, "half way"));
        for line in ["fail 3 no such user", "fail 0 x", "fail", "hello", "progress 1", ""] {
            reported.on_line(line);
        }
        let failure = Some((3, "no such user".to_owned()));
        assert_eq!((reported.failure, reported.invalid_lines), (failure, 5));
        assert_eq!(
            reported.progress,
            progress(2, 0, "half way"),
            "an invalid line does not change the progress"
        );
    }
}
