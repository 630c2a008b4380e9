//! Which thread serves which Hit.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::process::Signal;
use support::host::{Ended, Host, eventually};
use support::site::{Client, Reply, listen};

/// Extracts the thread id and request number from each reply of the `whoami` builtin.
fn threads(ended: &Ended) -> Vec<(u64, u64)> {
    let number = |line: &str, before: &str| {
        let mut words = line.split(' ').skip_while(|word| *word != before);
        words.nth(1).and_then(|word| word.parse().ok())
    };
    let of_line = |line: &str| number(line, "thread").zip(number(line, "request"));
    ended
        .text()
        .lines()
        .map(|line| of_line(line).expect("whoami's line"))
        .collect()
}

/// Rule O3: a Hit that has not begun when its worker exits gets another slot. Under this load, an OPEN is often in
/// flight to the exiting worker.
#[test(wide("long storms"))]
fn callers_do_not_notice_that_workers_are_restarted() {
    const RESTARTS: usize = 10;
    let mut host = Host::new();
    let worker = ["--slots", "2", "--builtin", "echo"];
    for _ in 0..2 {
        host.start_worker(&worker);
    }
    host.wait_for_slots(4);
    let listener = listen(&host, "socket", &["--wait", "30s"]);
    let (path, has_ended) = (host.room().join("socket"), AtomicBool::new(false));
    let callers = || {
        let caller = || Client::connect(&path).ask(b"x");
        let replies = std::iter::repeat_with(caller).take_while(|_| !has_ended.load(Ordering::Relaxed));
        let mut errors = replies.filter(|reply| *reply != Reply::Answer(b"x".to_vec()));
        errors.next()
    };
    thread::scope(|scope| {
        let callers = [(); 4].map(|()| scope.spawn(callers));
        for _ in 0..RESTARTS {
            host.take_first_worker().end_by(Signal::TERM).code(0);
            host.start_worker(&worker);
            host.wait_for("both workers", |pong| {
                let ready = pong
                    .workers
                    .iter()
                    .filter(|worker| worker.slots == 2 && !worker.draining);
                ready.count() == 2
            });
        }
        has_ended.store(true, Ordering::Relaxed);
        for callers in callers {
            assert_eq!(callers.join().expect("the thread does not panic"), None);
        }
    });
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_local_client_needs_no_other_process_and_leaves_no_files() {
    let host = Host::new();
    let hello = host.client(&["--local", "Hello"]).env("TMPDIR", host.room());
    hello.run().code(0).wrote("World\n").quiet();
    let left = std::fs::read_dir(host.room()).expect("the room").count();
    assert_eq!(left, 0, "--local leaves nothing in the temporary directory");
    host.assert_nothing_left();
}

#[test]
fn a_hit_stays_on_one_thread() {
    let host = Host::new();
    let ended = host
        .client(&["--local", "--builtin", "whoami", "a", "b", "c"])
        .run()
        .code(0)
        .quiet();
    let seen = threads(&ended);
    assert_eq!(seen.iter().map(|(_, request)| *request).collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(
        seen.iter().map(|(thread, _)| thread).collect::<BTreeSet<_>>().len(),
        1,
        "{seen:?}"
    );
}

#[test(wide("CPU time"))]
fn ten_hits_at_once_stay_on_their_threads_and_use_all_four() {
    let host = Host::serving(4, &["--builtin", "whoami"]);
    let clients: Vec<_> = (0..10)
        .map(|_| host.client(&["--wait", "30s", "a", "b", "c"]).start())
        .collect();
    let mut all = BTreeSet::new();
    for client in clients {
        let seen = threads(&client.wait().code(0).quiet());
        assert_eq!(seen.iter().map(|(_, request)| *request).collect::<Vec<_>>(), [1, 2, 3]);
        let own: BTreeSet<_> = seen.iter().map(|(thread, _)| *thread).collect();
        assert_eq!(own.len(), 1, "{seen:?}");
        all.extend(own);
    }
    assert_eq!(all.len(), 4, "all four slots are used, each on its own thread: {all:?}");
    host.stop();
}

#[test(wide("CPU time"))]
fn the_slot_that_was_idle_longest_is_next() {
    let host = Host::serving(4, &["--builtin", "whoami"]);
    let order: Vec<_> = (0..8)
        .map(|_| {
            let ended = host.client(&["x"]).run().code(0);
            host.wait_for_slots(4);
            threads(&ended)[0].0
        })
        .collect();
    assert_eq!(order.iter().collect::<BTreeSet<_>>().len(), 4, "{order:?}");
    assert_eq!(order[..4], order[4..], "the four slots take turns");
    host.stop();
}

#[test]
fn each_pool_has_its_own_handler() {
    let mut host = Host::serving(1, &["--pool", "one", "--builtin", "hello"]);
    host.start_worker(&["--pool", "two", "--builtin", "echo"]);
    host.wait_for_slots(2);
    host.client(&["--pool", "one", "x"]).run().code(0).wrote("World\n");
    host.client(&["--pool", "two", "x"]).run().code(0).wrote("x\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn ping_shows_what_each_slot_does() {
    let script =
        "echo progress 3 4 'almost there' >&3; echo $$ > $ROOM/started; until [ -e $ROOM/go ]; do sleep 0.01; done";
    let host = Host::with_script(2, &[], script);
    let client = host.client(&["abc"]).start();
    host.wait_for_file("started");
    let slots_of = |target: &str| {
        let text = host.zhit(&["ping", target, "--format", "json"]).run().code(0).text();
        let lines = text.lines().map(|line| serde_json::from_str(line).expect("JSON"));
        lines
            .filter(|object: &serde_json::Value| object["kind"] == "slot")
            .collect::<Vec<_>>()
    };
    let running = eventually("a slot with its progress", || {
        let both = slots_of("alpha/w1");
        assert_eq!(both.len(), 2, "{both:?}");
        let running: Vec<_> = both.into_iter().filter(|slot| slot["state"] == "runs").collect();
        assert_eq!(running.len(), 1, "{running:?}");
        (!running[0]["done"].is_null()).then_some(running)
    });
    let pid = std::fs::read_to_string(host.room().join("started")).expect("its pid");
    assert_eq!(running[0]["pid"].to_string(), pid.trim());
    assert_eq!(
        (&running[0]["seq"], &running[0]["done"], &running[0]["total"]),
        (&1.into(), &3.into(), &4.into())
    );
    assert_eq!(running[0]["note"], "almost there");
    let name = running[0]["slot"].as_str().expect("its name");
    assert_eq!(slots_of(name)[0]["hit"], running[0]["hit"], "ping of a single slot");

    host.zhit(&["ping", "alpha/w1/3"])
        .run()
        .code(3)
        .says("alpha/w1 has no slot 3: it has 2 slots");
    host.zhit(&["ping", "alpha/w7"])
        .run()
        .code(3)
        .says("no worker w7; there are: w1");
    host.zhit(&["ping", "beta/w1"])
        .run()
        .code(2)
        .says("there is no host beta; known hosts: alpha");
    host.zhit(&["ping", "w1"])
        .run()
        .code(2)
        .says("for a worker, write alpha/w1");
    host.make_file("go");
    client.wait().code(0);
    host.stop();
}

/// Running a program takes several file descriptors per request, so requests on the extra slots would fail.
#[test(wide("CPU time"))]
fn a_worker_offers_only_as_many_slots_as_its_open_file_limit_allows() {
    let mut host = Host::new();
    let worker = "ulimit -n 200; exec \"$0\" worker --slots 60 -- sh -c 'echo >> $ROOM/begun; until [ -e $ROOM/go ]; do sleep 0.01; done; cat'";
    let worker = host.run_program("sh", &["-c", worker, env!("CARGO_BIN_EXE_zhit")]);
    host.add_worker(worker.start());
    let reason = "cannot use 52 slots: the worker may open only 200 files; raise the limit";
    host.worker().wait_for_stderr(reason);
    host.wait_for("a limited worker", |pong| {
        let worker = pong.workers.first();
        worker.is_some_and(|worker| worker.slots == 8 && worker.trouble.contains(reason))
    });
    let clients: Vec<_> = (0..12).map(|_| host.client(&["--wait", "30s", "x"]).start()).collect();
    let begun = host.room().join("begun");
    eventually("eight requests at the same time", || {
        (std::fs::read(&begun).ok()?.len() == 8).then_some(())
    });
    std::fs::write(host.room().join("go"), "").expect("a file");
    for client in clients {
        client.wait().code(0).wrote("x\n");
    }
    host.stop();
}

/// The broker inherits its open file limit from the worker that starts it.
#[test(wide("CPU time"))]
fn clients_can_connect_even_if_the_broker_lacks_descriptors_for_all_slots() {
    let mut host = Host::new();
    let worker = "ulimit -n 256; exec \"$0\" worker --slots 60 --builtin echo";
    for _ in 0..3 {
        let worker = host
            .run_program("sh", &["-c", worker, env!("CARGO_BIN_EXE_zhit")])
            .start();
        host.add_worker(worker);
    }
    host.wait_for("a limited broker", |pong| {
        pong.trouble.contains("may open only 256 files")
    });
    host.client(&["--wait", "30s", "x"]).run().code(0).wrote("x\n");
    host.stop();
}
