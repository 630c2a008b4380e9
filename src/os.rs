//! The operating system: processes, signals, the clock, and the user's configuration. It knows nothing of the runtime
//! directory.
//!
//! All unsafe code of this crate is in `confinement`, `libyaml`, `mapped`, `memory`, `snapshot`, `spawn`, `tcp`,
//! `vfork` and `exec`. Each block says why it is sound.

mod about;
mod access;
mod archive;
mod cgroup;
pub mod clock;
pub mod command;
pub mod confinement;
mod debugger;
mod descriptors;
mod dump;
mod exec;
pub mod family;
pub mod fault;
pub mod flood;
mod group;
pub mod heritage;
pub mod kernel;
#[expect(unsafe_code, reason = "serde_yaml does not expose its scanner and parser")]
pub(crate) mod libyaml;
#[expect(unsafe_code, reason = "mapping a file and reading it as numbers needs unsafe code")]
pub(crate) mod mapped;
pub mod memory;
pub mod notify;
pub mod peers;
mod pipe;
mod process;
mod random;
mod role_thread;
pub mod signals;
mod snapshot;
pub mod spawn;
mod status;
#[expect(unsafe_code, reason = "no safe wrapper reads TCP_INFO")]
pub mod tcp;
mod tree;
mod user_files;
mod vfork;
mod waker;
pub mod watched;
mod watched_thread;

pub use about::{is_dumping_core, number_in_its_container, program_name, resident_bytes, user_name, user_of};
pub use access::check_access;
pub use archive::{Archive, ArchiveLimits, Inventory};
pub use cgroup::{kills_for_memory, kills_leftovers};
pub use debugger::{Debugged, first_uncaught, signal_other_threads, thread_named, thread_writing_to};
pub(crate) use descriptors::original_limit;
pub use descriptors::{descriptors_max, raise_descriptor_limit};
pub use dump::Dump;
pub use group::give_to_group;
pub use mapped::MappedWords;
pub use pipe::PipeWidener;
pub(crate) use process::life_of;
pub use process::{
    Container, KnownProcess, Life, Signalled, Stat, WatchedProcess, has_ended, is_here, is_running, moment_of,
    signal_process, start_ticks, this_process, watch_child,
};
pub use random::{fresh_key, random_key};
pub use role_thread::RoleThread;
pub use snapshot::Snapshot;
pub use tree::{empty_tree, remove_tree};
pub use user_files::{
    closed_directory, config_places, locate, original_dir, path_in, path_of, read_limited, search_path, start_dir,
    typed_path,
};
pub use waker::{NoEventfd, Waker};
pub use watched_thread::WatchedThread;
