//! The tiers, which say when a test runs.

/// When a test runs. The text names a group of tests, and says why they are not in an earlier tier.
#[derive(PartialEq, Eq)]
pub(crate) enum Tier {
    /// In every `cargo test`.
    Default,
    /// In CI, for every change.
    Wide(String),
    /// Before a release.
    Release(String),
}

/// The names of tests start with these, so that filters can select a tier. `.config/nextest.toml` knows them, too.
pub(crate) const WIDE: &str = "wide::";
pub(crate) const RELEASE: &str = "release::";

impl Tier {
    pub(crate) fn prefix(&self) -> &'static str {
        match self {
            Self::Default => "",
            Self::Wide(_) => WIDE,
            Self::Release(_) => RELEASE,
        }
    }

    pub(crate) fn group(&self) -> &str {
        match self {
            Self::Default => "",
            Self::Wide(group) | Self::Release(group) => group,
        }
    }
}
