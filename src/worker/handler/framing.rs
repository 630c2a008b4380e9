//! The framings of a co-process's pipes, which separate its requests and replies. Pure.

use bytes::{Buf as _, Bytes};

use crate::layout::Framing;

/// The maximum number of digits in a netstring's length.
const LENGTH_DIGITS_MAX: usize = 19;

/// The request with its framing, or the reason why this framing cannot carry it.
pub(super) fn encode(framing: Framing, mut request: Vec<u8>) -> Result<Bytes, &'static str> {
    match framing {
        Framing::Lines => {
            if request.last() == Some(&b'\n') {
                request.pop();
            }
            if request.contains(&b'\n') {
                return Err(
                    "the request contains a newline, which --framing lines cannot carry; to send each line as a request, use \
                            zhit client --lines; for longer requests, start the worker with --request-end, or --framing netstring or u32",
                );
            }
            request.push(b'\n');
            Ok(request.into())
        }
        Framing::Netstring => {
            let length = format!("{}:", request.len());
            Ok([length.as_bytes(), &request, b","].concat().into())
        }
        Framing::U32 => {
            // The length fits, because layouts limit it to COPROCESS_REQUEST_BYTES_MAX.
            let length = (request.len() as u32).to_be_bytes();
            Ok([&length[..], &request].concat().into())
        }
    }
}

/// A part of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decoded {
    /// Some bytes of the reply.
    Body(Bytes),
    /// The end of the reply, with its `{status}` or 0.
    End(i64),
}

/// Splits a byte stream into replies, however the bytes are chunked.
#[derive(Debug)]
pub(super) struct Decoder {
    pub(super) framing: Framing,
    /// The part of the length that has arrived.
    head: Vec<u8>,
    /// How many bytes of the body are missing; `None` while its length is unknown.
    left: Option<u64>,
}

impl Decoder {
    pub(super) const fn new(framing: Framing) -> Self {
        Self {
            framing,
            head: Vec::new(),
            left: None,
        }
    }

    /// Reads from `input`, at most to the end of a reply. `None` if it needs more input.
    ///
    /// # Errors
    /// Returns a description of the output if it violates the framing.
    pub(super) fn next(&mut self, input: &mut Bytes) -> Result<Option<Decoded>, String> {
        loop {
            if self.framing == Framing::Lines {
                // A line's length is not known in advance, so forward all bytes up to its end.
                self.left = Some(input.iter().take_while(|byte| **byte != b'\n').count() as u64);
            }
            match &mut self.left {
                // The body has no terminator.
                Some(0) if self.framing == Framing::U32 => {
                    self.left = None;
                    return Ok(Some(Decoded::End(0)));
                }
                _ if input.is_empty() => return Ok(None),
                None => {
                    self.head.push(input.get_u8());
                    self.left = length_of(self.framing, &self.head)?;
                    if self.left.is_some() {
                        self.head.clear();
                    }
                }
                Some(0) => {
                    let byte = input.get_u8();
                    if self.framing == Framing::Netstring && byte != b',' {
                        return Err(format!(
                            "a netstring that ends with {:?} instead of ','",
                            char::from(byte)
                        ));
                    }
                    self.left = None;
                    return Ok(Some(Decoded::End(0)));
                }
                Some(left) => {
                    let count = usize::try_from(*left).unwrap_or(usize::MAX).min(input.len());
                    *left -= count as u64;
                    return Ok(Some(Decoded::Body(input.split_to(count))));
                }
            }
        }
    }
}

/// The length in `head`, if the head is complete.
fn length_of(framing: Framing, head: &[u8]) -> Result<Option<u64>, String> {
    if framing == Framing::U32 {
        return Ok(<[u8; 4]>::try_from(head)
            .ok()
            .map(|bytes| u32::from_be_bytes(bytes).into()));
    }
    let not_a_length = || {
        format!(
            "a netstring with the invalid length {:?}",
            String::from_utf8_lossy(head)
        )
    };
    match head {
        [digits @ .., b':'] if !digits.is_empty() => {
            let text = str::from_utf8(digits).map_err(|_| not_a_length())?;
            text.parse().map(Some).map_err(|_| not_a_length())
        }
        digits if digits.iter().all(u8::is_ascii_digit) && digits.len() <= LENGTH_DIGITS_MAX => Ok(None),
        _ => Err(not_a_length()),
    }
}

#[cfg(test)]
mod tests {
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
                    Decoded::End(_) => replies.push(std::mem::take(&mut body)),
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
}
