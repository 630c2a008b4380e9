//! The bytes of a request, and of its reply.
//!
//! A request begins with the line `CHECKSUM NAME MODE LENGTH`. The checksum is the Adler-32 of all later bytes. The
//! reply repeats the line, and adds LENGTH bytes that depend on the checksum. The mode tells the server what else to
//! do:
//!
//! | mode | the server |
//! |---|---|
//! | `r` | only replies |
//! | `f` | ends the reply with the code [`FAILED`] |
//! | `h` | holds back the end of the reply until the file NAME exists |
//! | `c` | waits for a cancel, and ends the reply with the code [`CANCELLED`] |
//! | `z` | closes the connection without a reply |

use std::sync::LazyLock;

use support::rng::Rng;
use zhit_core::frame::{HEAD_BYTES, head_of_body};

use super::plan::{Act, Spot, Step};

pub(super) const FAILED: u32 = 65;
pub(super) const CANCELLED: u32 = 75;

/// The length of the repeating pattern. Prime, so that consecutive buffers have different contents.
const PERIOD: usize = 251;

static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| (0..PERIOD as u8).collect::<Vec<_>>().repeat(4096));

pub(super) struct Request {
    /// The encoded frames, including their heads. The last one is an `E` frame.
    frames: Vec<Vec<u8>>,
    pub(super) reply: Vec<u8>,
}

impl Request {
    pub(super) fn new(name: &str, step: &Step, rng: &mut Rng) -> Self {
        let mode = match step.act {
            Act::Fail => 'f',
            Act::MissDeadline => 'h',
            Act::CancelRunning => 'c',
            Act::LoseHit => 'z',
            _ => 'r',
        };
        let line = format!(" {name} {mode} {}\n", step.reply_bytes);
        let filling = pattern(rng.next() as usize, step.request_bytes);
        let checksum = adler32(&[line.as_bytes(), filling].concat());
        let line = format!("{checksum:08x}{line}");
        let body = [line.as_bytes(), filling].concat();
        let (mut rest, mut frames) = (&body[..], Vec::new());
        for left in (0..step.frames).rev() {
            let length = match left {
                0 => rest.len(),
                _ => rng.within(0..rest.len() as u64 + 1) as usize,
            };
            frames.push([&head_of_body(length, left == 0)[..], &rest[..length]].concat());
            rest = &rest[length..];
        }
        let reply = [line.as_bytes(), pattern(checksum as usize, step.reply_bytes)].concat();
        Self { frames, reply }
    }

    pub(super) fn whole(&self) -> Vec<u8> {
        self.frames.concat()
    }

    /// Returns the request's bytes, cut off at `spot`. At least one byte is always missing.
    pub(super) fn up_to(&self, spot: Spot, rng: &mut Rng) -> Vec<u8> {
        let frames = || self.frames.iter().enumerate();
        let choices: Vec<_> = match spot {
            Spot::Head => frames().map(|(at, _)| (at, 1..HEAD_BYTES)).collect(),
            Spot::Payload => frames().map(|(at, frame)| (at, HEAD_BYTES..frame.len())).collect(),
            Spot::BetweenFrames => frames().skip(1).map(|(at, _)| (at, 0..1)).collect(),
            Spot::LastByte => frames()
                .next_back()
                .map(|(at, frame)| (at, frame.len() - 1..frame.len()))
                .into_iter()
                .collect(),
        };
        let choices: Vec<_> = choices.into_iter().filter(|(_, bytes)| !bytes.is_empty()).collect();
        let (at, bytes) = &choices[rng.within(0..choices.len() as u64) as usize];
        let length = rng.within(bytes.start as u64..bytes.end as u64) as usize;
        [&self.frames[..*at].concat(), &self.frames[*at][..length]].concat()
    }
}

fn pattern(start: usize, length: usize) -> &'static [u8] {
    &PATTERN[start % PERIOD..][..length]
}

fn adler32(bytes: &[u8]) -> u32 {
    let (mut low, mut high) = (1, 0);
    for byte in bytes {
        low = (low + u32::from(*byte)) % 65521;
        high = (high + low) % 65521;
    }
    (high << 16) | low
}
