//! Replies to `zhit client --call`: any bytes give the same output or an error, however they are split, and `--json`
//! prints valid JSON.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use serde::de::IgnoredAny;
use zhit::client::call::{Call, Conversation, Download, Step, Stream};
use zhit::term::Format;
use zhit_core::protocol::{Moment, Status};
use zhit_fuzz::seed;

/// Separates the replies in an input.
const SEPARATOR: u8 = b'~';

const SEEDS: [&str; 10] = [
    r#"{"value":["f()","\ud83d\ude00\udc80\n",-1.5e3,{"a":true}]}⏎~{"value":null}⏎"#,
    r#"{"piece":2}⏎ab{"value":{"$":"bytes","v":0},"buffers":[1]}⏎c"#,
    r#"{"error":{"classes":["m:E"],"message":{"$":"str","v":0},"traceback":"t"},"buffers":[2]}⏎no"#,
    r#"{"value":{"$":"generator","v":1,"batch":true}}⏎~{"value":[1]}⏎~{"value":[],"done":true}⏎"#,
    r#"{"value":{"$":"dict","v":[[{"$":"int","v":"-1f"},{"$":"timedelta","v":[1,2,3]}]]}}⏎"#,
    r#"{"value":{"$":"dataclass","v":{"a":{"$":"fraction","v":[1,{"$":"float","v":"nan"}]}}}}⏎"#,
    r#"{"value":{"$":"ndarray","v":0,"dtype":"<f2","shape":[2,2]},"buffers":[8]}⏎12345678"#,
    r#"{"value":[19.989999999999998,1.0000000000000001e-05,{"$":"complex","v":[0.10000000000000001,1e400]}]}⏎"#,
    r#"{"value":["B.f(a, b=...)"],"types":{"language":"python","classes":[{"name":"B","bases":["A"]}],"methods":[{"class":"A","name":"f","parameters":[{"name":"a","type":"text"}],"result":"bool"}]}}⏎"#,
    // The reader indexes only long arrays and objects.
    r#"{"value":[{"k":["]}\"\\", 1000000000, 1000000000, 1000000000, 1000000000, 1000000000, 1000000000, 1000000000, 1000000000, 1000000000, 1000000000, {}], "l":[]}, null]}⏎"#,
];

/// Returns stdout, stderr and the download for replies that arrive in parts of this size, or `None` if one is invalid.
fn output(call: Call, format: Format, replies: &[u8], size: usize) -> Option<[Vec<u8>; 3]> {
    let (mut conversation, _) = Conversation::start(call, format);
    for reply in replies.split(|byte| *byte == SEPARATOR) {
        for part in reply.chunks(size) {
            conversation.on_bytes(Bytes::copy_from_slice(part)).ok()?;
        }
        if matches!(conversation.on_end(Moment::ZERO, Status::Ok).ok()?, Step::Finish(_)) {
            break;
        }
    }
    let mut streams = <[Vec<u8>; 3]>::default();
    // This panics if a reply that has passed its check cannot be printed.
    conversation.print(&mut |stream, bytes| streams[stream as usize].extend_from_slice(&bytes));
    Some(streams)
}

fuzz_target!(
    init: seed("reply", SEEDS.map(|replies| format!("\0{}", replies.replace('⏎', "\n")).into_bytes())),
    |input: &[u8]| {
        let Some((choices, replies)) = input.split_first() else { return };
        let call = Call {
            method: (choices & 1 == 0).then(String::new),
            download: (choices & 2 == 0).then(|| Download::File("out".into())),
            closes: true,
            ..Call::default()
        };
        let format = if choices & 4 == 0 { Format::Json } else { Format::Text };
        let whole = output(call.clone(), format, replies, usize::MAX);
        assert_eq!(output(call, format, replies, usize::from(choices >> 3) + 1), whole);
        if let (Some(streams), Format::Json) = (whole, format) {
            for line in str::from_utf8(&streams[Stream::Stdout as usize]).expect("UTF-8").lines() {
                serde_json::from_str::<IgnoredAny>(line).expect("valid JSON");
            }
        }
    }
);
