use super::*;

const ALL: [Framing; 3] = [Framing::Lines, Framing::Netstring, Framing::U32];

/// Decodes bytes in pieces of `size`. Returns the bodies of complete replies, or the error.
fn decode(framing: Framing, bytes: &[u8], size: usize) -> Result<Vec<Vec<u8>>, String> {
    let mut decoder = Decoder::new(framing);
    let (mut replies, mut body) = (Vec::new(), Vec::new());
    for piece in bytes.chunks(size) {
        let mut piece = Bytes::copy_from_slice(piece);
        while let Some(decoded) = decoder.next(&mut piece)? {
            match decoded {
                Decoded::Body(bytes) => body.extend_from_slice(&bytes),
                Decoded::End => replies.push(std::mem::take(&mut body)),
            }
        }
        assert!(piece.is_empty(), "the decoder takes all bytes");
    }
    Ok(replies)
}

#[test]
fn encoded_requests_are_decoded_from_pieces_of_any_size() {
    let bodies: [&[u8]; 4] = [b"one", b"", b"t,w:o 3:", &[b'x'; 300]];
    for framing in ALL {
        let wire: Vec<u8> = bodies
            .iter()
            .flat_map(|body| encode(framing, body.to_vec()).unwrap())
            .collect();
        for size in 1..=wire.len() {
            assert_eq!(decode(framing, &wire, size).unwrap(), bodies, "{framing:?} by {size}");
        }
    }
}

#[test]
fn lines_drop_a_final_newline_and_refuse_others() {
    assert_eq!(&encode(Framing::Lines, b"a\n".to_vec()).unwrap()[..], b"a\n");
    assert_eq!(&encode(Framing::Lines, b"a".to_vec()).unwrap()[..], b"a\n");
    assert_eq!(&encode(Framing::Lines, Vec::new()).unwrap()[..], b"\n");
    for inside in ["a\nb", "a\n\n", "\na"] {
        let why = encode(Framing::Lines, inside.into()).unwrap_err();
        assert!(why.contains("netstring") && why.contains("u32"), "{why}");
    }
    assert_eq!(&encode(Framing::Netstring, b"a\nb".to_vec()).unwrap()[..], b"3:a\nb,");
    assert_eq!(&encode(Framing::U32, b"a\nb".to_vec()).unwrap()[..], b"\0\0\0\x03a\nb");
}

#[test]
fn an_invalid_frame_is_quoted_in_the_error() {
    for (bytes, quoted) in [
        (&b"hello\n"[..], "\"h\""),
        (b":", "\":\""),
        (b"3:abcd", "'d'"),
        (b"99999999999999999999:", "99999999999999999999"),
    ] {
        let why = decode(Framing::Netstring, bytes, 1).unwrap_err();
        assert!(why.contains(quoted), "{why}");
    }
}

#[test]
fn a_long_line_is_passed_on_before_its_end() {
    let mut decoder = Decoder::new(Framing::Lines);
    let mut piece = Bytes::from_static(&[b'x'; 5000]);
    assert_eq!(
        decoder.next(&mut piece).unwrap(),
        Some(Decoded::Body(Bytes::from_static(&[b'x'; 5000])))
    );
}
