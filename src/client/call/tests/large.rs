//! Replies that need several chunks of output.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Value, json};
use zhit_core::protocol::{Moment, Status};

use super::{Call, Conversation, Format, Step, call, printed};
use crate::client::call::converter::{Converter, Event};
use crate::os::{Waker, clock};

#[test]
fn long_values_print_exactly() {
    // The depths and lengths vary, so that some arrays and objects are indexed and others are not.
    let nest = |inner: Value, n: usize| json!({"a\"]}": ["\\".repeat(n * 7 % 90), inner, [], {}], "n": n});
    let trees: Vec<_> = (0..200).map(|depth| (0..depth % 30).fold(Value::Null, nest)).collect();
    let compact = serde_json::to_string(&trees).unwrap();
    assert_eq!(printed(&compact, b"").unwrap().trim_end(), compact);
    assert_eq!(
        printed(&compact.replace(',', " , ").replace(':', "\t: "), b"")
            .unwrap()
            .trim_end(),
        compact
    );
    let text = b"ab\xed\xb2\x80".repeat(30_000);
    assert_eq!(
        printed(r#"[{"$":"str","v":0}]"#, &text).unwrap(),
        format!("[\"{}\"]\n", r"ab\udc80".repeat(30_000))
    );
    assert_eq!(
        printed(r#"[{"$":"bytes","v":0}]"#, &text).unwrap(),
        format!("[\"{}\"]\n", STANDARD.encode(&text))
    );
}

/// Starts on a reply, and returns the converter without waiting for it.
fn converting(value: &str, buffer: &[u8]) -> Converter {
    let (conversation, _) = Conversation::start(Call { closes: true, ..call() }, Format::Text);
    let mut converter = Converter::new(conversation);
    let line = format!("{{\"value\":{value},\"buffers\":[{}]}}\n", buffer.len());
    let reply = Bytes::from([line.as_bytes(), buffer].concat());
    converter
        .start(Moment::ZERO, reply, Some(Status::Ok), &Waker::new().unwrap())
        .unwrap();
    converter
}

fn next_event(converter: &mut Converter) -> Event {
    loop {
        if let Some(event) = converter.next_event() {
            return event;
        }
        clock::pause();
    }
}

#[test]
fn a_large_result_is_printed_in_chunks_after_the_request_to_close() {
    let array = r#"{"$":"ndarray","v":0,"dtype":"|b1","shape":[1000000]}"#;
    let mut converter = converting(array, &vec![0; 1_000_000]);
    assert!(matches!(next_event(&mut converter), Event::Step(Step::Close(..))));
    let mut output = Vec::new();
    while let Event::Output(_, chunk) = next_event(&mut converter) {
        assert!(chunk.len() < 5_000_000);
        output.extend_from_slice(&chunk);
    }
    assert!(output == format!("[{}false]\n", "false,".repeat(999_999)).as_bytes());
}

#[test]
fn a_line_is_printed_at_once_so_that_clients_can_share_a_file() {
    let line = format!("[{}1]", "1,".repeat(100_000));
    let mut converter = converting(&line, b"");
    assert!(matches!(next_event(&mut converter), Event::Step(Step::Close(..))));
    assert!(matches!(next_event(&mut converter), Event::Output(_, chunk) if chunk == format!("{line}\n")));
}

#[test]
fn a_large_result_that_is_invalid_at_its_end_prints_nothing() {
    let mut converter = converting(&format!(r#"[{}{{"$":"new","v":1}}]"#, "1,".repeat(100_000)), b"");
    assert!(matches!(next_event(&mut converter), Event::Done(Err(why)) if why.contains("unknown")));
}
