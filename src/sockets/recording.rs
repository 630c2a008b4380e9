//! Encodes and parses the files of `zhit worker --record`, which contain a Hit's frames in order. See
//! src/worker/README.md. Does no I/O.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use zhit_core::frame;
use zhit_core::frame::{BODY, CUT, FAILED, Frame, HEAD_BYTES, LAST, OPTIONS, OVER, Over, TAIL};

use super::caller::keep_tail;

/// The maximum number of bytes to record from a reply. A slot keeps them in memory until the reply is complete.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

/// If a reply exceeds the limit, this many bytes from its end are kept as well, because a call's handles come after its
/// pieces.
const TAIL_BYTES: usize = 64 * 1024;

/// The size limit for reading a file, which fits a Hit recorded with the highest `--record-max`.
pub const FILE_MIB_MAX: usize = 2100;

/// The size limit for a pipe or device, which may never end. It fits a Hit recorded with the default `--record-max`.
pub const PIPE_MIB_MAX: usize = 150;

/// A recorded request or reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Body {
    /// Its first bytes.
    pub bytes: Vec<u8>,
    /// The number of further bytes that were left out.
    pub missing: u64,
    /// The last of the omitted bytes, if known.
    pub tail: BytesMut,
}

impl Body {
    /// Appends bytes to a reply. Those beyond the limit are counted, and only their tail is kept.
    pub fn push(&mut self, bytes: &[u8]) {
        let (kept, rest) = bytes.split_at(bytes.len().min(BODY_BYTES_MAX - self.bytes.len()));
        self.bytes.extend_from_slice(kept);
        self.missing += rest.len() as u64;
        keep_tail(&mut self.tail, rest, TAIL_BYTES);
    }

    /// Appends the body's frames to `out`.
    pub fn write(&self, out: &mut Vec<u8>) {
        let is_whole = self.missing == 0;
        out.extend(frame::head_of_body(self.bytes.len(), is_whole));
        out.extend_from_slice(&self.bytes);
        if !is_whole {
            out.extend(frame::cut(self.missing));
            out.extend_from_slice(&frame::tail(&self.tail));
            out.extend(frame::head_of_body(0, true));
        }
    }
}

/// A recorded result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The request succeeded.
    Answer(Body),
    /// The request failed with this code, for this reason.
    Failed(u32, String),
}

/// A recorded Hit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedHit {
    /// Facts about the Hit, such as `pool` and `label`.
    pub facts: BTreeMap<String, String>,
    /// Its requests. The last one can lack a reply.
    pub requests: Vec<(Body, Option<Reply>)>,
    /// How the Hit was lost.
    pub over: Option<Over>,
    /// Whether the Hit had more requests than the file contains.
    pub is_cut: bool,
}

impl RecordedHit {
    /// Reads a file. If it ends in the middle of a frame, the rest counts as missing.
    ///
    /// # Errors
    /// The reason why the file is not a valid recording.
    pub fn parse(mut file: Bytes) -> Result<Self, String> {
        let mut record = Self::default();
        let mut body = Body::default();
        let Some((OPTIONS, facts)) = next_frame(&mut file) else {
            return Err("it does not begin like a file of zhit worker --record".to_owned());
        };
        let facts = String::from_utf8_lossy(&facts);
        let facts = facts.lines().filter_map(|line| line.split_once('='));
        record.facts = facts.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        while let Some((kind, mut payload)) = next_frame(&mut file) {
            match kind {
                BODY => body.bytes.extend_from_slice(&payload),
                TAIL => body.tail = payload[..].into(),
                LAST => {
                    body.bytes.extend_from_slice(&payload);
                    let body = std::mem::take(&mut body);
                    match record.requests.last_mut() {
                        Some((_, reply @ None)) => *reply = Some(Reply::Answer(body)),
                        _ => record.requests.push((body, None)),
                    }
                }
                CUT => match payload.try_get_u64() {
                    Ok(0) => {
                        record.is_cut = true;
                        // Any frames that follow may be the end of a body whose beginning is missing.
                        body.missing = body.missing.max(1);
                    }
                    Ok(missing) => body.missing = body.missing.saturating_add(missing),
                    Err(_) => return Err("it contains a T frame without a length".to_owned()),
                },
                FAILED | OVER => match (frame::whole(kind, &payload)?, record.requests.last_mut()) {
                    (Frame::Failed { code, text }, Some((_, reply @ None))) => {
                        *reply = Some(Reply::Failed(code, text));
                        body = Body::default();
                    }
                    (Frame::Over(over), _) => record.over = Some(over),
                    _ => return Err("it contains a reply without a request".to_owned()),
                },
                // Ignore unknown frame types, which a later release may have added.
                _ => {}
            }
        }
        record.is_cut |= !file.is_empty() || !body.bytes.is_empty();
        Ok(record)
    }
}

/// Takes the next frame, or returns `None` if no complete frame remains.
fn next_frame(file: &mut Bytes) -> Option<(u8, Bytes)> {
    let head = file.get(..HEAD_BYTES)?;
    let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
    if file.len() - HEAD_BYTES < length {
        return None;
    }
    let kind = file.get_u8();
    file.advance(HEAD_BYTES - 1);
    Some((kind, file.split_to(length)))
}

#[cfg(test)]
mod tests {
    use zhit_core::Exit;

    use super::*;

    fn body(bytes: &[u8]) -> Body {
        let mut body = Body::default();
        body.push(bytes);
        body
    }

    fn file() -> Vec<u8> {
        let mut file = frame::options("pool=tcl\nlabel=/a=b").to_vec();
        for request in ["one", "two", ""] {
            body(request.as_bytes()).write(&mut file);
            match request {
                "one" => body(b"1").write(&mut file),
                "two" => file.extend(frame::failed(65, "no digit")),
                _ => file.extend(frame::over(&Over::new(Exit::Lost, "it crashed"))),
            }
        }
        file
    }

    #[test]
    fn a_file_has_requests_replies_and_the_end_of_the_hit() {
        let record = RecordedHit::parse(file().into()).unwrap();
        assert_eq!(record.facts["label"], "/a=b");
        assert_eq!(
            record.requests,
            [
                (body(b"one"), Some(Reply::Answer(body(b"1")))),
                (body(b"two"), Some(Reply::Failed(65, "no digit".to_owned()))),
                (body(b""), None),
            ]
        );
        assert_eq!(record.over.unwrap().text, "it crashed");
        assert!(!record.is_cut);
    }

    #[test]
    fn a_long_body_is_cut_and_marked() {
        let mut long = body(&vec![b'x'; BODY_BYTES_MAX - 1]);
        long.push(b"abc");
        assert_eq!((long.bytes.len(), long.missing), (BODY_BYTES_MAX, 2));
        let mut file = frame::options("").to_vec();
        long.write(&mut file);
        long.write(&mut file);
        file.extend(frame::cut(0));
        let record = RecordedHit::parse(file.into()).unwrap();
        assert_eq!(record.requests, [(long.clone(), Some(Reply::Answer(long)))]);
        assert!(record.is_cut);
    }

    /// A full disk or a killed worker can end a file anywhere.
    #[test]
    fn an_incomplete_file_keeps_its_complete_requests() {
        let file = file();
        let whole = RecordedHit::parse(file.clone().into()).unwrap();
        for length in frame::options("pool=tcl\nlabel=/a=b").len()..file.len() {
            let record = RecordedHit::parse(file[..length].to_vec().into()).unwrap();
            let count = record.requests.len();
            assert!(whole.requests.starts_with(&record.requests[..count.saturating_sub(1)]));
            assert!(record.over.is_none());
        }
    }

    #[test]
    fn other_files_are_refused() {
        for file in [
            &b""[..],
            b"H",
            b"#!/bin/sh\n",
            b"E\0\0\0\x01x",
            b"H\0\0\0\0F\0\0\0\x04\0\0\0\x01",
        ] {
            assert!(RecordedHit::parse(Bytes::from_static(file)).is_err(), "{file:?}");
        }
    }

    #[test]
    fn damaged_marks_never_make_a_request_complete() {
        let parse = |marks: &[u8]| {
            let file = [&frame::options("")[..], b"D\0\0\0\x04part", marks, b"E\0\0\0\0"].concat();
            RecordedHit::parse(file.into())
        };
        for lengths in [&[1 << 63, 1 << 63][..], &[u64::MAX, 1], &[0]] {
            let marks: Vec<u8> = lengths.iter().flat_map(|length| frame::cut(*length)).collect();
            assert_ne!(parse(&marks).unwrap().requests[0].0.missing, 0, "{lengths:?}");
        }
        assert!(parse(b"T\0\0\0\x01\x07").is_err());
    }
}
