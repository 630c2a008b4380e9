//! A call as a broadcast: its request, and the answers of a worker's servers (libraries/call-extensions.md). Pure.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::arguments::Arguments;
use super::json::Json;
use super::printing::{Printing, Stream};
use super::reader::{Message, Reader};
use super::results::Role;
use crate::client::wire::line_of;
use crate::term::Format;

/// The request that calls a method in every server.
pub fn call_request(method: &str, arguments: Arguments) -> Vec<u8> {
    encode(arguments, vec![("method", Json::text(method))])
}

/// The request that lists the methods for broadcasts. Only text shows their types.
pub fn list_request(format: Format) -> Vec<u8> {
    let mut keys = vec![("do", Json::text("list"))];
    if format == Format::Text {
        keys.push(("accept", Json::Array(vec![Json::text("types")])));
    }
    encode(Arguments::default(), keys)
}

fn encode(arguments: Arguments, keys: Vec<(&'static str, Json)>) -> Vec<u8> {
    STANDARD
        .encode(arguments.into_request(keys).parts.concat())
        .into_bytes()
}

/// Whether a request begins like a JSON object in Base64. The brace alone is not enough, because "exit" encodes one.
pub fn is_encoded_call(request: &[u8]) -> bool {
    let start = request
        .trim_ascii()
        .get(..4)
        .and_then(|start| STANDARD.decode(start).ok());
    matches!(start.as_deref(), Some([b'{', b'"' | b' ' | b'\t', ..]))
}

/// What one server process answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerAnswer {
    /// The process ID that the server reported.
    pub pid: u32,
    /// What `zhit client --call` prints on stdout for this answer.
    pub printed: Vec<u8>,
    /// The class and message of the exception, if the method raised one.
    pub exception: Option<String>,
}

/// How to print the answers.
#[derive(Clone, Copy, Debug)]
pub struct AnswerStyle {
    /// The format of [`ServerAnswer::printed`].
    pub format: Format,
    /// Whether the values are lists of methods.
    pub is_listing: bool,
}

/// Reads a worker's reply. Returns `None` unless all of it consists of answers to a call.
pub fn read_answers(mut reply: &[u8], style: AnswerStyle) -> Option<Vec<ServerAnswer>> {
    let mut answers = Vec::new();
    while !reply.is_empty() {
        let space = line_of(reply).iter().position(|byte| *byte == b' ')?;
        let pid = str::from_utf8(&reply[..space]).ok()?.parse().ok()?;
        reply = &reply[space + 1..];
        answers.push(print(pid, take_message(&mut reply)?, style)?);
    }
    Some(answers)
}

/// Takes the next message from a reply. C servers answer plain JSON in kind, and then their buffers follow the line.
fn take_message(reply: &mut &[u8]) -> Option<Message> {
    let mut reader = Reader::default();
    let line = reply.split_off(..line_of(reply).len())?;
    if !line.starts_with(b"{") {
        feed(&mut reader, STANDARD.decode(line.trim_ascii_end()).ok()?.into())?;
        return reader.finish().ok();
    }
    feed(&mut reader, Bytes::copy_from_slice(line))?;
    let buffers = reply.split_off(..reader.missing_buffer_bytes())?;
    feed(&mut reader, Bytes::copy_from_slice(buffers))?;
    // The worker ends each server's answer with a newline, if it lacks one.
    *reply = reply.trim_prefix(b"\n");
    reader.finish().ok()
}

/// Fails if the bytes are invalid or contain a piece, which no broadcast accepts.
fn feed(reader: &mut Reader, mut bytes: Bytes) -> Option<()> {
    (reader.next_piece(&mut bytes) == Ok(None)).then_some(())
}

fn print(pid: u32, message: Message, style: AnswerStyle) -> Option<ServerAnswer> {
    let mut printing = Printing::new(style.format, None);
    let mut exception = None;
    if let Some(error) = message.line.root().get("error") {
        exception = Some(summary(&printing.exception(error, &message.buffers).ok()?));
    } else {
        let role = if style.is_listing {
            Role::Signatures
        } else {
            Role::Result
        };
        printing.message(role, message).ok()?;
    }
    let mut printed = Vec::new();
    printing.print(&mut |stream, bytes| {
        if stream == Stream::Stdout {
            printed.extend_from_slice(&bytes);
        }
    });
    Some(ServerAnswer {
        pid,
        printed,
        exception,
    })
}

/// Formats the result of [`Printing::exception`] as `Class: message`.
fn summary(exception: &Json) -> String {
    let texts = ["class", "message"]
        .into_iter()
        .filter_map(|key| exception.text_at(key));
    let texts: Vec<_> = texts
        .filter(|text| !text.is_empty())
        .map(String::from_utf8_lossy)
        .collect();
    texts.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const RAISED: &str = "{\"error\":{\"classes\":[\"native:Locked\"],\"message\":\"try later\",\"traceback\":\"\"}}\n";

    fn read(reply: &str, format: Format) -> Option<Vec<(u32, String, Option<String>)>> {
        let is_listing = false;
        let answers = read_answers(reply.as_bytes(), AnswerStyle { format, is_listing })?;
        let parts = |one: ServerAnswer| (one.pid, String::from_utf8(one.printed).unwrap(), one.exception);
        Some(answers.into_iter().map(parts).collect())
    }

    #[test]
    fn each_process_has_a_value_or_an_exception() {
        let large = "{\"value\":1208925819614629174706176}\n";
        let reply = format!("7 {}\n8 {}", STANDARD.encode(large), STANDARD.encode(RAISED));
        let expected = [
            (7, "1208925819614629174706176\n".to_owned(), None),
            (8, String::new(), Some("Locked: try later".to_owned())),
        ];
        assert_eq!(read(&reply, Format::Text).unwrap(), expected);
        assert_eq!(read(&reply, Format::Json).unwrap()[0].1, large);
    }

    #[test]
    fn bytes_that_look_like_an_exception_are_a_value() {
        let bytes = format!("8 {RAISED}x");
        let line = format!(
            "{{\"value\":{{\"$\":\"bytes\",\"v\":0}},\"buffers\":[{}]}}",
            bytes.len()
        );
        let reply = format!("7 {line}\n{bytes}\n9 {{\"value\":1}}\n");
        let expected = [(7, bytes, None), (9, "1\n".to_owned(), None)];
        assert_eq!(read(&reply, Format::Text).unwrap(), expected);
    }

    #[test]
    fn other_replies_are_not_answers() {
        let after_text = format!("done\n7 {RAISED}");
        for reply in [
            "done",
            "5 Hits",
            "7 {\"error\":\"no\"}\n",
            "7 {\"piece\":1}\nx",
            "7 ",
            &after_text,
        ] {
            assert_eq!(read(reply, Format::Text), None, "{reply}");
        }
    }

    #[test]
    fn words_are_not_encoded_calls() {
        assert!(is_encoded_call(&call_request("reload", Arguments::default())));
        assert!(is_encoded_call(STANDARD.encode("{ \"method\": \"x\" }").as_bytes()));
        for word in ["exit", "export", "expire", "reload", "{\"method\":\"x\"}", "e", ""] {
            assert!(!is_encoded_call(word.as_bytes()), "{word}");
        }
    }
}
