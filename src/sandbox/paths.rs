//! The paths that each sandbox may use, and checks of the paths that the user allows.

use std::ffi::OsStr;
use std::fs;
use std::path::{Component, Path, PathBuf};

/// Programs, libraries, and the files that they read. The list does not cover all of /usr, /opt or /etc, because
/// applications keep secrets there. Omitting a file can silently change a program's behaviour: for example, `convert`
/// runs without its security policy if it cannot read its configuration directory.
const SYSTEM: &str = "
    /bin /sbin /lib* /usr/bin /usr/sbin /usr/lib* /usr/share /usr/local/bin /usr/local/sbin /usr/local/lib* /usr/local/share
    /etc/ld.so.cache /etc/localtime /etc/timezone /etc/locale.alias /etc/passwd /etc/group /etc/nsswitch.conf /etc/os-release
    /etc/mime.types /etc/papersize /etc/fonts /etc/ImageMagick-* /usr/local/etc/ImageMagick-* /etc/ghostscript
    /etc/libreoffice /etc/texmf /var/lib/texmf /etc/magic
    /etc/java /etc/java-* /etc/python3* /etc/gnutls /etc/crypto-policies /etc/ssl/openssl.cnf /etc/pki/tls/openssl.cnf
    /var/cache/fontconfig /var/lib/ghostscript
    /proc /sys/devices/system/cpu /sys/devices/system/node /sys/fs/cgroup /sys/kernel/mm/transparent_hugepage
    /dev/zero /dev/random /dev/urandom";

/// Resolver configuration and CA certificates. systemd-resolved replaces the target of /etc/resolv.conf, and a rule for
/// a file does not cover its replacement, so the whole directory is listed.
const NETWORK_PATHS: &str = "
    /etc/resolv.conf /etc/hosts /etc/host.conf /etc/gai.conf /etc/services /etc/protocols /run/systemd/resolve
    /etc/ssl/certs /etc/ca-certificates /etc/pki/tls/certs /etc/pki/ca-trust";

/// Linux follows at most this many links in a path.
const LINKS_MAX: usize = 40;

/// The paths of this system that a sandbox may read.
pub(super) fn of_system(has_network: bool) -> Vec<PathBuf> {
    let network = if has_network { NETWORK_PATHS } else { "" };
    let patterns = SYSTEM.split_whitespace().chain(network.split_whitespace());
    patterns.flat_map(expand).filter(|path| path.exists()).collect()
}

/// The paths for a pattern, which may end with a star.
fn expand(pattern: &str) -> Vec<PathBuf> {
    let Some((dir, start)) = pattern.strip_suffix('*').and_then(|start| start.rsplit_once('/')) else {
        return vec![pattern.into()];
    };
    let entries = fs::read_dir(format!("{dir}/")).into_iter().flatten().flatten();
    let fits = |entry: &fs::DirEntry| entry.file_name().as_encoded_bytes().starts_with(start.as_bytes());
    entries.filter(fits).map(|entry| entry.path()).collect()
}

/// Resolves the symlinks in an absolute `path`. Returns `None` if it leads through one of the `writable` directories,
/// which must already be resolved: a sandbox could plant a link there and so choose what the next sandbox may use.
pub(super) fn resolve(path: &Path, writable: &[PathBuf]) -> Option<PathBuf> {
    let parts = |path: &Path| -> Vec<PathBuf> { path.iter().rev().map(PathBuf::from).collect() };
    let mut done = PathBuf::new();
    let mut rest = parts(path);
    let mut links = 0;
    while let Some(part) = rest.pop() {
        if part == OsStr::new("..") {
            done.pop();
            continue;
        }
        if !part.has_root() && writable.iter().any(|dir| done.starts_with(dir)) {
            return None;
        }
        match fs::read_link(done.join(&part)) {
            Ok(_) if links == LINKS_MAX => return None,
            Ok(target) => {
                links += 1;
                rest.extend(parts(&target));
            }
            Err(_) => done = done.join(part).components().collect(),
        }
    }
    Some(done)
}

/// A symlink to create in the private directory: its name, and the directory that contains its target under the same
/// name.
pub(super) type Link<'a> = (PathBuf, &'a Path);

/// Keeps only the links that are not below another one, so zhit never writes through its own links.
pub(super) fn outermost(mut links: Vec<Link<'_>>) -> Vec<Link<'_>> {
    links.sort();
    links.dedup_by(|(later, _), (earlier, _)| later.starts_with(earlier));
    links
}

/// Builds the symlinks for the relative paths in `paths`, which are resolved against `dir`.
pub(super) fn links<'a, 'b>(paths: impl Iterator<Item = &'a PathBuf>, dir: &'b Path) -> Vec<Link<'b>> {
    let mut names = Vec::new();
    for path in paths {
        let name: PathBuf = path.components().filter(|part| *part != Component::CurDir).collect();
        if name.as_os_str().is_empty() {
            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            names.extend(entries.map(|entry| PathBuf::from(entry.file_name())));
        } else if name.components().all(|part| matches!(part, Component::Normal(_))) {
            names.push(name);
        }
    }
    names.into_iter().map(|name| (name, dir)).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_path_is_resolved_through_a_directory_that_a_sandbox_can_change() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        for name in ["out", "fonts"] {
            fs::create_dir(top.join(name)).unwrap();
        }
        for (link, target) in [
            ("out/planted", Path::new("/")),
            ("via", Path::new("./out/planted")),
            ("latest", Path::new("./fonts")),
            ("absolute", &top.join("latest")),
            ("loop", Path::new("loop")),
        ] {
            symlink(target, top.join(link)).unwrap();
        }
        for (path, expected) in [
            ("out", Some("out")),
            ("absolute/a", Some("fonts/a")),
            ("out/../latest", Some("fonts")),
            ("out/planted", None),
            ("out/planted/../fonts", None),
            ("via/etc", None),
            ("loop", None),
        ] {
            let found = resolve(&top.join(path), &[top.join("out")]);
            assert_eq!(found, expected.map(|name| top.join(name)), "{path}");
        }
    }

    #[test]
    fn only_the_outermost_relative_paths_become_links() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("main.py"), "").unwrap();
        let paths = [
            "data/fonts",
            "./data/",
            "data.txt",
            "a/b",
            "../up",
            "a/../../up",
            "/abs",
            ".",
        ]
        .map(PathBuf::from);
        let expected = ["a/b", "data", "data.txt", "main.py"].map(|name| (PathBuf::from(name), dir.path()));
        assert_eq!(outermost(links(paths.iter(), dir.path())), expected);
    }
}
