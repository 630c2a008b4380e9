//! The functions of ureq that the build script of `libsodium-sys-stable` names. It calls them only if its source is
//! missing.

use std::io::{self, Read};
use std::time::Duration;

/// Stands for every type of ureq.
pub struct Agent;

/// The settings of a proxy.
pub struct Proxy;

impl Proxy {
    /// Returns no proxy.
    #[must_use]
    pub fn try_from_env() -> Option<Self> {
        None
    }
}

#[allow(missing_docs, clippy::must_use_candidate, clippy::return_self_not_must_use)]
impl Agent {
    pub fn config_builder() -> Self {
        Self
    }

    pub fn timeout_global(self, _limit: Option<Duration>) -> Self {
        self
    }

    pub fn proxy(self, _proxy: Option<Proxy>) -> Self {
        self
    }

    pub fn build(self) -> Self {
        self
    }

    pub fn new_agent(self) -> Self {
        self
    }

    pub fn get(&self, _address: &str) -> Self {
        Self
    }

    pub fn call(self) -> io::Result<Self> {
        Err(io::Error::other("the build of zhit downloads nothing"))
    }

    pub fn body_mut(&mut self) -> &mut Self {
        self
    }

    pub fn as_reader(&mut self) -> impl Read {
        io::empty()
    }
}
