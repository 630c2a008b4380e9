//! The kernel's version, to explain failures on old systems.

use rustix::system::uname;

/// The oldest Linux on which zhit works. Later system calls are optional: `tests/system/kernels.rs` runs zhit
/// without them.
const OLDEST: (u32, u32) = (4, 18);

/// A note to add to an error message if this kernel is too old.
pub fn too_old() -> Option<String> {
    explain(&uname().release().to_string_lossy())
}

fn explain(release: &str) -> Option<String> {
    let mut numbers = release.split(|char: char| !char.is_ascii_digit()).map(str::parse);
    let version = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    let (major, minor) = OLDEST;
    (version < OLDEST).then(|| format!("this system has Linux {release}; zhit needs Linux {major}.{minor} or later"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_kernels_are_named() {
        let old = "this system has Linux 3.10.0-1160.el7; zhit needs Linux 4.18 or later";
        assert_eq!(explain("3.10.0-1160.el7").as_deref(), Some(old));
        assert!(explain("4.17").is_some());
        for release in ["4.18.0-553.el8_10", "5.4.0", "6.18.44", "next", ""] {
            assert_eq!(explain(release), None, "{release}");
        }
    }
}
