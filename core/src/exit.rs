//! The exit codes. Help, man pages and docs/failures.md show the same table.

/// How a zhit process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Exit {
    /// Success.
    #[default]
    Success,
    /// A request failed.
    HandlerFailed,
    /// The command line, the layout or the runtime directory cannot be used.
    Usage,
    /// A check found a problem (`zhit ping --help` lists them), a broadcast matched no worker, or a worker or host did
    /// not answer.
    Incomplete,
    /// The client found no broker.
    NoBroker,
    /// No slot was free within `--wait`, or no worker serves the pool.
    NoSlot,
    /// The Hit was lost.
    Lost,
    /// Another host refused access.
    Refused,
    /// A deadline passed.
    Deadline,
    /// Terminated by this signal. `main` kills the process with the same signal, because only that makes a shell break
    /// out of a loop.
    Signal(u8),
    /// The exit code of the command that `client --hold` or `listen` ran.
    Command(u8),
}

/// As in shells, a process that is terminated by signal n exits with this value plus n.
const SIGNAL_BASE: u8 = 128;

impl Exit {
    /// All codes with their meaning, for help, man pages and docs/failures.md. Lines of `zhit --help` must fit 80
    /// columns.
    pub const TABLE: [(&'static str, &'static str); 10] = [
        ("0", "success"),
        ("1", "a request failed"),
        (
            "2",
            "wrong usage or layout, unusable directory or output, or a failed start",
        ),
        ("3", "a check found a problem, or a worker or host did not answer"),
        ("4", "no broker found"),
        ("5", "no slot was free within --wait, or no worker serves the pool"),
        (
            "6",
            "the Hit or its input was lost; stderr says which requests may have run",
        ),
        ("7", "another host refused access"),
        ("124", "a deadline passed (--timeout)"),
        ("128+n", "ended by signal n"),
    ];

    /// The exit status of a process that this signal terminated.
    pub fn of_signal(signal: i32) -> Self {
        Self::Signal(u8::try_from(signal).unwrap_or(0))
    }

    /// The exit code as a number.
    pub const fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::HandlerFailed => 1,
            Self::Usage => 2,
            Self::Incomplete => 3,
            Self::NoBroker => 4,
            Self::NoSlot => 5,
            Self::Lost => 6,
            Self::Refused => 7,
            Self::Deadline => 124,
            Self::Signal(number) => SIGNAL_BASE.saturating_add(number),
            Self::Command(code) => code,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers come from the source of `code`, where the compiler demands an arm for each variant.
    #[test]
    fn the_table_lists_every_code_in_order() {
        let (_, rest) = include_str!("exit.rs").split_once("fn code(self) -> u8 {").unwrap();
        let (body, _) = rest.split_once("\n    }\n").unwrap();
        let arms = body.lines().filter_map(|line| line.trim().split_once(" => "));
        let codes = arms.filter_map(|(variant, code)| match variant {
            "Self::Signal(number)" => Some("128+n"),
            // The command chooses this code.
            "Self::Command(code)" => None,
            _ => Some(code.trim_end_matches(',')),
        });
        assert_eq!(codes.collect::<Vec<_>>(), Exit::TABLE.map(|(code, _)| code));
        assert_eq!(Exit::Signal(2).code(), 128 + 2);
    }
}
