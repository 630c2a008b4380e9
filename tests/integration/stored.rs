//! The files of format 1 in `tests/stored/` still open, and the logs that zhit only writes keep their fields.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Map, Value};
use support::host::{Host, NEVER, eventually};

/// The handler that produced `recording.zhit` and `access.log`.
const SHOUTS: &str =
    r#"body=$(cat); case $body in fail) echo oops >&2; exit 3;; *) printf %s "$body" | tr a-z A-Z;; esac"#;

fn stored(name: &str) -> String {
    format!("{}/tests/stored/{name}", env!("CARGO_MANIFEST_DIR"))
}

#[test]
fn each_cluster_of_a_layout_opens_whole() {
    let host = Host::new();
    for (file, cluster, hosts_guests_pools) in [
        ("layout.yaml", "desk", [0, 0, 6]),
        ("layout.yaml", "shop", [2, 1, 1]),
        ("layout.yaml", "farm", [3, 0, 1]),
        ("layout.yaml", "attic", [0, 0, 1]),
        ("layout-0.18.0.yaml", "desk", [0, 0, 8]),
        ("layout-0.18.0.yaml", "demo", [3, 0, 1]),
        ("layout-0.18.0.yaml", "shop", [2, 2, 1]),
        ("layout-0.18.0.yaml", "farm", [3, 0, 1]),
        ("layout-0.18.0.yaml", "attic", [0, 0, 1]),
    ] {
        let check = host.zhit(&["--cluster", cluster, "check", "--json", &stored(file)]);
        // This machine lacks the hosts' secret keys.
        let check = check.arg("--no-strict");
        let checked: Value = serde_json::from_str(&check.run().code(0).text()).expect("JSON");
        let counts = ["hosts", "guests", "pools"].map(|key| checked[key].as_u64().expect(key));
        assert_eq!(counts, hosts_guests_pools, "{cluster} in {file}");
    }
}

#[test]
fn a_pool_of_that_layout_serves() {
    let mut host = Host::new();
    let layout = stored("layout.yaml");
    let place = ["--layout", &layout, "--cluster", "desk"];
    let worker = host.zhit(&[&place[..], &["worker", "--pool", "render"]].concat());
    host.add_worker(worker.start());
    let client = host.zhit(&[&place[..], &["client", "--wait", NEVER]].concat());
    client.stdin("10\n9\n").run().code(0).wrote("9\n10\n");
    host.stop();
}

#[test]
fn a_key_has_the_same_public_key() {
    let host = Host::new();
    for (file, public) in [
        (
            "key",
            "zhit1pz80eecfn8xv6z5nlhy6eyeegrazmpvwd0dt3zzl9hjws5j9rvjqfmrcna\n",
        ),
        (
            "key-0.18.0",
            "zhit1q3lh5my926p57mjanwfr4uyf8zwsc4haf5whrfq7qayvdsnlf52qwmsw7x\n",
        ),
    ] {
        let key = host.room().join(file);
        // Git does not store that only the owner may read it.
        fs::copy(stored(file), &key).expect("a copy");
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).expect("a mode");
        let shown = host.zhit(&["keygen", "-y", "--key"]).arg(&key).run().code(0);
        shown.wrote(public);
    }
}

#[test]
fn a_recording_replays_with_all_its_requests_and_replies() {
    let host = Host::new();
    let replay = |handler| {
        let recording = stored("recording.zhit");
        host.client(&["--local", "--handler", handler, "--replay", &recording])
            .run()
    };
    replay(SHOUTS).code(0).wrote("ONE\nZWEI ÄPFEL\n");
    replay("cat").code(1).wrote("one\nzwei Äpfel\nfail\n");
}

#[test]
fn a_job_log_has_the_same_columns() {
    let host = Host::serving(1, &["--on-broadcast", "cat; exit 3"]);
    let log = host.room().join("job.log");
    host.zhit(&["broadcast", "clear cache", "--joblog"])
        .arg(&log)
        .run()
        .code(1);
    // Only the digits of the two times may differ.
    let shape = |text: String| {
        let (heading, row) = text.split_once('\n').expect("two lines");
        let mut cells: Vec<String> = row.split('\t').map(str::to_owned).collect();
        for time in &mut cells[2..4] {
            let (seconds, fraction) = time.split_once('.').expect("a fraction");
            *time = format!("{} {}", seconds.parse::<u64>().is_ok(), fraction.len());
        }
        (heading.to_owned(), cells)
    };
    let [written, expected] = [log, stored("job.log").into()].map(|path| fs::read_to_string(path).expect("a log"));
    assert_eq!(shape(written), shape(expected));
    host.stop();
}

#[test]
fn an_access_log_has_the_same_keys() {
    const VARYING: [&str; 6] = ["time", "hit", "user", "pid", "wait_ms", "work_ms"];
    let mut host = Host::new();
    let log = host.room().join("access.log");
    host.start_worker(&["--access-log", &log.to_string_lossy(), "--", "sh", "-c", SHOUTS]);
    let client = host.patient_client(&["--label", "night", "one", "zwei Äpfel", "fail"]);
    client.run().code(1);
    let expected = fs::read_to_string(stored("access.log")).expect("a log");
    let written = eventually("all lines", || {
        let text = fs::read_to_string(&log).ok()?;
        (text.matches('\n').count() == expected.lines().count()).then_some(text)
    });
    for (written, expected) in written.lines().zip(expected.lines()) {
        let [written, expected] =
            [written, expected].map(|line| serde_json::from_str::<Map<_, _>>(line).expect("JSON"));
        for (key, value) in &expected {
            let found = written.get(key).expect(key);
            if VARYING.contains(&key.as_str()) {
                assert_eq!(std::mem::discriminant(found), std::mem::discriminant(value), "{key}");
            } else {
                assert_eq!(found, value, "{key}");
            }
        }
    }
    host.stop();
}
