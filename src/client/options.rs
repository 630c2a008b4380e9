//! The options of `zhit client` and `zhit ping --hops`, without clap.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use zhit_core::permissions::Principal;
use zhit_core::protocol::ids::is_name;
use zhit_core::protocol::{HitId, HitKey, SocketFraming, Timing};
use zhit_core::session::{Config, HitName};

use crate::layout::{Handler, Place, ServerAddress};
use crate::net::Others;
use crate::sockets::record::Record;
use crate::term::{Format, Progress};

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
    Replay(Record),
}

/// The Hit for `--close`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HitToClose {
    /// A name, as `zhit client --open` prints it.
    Named(HitName),
    /// The id that `zhit ping` shows, and its host, if that is given.
    Shown(Option<String>, HitId),
}

impl FromStr for HitToClose {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (host, id) = match text.split_once('/') {
            Some((host, id)) => (Some(host.to_owned()), id),
            None => (None, text),
        };
        match HitId::parse(id).filter(|_| host.as_deref().is_none_or(is_name)) {
            Some(id) => Ok(Self::Shown(host, id)),
            None => text.parse().map(Self::Named).map_err(|_| {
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
    /// A new Hit for other clients (`--open`). The client prints its name, and the Hit waits for them for its ttl.
    Open,
    /// A new Hit for this command, which ends with it (`--hold`). The command is never empty.
    Hold(Vec<OsString>),
    /// An existing Hit, which stays open (`--hit`).
    Use(HitName),
    /// An existing Hit, which ends after the requests (`--close`).
    Close(HitName),
}

/// The options of `zhit client`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// Host, cluster and layout. Not used with `local`.
    pub place: Place,
    /// Interval, liveness and patience.
    pub timing: Timing,
    /// Settings of the Hit.
    pub hit: Config,
    /// The requests.
    pub input: Input,
    /// Which Hit the client uses.
    pub hit_use: HitUse,
    /// Runs a broker and a worker with this handler inside the client's process (`--local`).
    pub local: Option<Handler>,
    /// Addresses of the brokers of other hosts, by host.
    pub others: Others,
    /// Format of the output.
    pub format: Format,
    /// Whether to draw a progress bar.
    pub progress: Progress,
}

/// The files that a listener needs for TLS, in PEM form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Its own certificate, and those between this one and its CA.
    pub certificate: PathBuf,
    /// The key of that certificate.
    pub key: PathBuf,
    /// The CA that signs the certificates of its clients.
    pub clients: PathBuf,
}

/// The options of `zhit client --listen`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenOptions {
    /// Host, cluster and layout.
    pub place: Place,
    /// Interval, liveness and patience.
    pub timing: Timing,
    /// Settings of the Hits. Clients of the socket can change some of them.
    pub hit: Config,
    /// Path of the socket, or the address of a TCP port.
    pub address: ServerAddress,
    /// The certificates for TCP clients; `None`: they connect without encryption.
    pub tls: Option<TlsFiles>,
    /// Whether other machines may connect without encryption.
    pub insecure: bool,
    /// The TCP clients with their permissions; `None`: everybody whose certificate is valid.
    pub guests: Option<Vec<Principal>>,
    /// Command that runs while the socket exists; empty: none.
    pub command: Vec<OsString>,
    /// Permissions of the socket's file, as for chmod(1).
    pub mode: u32,
    /// Group of the socket's file.
    pub group: Option<String>,
    /// Framing of the connections.
    pub framing: SocketFraming,
    /// The only pool that clients can use; `None`: they can choose one.
    pub pool: Option<String>,
    /// End a Hit after this long without a request.
    pub idle: Option<Duration>,
    /// Most Hits at the same time.
    pub limit: Option<u32>,
    /// Addresses of the brokers of other hosts, by host.
    pub others: Others,
}

/// The options of `zhit ping --hops`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HopsOptions {
    /// Host, cluster and layout.
    pub place: Place,
    /// Name of the pool whose slot is measured.
    pub pool: String,
    /// Request for the handler, sent once in each round on each route; `None`: do not measure the handler.
    pub request: Option<Vec<u8>>,
    /// Number of rounds; at least 1.
    pub count: u32,
    /// Time from the start of a round to the start of the next one.
    pub interval: Duration,
    /// How long to wait for a slot, and for each answer.
    pub wait: Duration,
    /// Format of the output.
    pub format: Format,
}
