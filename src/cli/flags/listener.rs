//! The flags of a listener, for `zhit listen` and `zhit serve`.

use std::time::Duration;

use clap::Args;
use zhit_core::protocol::limits::GRACE;
use zhit_core::protocol::{Timing, limits};
use zhit_core::session::Config;

use super::{HasSettings, HitArgs, SettingArgs};
use crate::cli::hosts::{is_outside, other_hosts};
use crate::layout::{Layout, Listen, Mode, PlaceInCluster, Role, ServerAddress};
use crate::listener::{Following, ListenOptions, Scope};
use crate::os::original_dir;

#[derive(Debug, Args)]
pub(in crate::cli) struct ListenerArgs {
    #[command(flatten)]
    hit: HitArgs,
    #[command(flatten)]
    settings: SettingArgs<Self>,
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
}

impl HasSettings for ListenerArgs {
    const ROLE: Role = Role::Listen;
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
        let address = keys.address.clone().ok_or_else(|| match &pool {
            Some(pool) => format!(
                "cannot choose a socket: name its path or HOST:PORT, or add it to the layout, as listen under the pool {pool}"
            ),
            None => "cannot choose a socket: name its path, such as app.sock, or HOST:PORT".to_owned(),
        })?;
        let settings = keys.with_flags(&self.settings.values.listen)?;
        if let Some(doubt) = settings.mode.and_then(Mode::doubt) {
            crate::term::note(&format_args!("warning: {doubt}"));
        }
        let others = other_hosts(&place, layout);
        let mut hit = self.hit;
        hit.wait = hit.wait.or(settings.wait);
        hit.timeout = hit.timeout.or(settings.timeout);
        hit.ttl = hit.ttl.or(settings.ttl);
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
                server_speaks_first: settings.server_speaks_first,
                ..hit.config(pool.as_deref(), &place, timing, &others, layout)
            },
            others,
            guests: place.layout.is_some().then(|| layout.guests().collect()),
            listed_keys: layout.principals(),
            place,
            address,
            command: Vec::new(),
            framing: settings.socket_framing(),
            pool,
            settings,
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
