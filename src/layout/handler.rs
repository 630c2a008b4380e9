//! Handlers: what serves the requests of a Hit.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use serde::de::{Error as _, MapAccess, SeqAccess};
use zhit_core::protocol::{SocketFraming, limits};
use zhit_core::text::Choice;

use super::commands::{Program, check_shell_command, check_shell_text};
use super::entries::optional;
use super::kind::{Kind, Parsed, is_stored};
use super::lifecycle::{Lifecycle, OnStderr, Reuse, refuse_limits};
use super::marks::Marks;
use super::scalars::OneOf;
use super::settings::{Key, KeyReader, ServerSettings, SettingKeys, Settings, key_names};
use crate::net::Address;

/// The maximum number of slots per worker. Each slot is a thread with its own sockets.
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
    /// Replies with as many bytes as the request asks for, such as `10MiB`.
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
            "replies with as many bytes as requested, such as 10MiB",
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
    /// Each message is a line.
    Lines,
    /// Each message is a netstring: the length in decimal digits, a colon, the bytes and a comma.
    Netstring,
    /// Each message follows its length, in four big-endian bytes.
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

impl Ends {
    /// Whether each reply ends with a random number, which ties it to its request.
    pub fn has_mark(&self) -> bool {
        matches!(self, Self::Marked(marks) if marks.has_mark())
    }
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
    /// Whether the worker starts the server or connects to it.
    pub source: ServerSource,
    /// The framing of its sockets.
    pub framing: SocketFraming,
}

impl Server {
    /// Its address, or `None` if the worker starts it.
    pub const fn address(&self) -> Option<&ServerAddress> {
        match &self.source {
            ServerSource::Connected(address) => Some(address),
            ServerSource::Started { .. } => None,
        }
    }

    /// How the worker manages the server's processes, or the defaults if the worker only connects to it.
    pub fn server_settings(&self) -> ServerSettings {
        match self.source {
            ServerSource::Started { server_settings, .. } => server_settings,
            ServerSource::Connected(_) => ServerSettings::default(),
        }
    }

    /// Whether the server can answer broadcasts. An external server cannot, because several workers may share it and
    /// each would forward the same broadcast.
    pub fn takes_broadcasts(&self) -> bool {
        matches!(self.source, ServerSource::Started { .. }) && self.framing == SocketFraming::Zhit
    }
}

/// Where a worker's server comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerSource {
    /// The worker starts it.
    Started {
        /// [`Command`](Handler::Command) or [`Shell`](Handler::Shell).
        program: Box<Handler>,
        /// How many processes there are, and when they are replaced.
        server_settings: ServerSettings,
    },
    /// It is already running at this address.
    Connected(ServerAddress),
}

/// The address of a server that is already running.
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

/// The environment variable that passes a broadcast's id to the command that answers it.
pub const BROADCAST_VARIABLE: &str = "ZHIT_BROADCAST";

/// The handler of a pool: it serves the requests of a Hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handler {
    /// A handler built into zhit.
    Builtin(Builtin),
    /// A program and its arguments, started for each request. Never empty.
    Command(Vec<OsString>),
    /// A command for `/bin/sh -c`, started for each request. Never empty.
    Shell(OsString),
    /// A program that serves a whole Hit, or several with `--reuse`, one request at a time.
    Coprocess {
        /// [`Command`](Self::Command) or [`Shell`](Self::Shell).
        program: Box<Self>,
        /// How its pipes separate requests and replies.
        framing: Ends,
        /// Number of processes that each slot keeps ready.
        warm: u32,
        /// The maximum size of a request, in bytes (rule S4).
        frame_max: usize,
        /// The settings for starting, reusing and stopping the program.
        lifecycle: Arc<Lifecycle>,
    },
    /// A server, which receives one connection per Hit.
    Server(Server),
}

impl Handler {
    /// A server that the worker starts with this program.
    pub fn started(program: Self, server_settings: ServerSettings) -> Self {
        let program = Box::new(program);
        Self::server(ServerSource::Started {
            program,
            server_settings,
        })
    }

    /// How the worker manages its server, or the defaults if it starts none.
    pub fn server_settings(&self) -> ServerSettings {
        match self {
            Self::Server(server) => server.server_settings(),
            _ => ServerSettings::default(),
        }
    }

    /// Whether it is a server that can answer broadcasts.
    pub fn takes_broadcasts(&self) -> bool {
        matches!(self, Self::Server(server) if server.takes_broadcasts())
    }

    /// Whether both start the same server, regardless of their [`ServerSettings`].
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

    /// Whether it is a server that the worker starts.
    pub fn is_started_server(&self) -> bool {
        matches!(self, Self::Server(server) if server.address().is_none())
    }

    /// How the worker manages its server, or `None` if it starts none.
    pub fn server_settings_mut(&mut self) -> Option<&mut ServerSettings> {
        match self {
            Self::Server(Server {
                source: ServerSource::Started { server_settings, .. },
                ..
            }) => Some(server_settings),
            _ => None,
        }
    }

    /// Applies these settings to a server that the worker starts.
    ///
    /// # Errors
    /// If the settings limit memory, but the worker starts no process for this handler.
    pub fn set_server_settings(&mut self, new: ServerSettings) -> Result<(), String> {
        if let Some(server_settings) = self.server_settings_mut() {
            *server_settings = new;
            return Ok(());
        }
        if new.kill_memory.is_none() {
            return Ok(());
        }
        let what = match self {
            Self::Builtin(_) => "a builtin",
            Self::Server(_) => "a server that zhit only connects to",
            _ => return Ok(()),
        };
        Err(format!(
            "cannot limit the memory of {what}; name a program, or remove --kill-memory (kill_memory in the layout)"
        ))
    }

    /// Applies these settings to a co-process.
    ///
    /// # Errors
    /// If one of them cannot work with this handler.
    pub fn set_lifecycle(&mut self, settings: &Settings) -> Result<(), String> {
        if settings.program.fails_on_stderr == Some(true) && !self.can_fail_on_stderr() {
            let text = "cannot use --fail-on-stderr (fail_on_stderr in the layout): it works only with a program that starts \
                        for each request or has --request-end or --reply-end; remove it";
            return Err(text.to_owned());
        }
        if let Self::Coprocess { framing, lifecycle, .. } = self {
            *lifecycle = Arc::new(Lifecycle::new(settings, Some(framing))?);
        } else {
            Lifecycle::new(settings, None)?;
        }
        if self.is_started_server() || self.reuse().is_some() {
            return Ok(());
        }
        refuse_limits(settings)
    }

    const fn can_fail_on_stderr(&self) -> bool {
        match self {
            Self::Command(_) | Self::Shell(_) => true,
            Self::Coprocess { framing, .. } => matches!(framing, Ends::Marked(_)),
            Self::Builtin(_) | Self::Server(_) => false,
        }
    }

    /// How stderr affects the requests of a co-process. Other handlers never fail on it by default.
    pub fn on_stderr(&self) -> OnStderr {
        match self {
            Self::Coprocess { lifecycle, .. } => lifecycle.on_stderr,
            _ => OnStderr::Ignore,
        }
    }

    /// How a co-process is kept for later Hits, or `None` if it is not reused.
    pub fn reuse(&self) -> Option<&Reuse> {
        match self {
            Self::Coprocess { lifecycle, .. } => lifecycle.reuse.as_ref(),
            _ => None,
        }
    }

    /// The [`Command`](Self::Command) or [`Shell`](Self::Shell) that this handler starts, if any.
    pub fn started_program(&self) -> Option<&Self> {
        match self {
            Self::Command(_) | Self::Shell(_) => Some(self),
            Self::Coprocess { program, .. }
            | Self::Server(Server {
                source: ServerSource::Started { program, .. },
                ..
            }) => Some(program),
            _ => None,
        }
    }

    /// # Errors
    /// If zhit does not start this handler, and so cannot put it into a sandbox.
    pub fn check_sandbox(&self) -> Result<(), String> {
        let why = match self {
            Self::Builtin(builtin) => format!("the builtin {builtin} is part of zhit; name a program"),
            Self::Server(server) if server.address().is_some() => {
                "zhit only connects to this server; let zhit start it".to_owned()
            }
            _ => return Ok(()),
        };
        Err(format!("cannot use a sandbox: {why}, or remove the sandbox"))
    }

    /// A server that is already running.
    pub fn connected(address: ServerAddress) -> Self {
        Self::server(ServerSource::Connected(address))
    }

    fn server(source: ServerSource) -> Self {
        let framing = SocketFraming::default();
        Self::Server(Server { source, framing })
    }

    /// Applies these options to the handler. A program with marks or a pipe framing becomes a co-process.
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
            lifecycle: Arc::default(),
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

/// The keys of a handler that is neither a list of words nor a shell command.
pub(super) static KEYS: LazyLock<Vec<&str>> =
    LazyLock::new(|| key_names(&["builtin", "server", "connect"], Key::Server));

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

    fn of_keys<'de, A: MapAccess<'de>>(mut map: A) -> Result<Self, A::Error> {
        let mut builtin = None;
        let mut server = None;
        let mut connect = None;
        let mut settings = SettingKeys::default();
        let mut reader = KeyReader::new(&KEYS);
        while let Some(name) = reader.next(&mut map)? {
            match name {
                "builtin" => builtin = optional::<OneOf<Builtin>>(map.next_value()?),
                "server" => server = optional::<Self>(map.next_value()?),
                "connect" => connect = optional::<ServerAddress>(map.next_value()?),
                setting => settings.read(setting, &mut map)?,
            }
        }
        let server_settings = settings.values.server;
        let has_server_settings = !settings.is_empty();
        match (builtin, server, connect, has_server_settings) {
            (Some(builtin), None, None, false) => Ok(Self::Builtin(builtin)),
            (None, Some(program @ (Self::Command(_) | Self::Shell(_))), None, _) => {
                Ok(Self::started(program, server_settings))
            }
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
