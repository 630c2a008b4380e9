//! Runtime directories that belong to another user, including `/run/zhit`, which the machine's services use.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown};

use harness::Test;
use rustix::process::Signal;
use support::host::Host;
use zhit::runtime::{RuntimeDir, RuntimeError, RuntimePath};

use crate::test;

/// A user that owns no files (`nobody`).
const OTHER: u32 = 65_534;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["root"], the_directory_of_a_cluster_is_refused_if_another_user_owns_it),
        test(
            &["root", "setpriv"],
            root_may_run_clients_but_not_workers_in_the_directory_of_another_user,
        ),
        test(
            &["root", "setpriv"],
            group_members_can_use_the_services_without_configuration,
        ),
        test(&["root", "setpriv"], a_listener_says_that_it_may_not_create_its_socket),
    ]
}

fn the_directory_of_a_cluster_is_refused_if_another_user_owns_it() {
    let base = tempfile::tempdir().expect("a directory");
    let place = RuntimePath::new(Some(base.path()), "c", "h").expect("a place");
    RuntimeDir::open(&place).expect("a runtime directory");
    chown(base.path().join("c"), Some(OTHER), None).expect("a new owner");
    let error = RuntimeDir::open(&place).expect_err("it belongs to another user");
    assert_matches!(error, RuntimeError::NotOurs(_, OTHER), "{error}");
}

fn root_may_run_clients_but_not_workers_in_the_directory_of_another_user() {
    let host = Host::new();
    let theirs = host.room().join("theirs");
    fs::create_dir(&theirs).expect("a directory");
    chown(&theirs, Some(OTHER), None).expect("a new owner");
    let worker = host.zhit(&["worker"]).env("ZHIT_RUNTIME_DIR", &theirs).run().code(2);
    worker
        .says(&format!("belongs to uid {OTHER}"))
        .says("set ZHIT_RUNTIME_DIR");

    // The other user may not be able to enter the checkout.
    let program = host.write_program("zhit", "755", fs::read(env!("CARGO_BIN_EXE_zhit")).expect("zhit"));
    let base = host.room().parent().expect("the parent of the room").to_owned();
    fs::set_permissions(base, fs::Permissions::from_mode(0o755)).expect("a mode");
    let ids = [format!("--reuid={OTHER}"), format!("--regid={OTHER}")];
    let program = program.to_str().expect("a path");
    let words = [&*ids[0], &ids[1], "--clear-groups", "--", program, "worker"];
    let mut worker = host
        .run_program("setpriv", &words)
        .env("ZHIT_RUNTIME_DIR", &theirs)
        .start();
    worker.wait_for_stderr("serves pool default");
    for asked in [&["client", "Hello"][..], &["ping"], &["broadcast", "stats"]] {
        host.zhit(asked).env("ZHIT_RUNTIME_DIR", &theirs).run().code(0);
    }
    // The worker could not exit cleanly if root had left files in its directory that it cannot remove.
    worker.end_by(Signal::TERM).code(0);
}

/// The machine's services run in `/run/zhit` as user 12345. The script mounts a private `/run` for them.
fn group_members_can_use_the_services_without_configuration() {
    let script = r#"
        mount -t tmpfs tmpfs /run && mkdir -m 710 /run/zhit && chown 12345:12345 /run/zhit && cp "$0" /run/program &&
            mount -t tmpfs -o mode=1777 tmpfs /tmp || exit 1
        as() { user=$1 groups=$2; shift 2; setpriv --reuid=$user --regid=$user --groups=$groups -- /run/program "$@"; }
        ZHIT_RUNTIME_DIR=/run/zhit setpriv --reuid=12345 --regid=12345 --clear-groups /run/program worker --slots 2 2>/run/log &
        services=$!
        unset ZHIT_RUNTIME_DIR
        member() { as 12346 12345 "$@"; }
        member ping --wait-ready 30s >/dev/null || cat /run/log
        member client a b
        member client --hold -- /run/program client c
        member client --hold -- /run/program ping --hits | grep -c " uid 12346, "
        member ping alpha/w1/2 | grep -c "^alpha/w1/2 .* idle "
        member broadcast stats | grep -c '"slots":2'
        as 12347 12347 client --wait 0s d
        echo "another user: $?"
        chmod 755 /run/zhit
        as 12347 12347 client --wait 0s e
        echo "after chmod: $?"
        as 0 0 client f
        echo "{cluster: default, pools: {a: {handler: [cat], sandbox: true, allow_read: [/run]}}}" | as 0 0 check - 2>&1 |
            grep -o "runtime directory (/run/zhit/"

        # The user has typed a command right after `zhit worker &`. The worker is reading its layout.
        chmod 710 /run/zhit
        echo "cluster: default" >/run/file; mkfifo /run/layout; chmod 644 /run/file /run/layout
        setpriv --reuid=12346 --regid=12346 --groups=12345 /run/program worker --layout /run/layout -- echo mine 2>/run/log & own=$!
        exec 3>/run/layout
        (exec 3>&-; member client --wait 20s g) & client=$!
        mv /run/file /run/layout; echo "cluster: default" >&3; exec 3>&-
        wait $client

        # A killed broker leaves its socket.
        broker_of() { as $1 $1 ping --format json | sed -n 's/.*"broker":{"pid":\([0-9]*\).*/\1/p'; }
        kill -9 $services $(broker_of 0)
        as 12348 12345 ping --wait 500ms 2>&1 | grep -o "no broker is running there"
        kill $own $(broker_of 12346)
        wait
    "#;
    let host = Host::new();
    let ended = host
        .run_program("unshare", &["--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_zhit")])
        .run()
        .code(0);
    let expected = "World\nWorld\nWorld\n1\n1\n1\nanother user: 4\nafter chmod: 4\nWorld\n\
                    runtime directory (/run/zhit/\nmine\nno broker is running there\n";
    assert_eq!(ended.text(), expected, "{}", ended.stderr);
}

fn a_listener_says_that_it_may_not_create_its_socket() {
    let host = Host::new();
    let dir = host.room().join("theirs");
    fs::create_dir(&dir).expect("a directory");
    chown(&dir, Some(OTHER), Some(OTHER)).expect("another owner");
    // Drop the capability that lets root write to any directory.
    let without = ["--bounding-set=-dac_override", "--inh-caps=-dac_override"];
    let words = [&without[..], &[env!("CARGO_BIN_EXE_zhit"), "listen"]].concat();
    let refused = host.run_program("setpriv", &words).arg(dir.join("socket")).run();
    refused
        .code(2)
        .says("may not write to its directory; choose a directory of this user");
    host.stop();
}
