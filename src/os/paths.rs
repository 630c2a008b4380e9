//! Paths that come from the environment.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use zhit_core::text;

/// Places for a configuration file of this name: the user's directory (`$XDG_CONFIG_HOME` or `~/.config`), then the machine's
/// (`$ZHIT_ETC` or `/etc`).
pub fn config_places(name: &str) -> Vec<PathBuf> {
    let config = std::env::var_os("XDG_CONFIG_HOME").filter(|dir| Path::new(dir).is_absolute());
    let config = config.map(PathBuf::from).or_else(|| {
        let home = std::env::var_os("HOME").filter(|home| !home.is_empty())?;
        Some(Path::new(&home).join(".config"))
    });
    let own = config.map(|config| config.join(name));
    let etc = std::env::var_os("ZHIT_ETC").filter(|etc| !etc.is_empty());
    let etc = etc.map_or_else(|| PathBuf::from("/etc"), typed_path);
    own.into_iter().chain([etc.join(name)]).collect()
}

/// The path that the user means. Files with variables for services and containers are not read by a shell. So a path from
/// there can still have its quotes, a carriage return, or `~` for the home directory.
pub fn typed_path(typed: OsString) -> PathBuf {
    let path = PathBuf::from(typed);
    let Some(typed) = path.to_str().filter(|_| path.symlink_metadata().is_err()) else {
        return path;
    };
    let value = text::value(typed);
    match (value.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest),
        _ => value.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_from_a_file_with_variables_is_read_as_in_a_shell() {
        let home = std::env::home_dir().unwrap();
        for (typed, expected) in [
            ("\"/no/such/dir\"\r", PathBuf::from("/no/such/dir")),
            ("~/no-such-dir", home.join("no-such-dir")),
            ("/no/such dir", PathBuf::from("/no/such dir")),
        ] {
            assert_eq!(typed_path(typed.into()), expected);
        }
    }
}
