//! Sample messages for the tests of the wire format: at least one of every kind, with extreme values.

mod pool;

use bytes::Bytes;
use zhit_core::protocol::calls::{Calls, Instance};
use zhit_core::protocol::limits::{
    CHUNK_BYTES_MAX, ENDPOINT_BYTES_MAX, ENDPOINTS_MAX, HINTS_MAX, INLINE_BYTES_MAX, NAME_BYTES_MAX, NOTE_BYTES_MAX,
    PONG_WORKERS_MAX, SEGMENTS_MAX,
};
use zhit_core::protocol::message::*;
use zhit_core::protocol::message::{CallerInfo, Grant, Search, Source, Terms};
use zhit_core::protocol::{Attach, Attempt, DirId, HitKey, Incarnation, SlotId, Status, Term, TraceId, WorkerId};

/// A message and its name in the tests.
pub struct Sample {
    /// Has the form `COMMAND.what-is-special`.
    pub name: &'static str,
    pub message: Message,
}

/// The key of every sample that concerns a single Hit.
pub const HIT: HitKey = HitKey::from_bytes(*b"\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99\xaa\xbb\xcc\xdd\xee\xff");

const OTHER: HitKey = HitKey::from_bytes([0xff; 16]);
const DIR: DirId = DirId(*b"directory id 16.");
const CALLS: Calls = Calls {
    instance: Instance::ContextManager,
    has_failed: true,
};
const TERM: Term = Term(0x0102_0304_0506_0708);
const SLOT: SlotId = SlotId {
    worker: WorkerId(3),
    number: 2,
};
const ACK: AckPoint = AckPoint {
    seq: 2,
    offset: 5,
    limit: 4_194_304,
};
const FAR: AckPoint = AckPoint {
    seq: u64::MAX,
    offset: u64::MAX,
    limit: u64::MAX,
};

fn sample(name: &'static str, message: Message) -> Sample {
    Sample { name, message }
}

fn segment(channel: Channel, length: usize, end: Option<Status>) -> Segment {
    Segment {
        channel,
        length: length as u32,
        end,
    }
}

/// Returns a packet with one complete request or reply.
pub fn whole(seq: u64, body: impl Into<Bytes>) -> Packet {
    let body = body.into();
    let segments = vec![segment(Channel::Body, body.len(), Some(Status::Ok))];
    Packet {
        ack: AckPoint::default(),
        seq,
        offset: 0,
        segments,
        body,
    }
}

/// Returns DATA with this packet.
pub fn data(direction: Direction, packet: Packet) -> Message {
    Message::Data(Data {
        hit: HIT,
        attach: Attach(1),
        direction,
        packet,
        gap: false,
    })
}

/// Returns all samples of normal size.
pub fn samples() -> Vec<Sample> {
    [
        registry(),
        opening(),
        answers(),
        openings(),
        streams(),
        life(),
        endings(),
        probes(),
        orders(),
        pool::all(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn registry() -> Vec<Sample> {
    let last = LastHit {
        key: HIT,
        attach: Attach(2),
        ttl_ms: 15_000,
        started: 3,
        answered: u64::MAX,
        over: None,
        owner: String::new(),
        listener: 9,
        cause: String::new(),
    };
    let slot = Register {
        slot: SLOT,
        incarnation: Incarnation(0xdead_beef_0000_0001),
        pid: 4711,
        pool: "default".into(),
        slots: 4,
        votes: false,
        draining: true,
        start_ticks: u64::MAX,
        term: TERM,
        last: Some(last.clone()),
        leaves: false,
        server: ServerState::Working,
        trouble: String::new(),
        work: None,
        has_access_log: false,
        processes: Processes::default(),
        is_private: true,
        layout: None,
        is_quiet: false,
        readiness: Readiness::Resetting,
        reentry: Some(Reentry {
            first: Incarnation(7),
            count: 2,
        }),
    };
    let leaving = Register {
        leaves: true,
        ..slot.clone()
    };
    let ended = Register {
        last: Some(LastHit {
            over: Some(ClosedReason::ClientSilent),
            owner: "web".into(),
            cause: "the server has ended".into(),
            ..last
        }),
        ..slot.clone()
    };
    let control = Register {
        slot: SlotId {
            worker: WorkerId(0),
            number: 0,
        },
        incarnation: Incarnation(0),
        pid: 0,
        pool: "p".into(),
        slots: u32::MAX,
        votes: true,
        server: ServerState::Failed,
        trouble: "the server exited soon after its start (exit 1)".into(),
        work: Some(Box::new(work())),
        has_access_log: true,
        processes: processes(),
        layout: Some(Box::new(layout_state())),
        is_quiet: true,
        ..Register::default()
    };
    let registered = Registered {
        term: TERM,
        dir: DIR,
        host: "alpha".into(),
        interval_ms: 1000,
        liveness: 3,
        heard: Term(7),
        is_drained: true,
        wakes: Some(3),
        gave_up: vec![Waiting {
            pool: "p".into(),
            waited_ms: 10_000,
            label: "/orders".into(),
            ago_ms: 700,
            ..Waiting::default()
        }],
    };
    vec![
        sample("REGISTER.slot", Message::Register(slot)),
        sample("REGISTER.ended", Message::Register(ended)),
        sample("REGISTER.control", Message::Register(control)),
        sample("REGISTERED", Message::Registered(registered)),
        sample("REGISTER.leaves", Message::Register(leaving)),
        sample(
            "DISCONNECT.not-registered",
            Message::Disconnect(Disconnect::NotRegistered),
        ),
        sample("DISCONNECT.leaving", Message::Disconnect(Disconnect::Leaving)),
        sample("DISCONNECT.too-many", Message::Disconnect(Disconnect::TooMany)),
        sample("DISCONNECT.unexpected", Message::Disconnect(Disconnect::Unexpected)),
    ]
}

fn open() -> Open {
    Open {
        hit: HIT,
        attach: Attach(1),
        attempt: Attempt(1),
        terms: Terms {
            ttl_ms: 15_000,
            pool: "default".into(),
            ..Terms::default()
        },
        ..Open::default()
    }
}

fn open_to_slot() -> Open {
    Open {
        is_repeat: true,
        packet: whole(1, "Hello"),
        terms: Terms {
            timeout_ms: 1000,
            server_speaks_first: true,
            fails_fast: true,
            needs_public_pool: true,
            ..open().terms
        },
        caller: CallerInfo {
            trace: TraceId([7; 16]),
            ..CallerInfo::default()
        },
        source: Source {
            listener: 9,
            ..Source::default()
        },
        search: Search {
            was_queued: true,
            is_pinned: true,
            cluster: "shop".into(),
            spare_ms: Some(450),
            ..Search::default()
        },
        grant: Grant {
            term: TERM,
            owner: "web".into(),
            needs_program: true,
            reminders: 2,
        },
        ..open()
    }
}

fn opening() -> Vec<Sample> {
    let again = Open {
        attempt: Attempt(u32::MAX),
        attach: Attach(2),
        resume: true,
        dir: DIR,
        age_ms: 1234,
        search: Search {
            queue: true,
            ..Search::default()
        },
        grant: Grant {
            term: TERM,
            ..Grant::default()
        },
        ..open()
    };
    let one_shot = Open {
        packet: whole(1, "Hello"),
        search: Search {
            queue: true,
            moves: true,
            ..Search::default()
        },
        ..open()
    };
    let large = Open {
        packet: whole(1, vec![b'z'; INLINE_BYTES_MAX + 1]),
        ..open()
    };
    let process = Some(ProcessIdentity {
        pid: 815,
        namespace: 4_026_531_836,
        start_ticks: 123_456,
    });
    let watched = Open {
        terms: Terms {
            starts_over: true,
            ..open().terms
        },
        caller: CallerInfo {
            waited_ms: 60_000,
            label: "page /orders".into(),
            origin: "web1 at 192.0.2.5".into(),
            ..CallerInfo::default()
        },
        source: Source {
            process,
            host: "beta".into(),
            ..Source::default()
        },
        search: Search {
            spreads: true,
            wanted_host: "gamma".into(),
            ..Search::default()
        },
        ..open()
    };
    let held = Open {
        terms: Terms {
            hold: true,
            is_socket_caller: true,
            ..open().terms
        },
        source: Source {
            process,
            ..Source::default()
        },
        ..open()
    };
    vec![
        sample("OPEN.empty", Message::Open(open())),
        sample("OPEN.resume", Message::Open(again)),
        sample("OPEN.one-shot", Message::Open(one_shot)),
        sample("OPEN.second-frame", Message::Open(large)),
        sample("OPEN.process", Message::Open(watched)),
        sample("OPEN.hold", Message::Open(held)),
        sample("OPEN.to-slot", Message::Open(open_to_slot())),
    ]
}

fn answers() -> Vec<Sample> {
    let attempt = Attempt(2);
    let placement = Placement {
        hit: HIT,
        attempt,
        ..Placement::default()
    };
    let refused = |reason, hints| {
        Message::Placement(Placement {
            refusal: Some(reason),
            hints,
            ..placement.clone()
        })
    };
    let declined = |reason, serving| {
        Message::Declined(Declined {
            hit: HIT,
            attempt,
            reason,
            serving,
            reminders: Some(2),
        })
    };
    let hints = vec![
        Hint {
            host: "beta".into(),
            idle: 7,
        },
        Hint {
            host: "x.y_z-1".into(),
            idle: u32::MAX,
        },
    ];
    vec![
        sample("PLACEMENT.busy", refused(RefusalReason::Busy, hints)),
        sample("PLACEMENT.no-worker", refused(RefusalReason::NoWorker, vec![])),
        sample("PLACEMENT.leaving", refused(RefusalReason::Leaving, vec![])),
        sample("PLACEMENT.queue-full", refused(RefusalReason::QueueFull, vec![])),
        sample("PLACEMENT.withdrawn", refused(RefusalReason::Withdrawn, vec![])),
        sample(
            "PLACEMENT.in-line",
            Message::Placement(Placement {
                ahead: Some(1),
                slots: 4,
                busy: 3,
                has_permit: true,
                is_waking: true,
                wakes_servers: Some(true),
                trouble: "the server exited soon after its start (exit 1)".into(),
                ..placement.clone()
            }),
        ),
        sample(
            "PLACEMENT.silent",
            Message::Placement(Placement {
                silent_slot: Some(SlotId::new(WorkerId(3), 2)),
                ..placement.clone()
            }),
        ),
        sample(
            "PLACEMENT.records",
            Message::Placement(Placement {
                refusal: Some(RefusalReason::Withdrawn),
                records: Some(Records::ReachBack(70_000)),
                ..placement.clone()
            }),
        ),
        sample(
            "WITHDRAW",
            Message::Withdraw(Withdraw {
                hit: HIT,
                attempt,
                needs_proof: true,
                wanted_host: "beta".into(),
            }),
        ),
        sample(
            "WITHDRAW.turned-away",
            Message::TurnedAway(TurnedAway {
                hit: HIT,
                attempt,
                pool: "cad".into(),
            }),
        ),
        sample(
            "BACKLOG",
            Message::Backlog(BacklogReport {
                listener: 9,
                ..BacklogReport::default()
            }),
        ),
        sample("RECALL", Message::Recall(Recall { pool: "cad".into() })),
        sample("PLACEMENT.has-its-slot", Message::Placement(placement.clone())),
        sample("DECLINED.busy", declined(DeclineReason::Busy, Some(OTHER))),
        sample("DECLINED.draining", declined(DeclineReason::Draining, None)),
        sample("DECLINED.ended", declined(DeclineReason::Ended, None)),
        sample("DECLINED.unknown", declined(DeclineReason::Unknown, None)),
        sample("DECLINED.stale-term", declined(DeclineReason::StaleTerm, None)),
        sample("RELEASED", Message::Released(Released { hit: HIT })),
    ]
}

fn openings() -> Vec<Sample> {
    let opened = Opened {
        hit: HIT,
        attach: Attach(1),
        attempt: Attempt(2),
        client: 0,
        term: TERM,
        dir: DIR,
        host: "alpha".into(),
        slot: SLOT,
        first_seq: 1,
        ack: AckPoint {
            seq: 1,
            offset: 0,
            limit: 4_194_304,
        },
        ttl_ms: 15_000,
        left: Left::default(),
        endpoints: vec![
            "ipc:///tmp/zhit-1000/c/alpha/s3.2".into(),
            "tcp://192.0.2.1:7001".into(),
        ],
        takes_late: Some(true),
        offer: Some(Offer {
            pool: "default".into(),
            timeout_ms: 1000,
            ended: Some(HitKey::from_bytes([9; 16])),
        }),
        fails_fast: Some(true),
        reports_exit: true,
        calls: Some(CALLS),
        pool: None,
        has_holder: false,
    };
    let attached = Opened {
        attach: Attach(u32::MAX),
        attempt: Attempt(0),
        client: 0xc11e_17c1_1e17_c11e,
        first_seq: 9,
        ack: ACK,
        ttl_ms: 600_000,
        left: Left {
            started: 7,
            answered: 6,
            stopped: true,
        },
        endpoints: vec![],
        pool: Some("default".into()),
        has_holder: true,
        ..opened.clone()
    };
    vec![
        sample("OPENED.opener", Message::Opened(opened)),
        sample("OPENED.attached", Message::Opened(attached)),
    ]
}

/// Returns a packet with the ends of several replies, on every channel and with every kind of status.
fn mixed() -> Packet {
    let ends = [
        Status::Exit(1),
        Status::Exit(255),
        Status::Signal(0),
        Status::Signal(255),
        Status::Deadline,
    ]
    .into_iter()
    .chain([Status::NotStarted, Status::Refused, Status::Cancelled, Status::Ok]);
    let mut segments = vec![
        segment(Channel::Body, 3, None),
        segment(Channel::Stderr, 2, None),
        segment(Channel::Note, 4, Some(Status::Exit(3))),
    ];
    segments.extend(ends.map(|status| segment(Channel::Body, 0, Some(status))));
    Packet {
        ack: ACK,
        seq: 7,
        offset: 1000,
        segments,
        body: Bytes::from_static(b"abc!!why?"),
    }
}

fn streams() -> Vec<Sample> {
    let last = Packet {
        ack: FAR,
        seq: u64::MAX,
        offset: u64::MAX,
        ..Packet::default()
    };
    let middle = Packet {
        ack: ACK,
        seq: 1,
        offset: 262_144,
        segments: vec![segment(Channel::Body, INLINE_BYTES_MAX + 1, None)],
        body: vec![0x5a; INLINE_BYTES_MAX + 1].into(),
    };
    let ack = |direction, gap, ack| {
        Message::Data(Data {
            hit: HIT,
            attach: Attach(1),
            direction,
            packet: Packet::of_ack(ack),
            gap,
        })
    };
    vec![
        sample("DATA.request", data(Direction::ToSlot, whole(1, "Hello"))),
        sample("DATA.empty-request", data(Direction::ToSlot, whole(2, ""))),
        sample("DATA.replies", data(Direction::ToClient, mixed())),
        sample("DATA.second-frame", data(Direction::ToClient, middle)),
        sample("DATA.no-segments", data(Direction::ToClient, last)),
        sample("DATA.ack-to-slot", ack(Direction::ToSlot, false, ACK)),
        sample("DATA.ack-to-client", ack(Direction::ToClient, false, FAR)),
        sample("DATA.gap", ack(Direction::ToSlot, true, AckPoint::default())),
    ]
}

fn life() -> Vec<Sample> {
    let (hit, attach, client) = (HIT, Attach(2), 0x0123_4567_89ab_cdef);
    let idle = Working {
        hit,
        attach,
        ack: ACK,
        state: WorkState::Idle,
        seq: 0,
        progress: None,
        too_slow: None,
        exit: None,
    };
    let running = Working {
        state: WorkState::Running,
        seq: 4,
        progress: Some(Progress {
            done: 3,
            total: 10,
            note: "röntgen".into(),
        }),
        ..idle.clone()
    };
    let stopped = Working {
        state: WorkState::Stopped,
        seq: u64::MAX,
        too_slow: Some(Stall::Reply),
        ..idle.clone()
    };
    let ending = Working {
        state: WorkState::Ending,
        progress: Some(Progress {
            done: 0,
            total: 0,
            note: String::new(),
        }),
        ..idle.clone()
    };
    let close = |reason, is_revocation| {
        Message::Close(Close {
            hit,
            attach,
            reason,
            ack: ACK,
            note: "root on alpha closed it".to_owned(),
            calls: Some(CALLS),
            expires_request: reason == CloseReason::Abandoned,
            is_revocation,
        })
    };
    vec![
        sample(
            "ATTACH",
            Message::Attach(Reattach {
                attempt: Attempt(4),
                hit,
                attach,
                client,
                timeout_ms: 2500,
                label: Some("/orders".into()),
                trace: TraceId([7; 16]),
                is_listener: true,
                fails_fast: true,
                makes_call: true,
                ttl_ms: Some(3_600_000),
            }),
        ),
        sample(
            "OCCUPIED",
            Message::Occupied(Occupied {
                hit,
                attach,
                client,
                current: Attach(5),
                calls: Some(CALLS),
            }),
        ),
        sample("KEEPALIVE", Message::KeepAlive(KeepAlive { hit, attach, ack: ACK })),
        sample("WORKING.idle", Message::Working(idle)),
        sample("WORKING.running", Message::Working(running)),
        sample("WORKING.stopped", Message::Working(stopped)),
        sample("WORKING.ending", Message::Working(ending)),
        sample("CLOSE.done", close(CloseReason::Done, false)),
        sample("CLOSE.abandoned", close(CloseReason::Abandoned, false)),
        sample("CLOSE.revoked", close(CloseReason::Abandoned, true)),
        sample("CLOSE.detached", close(CloseReason::Detached, false)),
    ]
}

fn endings() -> Vec<Sample> {
    let closed = |reason, started, answered, note: &str| {
        Message::Closed(Closed {
            hit: HIT,
            attach: Attach(2),
            reason,
            started,
            answered,
            note: note.into(),
            exit: None,
        })
    };
    vec![
        sample(
            "CLOSED.program-failed",
            Message::Closed(Closed {
                hit: HIT,
                attach: Attach(2),
                reason: ClosedReason::Done,
                started: 3,
                answered: 3,
                note: String::new(),
                exit: Some(ProgramExit {
                    verdict: ExitVerdict::Failed,
                    note: "sh ended (exit 7) at the end of its input".into(),
                }),
            }),
        ),
        sample("CLOSED.done", closed(ClosedReason::Done, 3, 3, "")),
        sample(
            "CLOSED.client-silent",
            closed(ClosedReason::ClientSilent, 1, 0, "silent for 15s"),
        ),
        sample("CLOSED.worker-left", closed(ClosedReason::WorkerLeft, 2, 1, "")),
        sample(
            "CLOSED.worker-died",
            closed(ClosedReason::WorkerDied, u64::MAX, u64::MAX, "its lock fell"),
        ),
        sample(
            "CLOSED.handler-ended",
            closed(ClosedReason::HandlerEnded, 2, 1, "exit 3"),
        ),
        sample(
            "CLOSED.violation",
            closed(ClosedReason::Violation, 0, 0, "beyond the credit"),
        ),
        sample("CLOSED.unknown", closed(ClosedReason::Unknown, u64::MAX, u64::MAX, "")),
        sample("CLOSED.superseded", closed(ClosedReason::Superseded, 0, 0, "")),
        sample(
            "CLOSED.holder-gone",
            closed(ClosedReason::HolderGone, 4, 3, "the process that held it has ended"),
        ),
    ]
}

fn layout_state() -> LayoutState {
    LayoutState {
        is_outdated: true,
        restart: "slots 4 (now 2)".into(),
        reloads: vec![1, u64::MAX],
        earlier_reloads: vec![2, 3],
        outcome: Outcome::Refused,
        cause: "the server exited".into(),
        is_applied: true,
        is_settling: false,
        note: String::new(),
        text: None,
        starter: Starter::Unknown,
        interface: InterfaceCheck::Unreported,
    }
}

fn orders() -> Vec<Sample> {
    let manage = Manage {
        nonce: 7,
        order: OperatorOrder::Reload,
        id: u64::MAX,
        host: "alpha".into(),
        by: "root on beta".into(),
        pool: Some("cad".into()),
        is_layout_only: true,
        cluster: "shop".into(),
    };
    let managed = Managed {
        nonce: 7,
        refusal: String::new(),
        processes: vec![Reloaded {
            process: "w1".into(),
            pool: "cad".into(),
            outcome: Outcome::OnTrial,
            detail: "the new server has failed 1 page".into(),
            is_settling: false,
            text: None,
            interface: InterfaceCheck::Unreported,
        }],
        inventory: Some(Box::new(Inventory {
            admitted: vec![Admitted {
                name: "ann".into(),
                keys: vec![[7; 32].into()],
                rights: Some(u64::MAX),
            }],
            private_pools: vec![PrivatePool {
                pool: "app.sock-3f9a1c".into(),
                starter: Starter::Serve,
                busy: 2,
                admits_guests: true,
            }],
            layout: [7; 16],
        })),
    };
    let listens = Listens {
        pid: 4711,
        pool: "cad".into(),
        layout: layout_state(),
        socket: Some(SocketState {
            address: "10.0.0.1:7000".into(),
            trouble: "its certificate has expired".into(),
            is_unreachable: true,
            has_old_clients: false,
            certificate_expires_at: Some(1_795_843_200),
            note: String::new(),
            refusals: "refused 3 callers in the last minute (--max-waiting)".into(),
        }),
        is_private: true,
        follows_guests: true,
    };
    vec![
        sample("MANAGE", Message::Manage(manage)),
        sample("MANAGED", Message::Managed(managed)),
        sample("LISTENS", Message::Listens(listens)),
    ]
}

fn pong() -> Pong {
    Pong {
        nonce: 0x1122_3344_5566_7788,
        host: "alpha".into(),
        pid: 812,
        term: TERM,
        uptime_ms: 86_400_000,
        version: "0.1.0".into(),
        trouble: String::new(),
        queued: 2,
        queues: vec![PoolQueue {
            pool: "cad".into(),
            waiting: 2,
        }],
        workers_total: 2,
        workers: vec![],
        pools: vec![PoolTotals {
            pool: "cad".into(),
            turned_away: 3,
            micros: 150,
            waits: vec![0, 1],
            lost: 4,
            is_dead: false,
        }],
        hosts: vec!["beta".into()],
        state: Some(Box::new(HostState {
            drain: Some(Drain {
                by: "ann".into(),
                store_error: "the disk is full".into(),
            }),
            is_quiet: true,
            drained_hosts: vec!["beta".into()],
            layout: [7; 16],
            remarks: vec![Remark {
                process: "w1".into(),
                is_outdated: true,
                restart: "slots 4 (now 2)".into(),
            }],
            has_refused: true,
            listeners: Vec::new(),
            unreachable_hosts: None,
        })),
        has_broadcasts: true,
    }
}

fn worker(number: u32, pool: &str) -> PongWorker {
    let worker = WorkerId(number);
    PongWorker {
        worker,
        pid: 900 + number,
        pool: pool.into(),
        slots: 4,
        busy: 1,
        hung: number,
        silent_ms: 17,
        loop_stopped_ms: 260,
        draining: number == 1,
        silent: number == 0,
        expected: false,
        is_drained: number == 1,
        is_private: number == 1,
        server: ServerState::Starting,
        trouble: "the server (pid 7) has taken no connection for 5s".into(),
        work: (number > 0).then(work),
        processes: if number == 1 { processes() } else { Processes::default() },
    }
}

fn processes() -> Processes {
    let process = ServerProcess {
        number: 2,
        pid: 7,
        state: ProcessState::Finishing,
        busy: 1,
        hits: u32::MAX,
        memory_bytes: u64::MAX,
        release: 0,
        build: Some(u32::MAX),
    };
    Processes {
        test_hit_pause_ms: None,
        setback: None,
        cannot_run_code: Some(127),
        is_frozen: false,
        refused_template: None,
        list: vec![process],
        unstarted: 1,
        stuck: 2,
        is_exiting: true,
        is_sandboxed: true,
        demand: Some(Box::new(Demand {
            processes: 8,
            running: 2,
            waking: 1,
            asleep: 5,
            wakeable: 4,
            minimum: 1,
            share: 3,
            places: 6,
            wakes: 9,
        })),
        history: Some(Box::new(ServerHistory {
            starts: 9,
            crashes: 2,
            hangs: 1,
            last: Some(Crash {
                ago_ms: 61_000,
                how: "SIGSEGV".into(),
                report: "/var/lib/zhit/crashes/w1-7.zhit.txt".into(),
            }),
        })),
    }
}

fn work() -> Work {
    Work {
        hits: 12,
        requests: 60,
        failed: 1,
        bytes_in: 4000,
        bytes_out: 70_000_000_000,
        micros: 90_000,
        times: vec![40, 20],
        lost: 2,
        deadlines: 3,
        memory_kills: 4,
        peak_memory: 0,
        failures: None,
        methods: vec![MethodWork {
            name: "Doc.render".to_owned(),
            calls: 50,
            micros: 80_000,
            raised: 4,
            deadlines: 3,
            crashes: 1,
        }],
    }
}

fn probes() -> Vec<Sample> {
    let two = Pong {
        workers: vec![worker(0, "default"), worker(1, "cad")],
        ..pong()
    };
    let none = Pong {
        version: String::new(),
        trouble: "other hosts do not reach it".into(),
        workers_total: u32::MAX,
        ..pong()
    };
    vec![
        sample(
            "PING",
            Message::Ping(Ping {
                nonce: 0x1122_3344_5566_7788,
            }),
        ),
        sample("PONG.two-workers", Message::Pong(two)),
        sample("PONG.no-workers", Message::Pong(none)),
    ]
}

/// Returns samples of the maximum allowed size.
pub fn large_samples() -> Vec<Sample> {
    let name = "n".repeat(NAME_BYTES_MAX);
    let hints = vec![
        Hint {
            host: name.clone(),
            idle: 1
        };
        HINTS_MAX
    ];
    let placement = Placement {
        hit: HIT,
        attempt: Attempt(1),
        refusal: Some(RefusalReason::Busy),
        hints,
        ..Placement::default()
    };
    let crowd = Pong {
        host: name.clone(),
        version: name.clone(),
        workers: (0..PONG_WORKERS_MAX as u32)
            .map(|number| worker(number, &name))
            .collect(),
        ..pong()
    };
    let note = "ö".repeat(NOTE_BYTES_MAX / 2);
    let closed = Closed {
        hit: HIT,
        attach: Attach(1),
        reason: ClosedReason::WorkerLeft,
        started: 1,
        answered: 1,
        note,
        exit: None,
    };
    let opened = Opened {
        fails_fast: Some(true),
        calls: Some(CALLS),
        hit: HIT,
        attach: Attach(1),
        attempt: Attempt(1),
        client: u64::MAX,
        term: TERM,
        dir: DIR,
        pool: Some(name.clone()),
        host: name,
        slot: SLOT,
        first_seq: u64::MAX,
        ack: FAR,
        ttl_ms: u32::MAX,
        left: Left {
            started: u64::MAX,
            answered: u64::MAX,
            stopped: false,
        },
        endpoints: vec!["e".repeat(ENDPOINT_BYTES_MAX); ENDPOINTS_MAX],
        takes_late: Some(true),
        offer: None,
        reports_exit: false,
        has_holder: true,
    };
    let many = Packet {
        segments: vec![segment(Channel::Body, 2, Some(Status::Ok)); SEGMENTS_MAX],
        body: vec![b'.'; 2 * SEGMENTS_MAX].into(),
        seq: u64::MAX - SEGMENTS_MAX as u64,
        ..Packet::default()
    };
    vec![
        sample("PLACEMENT.most-hints", Message::Placement(placement)),
        sample("PONG.most-workers", Message::Pong(crowd)),
        sample("CLOSED.longest-note", Message::Closed(closed)),
        sample("OPENED.most-endpoints", Message::Opened(opened)),
        sample("DATA.most-segments", data(Direction::ToSlot, many)),
        sample(
            "DATA.largest-inline",
            data(Direction::ToSlot, whole(1, vec![b'i'; INLINE_BYTES_MAX])),
        ),
        sample(
            "DATA.largest-chunk",
            data(Direction::ToClient, whole(1, vec![b'c'; CHUNK_BYTES_MAX])),
        ),
    ]
    .into_iter()
    .chain(pool::large())
    .collect()
}
