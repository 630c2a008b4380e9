//! Messages: decoding never panics, and a decoded message stays the same if it is encoded and decoded again. Only
//! secret keys in its explanations are lost: the first encoding removes them.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use support::samples;
use zhit_core::protocol::Message;
use zhit_fuzz::{join, seed, split};

fn seeds() -> impl Iterator<Item = Vec<u8>> {
    samples::samples().into_iter().filter_map(|sample| {
        let frames = sample.message.encode();
        join(&frames.header, &frames.body.unwrap_or_default())
    })
}

fuzz_target!(
    init: seed("message", seeds()),
    |input: &[u8]| {
        let Some((header, second)) = split(input) else { return };
        let second = (!second.is_empty()).then(|| Bytes::copy_from_slice(second));
        if let Ok(message) = Message::decode(&Bytes::copy_from_slice(header), second) {
            let again = |message: &Message| {
                let frames = message.encode();
                Message::decode(&frames.header, frames.body)
            };
            let sent = again(&message).expect("a decoded message can be sent");
            assert_eq!(again(&sent), Ok(sent));
        }
    }
);
