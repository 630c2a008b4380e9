//! The command line of `zhit completions`.

use clap::{Args, ValueEnum};

use super::texts;

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("completions"), after_long_help = texts::after_long_help("completions"))]
pub(super) struct CompletionsArgs {
    /// The shell that will read the script
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

impl CompletionsArgs {
    pub(super) const fn script(&self) -> &'static str {
        match self.shell {
            Shell::Bash => include_str!("../../completions/zhit.bash"),
            Shell::Zsh => include_str!("../../completions/_zhit"),
            Shell::Fish => include_str!("../../completions/zhit.fish"),
        }
    }
}
