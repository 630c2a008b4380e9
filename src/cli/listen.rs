//! The command line of `zhit listen`.

use std::ffi::OsString;

use clap::Args;
use zhit_core::protocol::{SocketFraming, Timing};

use super::flags::{ListenerArgs, TimingArgs};
use super::{texts, values};
use crate::layout::{AnyFraming, Kind as _, Layout, Name, PlaceInCluster, ServerAddress};
use crate::listener::ListenOptions;

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("listen"), after_long_help = texts::after_long_help("listen"))]
pub(super) struct ListenArgs {
    /// Unix socket to create, or HOST:PORT [default: the layout's for --pool]
    ///
    /// If the path contains a colon but no slash, such as a:1, write ./a:1.
    #[arg(value_name = "PATH", value_parser = values::listen_address())]
    address: Option<ServerAddress>,
    /// The only pool that callers can use [default: they can choose any that isn't private]
    ///
    /// The pool's `listen` key supplies defaults for the other flags. A caller that names no pool uses the default
    /// pool.
    #[arg(long, value_name = "NAME", value_parser = Name::read)]
    pool: Option<String>,
    /// Protocol of the socket [default: zhit]
    #[arg(long, value_name = "HOW", value_parser = values::socket_framing())]
    framing: Option<SocketFraming>,
    #[command(flatten)]
    listener: ListenerArgs,
    #[command(flatten)]
    pub(super) timing: TimingArgs,
    /// Program to run while the socket exists, such as a web server
    ///
    /// When it exits, zhit removes the socket, and exits with its code.
    #[arg(last = true, value_name = "CMD")]
    cmd: Vec<OsString>,
}

pub(super) fn options(
    place: PlaceInCluster,
    args: ListenArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<ListenOptions, String> {
    let mut keys = ListenerArgs::keys(args.address, args.pool.as_deref(), &place, layout);
    keys.framing = args.framing.map(AnyFraming::Socket).or(keys.framing);
    Ok(ListenOptions {
        command: args.cmd,
        ..args.listener.options(place, args.pool, keys, timing, layout)?
    })
}
