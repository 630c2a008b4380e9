//! The kernel's settings are global, so these tests pass their own, and write the core files themselves.

use tempfile::TempDir;

use super::*;

/// A worker on a system with the given `core_pattern`, `core_uses_pid` and soft limit.
struct Bench {
    system: System,
    files: CoreFiles,
    dir: TempDir,
}

impl Bench {
    fn new(pattern: &str, uses_pid: bool, current: Option<u64>) -> Self {
        let system = System {
            naming: Ok(Naming::of(pattern, uses_pid)),
            limit: Rlimit { current, maximum: None },
        };
        Self {
            system,
            files: CoreFiles::new(WorkerId(1)),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn debian_13() -> Self {
        Self::new("core", true, Some(0))
    }

    fn start(&self) -> Allowance {
        self.files.allow_on(&self.system, self.dir.path())
    }

    /// Writes a core file that ends with its own name.
    fn dump(&self, name: &str) {
        let head = [&b"\x7fELF"[..], &[0; 12], &4_u16.to_ne_bytes()].concat();
        fs::write(self.dir.path().join(name), [&head, name.as_bytes()].concat()).unwrap();
    }

    fn collect(&self, pid: u32, allowance: &Allowance, has_core_file: bool) -> Result<CoreFile, String> {
        let crashed = Crashed {
            pid,
            dir: self.dir.path(),
            allowance,
            has_core_file,
        };
        self.files.collect_on(&self.system, &crashed)
    }

    fn crash(&self, pid: u32, name: &str) -> Result<CoreFile, String> {
        let allowance = self.start();
        self.dump(name);
        self.collect(pid, &allowance, true)
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir.path()).unwrap();
        let mut names: Vec<_> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    fn has_kept(&self, name: &str) -> bool {
        fs::read(self.dir.path().join("core.w1"))
            .unwrap()
            .ends_with(name.as_bytes())
    }
}

#[test]
fn a_worker_keeps_one_core_file_and_leaves_those_of_other_processes() {
    let bench = Bench::debian_13();
    assert_eq!(bench.start().limit.current, Some(CORE_BYTES_MAX));
    for name in ["core", "core.1", "core.123"] {
        bench.dump(name);
    }
    for pid in 10..20 {
        let file = bench.crash(pid, &format!("core.{pid}")).unwrap();
        assert!(file.path.ends_with("core.w1") && !file.is_permanent, "{file:?}");
    }
    assert_eq!(bench.names(), ["core", "core.1", "core.123", "core.w1"]);
    assert!(bench.has_kept("core.19"));
}

/// Otherwise the first report would contain the stacks of the second crash.
#[test]
fn a_core_file_is_not_replaced_while_it_is_read() {
    for (uses_pid, [first, second], left) in [
        (true, ["core.1", "core.2"], &["core.w1"][..]),
        (false, ["core", "core"], &["core", "core.w1"]),
    ] {
        let bench = Bench::new("core", uses_pid, Some(0));
        let reading = bench.crash(1, first).unwrap();
        fs::write(&reading.path, "").unwrap();
        assert!(bench.crash(2, second).unwrap_err().contains("still reading"));
        assert_eq!(bench.names(), left);
        assert_eq!(fs::read(&reading.path).unwrap(), b"");
        drop(reading);
        bench.crash(2, second).unwrap();
        assert!(bench.has_kept(second));
    }
}

/// Pids repeat, above all in containers.
#[test]
fn the_file_of_an_earlier_process_with_the_same_pid_stays() {
    let bench = Bench::debian_13();
    bench.dump("core.7");
    let file = fs::File::open(bench.dir.path().join("core.7")).unwrap();
    file.set_modified(clock::system_time() - 2 * AGE_MAX).unwrap();
    for has_core_file in [true, false] {
        let why = bench.collect(7, &bench.start(), has_core_file).unwrap_err();
        assert!(why.contains("left no core file"), "{why}");
    }
    assert_eq!(bench.names(), ["core.7"]);
}

#[test]
fn an_unfinished_core_file_is_deleted() {
    let bench = Bench::debian_13();
    let allowance = bench.start();
    bench.dump("core.7");
    assert!(
        bench
            .collect(7, &allowance, false)
            .unwrap_err()
            .contains("could not finish")
    );
    assert!(bench.names().is_empty());
}

#[test]
fn five_core_files_of_other_processes_disable_those_of_new_servers() {
    let bench = Bench::debian_13();
    for name in ["core.1", "core.2", "core.3", "core.4", "core.w1"] {
        bench.dump(name);
    }
    fs::write(bench.dir.path().join("core.5"), "a manual page").unwrap();
    assert_eq!(bench.start().limit.current, Some(CORE_BYTES_MAX));
    bench.dump("core.6");
    let allowance = bench.start();
    assert_eq!(allowance.limit.current, Some(0));
    // This server's start script changes into the directory.
    let elsewhere = tempfile::tempdir().unwrap();
    bench.files.on_end(bench.dir.path());
    assert_eq!(
        bench.files.allow_on(&bench.system, elsewhere.path()).limit.current,
        Some(0)
    );
    fs::remove_file(bench.dir.path().join("core.1")).unwrap();
    assert!(
        bench
            .collect(7, &allowance, false)
            .unwrap_err()
            .contains("holds 5 or more core files")
    );
    assert_eq!(bench.start().limit.current, Some(CORE_BYTES_MAX));
}

#[test]
fn with_a_limit_from_outside_every_file_stays() {
    let bench = Bench::new("core", true, None);
    let reading = bench.crash(1, "core.1").unwrap();
    assert!(reading.is_permanent);
    bench.crash(2, "core.2").unwrap_err();
    assert_eq!(bench.names(), ["core.1", "core.2"]);
    for pid in 3..9 {
        bench.dump(&format!("core.{pid}"));
    }
    assert_eq!(bench.start().limit.current, None);
    let overwritten = Bench::new("core", false, None).crash(1, "core").unwrap();
    assert!(overwritten.path.ends_with("core") && !overwritten.is_permanent);
}

#[test]
fn unpredictable_names_disable_core_files() {
    let bench = Bench::new("core.%e.%t", false, Some(0));
    let allowance = bench.start();
    assert_eq!(allowance.limit.current, Some(0));
    assert!(
        bench
            .collect(7, &allowance, false)
            .unwrap_err()
            .contains("unpredictable")
    );
}

#[test]
fn a_program_that_keeps_core_files_is_named() {
    let why = |pattern| Bench::new(pattern, true, Some(0)).crash(12, "unused").unwrap_err();
    let systemd = why("|/usr/lib/systemd/systemd-coredump %P %u");
    assert!(systemd.ends_with("run: coredumpctl debug 12"), "{systemd}");
    let other = why("|/usr/share/apport/apport -p%p");
    assert!(other.starts_with("/usr/share/apport/apport received"), "{other}");
}
