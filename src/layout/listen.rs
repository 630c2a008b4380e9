//! A pool's `listen` key: the socket and the time limits of its listener.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess};
use zhit_core::protocol::SocketFraming;
use zhit_core::text::quoted;

use super::kind::{Kind, optional};
use super::{AnyFraming, AtLeastOne, Name, OneOf, Period, ServerAddress, Span, SpanOrZero};

/// Defaults for the flags of a pool's listener, which have the same names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listen {
    /// Path of the socket, or the address of a TCP port.
    pub address: Option<ServerAddress>,
    /// Permissions of the socket's file.
    pub mode: Option<u32>,
    /// Group of the socket's file.
    pub group: Option<String>,
    /// The certificate, its key, and the CA of the clients.
    pub tls: Option<[PathBuf; 3]>,
    /// Whether a TCP port may do without TLS.
    pub insecure: bool,
    /// The socket's protocol.
    pub framing: Option<SocketFraming>,
    /// Whether a client gets its slot before it sends a byte.
    pub server_speaks_first: bool,
    /// How long a caller waits for a slot.
    pub wait: Option<Duration>,
    /// Deadline of each request.
    pub timeout: Option<Duration>,
    /// How long a Hit outlives a silent listener.
    pub ttl: Option<Duration>,
    /// End a Hit after this long without a request.
    pub idle: Option<Duration>,
    /// The maximum number of concurrent Hits.
    pub limit: Option<u32>,
    /// The maximum number of callers that wait for a full pool. Unlike the other keys, a reload applies it.
    pub max_waiting: Option<u32>,
}

impl Listen {
    /// The default permissions of a socket: only its owner may connect.
    pub const MODE: u32 = 0o600;

    /// The default `--wait` of `zhit serve`. Without a limit, waiting web requests would tie up all of the web server's
    /// processes.
    pub const SERVE_WAIT: Duration = Duration::from_secs(10);

    /// The default `--timeout` of `zhit serve`, for the same reason.
    pub const SERVE_TIMEOUT: Duration = Duration::from_secs(30);

    /// Resolves relative paths against this directory.
    #[must_use]
    pub fn below(mut self, dir: &Path) -> Self {
        if let Some(ServerAddress::Path(path)) = &mut self.address {
            *path = dir.join(&path);
        }
        self.tls = self.tls.map(|files| files.map(|file| dir.join(file)));
        self
    }

    /// Checks that a TCP port has TLS, or that the user has chosen to do without it. Loopback is no exception, because
    /// every local user can connect there. A layout with such a listener is still valid, since flags can complete it.
    ///
    /// # Errors
    /// Why a listener with these settings refuses to start.
    pub fn check_protection(&self) -> Result<(), String> {
        match &self.address {
            Some(ServerAddress::Tcp(address)) if self.tls.is_none() && !self.insecure => Err(format!(
                "cannot listen on {address}: without TLS, anyone who can connect could send requests, including every user of this \
                 machine; add --tls-cert, --tls-key and --tls-clients, or allow that with --insecure (insecure: true under listen)"
            )),
            _ => Ok(()),
        }
    }

    /// Uses the framing of the pool's server as the socket's default.
    pub(super) fn of_server(mut self, framing: Option<SocketFraming>) -> Result<Self, &'static str> {
        self.framing = self.framing.or(framing);
        if self.server_speaks_first && self.framing != Some(SocketFraming::Raw) {
            return Err("\"server_speaks_first\" needs framing: raw: add it, or remove \"server_speaks_first\"");
        }
        Ok(self)
    }

    /// Rejects keys that have no effect on this kind of address.
    fn check(&self) -> Result<(), String> {
        match &self.address {
            _ if self.tls.is_some() && self.insecure => {
                Err("\"insecure\" means no TLS: remove it, or the three TLS keys".to_owned())
            }
            Some(address @ ServerAddress::Path(_)) if self.tls.is_some() || self.insecure => Err(format!(
                "{address} is the path of a Unix socket, which needs no TLS: write HOST:PORT, or remove the TLS keys and \"insecure\""
            )),
            Some(address @ ServerAddress::Tcp(_)) if self.mode.is_some() || self.group.is_some() => Err(format!(
                "\"mode\" and \"group\" are for Unix sockets, and {address} is a TCP port: remove them"
            )),
            _ => Ok(()),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Keys {
    #[serde(default, deserialize_with = "optional::<ListenAddress, _>")]
    address: Option<ServerAddress>,
    #[serde(default, deserialize_with = "optional::<Mode, _>")]
    mode: Option<u32>,
    #[serde(default, deserialize_with = "optional::<Name, _>")]
    group: Option<String>,
    #[serde(default, deserialize_with = "optional::<PathBuf, _>")]
    tls_cert: Option<PathBuf>,
    #[serde(default, deserialize_with = "optional::<PathBuf, _>")]
    tls_key: Option<PathBuf>,
    #[serde(default, deserialize_with = "optional::<PathBuf, _>")]
    tls_clients: Option<PathBuf>,
    #[serde(default, deserialize_with = "optional::<bool, _>")]
    insecure: Option<bool>,
    #[serde(default, deserialize_with = "optional::<OneOf<AnyFraming>, _>")]
    framing: Option<AnyFraming>,
    #[serde(default, deserialize_with = "optional::<bool, _>")]
    server_speaks_first: Option<bool>,
    #[serde(default, deserialize_with = "optional::<SpanOrZero, _>")]
    wait: Option<Duration>,
    #[serde(default, deserialize_with = "optional::<Span, _>")]
    timeout: Option<Duration>,
    #[serde(default, deserialize_with = "optional::<Period, _>")]
    ttl: Option<Duration>,
    #[serde(default, deserialize_with = "optional::<Span, _>")]
    idle: Option<Duration>,
    #[serde(default, deserialize_with = "optional::<AtLeastOne, _>")]
    limit: Option<u32>,
    #[serde(default, deserialize_with = "optional::<AtLeastOne, _>")]
    max_waiting: Option<u32>,
}

impl Kind for Listen {
    type Value = Self;
    const EXPECTED: &'static str =
        "the path of a socket, HOST:PORT, or keys, such as {address: /run/app.sock, wait: 10s}";

    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            address: Some(ListenAddress::parse(text)?),
            ..Self::default()
        })
    }

    fn of_keys<'de, A: MapAccess<'de>>(keys: A) -> Result<Self, A::Error> {
        let keys = Keys::deserialize(MapAccessDeserializer::new(keys))?;
        let tls = match [keys.tls_cert, keys.tls_key, keys.tls_clients] {
            [Some(certificate), Some(key), Some(clients)] => Some([certificate, key, clients]),
            [None, None, None] => None,
            _ => {
                return Err(A::Error::custom(
                    "TLS needs three keys: write tls_cert, tls_key and tls_clients",
                ));
            }
        };
        let framing = keys.framing.map(|framing| AnyFraming::of_socket(Some(framing)));
        let listen = Self {
            address: keys.address,
            mode: keys.mode,
            group: keys.group,
            tls,
            insecure: keys.insecure.unwrap_or_default(),
            framing: framing.transpose().map_err(A::Error::custom)?,
            server_speaks_first: keys.server_speaks_first.unwrap_or_default(),
            wait: keys.wait,
            timeout: keys.timeout,
            ttl: keys.ttl,
            idle: keys.idle,
            limit: keys.limit,
            max_waiting: keys.max_waiting,
        };
        listen.check().map(|()| listen).map_err(A::Error::custom)
    }
}

/// Where a listener listens: HOST:PORT, or else the path of a socket.
#[derive(Debug)]
pub struct ListenAddress;

impl ListenAddress {
    /// Whether this text is HOST:PORT: it has no slash, and ends with a port.
    pub fn has_port(text: &str) -> bool {
        let port = text.rsplit_once(':').map_or("", |(_, port)| port);
        !text.contains('/') && is_number(port)
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

impl Kind for ListenAddress {
    type Value = ServerAddress;
    const EXPECTED: &'static str = ServerAddress::EXPECTED;

    fn parse(text: &str) -> Result<ServerAddress, String> {
        if is_number(text) {
            return Err(format!(
                "the host is missing: write 127.0.0.1:{text}, or the path of a socket"
            ));
        }
        // `ServerAddress::parse` also gives helpful errors for URLs and for paths that are too long.
        if Self::has_port(text) || text.contains('/') || text.starts_with("unix:") {
            return ServerAddress::parse(text);
        }
        PathBuf::parse(text).map(ServerAddress::Path)
    }
}

/// Permissions of a socket, as octal digits, as in chmod(1).
#[derive(Debug)]
pub struct Mode;

impl Mode {
    /// The warning about a mode that locks out its owner. Such a mode is usually the decimal form of the intended one.
    pub fn doubt(mode: u32) -> Option<String> {
        let is_usual = |mode: &u32| (0o600..=0o777).contains(mode);
        let digits = format!("{mode:03o}");
        let meant = digits.parse().ok().filter(is_usual).unwrap_or(0o660);
        let others = if mode & 0o002 == 0 {
            ""
        } else {
            ", and lets every user connect"
        };
        (!is_usual(&mode)).then(|| {
            format!(
                "mode {digits} denies the socket's owner read or write access{others}; tools such as Ansible turn an unquoted 0{meant:o} \
                 into {meant}, so write mode: \"0{meant:o}\""
            )
        })
    }
}

impl Kind for Mode {
    type Value = u32;
    const EXPECTED: &'static str = "permissions as for chmod, such as 660";
    const IS_LITERAL: bool = true;

    fn parse(text: &str) -> Result<u32, String> {
        // YAML 1.2 writes octal numbers like this.
        let mode = u32::from_str_radix(text.trim_prefix("0o"), 8);
        mode.ok().filter(|mode| *mode <= 0o777).ok_or_else(|| {
            format!(
                "invalid mode {}: write 600 for yourself, 660 for a group or 666 for all users",
                quoted(text)
            )
        })
    }
}
