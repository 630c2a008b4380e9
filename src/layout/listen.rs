//! The rules for the settings of a listener, which `settings/listener.rs` declares, and the reader of a pool's `listen`
//! key.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use serde::de::{Error as _, MapAccess};
use zhit_core::protocol::SocketFraming;
use zhit_core::text::quoted;

use super::kind::Kind;
use super::settings::{Key, KeyReader, SettingKeys, Source, key_names};
use super::{AnyFraming, Listen, ServerAddress};

pub(super) static KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| key_names(&[], Key::Listen));

/// The files that a listener needs for TLS, in PEM form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The listener's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The key of that certificate.
    pub key: PathBuf,
    /// The CA that signs the certificates of its clients.
    pub clients: PathBuf,
}

impl Listen {
    /// The default permissions of a socket: only its owner may connect.
    pub const MODE: u32 = 0o600;

    /// The default `--wait` of `zhit serve`. Without a limit, waiting web requests would tie up all of the web server's
    /// processes.
    pub const SERVE_WAIT: Duration = Duration::from_secs(10);

    /// The default `--timeout` of `zhit serve`, for the same reason.
    pub const SERVE_TIMEOUT: Duration = Duration::from_secs(30);

    /// The socket's protocol.
    pub fn socket_framing(&self) -> SocketFraming {
        AnyFraming::of_socket(self.framing).unwrap_or_default()
    }

    /// Whether TCP clients connect with encryption.
    pub const fn has_tls(&self) -> bool {
        self.tls_cert.is_some()
    }

    /// The files for that encryption.
    pub fn tls(&self) -> Option<TlsFiles> {
        Some(TlsFiles {
            certificate: self.tls_cert.clone()?,
            key: self.tls_key.clone()?,
            clients: self.tls_clients.clone()?,
        })
    }

    /// Resolves relative paths against this directory.
    #[must_use]
    pub fn below(mut self, dir: &Path) -> Self {
        if let Some(ServerAddress::Path(path)) = &mut self.address {
            *path = dir.join(&path);
        }
        for file in [&mut self.tls_cert, &mut self.tls_key, &mut self.tls_clients]
            .into_iter()
            .flatten()
        {
            *file = dir.join(&file);
        }
        self
    }

    /// Checks that a TCP port has TLS, or that the user has chosen to do without it. Loopback is no exception, because
    /// every local user can connect there. A layout with such a listener is still valid, since flags can complete it.
    ///
    /// # Errors
    /// Why a listener with these settings refuses to start.
    pub fn check_protection(&self) -> Result<(), String> {
        match &self.address {
            Some(ServerAddress::Tcp(address)) if !self.has_tls() && !self.insecure => Err(format!(
                "cannot listen on {address}: without TLS, anyone who can connect could send requests, including every user of this \
                 machine; add --tls-cert, --tls-key and --tls-clients, or allow that with --insecure (insecure: true under listen)"
            )),
            _ => Ok(()),
        }
    }

    /// Applies `flags` to these keys. The command line may also have replaced the layout's address and framing, so
    /// keys that no longer fit those are dropped.
    ///
    /// # Errors
    /// If a flag does not fit them.
    pub fn with_flags(mut self, flags: &Self) -> Result<Self, String> {
        let is_tcp = matches!(self.address, Some(ServerAddress::Tcp(_)));
        if is_tcp {
            (self.mode, self.group) = (None, None);
        }
        if !is_tcp || flags.has_tls() || flags.insecure {
            (self.tls_cert, self.tls_key, self.tls_clients, self.insecure) = (None, None, None, false);
        }
        self.server_speaks_first &= self.socket_framing() == SocketFraming::Raw;
        let mut merged = self.to_settings();
        merged.apply(&flags.to_settings());
        merged.listen.check_address(Source::Flags)?;
        merged.listen.check_framing(Source::Flags)?;
        Ok(merged.listen)
    }

    /// Uses the framing of the pool's server as the socket's default.
    pub(super) fn of_server(mut self, framing: Option<SocketFraming>) -> Result<Self, &'static str> {
        self.framing = self.framing.or(framing.map(AnyFraming::Socket));
        self.check_framing(Source::Layout).map(|()| self)
    }

    fn check_framing(&self, source: Source) -> Result<(), &'static str> {
        if !self.server_speaks_first || self.socket_framing() == SocketFraming::Raw {
            return Ok(());
        }
        Err(match source {
            Source::Flags => "--server-speaks-first needs --framing raw",
            Source::Layout => "\"server_speaks_first\" needs framing: raw: add it, or remove \"server_speaks_first\"",
        })
    }

    /// Rejects settings that have no effect on this kind of address.
    fn check_address(&self, source: Source) -> Result<(), String> {
        match &self.address {
            Some(address @ ServerAddress::Path(_)) if self.has_tls() || self.insecure => {
                let fix = match source {
                    Source::Flags => "; for TCP, write HOST:PORT",
                    Source::Layout => ": write HOST:PORT, or remove the TLS keys and \"insecure\"",
                };
                Err(format!(
                    "{address} is the path of a Unix socket, which needs no TLS{fix}"
                ))
            }
            Some(address @ ServerAddress::Tcp(_)) if self.mode.is_some() || self.group.is_some() => {
                let (names, fix) = match source {
                    Source::Flags => ("--mode and --group", ""),
                    Source::Layout => ("\"mode\" and \"group\"", ": remove them"),
                };
                Err(format!(
                    "{names} are for Unix sockets, and {address} is a TCP port{fix}"
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks the keys under `listen`. For flags, clap enforces the rules that precede the one for the address.
    fn check_keys(&self) -> Result<(), String> {
        if self.tls().is_none() && (self.has_tls() || self.tls_key.is_some() || self.tls_clients.is_some()) {
            return Err("TLS needs three keys: write tls_cert, tls_key and tls_clients".to_owned());
        }
        AnyFraming::of_socket(self.framing)?;
        if self.has_tls() && self.insecure {
            return Err("\"insecure\" means no TLS: remove it, or the three TLS keys".to_owned());
        }
        self.check_address(Source::Layout)
    }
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

    fn of_keys<'de, A: MapAccess<'de>>(mut map: A) -> Result<Self, A::Error> {
        let mut keys = SettingKeys::default();
        let mut reader = KeyReader::new(&KEYS);
        while let Some(name) = reader.next(&mut map)? {
            keys.read(name, &mut map)?;
        }
        let listen = keys.values.listen;
        listen.check_keys().map(|()| listen).map_err(A::Error::custom)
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
