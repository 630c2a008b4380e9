//! A connection breaks or is delayed, or a worker is stopped, but no process dies. `tests/simulation/hits/hosts.rs`
//! covers combinations of these faults.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use rustix::process::Signal;
use support::cluster::{Cluster, addresses};
use support::host::{Host, NEVER, eventually};

use super::{SHORT_SILENCE, WAITS_FOR_GO};

/// The first bytes of a CLOSE message: magic, version and command.
const CLOSE: &str = "ZH\x02\x37";

/// A connection that the proxy intercepted, with the bytes that it held back.
struct Caught {
    client: TcpStream,
    broker: TcpStream,
    bytes: Vec<u8>,
    /// The thread that forwards the broker's answers. Exits when the broker closes the connection.
    answers: JoinHandle<()>,
}

impl Caught {
    /// Delivers the held-back bytes to the broker, and disconnects the client so that it gets no answer.
    fn deliver(&mut self) {
        // The client may have closed the connection already.
        let _ = self.client.shutdown(Shutdown::Both);
        // This can fail if the machine stalled and the broker dropped the connection.
        let _ = self.broker.write_all(&self.bytes);
    }

    /// Closes the connection and waits for the broker to close its side.
    fn close(self) {
        let _ = self.broker.shutdown(Shutdown::Write);
        self.answers.join().expect("the proxy does not panic");
    }
}

/// A host with one slot, and a machine `web` that reaches it through a proxy.
struct ProxiedHost {
    cluster: Cluster,
    web: Host,
    caught: Receiver<Caught>,
    reopen: Sender<()>,
}

impl ProxiedHost {
    /// The proxy intercepts the first connection on which `web` sends `marker`. Later connections block until
    /// [`reopen`](Self::reopen) is called.
    fn new(script: &str, marker: &'static str) -> Self {
        let mut cluster = Cluster::new(&["alpha"]);
        let text = fs::read_to_string(&cluster.layout).unwrap();
        // Remove the slot's direct port, which would bypass the proxy.
        let text = text.replace(", direct_ports: 7430-7449", "");
        let behind = text.split('"').nth(1).expect("the address of alpha").to_owned();
        let (proxy, layout) = (
            addresses(&["proxy"]).remove(0),
            cluster.layout.with_file_name("web.yaml"),
        );
        fs::write(&cluster.layout, &text).unwrap();
        fs::write(&layout, text.replace(&behind, &proxy)).unwrap();
        cluster.hosts[0].start_worker(&["--slots", "1", "--", "sh", "-c", script]);
        cluster.hosts[0].wait_for_slots(1);

        let listener = TcpListener::bind(proxy).unwrap();
        let ((catch, caught), (reopen, reopened)) = (mpsc::channel(), mpsc::channel());
        let catch = Arc::new(Mutex::new(Some(catch)));
        thread::spawn(move || {
            let mut reopened = Some(reopened);
            for client in listener.incoming().flatten() {
                if let Some(reopened) = reopened.take_if(|_| catch.lock().unwrap().is_none()) {
                    let _ = reopened.recv();
                }
                let (behind, catch) = (behind.clone(), Arc::clone(&catch));
                thread::spawn(move || forward(client, TcpStream::connect(behind)?, marker, &catch));
            }
        });
        Self {
            web: Host::of_cluster("web", &layout, None),
            cluster,
            caught,
            reopen,
        }
    }

    fn alpha(&self) -> &Host {
        &self.cluster.hosts[0]
    }

    fn catch(&self) -> Caught {
        eventually("the marked message", || self.caught.try_recv().ok())
    }

    fn reopen(&self) {
        self.reopen.send(()).expect("the proxy runs");
    }

    /// Opens a Hit on alpha, and returns its id.
    fn occupy_slot(&self) -> String {
        let name = self.alpha().client(&["--open", "--ttl", NEVER]).run().code(0).text();
        name["alpha/".len()..][..16].to_owned()
    }

    fn wait_until_idle(&self) {
        self.alpha().wait_for("an idle slot", |pong| {
            pong.queued == 0 && pong.workers.iter().all(|worker| worker.busy == 0)
        });
    }
}

fn forward(
    mut client: TcpStream,
    mut broker: TcpStream,
    marker: &str,
    catch: &Mutex<Option<Sender<Caught>>>,
) -> io::Result<()> {
    let (mut from, mut to) = (broker.try_clone()?, client.try_clone()?);
    let answers = thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = io::copy(&mut from, &mut io::sink());
        let _ = to.shutdown(Shutdown::Both);
    });
    let mut buffer = [0; 8192];
    while let Ok(count @ 1..) = client.read(&mut buffer) {
        let bytes = buffer[..count].to_vec();
        let is_marked = String::from_utf8_lossy(&bytes).contains(marker);
        if let Some(catch) = catch.lock().unwrap().take_if(|_| is_marked) {
            let _ = catch.send(Caught {
                client,
                broker,
                bytes,
                answers,
            });
            return Ok(());
        }
        broker.write_all(&bytes)?;
    }
    broker.shutdown(Shutdown::Write)
}

/// Rule N1: a client that gives up on a host sends a farewell (WITHDRAW and CLOSE), which may arrive after the client
/// has reconnected.
#[test]
fn a_late_farewell_does_not_end_the_request_of_a_client_that_has_returned() {
    let site = ProxiedHost::new(WAITS_FOR_GO, "invoice");
    let mut client = site
        .web
        .patient_client(&["--lines", "--label", "invoice"])
        .hold_stdin()
        .start();
    let mut first = site.catch();
    // The client gets no answer, so it sends its farewell and closes the connection.
    let _ = first.client.read_to_end(&mut first.bytes);
    site.reopen();
    client.stdin.take().expect("stdin is a pipe").write_all(b"x\n").unwrap();
    site.alpha().wait_for_file("started");
    first.deliver();
    first.close();
    // This ping reaches the slot after the farewell, so its answer proves that the farewell was handled.
    site.alpha()
        .zhit(&["ping", "alpha/w1/1", "--wait", NEVER])
        .run()
        .code(0);
    site.alpha().make_file("go");
    client.wait().code(0).wrote("x\n");
    site.cluster.stop();
}

/// Rule N3: the client is disconnected while its lease begins and ends, but the broker remembers that no request
/// started.
#[test]
fn a_queued_client_that_misses_its_slot_gets_another_one() {
    let site = ProxiedHost::new("cat", "invoice");
    let id = site.occupy_slot();
    let client = site
        .web
        .patient_client(&["--on", "alpha", "--label", "invoice", "x"])
        .start();
    let mut first = site.catch();
    first.deliver();
    site.alpha()
        .wait_for("the client in the queue", |pong| pong.queued == 1);
    first.close();
    site.alpha().client(&["--close", &id, "--wait", NEVER]).run().code(0);
    site.wait_until_idle();
    site.reopen();
    client.wait().code(0).wrote("x\n");
    site.cluster.stop();
}

/// Rule E6: whatever the clocks say, an OPEN to another host cannot run a request, because it carries none.
#[test]
fn an_open_that_arrives_after_its_hit_has_no_request_to_run() {
    let site = ProxiedHost::new("tee -a $ROOM/ran", "invoice");
    let client = site.web.patient_client(&["--label", "invoice", "order-1"]).start();
    let mut first = site.catch();
    first.client.shutdown(Shutdown::Both).unwrap();
    site.reopen();
    client.wait().code(0).wrote("order-1\n");
    assert!(!String::from_utf8_lossy(&first.bytes).contains("order-1"));
    first.deliver();
    first.close();
    site.wait_until_idle();
    assert_eq!(fs::read_to_string(site.alpha().room().join("ran")).unwrap(), "order-1");
    site.cluster.stop();
}

/// Rule H2: `--close` repeats CLOSE until the end of the Hit is confirmed.
#[test]
fn close_ends_the_hit_even_if_its_first_message_is_lost() {
    let site = ProxiedHost::new("cat", CLOSE);
    let name = site.alpha().client(&["--open", "--ttl", NEVER]).run().code(0).text();
    let command = site.web.client(&["--close", name.trim_end(), "--wait", NEVER]).start();
    site.catch().close();
    site.reopen();
    command.wait().code(0);
    site.wait_until_idle();
    site.cluster.stop();
}

/// Rule H2: the Hit still has its slot, so a script must not take it for closed.
#[test(wide("real time"))]
fn close_fails_if_the_end_of_the_hit_is_not_confirmed() {
    let site = ProxiedHost::new("cat", CLOSE);
    let name = site.alpha().client(&["--open", "--ttl", NEVER]).run().code(0).text();
    let close = ["--close", name.trim_end(), "--wait", NEVER];
    let command = site.web.client(&close).start();
    site.catch().close();
    command.wait().code(6).says("cannot confirm that the Hit has ended");
    site.alpha().client(&close).run().code(0);
    site.wait_until_idle();
    site.cluster.stop();
}

/// Rule N5: the broker recognises a repeated `--close` and sends the same answer again.
#[test]
fn close_succeeds_if_its_first_answer_is_lost() {
    let site = ProxiedHost::new("cat", " on web");
    let id = format!("alpha/{}", site.occupy_slot());
    let close = || site.web.client(&["--close", &id, "--wait", NEVER]).start();
    let command = close();
    let mut first = site.catch();
    first.deliver();
    site.wait_until_idle();
    first.close();
    site.reopen();
    command.wait().code(0);
    close().wait().code(6).says("there is no such Hit here");
    site.cluster.stop();
}

/// Rule N6: the broker tells the client that the slot's worker is silent.
#[test(wide("real time"))]
fn a_client_names_the_stopped_worker_of_its_hit_and_waits_until_its_deadline() {
    const CAUSE: &str = "worker alpha/w1 has the Hit, but is suspended or hung";
    let mut host = Host::new();
    host.start_broker(&SHORT_SILENCE);
    host.start_worker(&[&SHORT_SILENCE[..], &["--slots", "2", "--builtin", "echo"]].concat());
    host.wait_for_slots(2);
    let [first, second] = [(); 2].map(|()| host.client(&["--open", "--ttl", NEVER]).run().code(0).text());
    host.worker().signal(Signal::STOP);
    let mut patient = host.client(&["--hit", first.trim_end(), "x"]).start();
    let hasty = host.client(&["--hit", second.trim_end(), "--timeout", "1s", "y"]).run();
    hasty.code(124).says(&format!("the deadline passed: {CAUSE}"));
    patient.wait_for_stderr(CAUSE);
    host.worker().signal(Signal::CONT);
    patient.wait().code(0).wrote("x\n");
    for name in [first, second] {
        host.client(&["--close", &name["alpha/".len()..][..16], "--wait", NEVER])
            .run()
            .code(0);
    }
    host.stop();
}
