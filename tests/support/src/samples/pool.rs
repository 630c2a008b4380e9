//! Sample messages that concern more than one Hit: probes, broadcasts, and messages between hosts.

use bytes::Bytes;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::ids::{BroadcastId, ReturnPath, WorkerInstance};
use zhit_core::protocol::limits::{BROADCAST_BYTES_MAX, INLINE_BYTES_MAX, MEMBERS_LISTED_MAX, NAME_BYTES_MAX};
use zhit_core::protocol::mesh::{Greeting, News, PoolNews, Relay, Room, Want};
use zhit_core::protocol::message::*;
use zhit_core::protocol::message::{Message, Part, Ping, Progress, Pull, Standing, Unfinished, WorkState};
use zhit_core::protocol::{HitId, Incarnation, Status, Term, TraceId, WorkerId};

use super::{HIT, SLOT, Sample, TERM, sample};

const ID: BroadcastId = BroadcastId(*b"broadcast id 16.");
const MEMBER: WorkerInstance = WorkerInstance {
    worker: WorkerId(3),
    incarnation: Incarnation(0xfeed_face_cafe_beef),
};

fn path() -> ReturnPath {
    ReturnPath(b"\x05\0abcd".to_vec())
}

fn blob(bytes: impl Into<Bytes>) -> Bytes {
    bytes.into()
}

fn state() -> State {
    State {
        nonce: 7,
        slot: SLOT,
        path: path(),
        hit: HIT.id(),
        held_ms: 2500,
        client_pid: 812,
        client_uid: Some(33),
        label: "page /orders".to_owned(),
        state: WorkState::Running,
        seq: 3,
        elapsed_ms: 1500,
        pid: 4711,
        bytes_in: 10,
        bytes_out: 20,
        thread: 4712,
        progress: None,
        user: "www-data".to_owned(),
        program: "php-fpm".to_owned(),
        method: "Doc.render".to_owned(),
        idle_ms: None,
    }
}

fn probes() -> Vec<Sample> {
    let asked = Probe {
        nonce: 7,
        slot: SLOT,
        path: ReturnPath::default(),
    };
    let passed_on = Probe {
        path: path(),
        ..asked.clone()
    };
    let progress = Progress {
        done: 3,
        total: 4,
        note: "halfway".to_owned(),
    };
    let idle = State {
        hit: HitId::default(),
        state: WorkState::Idle,
        path: ReturnPath::default(),
        idle_ms: Some(u64::MAX),
        ..state()
    };
    let waiting = Waiting {
        pool: "cad".to_owned(),
        waited_ms: u32::MAX,
        label: "page /orders".to_owned(),
        pid: 812,
        origin: "beta".to_owned(),
        ago_ms: 0,
        trace: TraceId::NONE,
    };
    let usage = Usage {
        nonce: 7,
        busy: vec![SLOT],
        waiting: vec![waiting],
        queues: vec![PoolQueue {
            pool: "cad".to_owned(),
            waiting: 3,
        }],
    };
    let end = EndHit {
        nonce: 7,
        hit: HIT.id(),
        by: "root on alpha".to_owned(),
        owner: "web".to_owned(),
        id: 0,
    };
    let ending = |result| {
        let (nonce, hit) = (7, HIT.id());
        Message::Ending(Ending { nonce, hit, result })
    };
    vec![
        sample("USAGE", Message::Usage(usage)),
        sample("ENDHIT", Message::EndHit(end.clone())),
        sample("ENDHIT.id", Message::EndHit(EndHit { id: 4711, ..end })),
        sample("ENDING.ending", ending(EndResult::Ending)),
        sample("ENDING.unknown", ending(EndResult::Unknown)),
        sample("ENDING.ambiguous", ending(EndResult::Ambiguous)),
        sample("PROBE.asked", Message::Probe(asked)),
        sample("PROBE.passed-on", Message::Probe(passed_on)),
        sample("STATE.idle", Message::State(idle)),
        sample("STATE.running", Message::State(state())),
        sample(
            "STATE.progress",
            Message::State(State {
                progress: Some(progress),
                ..state()
            }),
        ),
    ]
}

fn enrolled(worker: u32, pool: &str) -> ListedWorker {
    ListedWorker {
        member: WorkerInstance {
            worker: WorkerId(worker),
            ..MEMBER
        },
        pool: pool.to_owned(),
        draining: worker == 2,
        is_private: worker == 2,
        reentry: None,
    }
}

fn ask(body: Bytes) -> Ask {
    Ask {
        id: ID,
        timeout_ms: 5000,
        reply_max: Some(1_048_576),
        path: path(),
        members: vec![MEMBER],
        body,
        start_within_ms: Some(4000),
        start_before: Some(9_000_000),
        pull: Some(Pull {
            number: 2,
            received: [10, 3],
            room: 512,
        }),
        is_call: true,
    }
}

fn answer(status: Status, note: &str, body: Bytes) -> Message {
    Message::Answer(Answer {
        id: ID,
        member: MEMBER,
        path: path(),
        status: Some(status),
        state: WorkState::Idle,
        note: note.to_owned(),
        failed_servers: None,
        asleep: None,
        body,
        ..Answer::default()
    })
}

fn roster(members: Vec<ListedWorker>) -> Message {
    Message::Roster(Roster {
        id: ID,
        total: members.len() as u32,
        members,
        unfinished: vec![Unfinished {
            id: ID,
            worker: MEMBER.worker,
            age_ms: 7,
            waits: true,
        }],
    })
}

fn broadcasts() -> Vec<Sample> {
    let one_pool = Roll {
        id: ID,
        pool: Some("cad".to_owned()),
    };
    let (id, member) = (ID, MEMBER);
    vec![
        sample("ROLL.one-pool", Message::Roll(one_pool)),
        sample("ROLL.every-pool", Message::Roll(Roll { id, pool: None })),
        sample("ROSTER.two", roster(vec![enrolled(1, "cad"), enrolled(2, "default")])),
        sample("ROSTER.empty", roster(Vec::new())),
        sample("ASK", Message::Ask(ask(blob("reload")))),
        sample(
            "ASK.second-frame",
            Message::Ask(ask(blob(vec![b'a'; INLINE_BYTES_MAX + 1]))),
        ),
        sample(
            "ANSWER.not-yet",
            Message::Answer(Answer {
                id,
                member,
                path: path(),
                state: WorkState::Running,
                standing: Some(Standing {
                    age_ms: 7,
                    behind: Some(id),
                    has_ended: true,
                }),
                part: Some(Part {
                    number: 2,
                    stdout_bytes: 0,
                }),
                is_about_cancel: true,
                ..Answer::default()
            }),
        ),
        sample("ANSWER.ok", answer(Status::Ok, "", blob("done"))),
        sample("ANSWER.failed", answer(Status::Exit(3), "no such file", blob(""))),
        sample(
            "ANSWER.silent",
            Message::Answer(Answer {
                id,
                member,
                path: path(),
                status: Some(Status::Ok),
                may_have_missed_request: true,
                ..Answer::default()
            }),
        ),
        sample(
            "ANSWER.without-command",
            Message::Answer(Answer {
                id,
                member,
                path: path(),
                status: Some(Status::Ok),
                is_without_command: true,
                ..Answer::default()
            }),
        ),
        sample(
            "ANSWER.from-command",
            Message::Answer(Answer {
                id,
                member,
                path: path(),
                status: Some(Status::Ok),
                is_from_command: true,
                ..Answer::default()
            }),
        ),
        sample(
            "ANSWER.failed-servers",
            Message::Answer(Answer {
                id,
                member,
                path: path(),
                status: Some(Status::Deadline),
                failed_servers: Some(vec![FailedServer {
                    pid: 7,
                    state: WorkState::Stalled,
                    note: "it hangs".to_owned(),
                }]),
                asleep: Some(3),
                ..Answer::default()
            }),
        ),
        sample(
            "ANSWER.second-frame",
            answer(Status::Ok, "", blob(vec![b'r'; INLINE_BYTES_MAX + 1])),
        ),
    ]
}

/// The messages that are encoded as special cases of PING, PROBE, ROLL and ASK.
fn overloads() -> Vec<Sample> {
    let pull = PullOutput {
        id: ID,
        path: path(),
        members: vec![MEMBER],
        reply_max: None,
        forwarded_at: Some(9_000_000),
        pull: Pull::default(),
    };
    let confirm = Confirm {
        id: ID,
        path: path(),
        members: vec![MEMBER],
    };
    let cancel = Cancel {
        id: ID,
        path: path(),
        members: vec![MEMBER],
    };
    vec![
        sample("PING.watch", Message::Watch(Watch)),
        sample("PING.list-hosts", Message::ListHosts(ListHosts)),
        sample("PROBE.list-usage", Message::ListUsage(ListUsage { nonce: 7 })),
        sample("ROLL.list-broadcasts", Message::ListBroadcasts(ListBroadcasts)),
        sample("ASK.pull", Message::PullOutput(pull)),
        sample("ASK.confirm", Message::Confirm(confirm)),
        sample("ASK.cancel", Message::Cancel(cancel)),
    ]
}

fn broadcast_checks() -> Vec<Sample> {
    let id = ID;
    let member = MEMBER;
    vec![
        sample(
            "CHECK",
            Message::Check(Check {
                id,
                members: vec![member],
            }),
        ),
        sample(
            "CONDITION.there",
            Message::Condition(Condition {
                id,
                member,
                silent_ms: 400,
                loop_stopped_ms: 5100,
                fate: None,
                ran: Ran::Unknown,
            }),
        ),
        sample(
            "CONDITION.died",
            Message::Condition(Condition {
                id,
                member,
                silent_ms: 2100,
                loop_stopped_ms: 0,
                fate: Some(Fate::Died),
                ran: Ran::Begun,
            }),
        ),
    ]
}

fn greeting() -> Greeting {
    Greeting {
        host: "alpha".to_owned(),
        term: TERM,
        incarnation: MEMBER.incarnation,
        layout: *b"layout digest 16",
        interval_ms: 1000,
        liveness: 3,
        cannot_connect: true,
        cluster: "shop".to_owned(),
    }
}

fn relay(path: ReturnPath, message: &Message) -> Message {
    Message::Relay(Relay {
        path,
        cluster: "shop".to_owned(),
        ..Relay::to("beta", message)
    })
}

fn relayed(note: &str, within: Option<Encoded>) -> Relay {
    Relay {
        host: "beta".to_owned(),
        path: path(),
        term: TERM,
        note: note.to_owned(),
        cluster: String::new(),
        within,
    }
}

fn mesh() -> Vec<Sample> {
    let pool = |name: &str, slots, idle| PoolNews {
        pool: name.to_owned(),
        slots,
        idle,
        ..PoolNews::default()
    };
    let news = News {
        term: TERM,
        workers: 3,
        pools: vec![pool("cad", 8, 2), pool("default", 4, 4)],
        is_drained: true,
    };
    let cad = || "cad".to_owned();
    let ping = Message::Ping(Ping { nonce: 7 });
    let long = Message::Ask(ask(blob(vec![b'a'; INLINE_BYTES_MAX + 1])));
    let lost = Relay {
        term: Term(0),
        path: ReturnPath::default(),
        ..relayed("no message from beta for 4s", None)
    };
    vec![
        sample("GREET", Message::Greet(greeting())),
        sample("NEWS", Message::News(news)),
        sample(
            "WANT",
            Message::Want(Want {
                pool: cad(),
                waits: true,
                waited_ms: 1500,
                wakes_enough: true,
            }),
        ),
        sample("ROOM", Message::Room(Room { pool: cad(), slots: 2 })),
        sample("RELAY.asked", relay(ReturnPath::default(), &ping)),
        sample("RELAY.passed-on", relay(path(), &ping)),
        sample("RELAY.second-frame", relay(path(), &long)),
        sample(
            "RELAY.answer",
            Message::Relay(relayed("", Some(roster(Vec::new()).encode()))),
        ),
        sample(
            "RELAY.long-answer",
            Message::Relay(relayed(
                "",
                Some(answer(Status::Ok, "", blob(vec![b'r'; INLINE_BYTES_MAX + 1])).encode()),
            )),
        ),
        sample("RELAY.nowhere", Message::Relay(lost)),
    ]
}

pub(super) fn all() -> Vec<Sample> {
    [probes(), broadcasts(), broadcast_checks(), overloads(), mesh()]
        .into_iter()
        .flatten()
        .collect()
}

/// Returns samples of the maximum allowed size.
pub(super) fn large() -> Vec<Sample> {
    let name = "n".repeat(NAME_BYTES_MAX);
    let members = (0..MEMBERS_LISTED_MAX as u32).map(|worker| enrolled(worker, &name));
    vec![
        sample("ROSTER.most", roster(members.collect())),
        sample("ASK.largest", Message::Ask(ask(blob(vec![b'x'; BROADCAST_BYTES_MAX])))),
    ]
}
