//! `--json`, for every command that has `--format`.

use clap::Args;

#[derive(Debug, Args)]
pub(in crate::cli) struct JsonArgs {
    /// Short for --format json
    #[arg(long, conflicts_with = "format")]
    json: bool,
}

impl JsonArgs {
    /// Returns `json` if `--json` was given, and `format` otherwise.
    pub(in crate::cli) fn choose<T>(&self, json: T, format: T) -> T {
        if self.json { json } else { format }
    }
}
