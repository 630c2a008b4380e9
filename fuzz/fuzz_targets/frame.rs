//! Frames of plain sockets: any bytes decode to the same frames, whatever the sizes of the pieces in which they arrive.
#![no_main]

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use zhit_core::frame::{Decoder, Frame, Over, cancel, failed, head_of_body, over, progress, verdict, verdict_due};
use zhit_core::protocol::message::Progress;
use zhit_fuzz::seed;

/// Decodes bytes that arrive in pieces of this size. Returns all frames, the rest of an incomplete body, and how
/// decoding ended. The pieces of a body count as one frame.
fn decode(bytes: &[u8], size: usize) -> (Vec<Frame>, BytesMut, Result<bool, String>) {
    let (mut decoder, mut frames, mut body) = (Decoder::default(), Vec::new(), BytesMut::new());
    for piece in bytes.chunks(size) {
        let mut input = Bytes::copy_from_slice(piece);
        loop {
            match decoder.next(&mut input) {
                Ok(Some(Frame::Body { bytes, last })) => {
                    body.extend_from_slice(&bytes);
                    if last {
                        let bytes = std::mem::take(&mut body).freeze();
                        frames.push(Frame::Body { bytes, last });
                    }
                }
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(error) => return (frames, body, Err(error)),
            }
        }
        assert!(input.is_empty(), "the decoder has left bytes");
    }
    (frames, body, Ok(decoder.is_between_frames()))
}

fn seeds() -> [Vec<u8>; 3] {
    let text = "why".to_owned();
    let (done, total, note) = (3, 4, text.clone());
    let (code, answered, maybe) = (6, 2, 3);
    let answers = [
        verdict_due(),
        failed(1, "no"),
        verdict(1, "full"),
        progress(&Progress { done, total, note }),
        over(&Over {
            code,
            answered,
            maybe,
            text,
            busy: None,
        }),
    ];
    [
        [
            &[0],
            &head_of_body(3, false)[..],
            b"one",
            &head_of_body(2, true),
            b"!!",
            &cancel(7),
        ]
        .concat(),
        [&[4], &answers.concat()[..]].concat(),
        b"\x01H\0\0\0\x06wait=1\x01\0\0\0\x04whatE\0\0\0\0".to_vec(),
    ]
}

fuzz_target!(
    init: seed("frame", seeds()),
    |input: &[u8]| {
        if let Some((size, bytes)) = input.split_first() {
            assert_eq!(decode(bytes, usize::from(*size) + 1), decode(bytes, usize::MAX));
        }
    }
);
