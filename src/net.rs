//! Sends and receives messages, encrypts them between hosts, and finds brokers. Only this module uses libzmq.
//!
//! Only [`Poll::wait`] blocks. A socket belongs to one thread at a time. Addresses are checked before they are passed
//! to libzmq, because the `zmq` crate panics on some system errors.

pub mod broker_client;
mod cluster_check;
mod connection_attempts;
mod context;
pub mod dial;
mod gate;
mod here;
pub mod keys;
pub mod link;
mod loss;
mod monitor;
mod names;
mod others;
mod poll;
mod refusals;
mod remote;
mod search;
mod socket;
mod srv;
pub mod trace;

pub use context::Context;
pub use gate::KeyChecker;
pub use here::{ListenAddresses, is_own, usable};
pub use keys::KeyPair;
pub use names::Unresolved;
pub use others::{HostsFile, Listing, OtherBrokers, listed, listing_error};
pub use poll::{AnySocket, Interest, Key, Poll, Ready};
pub use remote::{Address, Remote};
pub use socket::{
    DROPPED_PER_CALL_MAX, Dealer, Incoming, Received, Router, Sent, endpoint, endpoint_address, endpoint_at,
    endpoint_path,
};
pub use srv::Listed;

pub use zmq_ext::{return_free_memory, share_one_heap};

use std::io;
use std::path::PathBuf;

use zhit_core::protocol::limits::SOCKET_PATH_BYTES_MAX;

use crate::runtime::RuntimeError;

/// Errors of this module.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the error messages describe the variants")]
pub enum NetError {
    #[error("cannot use a socket: {0}{advice}", advice = advice(*.0))]
    Zmq(#[from] zmq::Error),
    #[error("cannot listen on {0}: {1}")]
    Listen(String, io::Error),
    #[error("cannot listen on {}: this file is not a socket; move it away", .0.display())]
    NotASocket(PathBuf),
    #[error(
        "cannot use the socket path {}: it is {} bytes long, but Linux allows only {SOCKET_PATH_BYTES_MAX}; \
         set ZHIT_RUNTIME_DIR to a shorter path", .0.display(), .0.as_os_str().len()
    )]
    PathTooLong(PathBuf),
    #[error("cannot use the socket path {}: it must begin with / and be valid UTF-8", .0.display())]
    BadPath(PathBuf),
    #[error(
        "cannot connect to {0}: it requires a key; run zhit keygen, and add the public key under access in that host's layout"
    )]
    NoKey(Address),
    #[error(
        "cannot listen for other hosts: this process started without the key that the layout gives this host; restart it"
    )]
    KeyNotHere,
    #[error("cannot open a Hit: {0}")]
    OtherCluster(String),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error(transparent)]
    Waker(#[from] crate::os::NoEventfd),
    #[error("cannot start a thread: {0}; raise the limit of processes (ulimit -u)")]
    Thread(io::Error),
}

/// Advice for common errors; otherwise empty.
fn advice(error: zmq::Error) -> &'static str {
    match error {
        zmq::Error::EMFILE => "; raise the limit of open files (ulimit -n)",
        zmq::Error::ENOMEM => "; free some memory",
        _ => "",
    }
}

#[cfg(test)]
pub(crate) mod tests;
