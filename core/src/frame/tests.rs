use std::assert_matches;

use super::*;

/// Decodes bytes that arrive in pieces of this size, joining the pieces of each body.
fn decode(bytes: &[u8], size: usize) -> Result<Vec<Frame>, String> {
    let (mut decoder, mut frames) = (Decoder::default(), Vec::<Frame>::new());
    for piece in bytes.chunks(size) {
        let mut input = Bytes::copy_from_slice(piece);
        while let Some(frame) = decoder.next(&mut input)? {
            if let (
                Some(Frame::Body {
                    bytes,
                    last: last @ false,
                }),
                Frame::Body {
                    bytes: more,
                    last: ends,
                },
            ) = (frames.last_mut(), &frame)
            {
                *bytes = [&bytes[..], &more[..]].concat().into();
                *last = *ends;
            } else {
                frames.push(frame);
            }
        }
        assert!(input.is_empty(), "all is taken");
    }
    assert!(decoder.is_between_frames());
    Ok(frames)
}

#[test]
fn frames_are_read_in_pieces_of_any_size() {
    let progress = Progress {
        done: 3,
        total: 0,
        note: "drei von vielen, fürs Erste".to_owned(),
    };
    let over = Over {
        code: 6,
        answered: 2,
        maybe: 3,
        text: "the server ended".to_owned(),
        busy: None,
    };
    let wire = [
        &head_of_body(3, false)[..],
        b"one",
        &head_of_body(0, false),
        &head_of_body(2, true),
        b"!!",
        b"\x01\0\0\0\x04what",
        &head_of_body(0, true),
        &cancel(7),
        &failed(70_000, "no"),
        &super::progress(&progress),
        b"H\0\0\0\x06wait=1",
        &super::over(&over),
    ]
    .concat();
    let body = |bytes: &'static [u8]| Frame::Body {
        bytes: Bytes::from_static(bytes),
        last: true,
    };
    let expected = [
        body(b"one!!"),
        body(b""),
        Frame::Cancel(7),
        Frame::Failed {
            code: 70_000,
            text: "no".to_owned(),
        },
        Frame::Progress(progress),
        Frame::Over(over),
    ];
    for size in 1..=wire.len() {
        assert_eq!(decode(&wire, size).as_deref(), Ok(&expected[..]), "by {size}");
    }
}

#[test]
fn a_verdict_is_told_from_its_announcement() {
    let wire = [verdict_due(), verdict(0, ""), verdict(1, "full")].concat();
    let given = |code, text: &str| Frame::Verdict {
        code,
        text: text.to_owned(),
    };
    let expected = vec![Frame::VerdictDue, given(0, ""), given(1, "full")];
    assert_eq!(decode(&wire, 1), Ok(expected));
    assert!(decode(b"V\0\0\0\x01x", 1).is_err());
}

#[test]
fn impossible_lengths_are_refused() {
    let refused = |wire: &[u8]| decode(wire, wire.len()).expect_err("an error");
    let too_long = |length, max| format!("claims {length} bytes, at most {max} are allowed");
    assert!(refused(b"E\xff\xff\xff\xff").contains(&too_long(u32::MAX, SOCKET_FRAME_BYTES_MAX)));
    assert!(refused(b"?\0\x01\0\x01").contains(&too_long(65_537, SOCKET_TEXT_BYTES_MAX)));
    assert!(refused(b"C\0\0\0\x03abc").contains("has 3 bytes, too few"));
}

#[test]
fn a_request_is_told_from_what_follows_it() {
    let whole = b"D\0\0\0\x02abE\0\0\0\x01c";
    let compare = |bytes: &[u8]| compare_with_request(bytes, bytes.len());
    for length in 1..=whole.len() {
        assert_eq!(compare(&whole[..length]), length.cmp(&whole.len()), "{length} bytes");
    }
    for next in [&cancel(1)[..], b"E", b"?"] {
        assert_eq!(compare(&[whole, next].concat()), Ordering::Greater, "{next:?}");
    }
    assert_eq!(compare(b"?\0\0\0\0"), Ordering::Greater, "only the worker skips this");
    // Only a part of the request is visible.
    let long = |count| compare_with_request(b"E\0\0\0\x64abc", count);
    assert_eq!(
        [104, 105, 106].map(long),
        [Ordering::Less, Ordering::Equal, Ordering::Greater]
    );
    let cut = |count| compare_with_request(b"D\0\0\0\x64abc", count);
    assert_eq!(
        [109, 110, 200].map(cut),
        [Ordering::Less, Ordering::Equal, Ordering::Equal]
    );
}

#[test]
fn a_long_text_is_cut_between_characters() {
    let frame = failed(1, &"ü".repeat(40_000));
    assert!(frame.len() <= HEAD_BYTES + SOCKET_TEXT_BYTES_MAX as usize);
    let Ok(frames) = decode(&frame, frame.len()) else {
        panic!("a frame");
    };
    assert_matches!(&frames[..], [Frame::Failed { code: 1, text }] if text.ends_with('ü'));
}

#[test]
fn only_a_whole_first_request_with_its_own_cancellation_is_cancelled() {
    let request = b"D\0\0\0\x01aE\0\0\0\x01b";
    let cancelled = [request, &cancel(1)[..]].concat();
    assert_eq!(
        end_of_cancelled_request(&[&cancelled[..], b"E"].concat()),
        Some(cancelled.len())
    );
    for length in 0..cancelled.len() {
        assert_eq!(end_of_cancelled_request(&cancelled[..length]), None, "{length}");
    }
    assert_eq!(end_of_cancelled_request(&[request, &cancel(2)[..]].concat()), None);
    assert_eq!(
        end_of_cancelled_request(&[&head_of_body(13, true)[..], &cancel(1)].concat()),
        None
    );
}
