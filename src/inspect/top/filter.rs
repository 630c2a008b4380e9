//! The text that the user typed after `/`. Pure.

use super::facts::Facts;

/// A case-insensitive substring search.
pub(super) struct Filter {
    text: String,
    /// Whether the text is the whole name of a pool or host.
    is_name: bool,
}

impl Filter {
    pub(super) fn new(text: &str, facts: &Facts) -> Self {
        let pools = facts.hosts.values().flat_map(|host| host.pools.keys());
        Self {
            text: text.to_lowercase(),
            is_name: facts
                .hosts
                .keys()
                .chain(pools)
                .any(|name| name.eq_ignore_ascii_case(text)),
        }
    }

    pub(super) fn has(&self, text: &str) -> bool {
        text.to_lowercase().contains(&self.text)
    }

    /// Like `has`, but for the name of a pool or host. If a pool called `web` exists, the text `web` does not match
    /// `webhooks`.
    pub(super) fn has_name(&self, name: &str) -> bool {
        if self.is_name {
            name.eq_ignore_ascii_case(&self.text)
        } else {
            self.has(name)
        }
    }
}
