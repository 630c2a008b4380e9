mod files;
mod large;
mod listing;

use std::assert_matches;
use std::ffi::OsString;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::{Moment, Status};

use super::batch::Batch;
use super::data::{self, Origin};
use super::{Arguments, Call, Conversation, Download, Step, Stream, integers};
use crate::client::wire::{BUFFERS, DEPTH, LINE_BYTES, LINE_DEPTH};
use crate::term::Format;

const NULL: &str = "{\"value\":null}\n";
const ERROR: &str = "{\"error\":{\"classes\":[\"m:Bad\"],\"message\":\"no\",\"traceback\":\"here\"}}\n";

/// Each file contains its own name.
fn arguments(words: &[&str]) -> Result<Arguments, String> {
    let words: Vec<OsString> = words.iter().map(OsString::from).collect();
    Arguments::parse(&words, &|path, _| Ok(path.as_os_str().as_encoded_bytes().to_vec()))
}

fn request(words: &[&str]) -> String {
    String::from_utf8(arguments(words).unwrap().into_request(Vec::new()).parts.concat()).unwrap()
}

fn call() -> Call {
    Call {
        method: Some("f".to_owned()),
        ..Call::default()
    }
}

#[derive(Debug, Default)]
struct Transcript {
    requests: Vec<String>,
    stdout: String,
    stderr: String,
    download: String,
}

/// Runs a whole conversation. Short replies arrive one byte at a time.
fn talk(call: Call, format: Format, replies: &[impl AsRef<[u8]>]) -> Result<Transcript, String> {
    let (mut conversation, mut step) = Conversation::start(call, format);
    let mut all = Transcript::default();
    for reply in replies.iter().map(AsRef::as_ref) {
        let (Step::Send(request) | Step::Close(request, _) | Step::Commit(request, _)) = step else {
            panic!("too few requests: {all:?}")
        };
        all.requests
            .push(String::from_utf8_lossy(&request.parts.concat()).trim_end().to_owned());
        for part in reply.chunks(1 + reply.len() / 1000) {
            conversation.on_bytes(Bytes::copy_from_slice(part))?;
        }
        step = conversation.on_end(Moment::ZERO, Status::Ok)?;
    }
    assert_matches!(step, Step::Finish(_));
    conversation.print(&mut |stream, bytes| {
        let text = match stream {
            Stream::Stdout => &mut all.stdout,
            Stream::Stderr => &mut all.stderr,
            Stream::Download => &mut all.download,
        };
        text.push_str(str::from_utf8(&bytes).unwrap());
    });
    Ok(all)
}

#[test]
fn a_type_error_suggests_json_for_text_that_looks_like_a_number() {
    let type_error = ERROR.replace("m:Bad", "builtins:TypeError");
    for (word, reply, has_hint) in [
        ("sides=6", type_error.as_str(), true),
        ("sides=six", &type_error, false),
        ("sides:=6", &type_error, false),
        ("sides=6", ERROR, false),
    ] {
        let arguments = arguments(&[word]).unwrap();
        let stderr = talk(Call { arguments, ..call() }, Format::Text, &[reply])
            .unwrap()
            .stderr;
        assert_eq!(stderr.contains("write sides:="), has_hint, "{stderr}");
    }
}

fn printed(value: &str, buffer: &[u8]) -> Result<String, String> {
    let line = format!("{{\"value\":{value},\"buffers\":[{}]}}\n", buffer.len());
    Ok(talk(call(), Format::Text, &[[line.as_bytes(), buffer].concat()])?.stdout)
}

fn nested(depth: usize) -> String {
    format!("{}0{}", "[".repeat(depth), "]".repeat(depth))
}

#[test]
fn the_first_separator_decides_the_type_of_an_argument() {
    let line =
        r#"{"args":[6,"6",{"$":"stream","v":0}],"kwargs":{"to":"a@b:=c","f":{"$":"bytes","v":0}},"buffers":[3]}"#;
    assert_eq!(
        request(&["to=a@b:=c", ":=6", "f@x=y", "=6", "@-"]),
        format!("{line}\nx=y")
    );
}

#[test]
fn json_arguments_stay_data() {
    for (word, line) in [
        (r#":={"b": 1.50, "a": 1e400}"#, r#"{"args":[{"b":1.50,"a":1e400}]}"#),
        (
            r#":=[{"\u0024":"handle"}]"#,
            r#"{"args":[[{"$":"dict","v":[["$","handle"]]}]]}"#,
        ),
        ("$=handle", r#"{"kwargs":{"$":"dict","v":[["$","handle"]]}}"#),
        (":=9007199254740991", r#"{"args":[9007199254740991]}"#),
        (":=-9007199254740993", r#"{"args":[{"$":"int","v":"-20000000000001"}]}"#),
        (r#":="\ud83d\ude00\ud83d\n""#, r#"{"args":["😀\ud83d\n"]}"#),
    ] {
        assert_eq!(request(&[word]).trim_end(), line);
    }
}

#[test]
fn invalid_arguments_are_explained() {
    for (words, why) in [
        (&["6"][..], "name=TEXT, name:=JSON"),
        (&["a:=word"], "invalid JSON: expected value at line 1 column 1"),
        (&["a=1", "a:=2"], "same name"),
        (&["a@-", "b@/dev/stdin"], "only one"),
        (&[&format!(":={}", nested(DEPTH + 1))], "(DEPTH)"),
    ] {
        assert!(arguments(words).unwrap_err().contains(why), "{words:?}");
    }
    assert!(arguments(&[&format!(":={}", nested(DEPTH))]).is_ok());
}

#[test]
fn the_parser_agrees_with_serde_json_on_damaged_texts() {
    let sample = r#"{"a": [0, -1.5, 2E+1, true, null, {}], "é\u00e9\n\"\\\/\b": [[], false, ""]}"#.as_bytes();
    let reference = |text: &[u8]| serde_json::from_slice::<serde_json::Value>(text).ok();
    for at in 0..sample.len() {
        for new in sample.chunks(1).chain([&b""[..], b"\n"]) {
            let text = Bytes::from([&sample[..at], new, &sample[at + 1..]].concat());
            let ours = data::encode(&text, Origin::Shell)
                .ok()
                .map(|value| reference(&value.line()));
            // Only serde_json rejects a number that is too large for a float.
            let is_huge =
                serde_json::from_slice::<serde_json::Value>(&text).is_err_and(|why| why.to_string().contains("range"));
            assert!(is_huge || ours == reference(&text).map(Some), "{text:?}");
        }
    }
}

#[test]
fn integers_convert_exactly() {
    for number in (0..=80)
        .map(|power| 3u128.pow(power))
        .chain((0..128).map(|bits| (1 << bits) - 1))
    {
        let (decimal, hex) = (number.to_string(), format!("{number:x}"));
        assert_eq!(integers::convert::<10, 16>(decimal.as_bytes()).unwrap(), hex);
        assert_eq!(integers::convert::<16, 10>(hex.as_bytes()).unwrap(), decimal);
    }
    let huge = "f".repeat(40_000);
    assert_eq!(
        printed(&format!(r#"{{"$":"int","v":"-{huge}"}}"#), b"").unwrap(),
        format!("\"-0x{huge}\"\n")
    );
}

#[test]
fn values_print_without_markers() {
    for (value, text) in [
        ("null", ""),
        (r#""a\tb""#, "a\tb\n"),
        (r#""a\n""#, "a\n"),
        (r#"{"$":"bytes","v":0}"#, "tea"),
        (r#"{"$":"str","v":0}"#, "tea\n"),
        (
            r#"{"z":{"$":"bytearray","v":0},"a":2.0}"#,
            "{\"z\":\"dGVh\",\"a\":2.0}\n",
        ),
        (r#"{"$":"int","v":"-10000000000000001"}"#, "-18446744073709551617\n"),
        (r#"{"$":"tuple","v":[{"$":"float","v":"nan"}]}"#, "[\"nan\"]\n"),
        (r#"{"$":"dict","v":[["$",1]]}"#, "{\"$\":1}\n"),
        (r#"{"$":"dict","v":[[1,2],["1",3]]}"#, "[[1,2],[\"1\",3]]\n"),
        (r#"{"$":"dataclass","v":{"x":1},"class":"m:P"}"#, "{\"x\":1}\n"),
        (r#"{"$":"timedelta","v":[-1,86399,500000]}"#, "-0.5\n"),
        (r#"{"$":"timedelta","v":[1,0,0]}"#, "86400\n"),
        (r#"{"$":"handle","class":"m:C","v":7}"#, "7\n"),
    ] {
        assert_eq!(printed(value, b"tea").unwrap(), text, "{value}");
    }
    assert_eq!(
        printed(r#"[{"$":"str","v":0}]"#, b"\xed\xb2\x80").unwrap(),
        "[\"\\udc80\"]\n"
    );
}

#[test]
fn numeric_arrays_print_as_nested_lists() {
    for (dtype, shape, data, text) in [
        (">i2", "[2,1]", &b"\xff\xfe\x01\x00"[..], "[[-2],[256]]"),
        ("<u8", "[]", &[0xff; 8], "18446744073709551615"),
        ("|b1", "[2]", b"\0\x01", "[false,true]"),
        ("<f2", "[2]", b"\0\xbe\0\x7c", r#"[-1.5,"inf"]"#),
        ("<c8", "[]", b"\0\0\x80\x3f\0\0\xc0\x7f", r#"[1.0,"nan"]"#),
        ("<f8", "[999999999999999,0]", b"", "[]"),
        ("|S3", "[1]", b"tea", r#"{"dtype":"|S3","shape":[1],"data":"dGVh"}"#),
    ] {
        let marker = format!(r#"{{"$":"ndarray","v":0,"dtype":"{dtype}","shape":{shape}}}"#);
        assert_eq!(printed(&marker, data).unwrap().trim_end(), text);
    }
}

#[test]
fn invalid_replies_are_refused() {
    for (reply, why) in [
        ("World", "JSON object"),
        ("", "complete message"),
        ("{\"method\":\"f\"}\n", "neither"),
        ("{\"error\":\"no\"}\n", "no classes"),
        ("{\"value\":1}\nx", "continues"),
        ("{\"value\":1,\"buffers\":[2]}\nx", "complete message"),
        ("{\"value\":1,\"buffers\":[-1]}\n", "invalid sizes"),
        (
            "{\"value\":1,\"buffers\":[18446744073709551615,1]}\n",
            "(MESSAGE_BYTES)",
        ),
        ("{\"piece\":1}\nx", "--into"),
        (
            &format!("{{\"value\":1,\"buffers\":[{}0]}}\n", "0,".repeat(BUFFERS)),
            "(BUFFERS)",
        ),
        (&"{".repeat(LINE_BYTES + 1), "(LINE_BYTES)"),
    ] {
        assert!(talk(call(), Format::Text, &[reply]).unwrap_err().contains(why), "{why}");
    }
    let part = format!(r#"{{"$":"int","v":"{}"}}"#, "f".repeat(40_000));
    for (value, why) in [
        (r#"{"$":"pickle","v":[]}"#, "unknown"),
        (r#"{"$":"str","v":0}"#, "UTF-8"),
        (r#"[{"$":"bytes","v":0},{"$":"bytes","v":0}]"#, "shared"),
        (r#"{"$":"ndarray","v":0,"dtype":"|u1","shape":[2]}"#, "shape"),
        (&format!(r#"{{"$":"fraction","v":[{part},{part}]}}"#), "(FRACTION_BITS)"),
        (&nested(DEPTH + 1), "(DEPTH)"),
        (&nested(LINE_DEPTH), "(LINE_DEPTH)"),
    ] {
        assert!(printed(value, b"\xff").unwrap_err().contains(why), "{why}");
    }
    assert!(printed(&nested(DEPTH), b"").is_ok());
}

#[test]
fn the_instance_is_closed_with_the_exception_of_the_call() {
    let closing = Call { closes: true, ..call() };
    let all = talk(closing.clone(), Format::Text, &[NULL, NULL]).unwrap();
    assert_eq!(all.requests, [r#"{"method":"f","ask_exit":true}"#, r#"{"do":"close"}"#]);
    let all = talk(closing.clone(), Format::Text, &[ERROR, NULL]).unwrap();
    assert!(all.requests[1].starts_with(r#"{"do":"close","raised":{"#), "{all:?}");
    let all = talk(closing, Format::Text, &[NULL, ERROR]).unwrap();
    assert_eq!(all.stderr, "zhit: client: Bad: no\nhere\n");
    let all = talk(call(), Format::Text, &[ERROR.replace("here", "Bad: no")]).unwrap();
    assert_eq!(all.stderr, "zhit: client: Bad: no\n");
}

#[test]
fn the_method_runs_only_if_the_constructor_succeeds() {
    let new = Call {
        constructor: arguments(&[":=1"]).ok(),
        ..call()
    };
    let requests = [r#"{"do":"open","args":[1]}"#, r#"{"method":"f","ask_exit":true}"#];
    assert_eq!(
        talk(new.clone(), Format::Text, &[NULL, NULL]).unwrap().requests,
        requests
    );
    assert_eq!(talk(new, Format::Text, &[ERROR]).unwrap().requests, requests[..1]);
}

#[test]
fn only_json_shows_the_result_of_a_generator() {
    let replies = [
        "{\"value\":{\"$\":\"generator\",\"v\":4}}\n",
        "{\"value\":[1]}\n",
        "{\"done\":true,\"value\":2}\n",
    ];
    assert_eq!(talk(call(), Format::Text, &replies).unwrap().stdout, "[1]\n");
    assert_eq!(
        talk(call(), Format::Json, &replies).unwrap().stdout,
        "{\"item\":[1]}\n{\"value\":2}\n"
    );
}

#[test]
fn a_download_takes_the_pieces_or_else_the_bytes_result() {
    let bytes = "{\"value\":{\"$\":\"bytes\",\"v\":0},\"buffers\":[1]}\nz";
    let pieces = &*format!("{{\"piece\":2}}\na\n{{\"piece\":0}}\n{{\"piece\":1}}\nb{bytes}");
    let file = Download::File("out".into());
    for (download, reply, expected) in [
        (file.clone(), bytes, ("z", "")),
        (file, pieces, ("a\nb", "z")),
        (Download::Stdout, pieces, ("a\nb", "")),
    ] {
        let download = Some(download);
        let all = talk(Call { download, ..call() }, Format::Text, &[reply]).unwrap();
        assert_eq!(all.requests, [r#"{"method":"f","ask_exit":true,"accept":["pieces"]}"#]);
        assert_eq!((&*all.download, &*all.stdout), expected);
    }
}

#[test]
fn a_json_error_names_its_place_and_the_remedy_for_the_shell() {
    for (json, why) in [
        ("[1,None]", "expected value at line 1 column 4"),
        ("{a:1}", "key must be a string at line 1 column 2"),
        ("[1,", "EOF while parsing"),
        (r#""C:\data""#, "invalid escape"),
        // zhit accepts a lone surrogate and a huge number, so neither may get the blame.
        (r#"["\ud800",1e999,tea]"#, "at line 1 column 18"),
    ] {
        let error = arguments(&[&format!("a:={json}")]).unwrap_err();
        assert!(error.contains(why), "{error}");
        assert!(error.ends_with("in single quotes, or use = for text"), "{error}");
    }
    let error = arguments(&[&format!("a:={}", nested(LINE_DEPTH + 1))]).unwrap_err();
    assert!(error.ends_with("(LINE_DEPTH)"), "{error}");
}

#[test]
fn floats_print_in_their_shortest_form() {
    for (sent, text) in [
        ("19.989999999999998", "19.99"),
        ("-0.10000000000000001", "-0.1"),
        ("1.0000000000000001e-05", "1e-05"),
        ("9.9999999999999992e+22", "1e+23"),
        ("4.9406564584124654e-324", "5e-324"),
        ("2.000000000000000000", "2.0"),
    ] {
        assert_eq!(printed(&format!("[{sent}]"), b"").unwrap(), format!("[{text}]\n"));
    }
    let kept = r#"[1.0,-0.0,1e-05,1e+16,0.30000000000000004,1.7976931348623157e+308,10000000000000000.0,1.00000000000000e999,123456789012345678901,"0.10000000000000001"]"#;
    assert_eq!(printed(kept, b"").unwrap().trim_end(), kept);
    for step in 1..2000_u64 {
        let number = f64::from_bits(step.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        if number.is_finite() {
            let text = printed(&format!("{number:.16e}"), b"").unwrap();
            assert_eq!(text.trim_end().parse().map(f64::to_bits), Ok(number.to_bits()));
        }
    }
}

#[test]
fn batches_grow_only_while_they_are_quick() {
    let sizes = |delay_ms: u64, item_ms: &dyn Fn(usize) -> u64| {
        let mut now = Moment::ZERO;
        let mut batch = Batch::first(now);
        let sizes = (0..24).map(|round| {
            let items = batch.items;
            now += Duration::from_millis(delay_ms + items * item_ms(round));
            batch = batch.next(now);
            items
        });
        sizes.collect::<Vec<_>>()
    };
    for delay_ms in [0, 200, 400, 700] {
        assert_eq!(sizes(delay_ms, &|_| 0)[10..], [1024; 14]);
        assert!(sizes(delay_ms, &|_| 100).iter().all(|items| *items <= 2));
        assert_eq!(sizes(delay_ms, &|_| 1000), [1; 24]);
        let slowing = sizes(delay_ms, &|round| if round < 12 { 0 } else { 100 });
        assert_eq!(slowing[12..], [1024, 512, 256, 128, 64, 32, 16, 8, 4, 2, 1, 1]);
    }
}
