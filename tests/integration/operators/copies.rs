//! A cluster in which each machine has its own copy of the layout, so that a copy can be missed.

use std::fs;
use std::path::PathBuf;

use support::host::{Ended, Host};

/// A host or a guest.
pub(super) struct Machine {
    pub(super) host: Host,
    /// Its public key.
    pub(super) key: String,
    pub(super) layout: PathBuf,
}

impl Machine {
    pub(super) fn new(name: &str) -> Self {
        // The harness removes this directory along with the test's room.
        let layout = tempfile::tempdir().unwrap().keep().join("layout.yaml");
        let host = Host::of_cluster(name, &layout, None);
        let key = host.zhit(&["keygen"]).run().code(0).text().trim_end().to_owned();
        Self { host, key, layout }
    }

    /// Replaces its layout atomically.
    pub(super) fn receive(&self, text: &str) {
        let next = self.layout.with_extension("new");
        fs::write(&next, text).unwrap();
        fs::rename(next, &self.layout).unwrap();
    }

    /// Runs a shell command in its room.
    pub(super) fn sh(&self, script: &str) -> Ended {
        self.host
            .run_program("sh", &["-c", &format!("cd \"$ROOM\" && {script}")])
            .run()
    }

    pub(super) fn key_file(&self) -> PathBuf {
        self.host.runtime_base().with_file_name("zhit").join("key")
    }

    /// Its line under `hosts`.
    pub(super) fn entry(&self, name: &str, address: &str) -> String {
        format!(
            "  {name}: {{address: \"{address}\", key: {}, direct_ports: 7430-7449}}\n",
            self.key
        )
    }
}

/// The beginning of a layout, up to its first host. The timing is quick, but tolerates a busy machine.
pub(super) const HEAD: &str = "cluster: default\ntiming: {interval: 100ms, liveness: 40}\nhosts:\n";
