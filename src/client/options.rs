//! The options of `zhit client` and `zhit ping --hops`, without clap.

use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use zhit_core::protocol::ids::is_name;
use zhit_core::protocol::{HitId, Timing};
use zhit_core::session::{Config, HitName};

use super::call::Call;
use super::meter::rest_of_file;
use crate::layout::{Handler, PlaceInCluster};
use crate::net::OtherBrokers;
use crate::sockets::recording::RecordedHit;
use crate::term::{Format, Progress};

/// The environment variable that supplies the default for `--hit`. `--hold` sets it for its command.
pub const HIT_VARIABLE: &str = "ZHIT_HIT";

/// Source of a client's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Each argument is one request. There are none if the client only opens, holds or closes a Hit.
    Arguments(Vec<Vec<u8>>),
    /// Each line of stdin is a request. The newline is not part of it.
    Lines,
    /// All of stdin is one request.
    Stdin,
    /// The requests of a recorded Hit. Its replies are compared with the new ones.
    Replay(RecordedHit),
    /// The requests that call a method, or list the methods.
    Call(Box<Call>),
}

impl Input {
    /// Whether any request comes from stdin.
    pub fn reads_stdin(&self) -> bool {
        match self {
            Self::Lines | Self::Stdin => true,
            Self::Call(call) => {
                call.arguments.reads_stdin || call.constructor.as_ref().is_some_and(|new| new.reads_stdin)
            }
            Self::Arguments(_) | Self::Replay(_) => false,
        }
    }

    /// Whether an argument such as `:=@-` has used up stdin while the command line was read. That opens stdin anew,
    /// which leaves a file unread.
    pub fn has_used_stdin(&self) -> bool {
        let has_argument = self.reads_stdin() && matches!(self, Self::Call(call) if !call.arguments.has_stream);
        has_argument && rest_of_file().is_none()
    }
}

/// A `--pool` with a slash: the socket of a `zhit serve`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolSocket {
    /// The path as the user wrote it.
    pub path: PathBuf,
    /// The name of the socket's private pool, without the number that an overlapping restart adds.
    pub pool: String,
}

impl PoolSocket {
    /// Whether this private pool was created for the socket.
    pub fn has_pool(&self, pool: &str) -> bool {
        let numbered = pool.rsplit_once('-');
        pool == self.pool || numbered.is_some_and(|(name, number)| name == self.pool && number.parse::<u32>().is_ok())
    }
}

/// The Hit for `--close`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HitToClose {
    /// A name, as `zhit client --open` prints it.
    Named(HitName),
    /// The id that `zhit ping` shows, optionally with its host.
    Id(Option<String>, HitId),
}

impl FromStr for HitToClose {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (host, id) = match text.split_once('/') {
            Some((host, id)) => (Some(host.to_owned()), id),
            None => (None, text),
        };
        let is_host_valid = host.as_deref().is_none_or(is_name);
        match HitId::parse(id) {
            Some(id) if is_host_valid => Ok(Self::Id(host, id)),
            _ => text.parse().map(Self::Named).map_err(|_| {
                "write the ID that zhit ping --hits shows, or the KEY that zhit client --open prints: HOST/ and 32 hexadecimal digits"
                    .to_owned()
            }),
        }
    }
}

/// Which Hit the client uses, and what happens to it afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HitUse {
    /// A new Hit, which ends with the client.
    Own,
    /// A new Hit for other clients to use (`--open`). The client prints the Hit's name, and the Hit stays open until
    /// its ttl expires.
    Open,
    /// A new Hit that lasts as long as this command runs (`--hold`). The command is never empty.
    Hold(Vec<OsString>),
    /// An existing Hit, which stays open (`--hit`).
    Use(HitName),
    /// An existing Hit, which ends after the requests (`--close`).
    Close(HitName),
}

/// The flags that the client checks against an existing Hit, which may not follow them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedSettings {
    /// The value of `--pool`.
    pub pool: Option<String>,
    /// The socket, if `--pool` names one. The Hit may belong to a `zhit serve` that has since been replaced.
    pub socket: Option<PoolSocket>,
    /// The value of `--ttl`.
    pub ttl: Option<Duration>,
}

/// The options of `zhit client`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// Host, cluster and layout. Not used with `local`.
    pub place: PlaceInCluster,
    /// Interval, liveness and patience.
    pub timing: Timing,
    /// Settings of the Hit.
    pub hit: Config,
    /// The socket whose private pool must be looked up before the Hit opens.
    pub socket: Option<PoolSocket>,
    /// Whether to exit with the program's code (`--exit-status`).
    pub forwards_exit_status: bool,
    /// The value of `--timeout`, as opposed to a default from the layout.
    pub own_timeout: Option<Duration>,
    /// The requests.
    pub input: Input,
    /// Which Hit the client uses.
    pub hit_use: HitUse,
    /// Empty if the client opens its own Hit.
    pub expected: ExpectedSettings,
    /// Runs a broker and a worker with this handler inside the client's process (`--local`).
    pub local: Option<Handler>,
    /// The handler is killed if it allocates more than this many bytes.
    pub kill_memory: Option<u64>,
    /// Addresses of the brokers of other hosts, by host.
    pub others: OtherBrokers,
    /// Format of the output.
    pub format: Format,
    /// Whether to draw a progress bar.
    pub progress: Progress,
    /// Whether to enlarge the pipes on stdin and stdout for a large body.
    pub widens_pipes: bool,
}
