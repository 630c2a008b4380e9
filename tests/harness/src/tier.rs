//! The tiers, which determine when a test runs.

/// When a test runs. The string names the test's group, which explains why it is not in an earlier tier.
#[derive(PartialEq, Eq)]
pub(crate) enum Tier {
    /// In every `cargo test`.
    Default,
    /// In CI, for every change.
    Wide(String),
    /// Before a release.
    Release(String),
}

/// Prefixes of test names, which let a filter select a tier. `.config/nextest.toml` also relies on them.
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
