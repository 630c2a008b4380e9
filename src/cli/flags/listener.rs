//! The flags of a listener, for `zhit listen` and `zhit serve`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use zhit_core::protocol::limits::GRACE;
use zhit_core::protocol::{SocketFraming, Timing, limits};
use zhit_core::session::Config;

use super::HitArgs;
use crate::cli::hosts::{is_outside, other_hosts};
use crate::layout::{AtLeastOne, Kind as _, Layout, Listen, Mode, PlaceInCluster, ServerAddress, Span};
use crate::listener::{Following, ListenOptions, Scope, TlsFiles};
use crate::os::original_dir;

/// The help heading for the TCP flags.
const TCP: &str = "With HOST:PORT";

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(in crate::cli) struct ListenerArgs {
    #[command(flatten)]
    hit: HitArgs,
    /// Permissions of the socket, as for chmod [default: 600]
    #[arg(long, value_name = "MODE", value_parser = Mode::read)]
    mode: Option<u32>,
    /// Group of the socket; --mode 660 lets its members in
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// End a Hit after this long without a request [default: never]
    #[arg(hide_short_help = true, long, value_name = "TIME", value_parser = Span::read)]
    idle: Option<Duration>,
    /// Maximum number of concurrent Hits; further clients wait [default: no limit]
    #[arg(hide_short_help = true, long, value_name = "N", value_parser = AtLeastOne::read)]
    limit: Option<u32>,
    /// Refuse callers beyond the pool's slots plus N
    ///
    /// They get "busy". N is at least 1, and there is no limit by default. It applies to each pool separately, and
    /// includes callers that --limit holds back.
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read)]
    max_waiting: Option<u32>,
    /// With --framing raw: reserve a slot as soon as a client connects
    ///
    /// Use this if the server sends the first bytes, as many databases do.
    #[arg(hide_short_help = true, long)]
    server_speaks_first: bool,
    /// On a guest's machine: also reread the key when the layout changes
    ///
    /// Hosts refuse a new key until they reload, so install it only after that. By default, a new key needs SIGHUP.
    #[arg(hide_short_help = true, long)]
    follow_layout: bool,
    /// Ignore changes to the layout file until a reload or SIGHUP
    ///
    /// By default, a second after the file last changed, a TLS listener adopts its guests, and a listener on a guest's
    /// machine its hosts too. A missing or invalid file changes nothing.
    #[arg(hide_short_help = true, long, overrides_with = "follow_layout")]
    no_follow_layout: bool,
    /// The listener's certificate, in PEM format
    ///
    /// TCP clients then need TLS and a certificate. Also set --tls-key and --tls-clients. If a file changes, zhit reads
    /// it again.
    #[arg(hide_short_help = true, long, value_name = "FILE", requires_all = ["tls_key", "tls_clients"], help_heading = TCP)]
    tls_cert: Option<PathBuf>,
    /// The certificate's private key
    #[arg(hide_short_help = true, long, value_name = "FILE", requires = "tls_cert", help_heading = TCP)]
    tls_key: Option<PathBuf>,
    /// The CA that signs client certificates, and any revocation lists
    ///
    /// With a layout, the name in a certificate must match an entry under `access`.
    #[arg(hide_short_help = true, long, value_name = "FILE", requires = "tls_cert", help_heading = TCP)]
    tls_clients: Option<PathBuf>,
    /// Listen on TCP without TLS
    ///
    /// Anyone who can connect can send requests and read replies. On 127.0.0.1, that is every user of this machine.
    /// Protect the port with a VPN or a firewall.
    #[arg(hide_short_help = true, long, conflicts_with = "tls_cert", help_heading = TCP)]
    insecure: bool,
}

impl ListenerArgs {
    /// The value of `--timeout`, without any default.
    pub(in crate::cli) const fn timeout(&self) -> Option<Duration> {
        self.hit.timeout
    }

    /// The options of a listener without a command. These flags override the pool's `keys`, which override the
    /// defaults.
    pub(in crate::cli) fn options(
        self,
        place: PlaceInCluster,
        pool: Option<String>,
        keys: Listen,
        timing: Timing,
        layout: &Layout,
    ) -> Result<ListenOptions, String> {
        let address = keys.address.ok_or_else(|| match &pool {
            Some(pool) => format!(
                "cannot choose a socket: name its path or HOST:PORT, or add it to the layout, as listen under the pool {pool}"
            ),
            None => "cannot choose a socket: name its path, such as app.sock, or HOST:PORT".to_owned(),
        })?;
        let tls = match [self.tls_cert, self.tls_key, self.tls_clients] {
            [Some(certificate), Some(key), Some(clients)] => Some([certificate, key, clients]),
            _ => None,
        };
        let is_tcp = matches!(address, ServerAddress::Tcp(_));
        let has_flags_of_tcp = tls.is_some() || self.insecure;
        if !is_tcp && has_flags_of_tcp {
            return Err(format!(
                "{address} is the path of a Unix socket, which needs no TLS; for TCP, write HOST:PORT"
            ));
        }
        if is_tcp && (self.mode.is_some() || self.group.is_some()) {
            return Err(format!(
                "--mode and --group are for Unix sockets, and {address} is a TCP port"
            ));
        }
        // The command line may name a different kind of address than the layout.
        let (tls, insecure) = if is_tcp && !has_flags_of_tcp {
            (keys.tls, keys.insecure)
        } else {
            (tls, self.insecure)
        };
        let framing = keys.framing.unwrap_or_default();
        if self.server_speaks_first && framing != SocketFraming::Raw {
            return Err("--server-speaks-first needs --framing raw".to_owned());
        }
        let mode = self.mode.or(keys.mode).unwrap_or(Listen::MODE);
        if !is_tcp && let Some(doubt) = Mode::doubt(mode) {
            crate::term::note(&format_args!("warning: {doubt}"));
        }
        let others = other_hosts(&place, layout);
        let mut hit = self.hit;
        hit.wait = hit.wait.or(keys.wait);
        hit.timeout = hit.timeout.or(keys.timeout);
        hit.ttl = hit.ttl.or(keys.ttl);
        Ok(ListenOptions {
            scope: if is_outside(&place, layout) {
                Scope::Outside
            } else {
                Scope::Host
            },
            following: match (self.no_follow_layout, self.follow_layout) {
                (true, _) => Following::Nothing,
                (_, true) => Following::LayoutAndKey,
                _ => Following::Layout,
            },
            grace: GRACE,
            clients_max: usize::MAX,
            timing,
            hit: Config {
                server_speaks_first: self.server_speaks_first
                    || (keys.server_speaks_first && framing == SocketFraming::Raw),
                ..hit.config(pool.as_deref(), &place, timing, &others, layout)
            },
            others,
            guests: place.layout.is_some().then(|| layout.guests().collect()),
            listed_keys: layout.principals(),
            place,
            address,
            tls: tls.map(|[certificate, key, clients]| TlsFiles {
                certificate,
                key,
                clients,
            }),
            insecure,
            command: Vec::new(),
            mode,
            group: if is_tcp { None } else { self.group.or(keys.group) },
            framing,
            pool,
            idle: self.idle.or(keys.idle),
            limit: self.limit.or(keys.limit),
            max_waiting: self.max_waiting.or(keys.max_waiting),
            own_slots: 0,
        })
    }

    /// The layout keys of this pool's listener. An address on the command line replaces the layout's.
    pub(in crate::cli) fn keys(
        address: Option<ServerAddress>,
        pool: Option<&str>,
        place: &PlaceInCluster,
        layout: &Layout,
    ) -> Listen {
        if let Some(ServerAddress::Path(path)) = &address
            && let Some(port) = path.to_str().and_then(|path| path.parse::<u16>().ok())
        {
            crate::term::note(&format_args!(
                "warning: {port} is the path of a Unix socket here; for TCP, write 127.0.0.1:{port}, and for a file, ./{port}"
            ));
        }
        let keys = pool.and_then(|pool| layout.pools.get(pool)?.listen.clone());
        let keys = keys.unwrap_or_default().below(place.layout_directory());
        Listen {
            address: address.or(keys.address).map(bound_address),
            ..keys
        }
    }
}

/// Makes a socket path absolute where possible, because systemd identifies its sockets that way. In a deeply nested
/// directory, only the relative path is short enough.
fn bound_address(address: ServerAddress) -> ServerAddress {
    let ServerAddress::Path(path) = address else {
        return address;
    };
    let absolute = original_dir().and_then(|dir| std::path::absolute(dir.join(&path)).ok());
    let absolute = absolute.filter(|path| path.as_os_str().len() <= limits::SOCKET_PATH_BYTES_MAX);
    let relative = || Some(path.strip_prefix(original_dir()?).ok()?.to_owned());
    ServerAddress::Path(absolute.or_else(relative).unwrap_or(path))
}
