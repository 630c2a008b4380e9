//! The kernel's settings are global, so these tests pass their own, and write the core files themselves.

use tempfile::TempDir;

use super::*;

/// What every server's pid is in its own PID namespace.
const INNER_PID: u32 = 99;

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
            files: CoreFiles::default(),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn debian_13() -> Self {
        Self::new("core", true, Some(0))
    }

    fn start(&self) -> Allowance {
        Allowance::on(&self.system, self.dir.path(), false)
    }

    /// Writes a core file that ends with its own name.
    fn dump(&self, name: &str) {
        self.dump_of(0, name);
    }

    /// Like `dump`, with the two notes that show a process's pid.
    fn dump_of(&self, pid: u32, name: &str) {
        let mut file = [&b"\x7fELF\x02"[..], &[0; 11], &4_u16.to_ne_bytes(), &[0; 14]].concat();
        file.extend([40_u64, 0, 56].map(u64::to_ne_bytes).concat());
        let status = [5, 8, 1, 0, 0, 0, 0];
        let process = [5, 28, 3, 0, 0, 0, 0, 0, 0, 0, 0, pid];
        file.extend(status.into_iter().chain(process).flat_map(u32::to_ne_bytes));
        fs::write(self.dir.path().join(name), [&file, name.as_bytes()].concat()).unwrap();
    }

    /// A server with the limit with which it started.
    fn dying<'a>(&'a self, pid: u32, allowance: &'a mut Allowance) -> Dying<'a> {
        let dump = Some(Dump {
            limit: allowance.limit.current.unwrap_or(u64::MAX),
            hard_limit: u64::MAX,
            is_forbidden: false,
        });
        Dying {
            pid,
            dir: self.dir.path(),
            allowance,
            dump,
            is_forbidden: false,
            has_debugger: || true,
        }
    }

    /// Starts a server and holds it. Returns whether its core file is expected, and what was decided about it.
    fn hold(&self, pid: u32) -> (bool, Allowance) {
        let mut allowance = self.start();
        let is_expected = (self.files).expect_on(&self.system, &mut self.dying(pid, &mut allowance), |_| true);
        (is_expected, allowance)
    }

    fn expects(&self, pid: u32) -> bool {
        self.hold(pid).0
    }

    fn collect(&self, pid: u32, allowance: &Allowance, has_core_file: bool) -> Result<CoreFile, String> {
        let crashed = Crashed {
            pid,
            inner_pid: INNER_PID,
            was_allowed: allowance.is_enabled_by_zhit || allowance.limit.current != Some(0),
            dir: self.dir.path(),
            allowance,
            has_core_file,
        };
        self.files.collect_on(&self.system, &crashed)
    }

    fn crash(&self, pid: u32, name: &str) -> Result<CoreFile, String> {
        let (_, allowance) = self.hold(pid);
        self.dump_of(pid, name);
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
}

#[test]
fn the_limit_is_raised_from_the_start_only_if_every_file_has_an_owner() {
    for (pattern, is_sandboxed, limit) in [
        ("core", false, 0),
        ("core", true, CORE_BYTES_MAX),
        ("|/usr/share/apport/apport", false, CORE_BYTES_MAX),
        ("core.%e", true, 0),
    ] {
        let bench = Bench::new(pattern, false, Some(0));
        let allowance = Allowance::on(&bench.system, bench.dir.path(), is_sandboxed);
        assert_eq!(allowance.limit.current, Some(limit), "{pattern} {is_sandboxed}");
    }
}

#[test]
fn a_dying_server_gets_a_limit_only_if_a_debugger_can_read_its_file() {
    for (has_debugger, expected) in [((|| true) as fn() -> bool, Some(CORE_BYTES_MAX)), (|| false, None)] {
        let (bench, mut raised) = (Bench::debian_13(), None);
        let mut allowance = bench.start();
        let mut dying = Dying {
            has_debugger,
            ..bench.dying(7, &mut allowance)
        };
        bench.files.expect_on(&bench.system, &mut dying, |limit| {
            raised = limit.current;
            true
        });
        assert_eq!(raised, expected);
    }
}

#[test]
fn a_file_that_zhit_enabled_is_open_and_removed_but_those_of_other_processes_stay() {
    let bench = Bench::debian_13();
    for name in ["core", "core.1", "core.123"] {
        bench.dump(name);
    }
    let core = bench.crash(12, "core.12").unwrap();
    assert_eq!((pid_in(&core.file), core.describe(Path::new("shop"))), (Some(12), None));
    assert_eq!(bench.names(), ["core", "core.1", "core.123"]);
}

#[test]
fn zhit_enables_no_file_that_would_replace_an_earlier_one() {
    let bench = Bench::new("core", false, Some(0));
    bench.dump("core");
    let (is_expected, allowance) = bench.hold(7);
    assert!(
        !is_expected
            && bench
                .collect(7, &allowance, false)
                .unwrap_err()
                .contains("has its name")
    );
    assert_eq!(bench.names(), ["core"]);
}

#[test]
fn a_file_stays_if_the_server_has_raised_its_own_limit() {
    let bench = Bench::debian_13();
    let allowance = bench.start();
    bench.dump("core.7");
    assert!(bench.collect(7, &allowance, true).unwrap().kept.is_some());
    assert_eq!(bench.names(), ["core.7"]);
}

/// Pids repeat, above all in containers.
#[test]
fn the_file_of_an_earlier_process_with_the_same_pid_stays() {
    let bench = Bench::debian_13();
    bench.dump("core.7");
    let file = File::open(bench.dir.path().join("core.7")).unwrap();
    file.set_modified(clock::system_time() - 2 * AGE_MAX).unwrap();
    for has_core_file in [true, false] {
        let why = bench.collect(7, &bench.hold(7).1, has_core_file).unwrap_err();
        assert!(why.contains("left no core file"), "{why}");
    }
    assert_eq!(bench.names(), ["core.7"]);
}

#[test]
fn an_unfinished_core_file_is_deleted() {
    for (uses_pid, name) in [(true, "core.7"), (false, "core")] {
        let bench = Bench::new("core", uses_pid, Some(0));
        let (_, allowance) = bench.hold(7);
        bench.dump_of(7, name);
        let why = bench.collect(7, &allowance, false).unwrap_err();
        assert!(why.contains("could not finish"), "{why}");
        assert_eq!(bench.names(), [""; 0]);
    }
}

#[test]
fn with_a_limit_from_outside_every_file_stays() {
    let bench = Bench::new("core", true, None);
    let reading = bench.crash(1, "core.1").unwrap();
    assert_eq!(reading.kept.as_ref().unwrap().1, "you delete it");
    bench.crash(2, "core.2").unwrap_err();
    assert_eq!(bench.names(), ["core.1", "core.2"]);
    for pid in 3..9 {
        bench.dump(&format!("core.{pid}"));
    }
    assert_eq!(bench.start().limit.current, None);
    let overwritten = Bench::new("core", false, None).crash(1, "core").unwrap();
    assert_eq!(overwritten.kept.unwrap().1, "the next crash");
}

#[test]
fn unpredictable_names_disable_core_files() {
    let bench = Bench::new("core.%e.%t", false, Some(0));
    let (is_expected, allowance) = bench.hold(7);
    assert!(!is_expected && !allowance.is_enabled_by_zhit);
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
    for socket in ["@/run/systemd/coredump", "@@/run/systemd/coredump.socket"] {
        assert_eq!(why(socket), systemd);
    }
    let apport = why("|/usr/share/apport/apport -p%p");
    assert!(apport.ends_with("/var/lib/apport/coredump"), "{apport}");
    let other = why("@/run/other.socket");
    assert!(other.starts_with("/run/other.socket received"), "{other}");
}

#[test]
fn a_file_with_a_shared_name_counts_only_if_it_holds_the_pid() {
    for (pattern, name, limit) in [("core", "core", Some(0)), ("core.%e", "core.shop", None)] {
        let bench = Bench::new(pattern, false, limit);
        let (_, allowance) = bench.hold(7);
        bench.dump_of(8, name);
        for has_core_file in [true, false] {
            assert_eq!(bench.collect(7, &allowance, has_core_file).unwrap_err(), REPLACED);
        }
        assert_eq!(bench.names(), [name], "left for its owner");
        bench.collect(8, &allowance, true).unwrap();
        fs::write(bench.dir.path().join(name), "").unwrap();
        assert_eq!(bench.collect(7, &allowance, true).unwrap_err(), UNFINISHED);
        bench.dump_of(INNER_PID, name);
        bench.collect(7, &allowance, true).unwrap();
    }
}

#[test]
fn a_stopped_server_waits_if_its_file_would_replace_one_that_is_needed() {
    let (bench, own) = (Bench::new("core", false, None), std::process::id());
    let waits = |pid| bench.files.would_replace_other_on(&bench.system, pid, &bench.start());
    assert!(bench.expects(own));
    assert!(waits(7) && !waits(own));
    let reading = bench.crash(own, "core").unwrap();
    assert!(waits(7));
    drop(reading);
    assert!(!waits(7));
}

#[test]
fn a_core_file_is_expected_only_if_zhit_can_read_it_at_once() {
    let own = std::process::id();
    assert!(!Bench::new("|/usr/share/apport/apport", false, Some(0)).expects(own));
    let bench = Bench::debian_13();
    assert!(bench.expects(own));
    assert!(!bench.expects(7), "another file is being written");
    let reading = bench.crash(own, &format!("core.{own}")).unwrap();
    assert!(!bench.expects(7), "another file is being read");
    drop(reading);
    assert!(bench.expects(7));
}
