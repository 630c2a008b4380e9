//! Checks that the next release can stop sending the fields that only the previous one reads.

use std::fmt::Debug;

use minicbor::{Decode, Decoder, Encode, Encoder};

use super::mesh::News;
use super::message::{HostState, LayoutState, ListedWorker, Offer, Open, Opened, Register};

/// What a sender encodes in place of a field that it does not have, if later fields follow.
const NULL: &[u8] = &[0xf6];

/// Sets the flag with this field number, and checks that it is sent, and that `value` decodes without it.
fn assert_optional<T>(value: &T, number: usize, flag: fn(&mut T) -> &mut bool)
where
    T: Encode<()> + for<'a> Decode<'a, ()> + Clone + Debug + PartialEq,
{
    let mut with_flag = value.clone();
    *flag(&mut with_flag) = true;
    let bytes = minicbor::to_vec(&with_flag).unwrap();
    let mut decoder = Decoder::new(&bytes);
    let count = decoder.array().unwrap().unwrap();
    let next_field = |_| {
        let start = decoder.position();
        decoder.skip().unwrap();
        &bytes[start..decoder.position()]
    };
    let mut fields: Vec<&[u8]> = (0..count).map(next_field).collect();
    assert_eq!(
        minicbor::decode(fields[number]).ok(),
        Some(true),
        "field {number} of {value:?}"
    );
    let decode = |fields: &[&[u8]]| {
        let mut encoder = Encoder::new(Vec::new());
        encoder.array(fields.len() as u64).unwrap();
        let bytes = [encoder.into_writer(), fields.concat()].concat();
        minicbor::decode::<T>(&bytes).map_err(|error| format!("field {number}: {error}"))
    };
    fields[number] = NULL;
    assert_eq!(decode(&fields).as_ref(), Ok(value));
    if number + 1 == fields.len() {
        assert_eq!(decode(&fields[..number]).as_ref(), Ok(value));
    }
}

#[test]
fn a_message_may_lack_the_fields_that_only_the_previous_release_reads() {
    let name = || "a".to_owned();
    let open = Open {
        pool: name(),
        ..Open::default()
    };
    assert_optional(&open, 2, |open| &mut open.close_after);
    let opened = Opened {
        host: name(),
        ..Opened::default()
    };
    assert_optional(&opened, 11, |opened| &mut opened.server_speaks_first);
    assert_optional(&opened, 13, |opened| &mut opened.takes_origin);
    let offer = Offer {
        pool: name(),
        ..Offer::default()
    };
    assert_optional(&offer, 3, |offer| &mut offer.takes_wait);
    assert_optional(&offer, 4, |offer| &mut offer.takes_trace);
    assert_optional(&News::default(), 3, |news| &mut news.knows_want);
    let listed = ListedWorker {
        pool: name(),
        ..ListedWorker::default()
    };
    assert_optional(&listed, 4, |listed| &mut listed.can_cancel);
    let register = Register {
        pool: name(),
        ..Register::default()
    };
    assert_optional(&register, 19, |register| &mut register.can_cancel);
    assert_optional(&LayoutState::default(), 5, |layout| &mut layout.knows_layout_only);
    let host = HostState::default();
    assert_optional(&host, 5, |host| &mut host.knows_layout_only);
    assert_optional(&host, 7, |host| &mut host.knows_private_listeners);
    assert_optional(&host, 9, |host| &mut host.knows_inventory);
}
