//! `zhit ping --hits`: lists the Hits of all hosts.

use std::cmp::Reverse;
use std::time::Duration;

use zhit_core::Exit;
use zhit_core::text::human::{count, span};

use crate::inspect::PingOptions;
use crate::inspect::query::cluster::{busy_slots, pool_of};
use crate::inspect::query::inquirer::{Inquirer, Obstacle};
use crate::inspect::query::inquiry::{Answer, Inquiry, Question};
use crate::inspect::query::slots::{ProbedSlot, activity, client, does_since, object, probed, progress};
use crate::term::exit::{ExitError, Failure};
use crate::term::{Cell, Format, Output, Paint, Screen, Table, error, json, print, shell};

/// Asks all brokers and busy slots, prints the Hits, and returns the exit code.
pub(in crate::inspect) fn run(options: &PingOptions, inquirer: &mut Inquirer<'_>) -> Result<Exit, Failure> {
    let hosts = inquirer.ask_cluster(options, &[Question::Usage], String::new(), options.wait)?;
    if hosts.pongs().next().is_none() && inquirer.signal().is_none() {
        let reasons = hosts.answers().filter_map(|(_, answer)| match answer {
            Answer::Unreachable(reason) => Some(reason.as_str()),
            _ => None,
        });
        return inquirer.fail(options, reasons.last(), false);
    }
    let mut refusal = inquirer.refusal(&hosts);
    let mut slots = Inquiry::new(busy_slots(&hosts, options.target.as_ref(), options.pool.as_deref()));
    if refusal.is_none()
        && let Some(Obstacle::Refusal(why)) = inquirer.ask(&mut slots, options.wait, true)?
    {
        refusal = Some(why);
    }
    if let Some(number) = inquirer.signal() {
        return Ok(Exit::of_signal(number));
    }
    if let Some(why) = refusal {
        return Err(ExitError::with(Exit::Refused, why));
    }
    inquirer.note_unasked_hosts(options);
    print(
        &mut Output::Stdout,
        report(&hosts, &slots, options.format, Screen::stdout()),
    )?;
    let mut exit = if slots.is_incomplete() {
        Exit::Incomplete
    } else {
        Exit::Success
    };
    for ((host, question), answer) in hosts.answers() {
        if let (Question::Broker, Some(reason)) = (question, answer.silence_reason()) {
            error(&format_args!("ping: cannot list the Hits of {host}: {reason}"));
            exit = Exit::Incomplete;
        }
    }
    let mut workers = hosts.pongs().flat_map(|pong| &pong.workers);
    if let Some(pool) = &options.pool
        && !workers.any(|worker| worker.pool == *pool)
    {
        error(&format_args!(
            "ping: no worker serves pool {pool}; {} ping lists the workers with their pools",
            shell::zhit()
        ));
        exit = Exit::Incomplete;
    }
    Ok(exit)
}

/// The Hits in these slots. Hung Hits come first, followed by those that have been in their current state longest.
pub(super) fn sorted(slots: &Inquiry) -> Vec<ProbedSlot<'_>> {
    // A Hit may have ended since its broker listed it.
    let mut hits: Vec<ProbedSlot<'_>> = probed(slots).filter(|slot| !slot.is_idle()).collect();
    hits.sort_by_key(|slot| {
        (
            !slot.is_hung(),
            Reverse(slot.answer.and_then(|(state, _)| does_since(state))),
        )
    });
    hits
}

/// Formats the Hits in these slots. `hosts` holds the brokers' answers, which supply the pool names.
fn report(hosts: &Inquiry, slots: &Inquiry, format: Format, screen: Screen) -> String {
    let hits = sorted(slots);
    let pool = |hit: &ProbedSlot<'_>| pool_of(hosts, hit.host, hit.slot.worker);
    if format == Format::Json {
        let object = |hit| {
            let mut object = object(hit);
            object["pool"] = pool(hit).into();
            json::line(&object)
        };
        return hits.iter().map(object).collect();
    }
    if hits.is_empty() {
        return "no Hits\n".to_owned();
    }
    let mut table = Table::new(&["HIT", "SLOT", "POOL", "STATE", ">FOR", ">HELD", "CLIENT", "PROGRESS"]);
    let span = |time: Option<Duration>| Cell::from(time.map_or_else(|| "-".to_owned(), span));
    for hit in &hits {
        let Some((state, _)) = hit.answer else {
            table.row(vec![
                "-".into(),
                hit.name().into(),
                pool(hit).unwrap_or("-").into(),
                Cell::painted("no answer", Paint::Bad),
            ]);
            continue;
        };
        table.row(vec![
            state.hit.to_string().into(),
            hit.name().into(),
            pool(hit).unwrap_or("-").into(),
            activity(state),
            span(does_since(state)),
            span(Some(Duration::from_millis(state.held_ms))),
            client(state).into(),
            progress(state).into(),
        ]);
    }
    // A slot that doesn't answer shows no id that `--close` could take.
    let advice = if hits.iter().any(|hit| hit.answer.is_some()) {
        format!("; to end one: {} client --close HIT", shell::zhit())
    } else {
        String::new()
    };
    format!("{}{}{advice}\n", table.render(screen), count(hits.len() as u64, "Hit"))
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::{Pong, PongWorker, State, Usage, WorkState};
    use zhit_core::protocol::{HitId, Message, SlotId, WorkerId};

    use super::*;

    const ASKED: u64 = 1;

    fn rtt(nonce: u64) -> Option<Duration> {
        (nonce == ASKED).then_some(Duration::from_micros(200))
    }

    fn state(number: u32, state: WorkState, elapsed_ms: u64, idle_ms: Option<u64>) -> State {
        State {
            nonce: ASKED,
            slot: SlotId::new(WorkerId(1), number),
            hit: HitId(0x1933_f5b7_6440_7110 + u64::from(number)),
            held_ms: 10_800_000,
            state,
            elapsed_ms,
            idle_ms,
            ..State::default()
        }
    }

    #[test]
    fn hung_hits_come_first_and_then_those_with_the_longest_request_or_pause() {
        let states = [
            state(1, WorkState::Running, 61_000, None),
            state(2, WorkState::Idle, 0, Some(7_200_000)),
            state(3, WorkState::Stalled, 9_000, None),
            State {
                client_pid: 11_551,
                client_uid: Some(33),
                user: "www-data".to_owned(),
                program: "php-fpm".to_owned(),
                label: "/orders\x1b[2J".to_owned(),
                ..state(4, WorkState::Running, 2_000, None)
            },
            State {
                hit: HitId::default(),
                ..state(5, WorkState::Idle, 0, None)
            },
        ];
        let asked = states
            .iter()
            .map(|state| ("alpha".to_owned(), Question::Slot(state.slot)));
        let silent = ("beta".to_owned(), Question::Slot(SlotId::new(WorkerId(7), 1)));
        let mut slots = Inquiry::new(asked.chain([silent]));
        for state in states.clone() {
            slots.record("alpha".to_owned(), Ok(Message::State(state)), rtt);
        }
        slots.give_up(Duration::from_secs(5));
        let mut hosts = Inquiry::of_hosts(&["alpha".to_owned()], &[]);
        let worker = PongWorker {
            worker: WorkerId(1),
            pool: "pages".to_owned(),
            ..PongWorker::default()
        };
        let pong = Pong {
            nonce: ASKED,
            workers: vec![worker],
            ..Pong::default()
        };
        hosts.record("alpha".to_owned(), Ok(Message::Pong(pong)), rtt);
        let wanted = "\
HIT               SLOT        POOL   STATE        FOR   HELD  CLIENT                                    PROGRESS
1933f5b764407113  alpha/w1/3  pages  hung        9.0s  3h 0m  -                                         0 B in, 0 B out
-                 beta/w7/1   -      no answer
1933f5b764407112  alpha/w1/2  pages  idle       2h 0m  3h 0m  -
1933f5b764407111  alpha/w1/1  pages  runs       1m 1s  3h 0m  -                                         0 B in, 0 B out
1933f5b764407114  alpha/w1/4  pages  runs        2.0s  3h 0m  /orders\\x1b[2J (www-data, php-fpm 11551)  0 B in, 0 B out
5 Hits; to end one: zhit client --close HIT
";
        assert_eq!(report(&hosts, &slots, Format::Text, Screen::PLAIN), wanted);
        let json = report(&hosts, &slots, Format::Json, Screen::PLAIN);
        assert_eq!(json.lines().count(), 5, "{json}");
        assert_eq!(json.matches("\"pool\":\"pages\"").count(), 4, "{json}");
        assert_eq!(
            report(&hosts, &Inquiry::new([]), Format::Text, Screen::PLAIN),
            "no Hits\n"
        );
        let mut silent = Inquiry::new([("beta".to_owned(), Question::Slot(SlotId::new(WorkerId(7), 1)))]);
        silent.give_up(Duration::from_secs(5));
        let silent = report(&hosts, &silent, Format::Text, Screen::PLAIN);
        assert!(silent.ends_with("no answer\n1 Hit\n"), "{silent}");
    }

    #[test]
    fn only_the_slots_that_a_broker_lists_as_busy_are_asked() {
        let worker = |id: u32, slots, busy| PongWorker {
            worker: WorkerId(id),
            pool: format!("pool{id}"),
            slots,
            busy,
            ..PongWorker::default()
        };
        let pong = |host: &str| {
            Message::Pong(Pong {
                nonce: ASKED,
                host: host.to_owned(),
                workers: vec![worker(1, 2, 1), worker(2, 9, 0)],
                ..Pong::default()
            })
        };
        let names = ["alpha", "beta"].map(str::to_owned);
        let mut hosts = Inquiry::of_hosts(&names, &[Question::Usage]);
        let busy = SlotId::new(WorkerId(1), 2);
        let usage = Message::Usage(Usage {
            nonce: ASKED,
            busy: vec![busy],
            ..Usage::default()
        });
        assert_eq!(hosts.questions(ASKED).len(), 4);
        hosts.record("alpha".to_owned(), Ok(usage), rtt);
        for host in ["alpha", "beta"] {
            hosts.record(host.to_owned(), Ok(pong(host)), rtt);
        }
        assert_eq!(hosts.questions(ASKED), [], "beta's broker has skipped the question");
        let asked = |target: Option<&str>, pool| -> Vec<String> {
            let target = target.map(|target| target.parse().unwrap());
            let slots = busy_slots(&hosts, target.as_ref(), pool);
            let slots = Inquiry::new(slots);
            slots
                .questions(1)
                .into_iter()
                .map(|(host, message)| match message {
                    Message::Probe(probe) => format!("{host}/{}", probe.slot),
                    other => panic!("{other:?}"),
                })
                .collect()
        };
        assert_eq!(asked(None, None), ["alpha/w1/2"]);
        assert_eq!(asked(Some("alpha/w1/2"), Some("pool1")), ["alpha/w1/2"]);
        assert_eq!(asked(Some("alpha/w1/1"), None), [""; 0]);
        assert_eq!(asked(None, Some("pool2")), [""; 0]);
    }
}
