//! The socket to which the clients of a listener connect, and who may reach it.

use std::mem;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;

use tracing::warn;

use super::options::ListenOptions;
use crate::layout::{Listen, ServerAddress};
use crate::os::spawn::InheritedSocket;
use crate::runtime::{RuntimePath, with_space};
use crate::sockets::{Listening, own_address};
use crate::term::exit::Failure;

/// The bit of a socket's mode that lets its group connect.
const GROUP_MAY_CONNECT: u32 = 0o020;

/// The bit of a socket's mode that lets all other users connect.
const OTHERS_MAY_CONNECT: u32 = 0o002;

/// Creates the socket of a listener, or uses one that another process has passed to this one.
pub(super) fn open_socket(options: &ListenOptions, mut inherited: Vec<InheritedSocket>) -> Result<Listening, Failure> {
    options.keys().check_protection()?;
    let check_address = |path, port| {
        if Listening::has_moved(&inherited, path, port) {
            let address = &options.address;
            return Err(format!(
                "cannot listen on {address}: the running listener has another address, and SIGHUP keeps its socket; restart the listener"
            ));
        }
        Ok(())
    };
    let address = match &options.address {
        ServerAddress::Path(path) => {
            check_address(Some(path), 0)?;
            // The socket often shares its volume with the runtime directory.
            let runtime = RuntimePath::from_env(&options.place.cluster, &options.place.dir)?;
            let mode = options.settings.mode.unwrap_or(Listen::MODE);
            let group = options.settings.group.as_deref();
            let listen = || Listening::new(path, mode, group, mem::take(&mut inherited));
            let socket = with_space(&runtime, listen)?;
            if let Some(group) = group
                && mode & GROUP_MAY_CONNECT == 0
            {
                warn!("the members of group {group} cannot connect to the socket; add --mode 660");
            }
            // systemd defaults to SocketMode=0666.
            if path
                .metadata()
                .is_ok_and(|file| file.mode() & !mode & OTHERS_MAY_CONNECT != 0)
            {
                return Err(format!(
                    "cannot use the inherited socket {}: it lets every user connect, and --mode does not change it; set \
                     SocketMode=0660 in its unit and restart that, or allow every user with --mode 666",
                    path.display()
                )
                .into());
            }
            return Ok(socket);
        }
        ServerAddress::Tcp(address) => own_address(address)?,
    };
    check_address(None, address.port())?;
    let socket = Listening::on_port(address, inherited)?;
    // An inherited socket's address can differ from the one on the command line.
    let real = socket.port().unwrap_or(address);
    let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
    if is_loopback(address) && !is_loopback(real) {
        return Err(format!(
            "cannot use the inherited socket: it listens on {real}, so other machines could connect; write ListenStream={address} in \
             its unit and restart that, or listen on {real}"
        )
        .into());
    }
    Ok(socket)
}
