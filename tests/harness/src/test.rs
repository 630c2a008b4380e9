//! One test, and when it runs.

use crate::tier::{RELEASE, Tier, WIDE};

/// Follows the tier in the name of a test that runs alone. `.config/nextest.toml` knows it, too.
const ALONE: &str = "alone::";

/// A test.
pub struct Test {
    path: String,
    pub(crate) run: Box<dyn FnOnce() -> Result<(), String>>,
    pub(crate) is_alone: bool,
    pub(crate) tier: Tier,
}

impl Test {
    /// A test that fails if `run` panics. If `run` returns an error, the test counts as ignored for this reason.
    ///
    /// # Panics
    /// If the filter for a tier would select the test by its name alone.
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

    /// A test that has the path of its function as its name, without the name of the program.
    #[doc(hidden)]
    pub fn of_function(path: &str, run: fn()) -> Self {
        let (_program, name) = path.split_once("::").unwrap_or_default();
        Self::new(name, move || {
            run();
            Ok(())
        })
    }

    /// Lets no other test run at the same time, because this one loads all cores or needs one.
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.is_alone = true;
        self
    }

    /// Lets every `cargo test` run the test. It must be quick, download nothing, and pass on a busy machine.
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
