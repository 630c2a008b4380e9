//! Handlers: what serves the requests of a Hit.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, SeqAccess};
use zhit_core::protocol::{SocketFraming, limits};
use zhit_core::text::Choice;
use zhit_core::text::human::count;

use super::commands::{Program, check_shell_command, check_shell_text};
use super::kind::{Kind, Parsed, is_stored, optional};
use super::marks::Marks;
use super::scalars::{AtLeastOne, Count, MemoryBytes, OneOf, Span, SpanOrZero};
use crate::net::Address;

/// Most slots of a worker. Each is a thread with its own sockets.
pub const SLOTS_MAX: u32 = 1024;

/// A handler that is part of zhit. `sleep` and `source` read their argument from the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Builtin {
    /// Replies `World`.
    #[default]
    Hello,
    /// Replies with the request.
    Echo,
    /// Replies with the names of its slot and thread, and the number of the request.
    Whoami,
    /// Sleeps for the time in the request, such as `100ms`.
    Sleep,
    /// Replies with the length and the hash of the request.
    Sink,
    /// Replies with the number of bytes in the request, such as `10MiB`.
    Source,
}

impl Choice for Builtin {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[
        (Self::Hello, "hello", "replies World"),
        (Self::Echo, "echo", "replies with the request"),
        (Self::Whoami, "whoami", "replies with the names of its slot and thread"),
        (
            Self::Sleep,
            "sleep",
            "sleeps for the time in the request, such as 100ms",
        ),
        (
            Self::Sink,
            "sink",
            "replies with the length and the hash of the request",
        ),
        (
            Self::Source,
            "source",
            "replies with the number of bytes in the request, such as 10MiB",
        ),
    ];
}

impl fmt::Display for Builtin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// How the pipes of a co-process separate requests and replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Each is a line.
    Lines,
    /// Each is a netstring: the length in decimal digits, a colon, the bytes and a comma.
    Netstring,
    /// Before each is its length, in four bytes, the highest first.
    U32,
}

/// How the requests and replies of a co-process end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ends {
    /// The program speaks this framing.
    Framed(Framing),
    /// The program is interactive, and prints a marker after each reply.
    Marked(Arc<Marks>),
}

/// A value of `framing`: how pipes or sockets separate requests and replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnyFraming {
    /// For the pipes of a co-process.
    Pipes(Framing),
    /// For the socket of a server.
    Socket(SocketFraming),
}

impl Choice for AnyFraming {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[
        (
            Self::Pipes(Framing::Lines),
            "lines",
            "each request and each reply is one line",
        ),
        (
            Self::Pipes(Framing::Netstring),
            "netstring",
            "netstrings, such as 5:hello,",
        ),
        (
            Self::Pipes(Framing::U32),
            "u32",
            "the length as 4 bytes (big endian), then the bytes",
        ),
        (
            Self::Socket(SocketFraming::Zhit),
            "zhit",
            "for sockets: the frames of docs/sockets.md",
        ),
        (Self::Socket(SocketFraming::Raw), "raw", "for sockets: unchanged bytes"),
    ];
}

impl AnyFraming {
    /// The framing of a socket.
    ///
    /// # Errors
    /// If this framing is for pipes.
    pub fn of_socket(framing: Option<Self>) -> Result<SocketFraming, String> {
        match framing {
            None => Ok(SocketFraming::default()),
            Some(Self::Socket(framing)) => Ok(framing),
            Some(pipes) => Err(format!(
                "framing {} works only with programs that read requests from stdin: for a socket, choose zhit or raw",
                pipes.name()
            )),
        }
    }
}

/// A server, which has a thread for each connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// How the worker gets it.
    pub source: ServerSource,
    /// The framing of its sockets.
    pub framing: SocketFraming,
}

impl Server {
    /// Its address; `None`: the worker starts it.
    pub const fn address(&self) -> Option<&ServerAddress> {
        match &self.source {
            ServerSource::Connected(address) => Some(address),
            ServerSource::Started { .. } => None,
        }
    }

    /// How the worker keeps it; the defaults if it runs elsewhere.
    pub fn upkeep(&self) -> Upkeep {
        match self.source {
            ServerSource::Started { upkeep, .. } => upkeep,
            ServerSource::Connected(_) => Upkeep::default(),
        }
    }

    /// Whether it can answer broadcasts. Several workers may use a server that runs elsewhere, and each would ask it.
    pub fn takes_broadcasts(&self) -> bool {
        matches!(self.source, ServerSource::Started { .. }) && self.framing == SocketFraming::Zhit
    }
}

/// How a worker gets its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerSource {
    /// The worker starts it.
    Started {
        /// [`Command`](Handler::Command) or [`Shell`](Handler::Shell).
        program: Box<Handler>,
        /// How many processes there are, and when they are replaced.
        upkeep: Upkeep,
    },
    /// It already runs at this address.
    Connected(ServerAddress),
}

/// How many processes of a server a worker keeps, when it replaces them, and how it passes on their output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Upkeep {
    /// `None`: one process, which never belongs to a Hit.
    pub processes: Option<u32>,
    /// So many processes stay, and the others run only on demand; `None`: all stay.
    pub min_processes: Option<u32>,
    /// Such a process ends after this time without a Hit.
    pub shrink_after: Option<Duration>,
    /// After this number of Hits, the worker replaces a process.
    pub max_hits: Option<u32>,
    /// The same for a process that has more resident bytes.
    pub max_memory: Option<u64>,
    /// The worker kills a process that allocates more bytes.
    pub kill_memory: Option<u64>,
    /// The old process ends before the new one starts, because both cannot run at the same time.
    pub stops_first: bool,
    /// How long a process that belongs to its Hit may go on after a deadline.
    pub kill_after: Option<Duration>,
    /// The output of the processes reaches stderr unchanged, and not as lines of the log.
    pub has_plain_output: bool,
    /// A template loads the code once, and each process is a copy of it.
    pub preloads: bool,
}

impl Upkeep {
    /// These values, and those of `defaults` where these have none.
    #[must_use]
    pub fn or(self, defaults: Self) -> Self {
        Self {
            processes: self.processes.or(defaults.processes),
            min_processes: self.min_processes.or(defaults.min_processes),
            shrink_after: self.shrink_after.or(defaults.shrink_after),
            max_hits: self.max_hits.or(defaults.max_hits),
            max_memory: self.max_memory.or(defaults.max_memory),
            kill_memory: self.kill_memory.or(defaults.kill_memory),
            stops_first: self.stops_first || defaults.stops_first,
            kill_after: self.kill_after.or(defaults.kill_after),
            has_plain_output: self.has_plain_output || defaults.has_plain_output,
            preloads: self.preloads || defaults.preloads,
        }
    }

    /// The slots of a worker, if the user has asked for `slots`.
    ///
    /// # Errors
    /// If the processes cannot share them equally, the minimum exceeds them, or `kill_after` or `shrink_after` would have no effect.
    pub fn slots(&self, slots: Option<u32>) -> Result<u32, String> {
        let processes = self.processes.unwrap_or(1);
        let slots = slots.unwrap_or(processes);
        if !slots.is_multiple_of(processes) {
            let next = slots.next_multiple_of(processes).min(SLOTS_MAX / processes * processes);
            return Err(format!(
                "cannot divide {} among {processes} processes: slots is the total; write {next}, or remove slots",
                count(slots.into(), "slot")
            ));
        }
        if self.kill_after.is_some() && self.processes != Some(slots) {
            return Err(format!(
                "cannot kill a process after a deadline, because it may serve other Hits; set processes to {slots}, or remove \
                 --kill-after (kill_after in the layout)"
            ));
        }
        if let Some(minimum) = self.min_processes.filter(|minimum| *minimum > processes) {
            return Err(format!(
                "cannot keep {minimum} processes, because the pool has at most {processes}; raise --processes, or lower \
                 --min-processes (min_processes in the layout)"
            ));
        }
        if self.shrink_after.is_some() && self.min_processes.is_none() {
            return Err(
                "cannot shrink the pool, because it has no minimum; add --min-processes (min_processes in the layout), or remove \
                 --shrink-after"
                    .to_owned(),
            );
        }
        Ok(slots)
    }
}

/// The address of a server that already runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerAddress {
    /// A Unix socket.
    Path(PathBuf),
    /// A host and its port.
    Tcp(Address),
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Tcp(address) => address.fmt(f),
        }
    }
}

/// Variable with the broadcast's id, for the command that answers a broadcast.
pub const BROADCAST_VARIABLE: &str = "ZHIT_BROADCAST";

/// The handler of a pool: it serves the requests of a Hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handler {
    /// A part of zhit.
    Builtin(Builtin),
    /// A program and its arguments. It starts for each request. Never empty.
    Command(Vec<OsString>),
    /// A text for `/bin/sh -c`. It starts for each request. Never empty.
    Shell(OsString),
    /// A program that starts once for each Hit, and gets one request after the other.
    Coprocess {
        /// [`Command`](Self::Command) or [`Shell`](Self::Shell).
        program: Box<Self>,
        /// How its pipes separate requests and replies.
        framing: Ends,
        /// Number of processes that each slot keeps ready.
        warm: u32,
        /// Longest request, in bytes (rule S4).
        frame_max: usize,
    },
    /// A server. It gets a connection for each Hit.
    Server(Server),
}

impl Handler {
    /// A server that the worker starts with this program.
    pub fn started(program: Self, upkeep: Upkeep) -> Self {
        let program = Box::new(program);
        Self::server(ServerSource::Started { program, upkeep })
    }

    /// How the worker keeps its server; the defaults if it starts none.
    pub fn upkeep(&self) -> Upkeep {
        match self {
            Self::Server(server) => server.upkeep(),
            _ => Upkeep::default(),
        }
    }

    /// Whether it is a server that can answer broadcasts.
    pub fn takes_broadcasts(&self) -> bool {
        matches!(self, Self::Server(server) if server.takes_broadcasts())
    }

    /// Whether both start the same server, however the worker keeps it.
    pub fn is_same_server(&self, other: &Self) -> bool {
        let (Self::Server(one), Self::Server(other)) = (self, other) else {
            return false;
        };
        let is_same_program = matches!(
            (&one.source, &other.source),
            (ServerSource::Started { program: one, .. }, ServerSource::Started { program: other, .. }) if one == other
        );
        is_same_program && one.framing == other.framing
    }

    /// Changes how the worker keeps its server. Returns false if it starts none.
    pub fn override_upkeep(&mut self, new: Upkeep) -> bool {
        let Self::Server(Server {
            source: ServerSource::Started { upkeep, .. },
            ..
        }) = self
        else {
            return false;
        };
        *upkeep = new.or(*upkeep);
        true
    }

    /// Gives a server this `--kill-memory`.
    ///
    /// # Errors
    /// If there is a limit, and the worker starts no process for this handler.
    pub fn limit_memory(&mut self, kill_memory: Option<u64>) -> Result<(), String> {
        let is_started = self.override_upkeep(Upkeep {
            kill_memory,
            ..Upkeep::default()
        });
        let what = match self {
            Self::Builtin(_) => "a builtin",
            Self::Server(_) if !is_started => "a server that zhit only connects to",
            _ => return Ok(()),
        };
        let text = format!(
            "cannot limit the memory of {what}; name a program, or remove --kill-memory (kill_memory in the layout)"
        );
        kill_memory.map_or(Ok(()), |_| Err(text))
    }

    /// A server that already runs.
    pub fn connected(address: ServerAddress) -> Self {
        Self::server(ServerSource::Connected(address))
    }

    fn server(source: ServerSource) -> Self {
        let framing = SocketFraming::default();
        Self::Server(Server { source, framing })
    }

    /// This handler with these options. A program with marks, or with a framing for pipes, becomes a co-process.
    ///
    /// # Errors
    /// If the options do not fit this handler.
    pub fn framed(
        self,
        framing: Option<AnyFraming>,
        marks: Option<Marks>,
        warm: Option<u32>,
        frame_max: Option<usize>,
    ) -> Result<Self, String> {
        let refuse = |why: &str| Err(why.to_owned());
        let coprocess = |program, framing| Self::Coprocess {
            program: Box::new(program),
            framing,
            warm: warm.unwrap_or(0),
            frame_max: frame_max.unwrap_or(limits::COPROCESS_REQUEST_BYTES_DEFAULT),
        };
        if let Some(marks) = marks {
            return match self {
                _ if framing.is_some() => refuse("\"request_end\" and \"reply_end\" replace \"framing\": remove it"),
                Self::Command(_) | Self::Shell(_) => Ok(coprocess(self, Ends::Marked(Arc::new(marks)))),
                _ => refuse("\"request_end\" and \"reply_end\" have no effect on a server or a builtin: remove them"),
            };
        }
        match (self, framing) {
            (Self::Server(_), _) if warm.is_some() || frame_max.is_some() => {
                refuse("\"warm\" and \"frame_max\" have no effect on a server: remove them")
            }
            (Self::Server(server), framing) => Ok(Self::Server(Server {
                framing: AnyFraming::of_socket(framing)?,
                ..server
            })),
            (_, None) if warm.is_some() => refuse("\"warm\" needs \"framing\", too: add it, or remove \"warm\""),
            (_, None) if frame_max.is_some() => refuse(
                "\"frame_max\" needs \"framing\", too: add it, or remove \"frame_max\", because other handlers accept requests of any \
                 size",
            ),
            (handler, None) => Ok(handler),
            (Self::Builtin(builtin), Some(_)) => Err(format!(
                "\"framing\" has no effect on the builtin {builtin}: remove it, or choose a program instead"
            )),
            (program, Some(AnyFraming::Pipes(framing))) => Ok(coprocess(program, Ends::Framed(framing))),
            (_, Some(framing)) => Err(format!(
                "framing {} works only with the sockets of servers: for this program, choose lines, netstring or u32",
                framing.name()
            )),
        }
    }
}

/// The keys of a handler that is neither a list of words nor a text for the shell.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    #[serde(default, deserialize_with = "optional::<OneOf<Builtin>, _>")]
    builtin: Option<Builtin>,
    #[serde(default, deserialize_with = "optional::<Handler, _>")]
    server: Option<Handler>,
    #[serde(default, deserialize_with = "optional::<ServerAddress, _>")]
    connect: Option<ServerAddress>,
    #[serde(default, deserialize_with = "optional::<AtLeastOne, _>")]
    max_hits: Option<u32>,
    #[serde(default, deserialize_with = "optional::<bool, _>")]
    stop_first: Option<bool>,
    #[serde(default, deserialize_with = "optional::<Count<1, SLOTS_MAX>, _>")]
    processes: Option<u32>,
    #[serde(default, deserialize_with = "optional::<Count<0, SLOTS_MAX>, _>")]
    min_processes: Option<u32>,
    #[serde(default, deserialize_with = "optional::<Span, _>")]
    shrink_after: Option<Duration>,
    #[serde(default, deserialize_with = "optional::<MemoryBytes, _>")]
    max_memory: Option<u64>,
    #[serde(default, deserialize_with = "optional::<MemoryBytes, _>")]
    kill_memory: Option<u64>,
    #[serde(default, deserialize_with = "optional::<SpanOrZero, _>")]
    kill_after: Option<Duration>,
    #[serde(default, deserialize_with = "optional::<bool, _>")]
    plain_output: Option<bool>,
    #[serde(default, deserialize_with = "optional::<bool, _>")]
    preload: Option<bool>,
}

impl Kind for Handler {
    type Value = Self;
    const EXPECTED: &'static str = "a program and its arguments, such as [sort, -n], a string for /bin/sh -c, or one of the keys \
                                    builtin, server and connect";

    fn read(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Err("the command is empty: write something like 'tr a-z A-Z | sort'".to_owned());
        }
        check_shell_text(text)?;
        Ok(Self::Shell(text.into()))
    }

    fn stored(text: &str) -> Option<Self> {
        (!text.trim().is_empty()).then(|| Self::Shell(text.into()))
    }

    fn of_list<'de, A: SeqAccess<'de>>(mut words: A) -> Result<Self, A::Error> {
        let program = words.next_element::<Parsed<Program>>()?;
        let Some(Parsed(program)) = program.filter(|program| !program.0.is_empty()) else {
            return Err(A::Error::custom(
                "the program is missing: write something like [sort, -n]",
            ));
        };
        let mut command = vec![program];
        while let Some(Parsed::<OsString>(word)) = words.next_element()? {
            command.push(word);
        }
        if !is_stored() {
            check_shell_command(&command).map_err(A::Error::custom)?;
        }
        Ok(Self::Command(command))
    }

    fn of_keys<'de, A: MapAccess<'de>>(keys: A) -> Result<Self, A::Error> {
        let named = Named::deserialize(MapAccessDeserializer::new(keys))?;
        let upkeep = Upkeep {
            processes: named.processes,
            min_processes: named.min_processes,
            shrink_after: named.shrink_after,
            max_hits: named.max_hits,
            max_memory: named.max_memory,
            kill_memory: named.kill_memory,
            stops_first: named.stop_first.unwrap_or(false),
            kill_after: named.kill_after,
            has_plain_output: named.plain_output.unwrap_or(false),
            preloads: named.preload.unwrap_or(false),
        };
        let has_upkeep =
            upkeep != Upkeep::default() || named.stop_first.or(named.plain_output).or(named.preload).is_some();
        match (named.builtin, named.server, named.connect, has_upkeep) {
            (Some(builtin), None, None, false) => Ok(Self::Builtin(builtin)),
            (None, Some(program @ (Self::Command(_) | Self::Shell(_))), None, _) => Ok(Self::started(program, upkeep)),
            (None, None, Some(address), false) => Ok(Self::connected(address)),
            _ => Err(A::Error::custom(
                "a handler needs exactly one of these keys: builtin, server, connect; all other keys work only with server",
            )),
        }
    }
}

impl Default for Handler {
    fn default() -> Self {
        Self::Builtin(Builtin::default())
    }
}
