use super::*;
use crate::protocol::message::{CallerInfo, Grant, ProcessIdentity};
use crate::protocol::{DirId, Term, TraceId};

/// The flat struct of 0.18.0 encoded these, one per line: the four of [`complete`], and one with only a pool. The file
/// is a record, so never regenerate it.
const RECORD: &str = include_str!("recorded.txt");

/// An OPEN with a different value in each field. Bits 0 to 3 give each flag a different pattern.
fn complete(bit: usize) -> Open {
    let mut open = Open {
        dir: DirId([2; 16]),
        age_ms: 3,
        caller: CallerInfo {
            label: "l".to_owned(),
            trace: TraceId([11; 16]),
            origin: "r".to_owned(),
            waited_ms: 4,
        },
        grant: Grant {
            term: Term(1),
            owner: "o".to_owned(),
            needs_program: false,
            reminders: 13,
        },
        ..Open::default()
    };
    open.terms.pool = "p".to_owned();
    open.terms.ttl_ms = 5;
    open.terms.timeout_ms = 6;
    open.source.host = "h".to_owned();
    open.source.process = Some(ProcessIdentity {
        pid: 7,
        namespace: 8,
        start_ticks: 9,
    });
    open.source.listener = 10;
    open.search.spare_ms = Some(12);
    open.search.wanted_host = "w".to_owned();
    open.search.cluster = "c".to_owned();
    let flags = [
        &mut open.search.queue,
        &mut open.search.moves,
        &mut open.resume,
        &mut open.terms.hold,
        &mut open.terms.is_socket_caller,
        &mut open.takes_late,
        &mut open.terms.server_speaks_first,
        &mut open.search.spreads,
        &mut open.terms.starts_over,
        &mut open.search.was_queued,
        &mut open.grant.needs_program,
        &mut open.search.is_pinned,
        &mut open.is_repeat,
        &mut open.terms.fails_fast,
        &mut open.terms.needs_public_pool,
    ];
    for (pattern, flag) in (1_u8..).zip(flags) {
        *flag = pattern & (1 << bit) != 0;
    }
    open
}

#[test]
fn each_field_keeps_its_number_and_its_bytes() {
    const NULL: u8 = 0xf6;
    let shortest = Open::default().with(|open| open.terms.pool = "p".to_owned());
    let opens: Vec<Open> = (0..4).map(complete).chain([shortest]).collect();
    assert_eq!(RECORD.lines().count(), opens.len());
    for (open, digits) in opens.into_iter().zip(RECORD.lines()) {
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        let mut recorded: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        assert_eq!(minicbor::decode::<Open>(&recorded).unwrap(), open);
        // Field 2 is retired. It follows the array's length and two flags.
        let mut decoder = Decoder::new(&recorded);
        decoder.array().unwrap();
        let retired = decoder.position() + 2;
        recorded[retired] = NULL;
        assert_eq!(minicbor::to_vec(&open).unwrap(), recorded);
    }
}
