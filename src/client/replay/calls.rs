//! Replays calls (docs/calls.md). Each server numbers its handles differently, so the recorded numbers must be
//! translated. Pure.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::text::{one_line, shortened};

use super::scalars::{Scalar, replaced, scalars};
use crate::client::wire::{line_of, without_module};
use crate::sockets::recording::{Body, RecordedHit, Reply};

/// A handle or generator in a reply.
#[derive(Debug, Default)]
pub(super) struct Handle {
    number: Vec<u8>,
    class: String,
}

/// The handles of the replay, by their recorded numbers.
#[derive(Debug, Default)]
pub(super) struct Handles(BTreeMap<Vec<u8>, Handle>);

/// The reply to a call.
#[derive(Debug, Default)]
pub(super) struct Answer {
    /// The reply without the parts that differ between runs: handle numbers, log records, tracebacks and piece
    /// boundaries.
    pub(super) body: Body,
    pub(super) handles: Vec<Handle>,
    /// The class of its error.
    pub(super) raised: Option<String>,
}

/// Whether this request is in the call format.
pub(super) fn is_call(request: &[u8]) -> bool {
    let line = line_of(request);
    line.starts_with(b"{") && value_of(line, b"method").or_else(|| value_of(line, b"do")).is_some()
}

/// Whether this is the request `all`, whose buffers are calls, and whose pieces are their replies.
pub(super) fn is_all(request: &[u8]) -> bool {
    value_of(line_of(request), b"do") == Some(b"all")
}

/// Returns a request that closes the Hit, if the recorded server failed after its last reply and the record contains no
/// such request. Without it, the replay would miss a crash in a destructor.
pub(super) fn missing_close(record: &RecordedHit) -> Option<Body> {
    let (last, Some(Reply::Answer(reply))) = record.requests.last()? else {
        return None;
    };
    let line = line_of(&last.bytes);
    let is_closed = matches!(value_of(line, b"do"), Some(b"close" | b"all")) || value_of(line, b"last").is_some();
    let starts = [
        &b"{\"value\":"[..],
        b"{\"error\":{\"classes\":",
        b"{\"piece\":",
        b"{\"note\":",
    ];
    let is_method_call = is_call(line) && starts.iter().any(|start| reply.bytes.starts_with(start));
    (record.over.is_some() && is_method_call && !is_closed).then(|| Body {
        bytes: b"{\"do\":\"close\"}\n".to_vec(),
        ..Body::default()
    })
}

impl Handles {
    /// Pairs the handles of a recorded reply with the handles of the new reply.
    pub(super) fn learn(&mut self, recorded: Vec<Handle>, new: Vec<Handle>) {
        self.0.extend(recorded.into_iter().map(|handle| handle.number).zip(new));
    }

    /// Rewrites a recorded request to use the new handle numbers.
    pub(super) fn translate(&self, request: &[u8]) -> Vec<u8> {
        let request = self.translate_line(request);
        let Some(calls) = calls_of(&request) else {
            return request;
        };
        let calls: Vec<_> = calls.into_iter().map(|call| self.translate_line(call)).collect();
        let sizes: Vec<_> = calls.iter().map(|call| call.len().to_string()).collect();
        let line = line_of(&request);
        let changes = sizes_in(line).zip(&sizes).map(|(old, new)| (old.range, new.as_bytes()));
        [replaced(line, changes), calls.concat()].concat()
    }

    fn translate_line(&self, request: &[u8]) -> Vec<u8> {
        let line = line_of(request);
        let markers = markers_of(line);
        let numbers = scalars(line).filter(|scalar| match scalar.key {
            b"object" | b"release" => scalar.object == 0,
            key => key == b"v" && markers.contains(&scalar.object),
        });
        replaced(
            request,
            numbers.filter_map(|old| Some((old.range, &*self.0.get(old.value)?.number))),
        )
    }

    /// The method of a recorded request, such as `Doc.render`, or another action, such as `open` or `all(open, put)`.
    pub(super) fn method_of(&self, request: &[u8]) -> String {
        let Some(calls) = calls_of(request) else {
            return self.method_in_line(request);
        };
        let names: Vec<_> = calls.into_iter().map(|call| self.method_in_line(call)).collect();
        format!("all({})", shortened(&names.join(", ")))
    }

    fn method_in_line(&self, request: &[u8]) -> String {
        let line = line_of(request);
        let name = [&b"method"[..], b"name", b"do"]
            .into_iter()
            .find_map(|key| value_of(line, key));
        let name = text(name.unwrap_or_default());
        let name = match value_of(line, b"object").and_then(|number| self.0.get(number)) {
            Some(Handle { class, .. }) if !class.is_empty() => format!("{class}.{name}"),
            _ => name,
        };
        if value_of(line, b"do") == Some(b"get") {
            format!("get {name}")
        } else {
            name
        }
    }
}

impl Answer {
    /// `is_all` means that each piece is a message.
    pub(super) fn of(reply: &Body, is_all: bool) -> Self {
        let is_known = reply.missing == reply.tail.len() as u64;
        let known = [&reply.bytes[..], if is_known { &reply.tail[..] } else { &[] }].concat();
        let mut answer = Self::default();
        let mut rest = &known[..];
        while rest.starts_with(b"{\"piece\":") || rest.starts_with(b"{\"note\":") {
            let line = line_of(rest);
            let size = value_of(line, b"piece").and_then(|size| str::from_utf8(size).ok()?.parse().ok());
            let piece;
            (piece, rest) = rest[line.len()..].split_at(size.unwrap_or(0).min(rest.len() - line.len()));
            if is_all {
                let message = answer.read(piece);
                answer.body.bytes.extend(message);
            } else {
                answer.body.bytes.extend_from_slice(piece);
            }
        }
        if is_known || line_of(rest).ends_with(b"\n") || rest.len() == known.len() {
            let message = answer.read(rest);
            answer.body.bytes.extend(message);
            answer.body.missing = if is_known { 0 } else { reply.missing };
        } else {
            // The pieces were too long to record. The missing bytes also include the pieces' JSON lines, so the length
            // of the data is unknown.
            answer.body.missing = u64::MAX;
            let is_start = |bytes: &[u8]| matches!(bytes, b"{\"value\":" | b"{\"error\":");
            let starts = reply.tail.windows(9).enumerate().filter(|(_, bytes)| is_start(bytes));
            let mut messages = starts.map(|(at, _)| &reply.tail[at..]);
            let message = messages.find(|message| is_whole_message(message));
            answer.read(message.unwrap_or_default());
        }
        answer
    }

    /// Extracts a message's handles and error, and returns the message with the handle numbers masked.
    fn read(&mut self, message: &[u8]) -> Vec<u8> {
        let line = line_of(message);
        let markers = markers_of(line);
        let mut handles = BTreeMap::<_, Handle>::new();
        let mut ranges = Vec::new();
        for Scalar {
            object,
            key,
            value,
            range,
        } in scalars(line)
        {
            let is_marker = markers.contains(&object);
            match key {
                b"v" if is_marker => {
                    handles.entry(object).or_default().number = value.to_vec();
                    ranges.push(range);
                }
                b"traceback" if is_error(&line[..object]) => ranges.push(range),
                b"id" if is_marker || object == 0 => ranges.push(range),
                b"class" if is_marker => handles.entry(object).or_default().class = class_name(value),
                b"classes" if self.raised.is_none() && is_error(&line[..object]) => {
                    self.raised = Some(class_name(value));
                }
                _ => {}
            }
        }
        self.handles = handles.into_values().collect();
        replaced(message, ranges.into_iter().map(|range| (range, &b"#"[..])))
    }
}

/// Whether the object that follows this line prefix is the message's error.
fn is_error(before: &[u8]) -> bool {
    before.trim_ascii_end().ends_with(b"\"error\":") && !before[1..].contains(&b'{')
}

/// Whether these bytes are one line followed by exactly the buffers that it declares.
fn is_whole_message(bytes: &[u8]) -> bool {
    buffers_of(bytes).is_some()
}

/// The buffers of a message, if it has exactly those that it declares.
fn buffers_of(message: &[u8]) -> Option<Vec<&[u8]>> {
    let line = line_of(message);
    let mut rest = &message[line.len()..];
    let buffers = sizes_in(line).map(|size| rest.split_off(..str::from_utf8(size.value).ok()?.parse::<usize>().ok()?));
    let buffers = buffers.collect::<Option<Vec<_>>>()?;
    rest.is_empty().then_some(buffers)
}

/// The calls of a well-formed request `all`.
fn calls_of(request: &[u8]) -> Option<Vec<&[u8]>> {
    is_all(request).then(|| buffers_of(request))?
}

fn sizes_in(line: &[u8]) -> impl Iterator<Item = Scalar<'_>> {
    scalars(line).filter(|scalar| scalar.object == 0 && scalar.key == b"buffers")
}

fn value_of<'a>(line: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
    scalars(line)
        .find(|scalar| scalar.object == 0 && scalar.key == key)
        .map(|scalar| scalar.value)
}

/// The offsets at which handle and generator markers begin.
fn markers_of(line: &[u8]) -> BTreeSet<usize> {
    let kinds = scalars(line).filter(|scalar| scalar.key == b"$" && matches!(scalar.value, b"handle" | b"generator"));
    kinds.map(|scalar| scalar.object).collect()
}

fn class_name(value: &[u8]) -> String {
    text(without_module(value))
}

fn text(value: &[u8]) -> String {
    shortened(&one_line(&String::from_utf8_lossy(value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(reply: &str) -> Answer {
        let mut body = Body::default();
        body.push(reply.as_bytes());
        Answer::of(&body, false)
    }

    fn handle(number: u32) -> String {
        format!("{{\"value\":{{\"$\":\"handle\",\"class\":\"native:Doc\",\"v\":{number},\"id\":\"{number}\"}}}}\n")
    }

    #[test]
    fn only_the_numbers_of_handles_change() {
        let (old, new, mut handles) = (answer(&handle(7)), answer(&handle(1234)), Handles::default());
        assert_eq!(old.body, new.body);
        handles.learn(old.handles, new.handles);
        let request = |number| {
            let data = r#"7, 1.50, {"object":7, "v":7}, {"$":"bytes","v":7}, "\"object\":7\\""#;
            let args = format!(r#"[{data}, {{"v" : {number}, "$":"handle"}}]"#);
            format!(
                "{{\"args\":{args},\"method\":\"add\",\"object\":{number},\"release\":[8,{number}]}}\n{{\"object\":7}}"
            )
        };
        assert_eq!(handles.translate(request(7).as_bytes()), request(1234).as_bytes());
        assert_eq!(handles.method_of(request(7).as_bytes()), "Doc.add");
    }

    #[test]
    fn the_calls_of_all_use_the_new_numbers_too() {
        let mut handles = Handles::default();
        handles.learn(answer(&handle(7)).handles, answer(&handle(1234)).handles);
        let request = |number| {
            let first = format!("{{\"method\":\"page\",\"object\":{number}}}\n");
            let second = "{\"method\":\"size\",\"of\":0}\n";
            format!(
                "{{\"do\":\"all\",\"buffers\":[{},{}]}}\n{first}{second}",
                first.len(),
                second.len()
            )
        };
        assert_eq!(handles.translate(request(7).as_bytes()), request(1234).as_bytes());
        assert_eq!(handles.method_of(request(7).as_bytes()), "all(Doc.page, size)");
    }

    #[test]
    fn a_handle_is_found_behind_pieces_of_any_size() {
        for size in [0, 5, 1024 * 1024 - 30, 1024 * 1024, 3_000_000] {
            let answer = answer(&format!("{{\"piece\":{size}}}\n{}{}", "x".repeat(size), handle(7)));
            assert_eq!(answer.handles[0].number, b"7", "{size}");
        }
    }

    #[test]
    fn only_the_error_of_the_message_counts_as_raised() {
        let error = r#"{"error":{"classes":["shop:Broken","builtins:Exception"]}}"#;
        assert_eq!(answer(error).raised.unwrap(), "Broken");
        assert_eq!(answer(&format!("{{\"value\":{error}}}")).raised, None);
    }

    #[test]
    fn a_reply_may_end_at_any_byte() {
        let reply = format!("{{\"note\":\"\\\"\"}}\n{{\"piece\":2}}\nab{}", handle(7));
        for length in 0..reply.len() {
            assert_ne!(answer(&reply[..length]).body, answer(&reply).body);
        }
    }
}
