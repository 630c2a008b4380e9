//! The command line of `zhit keygen`.

use std::path::PathBuf;

use clap::Args;

use super::roles::KeygenOptions;
use super::texts;
use crate::net::keys::file as keys;

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("keygen"), after_long_help = texts::after_long_help("keygen"))]
pub(super) struct KeygenArgs {
    /// File for the secret key [default: ~/.config/zhit/key]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Print the public half of the key that you already have
    #[arg(short = 'y', conflicts_with = "out")]
    public: bool,
}

/// `key` is the file named by `--key`.
pub(super) fn options(args: KeygenArgs, key: Option<PathBuf>) -> KeygenOptions {
    if args.public {
        KeygenOptions::Show(key)
    } else {
        KeygenOptions::Make(args.out.or(key).unwrap_or_else(keys::default_path))
    }
}
