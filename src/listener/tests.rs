//! Tests a listener against a thread that plays the broker and its slots.

use std::assert_matches;
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use zhit_core::frame;
use zhit_core::protocol::limits::{GRACE, WINDOW_BYTES};
use zhit_core::protocol::message::{AckPoint, Message, Opened};
use zhit_core::protocol::{HitKey, SocketFraming, Timing};
use zhit_core::session::{Config, Session};

use super::caller_phase::CallerPhase;
use super::guest::{Guest, GuestList};
use super::newcomer::{Admission, Newcomer};
use super::shared::Shared;
use super::*;
use crate::layout::{Listen, PlaceInCluster, ServerAddress};
use crate::net::{Interest, OtherBrokers, Poll, Received, Router, Sent};
use crate::os::spawn::InheritedSocket;
use crate::runtime;

/// No test waits longer than this.
const LIMIT: Duration = Duration::from_secs(20);

/// Longer than a test takes, so no heartbeat is due.
const INTERVAL: Duration = Duration::from_secs(80);

fn options(path: PathBuf) -> ListenOptions {
    let interval = INTERVAL;
    ListenOptions {
        clients_max: usize::MAX,
        grace: GRACE,
        scope: Scope::Host,
        place: PlaceInCluster {
            host: "alpha".to_owned(),
            dir: "alpha".to_owned(),
            possible_hosts: std::collections::BTreeMap::new(),
            possible_records: Vec::new(),
            cluster: "c".to_owned(),
            layout: None,
            key: None,
            lacks_key: false,
            is_given: true,
        },
        timing: Timing {
            interval,
            ..Timing::default()
        },
        hit: Config {
            pool: "default".to_owned(),
            ttl: INTERVAL * 3,
            interval,
            ..Config::default()
        },
        address: ServerAddress::Path(path),
        settings: Listen::default(),
        guests: None,
        listed_keys: zhit_core::permissions::Access::new(),
        command: Vec::new(),
        framing: SocketFraming::Zhit,
        pool: None,
        following: Following::Layout,
        own_slots: 0,
        others: OtherBrokers::default(),
    }
}

/// Gives each Hit a slot that accepts no connections, and reports each request. Returns when `woken` fires.
fn serve(mut router: Router, woken: &Waker, requests: &Sender<()>) {
    loop {
        while let Some((Some(peer), Received::Encoded(frames))) = router.recv().unwrap() {
            match Message::decode(&frames.header, frames.body).unwrap() {
                Message::Open(open) => {
                    let opened = Opened {
                        hit: open.hit,
                        attach: open.attach,
                        attempt: open.attempt,
                        host: "alpha".to_owned(),
                        first_seq: 1,
                        ack: AckPoint {
                            seq: 1,
                            offset: 0,
                            limit: WINDOW_BYTES,
                        },
                        ttl_ms: 15_000,
                        ..Opened::default()
                    };
                    assert_eq!(router.send(peer, Message::Opened(opened).encode()).unwrap(), Sent::Done);
                }
                Message::Data(data) if !data.packet.segments.is_empty() => requests.send(()).unwrap(),
                _ => {}
            }
        }
        let mut poll = Poll::new();
        poll.socket(&router, Interest::READ);
        let end = poll.fd(woken, Interest::READ);
        if poll.wait(Some(LIMIT)).unwrap().readable(end) {
            return;
        }
    }
}

/// Counts the turns that one client's request causes while `others` clients have idle Hits. Returns the median, because
/// repeated answers to OPEN can arrive late and cause an extra turn.
fn turns_beside(others: usize) -> usize {
    const REQUESTS: usize = 20;
    let base = tempfile::tempdir().unwrap();
    let place = runtime::RuntimePath::new(Some(&base.path().join("rt")), "c", "alpha").unwrap();
    let (dir, context) = (RuntimeDir::open(&place).unwrap(), Context::new().unwrap());
    let mut router = Router::new(&context).unwrap();
    router.bind(&dir.broker_socket()).unwrap();
    let (end, waker) = (Waker::new().unwrap(), Waker::new().unwrap());
    let (request_arrived, requests): (_, Receiver<()>) = channel();
    let woken = end.clone();
    let slots = thread::spawn(move || serve(router, &woken, &request_arrived));

    let path = base.path().join("socket");
    let options = options(path.clone());
    let socket = open_socket(&options, Vec::new()).unwrap();
    let mut listener = Listener::new(&options, &dir, &context, socket, None).unwrap();
    let connect = || {
        let mut client = UnixStream::connect(&path).unwrap();
        // The first byte of a request. It gets a slot, but sends no complete request.
        client.write_all(&frame::head_of_body(1, true)[..1]).unwrap();
        client
    };
    let mut clients: Vec<UnixStream> = (0..=others).map(|_| connect()).collect();
    let is_proxied = |(_, connection): &(_, &CallerPhase)| matches!(connection, CallerPhase::Proxied(_));
    loop {
        listener.turn().unwrap();
        if listener.clients.table.iter().filter(is_proxied).count() > others {
            break;
        }
        listener.wait(&waker, &[], None).unwrap();
    }
    let mut turns = Vec::new();
    let request = [&frame::head_of_body(1, true)[..], b"x"].concat();
    let mut rest = &request[1..];
    for _ in 0..REQUESTS {
        let before = listener.clients.turns;
        clients[0].write_all(rest).unwrap();
        rest = &request;
        listener.wait(&waker, &[], None).unwrap();
        listener.turn().unwrap();
        requests.recv_timeout(LIMIT).unwrap();
        turns.push(listener.clients.turns - before);
    }
    end.wake();
    slots.join().unwrap();
    turns.sort_unstable();
    turns[REQUESTS / 2]
}

#[test]
fn idle_hits_do_not_slow_down_a_request() {
    let [few, many] = [1, 100].map(turns_beside);
    assert_eq!((few, many), (1, 1), "turns beside one other Hit, and beside 100");
}

/// The sockets do not listen, so no other machine can connect during this test.
#[test]
fn a_loopback_address_never_accepts_an_inherited_socket_that_listens_elsewhere() {
    use std::net::{Ipv4Addr, SocketAddr};

    use rustix::net::{AddressFamily, SocketType, bind, getsockname, socket};

    let open = |named: Ipv4Addr, real: Ipv4Addr, name: &str| {
        let socket = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        bind(&socket, &SocketAddr::from((real, 0))).unwrap();
        let port = SocketAddr::try_from(getsockname(&socket).unwrap()).unwrap().port();
        let options = ListenOptions {
            address: ServerAddress::Tcp(SocketAddr::from((named, port)).into()),
            settings: Listen {
                insecure: true,
                ..Listen::default()
            },
            ..options(PathBuf::new())
        };
        let name = name.to_owned();
        open_socket(&options, vec![InheritedSocket { name, socket }])
    };
    // The names from systemd, and from the previous process after SIGHUP.
    for name in ["shop.socket", "zhit-inherited"] {
        let refusal = format!(
            "{:?}",
            open(Ipv4Addr::LOCALHOST, Ipv4Addr::UNSPECIFIED, name).unwrap_err()
        );
        assert!(refusal.contains("it listens on 0.0.0.0:"), "{refusal}");
        open(Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED, name).unwrap();
        open(Ipv4Addr::LOCALHOST, Ipv4Addr::LOCALHOST, name).unwrap();
    }
}

#[test]
fn an_inherited_socket_that_every_user_can_open_needs_a_mode_that_allows_it() {
    use std::os::unix::fs::PermissionsExt as _;

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("app.sock");
    let held = std::os::unix::net::UnixListener::bind(&path).unwrap();
    let open = |real: u32, mode: u32| {
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(real)).unwrap();
        let inherited = InheritedSocket {
            name: "shop.socket".to_owned(),
            socket: held.try_clone().unwrap().into(),
        };
        let options = ListenOptions {
            settings: Listen {
                mode: Some(mode),
                ..Listen::default()
            },
            ..options(path.clone())
        };
        open_socket(&options, vec![inherited])
    };
    for mode in [0o600, 0o660] {
        let refusal = format!("{:?}", open(0o666, mode).unwrap_err());
        assert!(refusal.contains("SocketMode=0660"), "{refusal}");
    }
    open(0o666, 0o666).unwrap();
    open(0o660, 0o600).unwrap();
}

/// A client that calls itself `web2`, and has the certificate of `web1`.
#[test]
fn a_slot_learns_who_a_tcp_client_is_whatever_its_label_says() {
    let base = tempfile::tempdir().unwrap();
    let place = runtime::RuntimePath::new(Some(&base.path().join("rt")), "c", "alpha").unwrap();
    let (dir, context) = (RuntimeDir::open(&place).unwrap(), Context::new().unwrap());
    let options = options(PathBuf::new());
    let mut shared = Shared::new(&options, &dir, &context, true).unwrap();
    let (mut client, ours) = UnixStream::pair().unwrap();
    client.write_all(&frame::options("label=web2")).unwrap();
    let identity = GuestList::default().identify(vec!["web1".to_owned()]).unwrap();
    let (now, guest) = (clock::now(), Guest::new([10, 0, 0, 5].into(), Some(identity.into())));
    let Admission::Begins(config, None, _) = Newcomer::new(now, ours.into(), guest, &options).turn(now, &mut shared)
    else {
        panic!("no Hit")
    };
    let handover = passed::handover(&Opened::default(), &config, Duration::ZERO, &options);
    assert_eq!(
        [handover.caller.label, handover.caller.origin],
        ["web2", "web1 at 10.0.0.5"]
    );
    let (mut session, mut outbox) = (Session::open(now, HitKey::from_bytes([7; 16]), *config), Vec::new());
    session.on_tick(now, &mut outbox);
    assert_matches!(&outbox[..], [(_, Message::Open(open))] if open.caller.origin == "web1 at 10.0.0.5");
}
