//! One test, and when it runs.

use crate::tier::{RELEASE, Tier, WIDE};

/// Marks the name of a test that runs alone, right after the tier's prefix. `.config/nextest.toml` relies on this.
const ALONE: &str = "alone::";

/// A test's name, function and scheduling.
pub struct Test {
    path: String,
    pub(crate) run: Box<dyn FnOnce() -> Result<(), String>>,
    pub(crate) is_alone: bool,
    pub(crate) tier: Tier,
}

impl Test {
    /// Creates a test that fails if `run` panics. If `run` returns an error, the test is ignored with that reason.
    ///
    /// # Panics
    /// If the name contains a tier's prefix, which would make that tier's filter select the test.
    pub fn new(name: impl Into<String>, run: impl FnOnce() -> Result<(), String> + 'static) -> Self {
        let path: String = name.into();
        assert!(
            !path.contains(WIDE) && !path.contains(RELEASE),
            "cannot declare the test {path}: its name contains that of a tier; rename it"
        );
        Self {
            path,
            run: Box::new(run),
            is_alone: false,
            tier: Tier::Default,
        }
    }

    /// Creates a test that is named after its function's path, without the crate's name.
    #[doc(hidden)]
    pub fn of_function(path: &str, run: fn()) -> Self {
        let (_program, name) = path.split_once("::").unwrap_or_default();
        Self::new(name, move || {
            run();
            Ok(())
        })
    }

    /// Keeps other tests from running at the same time, because this one loads every core or needs an idle one.
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.is_alone = true;
        self
    }

    /// Moves the test to the default tier, which every `cargo test` runs. The test must be quick, download nothing, and
    /// pass on a busy machine.
    #[must_use]
    pub fn default_tier(mut self) -> Self {
        self.tier = Tier::Default;
        self
    }

    /// Moves the test to the wide tier, because it is slow, needs accurate timing, or depends on other programs.
    #[must_use]
    pub fn wide(mut self, group: &str) -> Self {
        self.tier = Tier::Wide(group.to_owned());
        self
    }

    /// Moves the test to the release tier. Another test must cover its feature in the default or wide tier.
    #[must_use]
    pub fn release(mut self, group: &str) -> Self {
        self.tier = Tier::Release(group.to_owned());
        self
    }

    pub(crate) fn name(&self) -> String {
        let alone = if self.is_alone { ALONE } else { "" };
        format!("{}{alone}{}", self.tier.prefix(), self.path)
    }
}
