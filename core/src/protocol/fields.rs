//! Decoders for fields with a limit or a fixed format, for use with `#[cbor(decode_with = "...")]`.
//!
//! They check everything that a peer sends, and allocate no more memory than the frame can fill.

use minicbor::data::Type;
use minicbor::decode::Error;
use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder};

use super::hit::{Channel, Segment};
use super::ids::is_name;
use super::limits::{ENDPOINT_BYTES_MAX, ENDPOINTS_MAX, NOTE_BYTES_MAX, RETURN_PATH_BYTES_MAX};
use super::status::Status;

type Written<W> = Result<(), encode::Error<<W as Write>::Error>>;

/// Whether a field has its default value. At the end of a message, such fields are left out.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A text of at most `MAX` bytes.
pub(super) fn text<const MAX: usize, C>(d: &mut Decoder<'_>, _: &mut C) -> Result<String, Error> {
    let text = d.str()?;
    check(text.len() <= MAX, "the text is too long")?;
    Ok(text.to_owned())
}

/// A text of at most `MAX` bytes, or null.
pub(super) fn optional_text<const MAX: usize, C>(d: &mut Decoder<'_>, ctx: &mut C) -> Result<Option<String>, Error> {
    match d.datatype()? {
        Type::Null => d.null().map(|()| None),
        _ => text::<MAX, C>(d, ctx).map(Some),
    }
}

/// The name of a host or a pool.
pub(super) fn name<C>(d: &mut Decoder<'_>, _: &mut C) -> Result<String, Error> {
    let name = d.str()?;
    check(is_name(name), "invalid name")?;
    Ok(name.to_owned())
}

/// A value, or null. The library's own decoder is much slower at skipping a null.
pub(super) fn optional<'b, C, T: Decode<'b, C>>(d: &mut Decoder<'b>, ctx: &mut C) -> Result<Option<T>, Error> {
    match d.datatype()? {
        Type::Null => d.null().map(|()| None),
        _ => T::decode(d, ctx).map(Some),
    }
}

/// The name of a pool, or null.
pub(super) fn optional_name<C>(d: &mut Decoder<'_>, _: &mut C) -> Result<Option<String>, Error> {
    let name: Option<&str> = d.decode()?;
    check(name.is_none_or(is_name), "invalid name")?;
    Ok(name.map(str::to_owned))
}

/// A human-readable explanation. The encoder removes secret keys and truncates overlong text.
pub(super) mod note {
    use super::{Decoder, Encoder, Error, NOTE_BYTES_MAX, Write, Written};

    pub(in crate::protocol) fn encode<C, W: Write>(note: &str, e: &mut Encoder<W>, _: &mut C) -> Written<W> {
        e.str(&crate::protocol::status::note(note))?.ok()
    }

    pub(in crate::protocol) fn decode<C>(d: &mut Decoder<'_>, ctx: &mut C) -> Result<String, Error> {
        super::text::<NOTE_BYTES_MAX, C>(d, ctx)
    }
}

/// A list of at most `MAX` entries.
pub(super) fn list<'b, const MAX: usize, C, T: Decode<'b, C>>(
    d: &mut Decoder<'b>,
    ctx: &mut C,
) -> Result<Vec<T>, Error> {
    let count = d.array()?.and_then(|count| usize::try_from(count).ok());
    let count = count.unwrap_or(usize::MAX);
    check(count <= MAX, "the list is too long")?;
    // Most entries take at least four bytes, which bounds the initial capacity. If they are shorter, the list grows as
    // it is read.
    let left = d.input().len() - d.position();
    let mut list = Vec::with_capacity(count.min(left / 4));
    for _ in 0..count {
        list.push(T::decode(d, ctx)?);
    }
    Ok(list)
}

/// A list of at most `MAX` entries, or null.
pub(super) fn optional_list<'b, const MAX: usize, C, T: Decode<'b, C>>(
    d: &mut Decoder<'b>,
    ctx: &mut C,
) -> Result<Option<Vec<T>>, Error> {
    match d.datatype()? {
        Type::Null => d.null().map(|()| None),
        _ => list::<MAX, C, T>(d, ctx).map(Some),
    }
}

/// At most `MAX` names of hosts or pools.
pub(super) fn names<const MAX: usize, C>(d: &mut Decoder<'_>, ctx: &mut C) -> Result<Vec<String>, Error> {
    let names: Vec<&str> = list::<MAX, _, _>(d, ctx)?;
    check(names.iter().all(|name| is_name(name)), "invalid name")?;
    Ok(names.into_iter().map(str::to_owned).collect())
}

/// Endpoints of a slot's sockets.
pub(super) fn endpoints<C>(d: &mut Decoder<'_>, ctx: &mut C) -> Result<Vec<String>, Error> {
    let endpoints: Vec<&str> = list::<ENDPOINTS_MAX, _, _>(d, ctx)?;
    let fit = endpoints.iter().all(|one| one.len() <= ENDPOINT_BYTES_MAX);
    check(fit, "the endpoint is too long")?;
    Ok(endpoints.into_iter().map(str::to_owned).collect())
}

/// The bytes of a return path, which only the broker that created it can interpret.
pub(super) fn return_path<C>(d: &mut Decoder<'_>, _: &mut C) -> Result<Vec<u8>, Error> {
    let return_path = d.bytes()?;
    check(
        return_path.len() <= RETURN_PATH_BYTES_MAX,
        "the return path is too long",
    )?;
    Ok(return_path.to_owned())
}

/// The key of a Hit, not zero.
pub(super) fn key<C>(d: &mut Decoder<'_>, ctx: &mut C) -> Result<[u8; 16], Error> {
    let key = minicbor::bytes::decode(d, ctx)?;
    check(key != [0; 16], "the Hit has no key")?;
    Ok(key)
}

impl<C> Encode<C> for Status {
    fn encode<W: Write>(&self, e: &mut Encoder<W>, _: &mut C) -> Written<W> {
        e.u32(self.to_wire())?.ok()
    }
}

impl<C> Decode<'_, C> for Status {
    fn decode(d: &mut Decoder<'_>, _: &mut C) -> Result<Self, Error> {
        Ok(Self::from_wire(d.u32()?))
    }
}

/// A segment is encoded as a single number, because a packet can contain thousands of them. The lowest 3 bits hold the
/// channel and the next 21 the length. The remaining bits are 0, or 1 + the status if the message ends with this
/// segment.
impl<C> Encode<C> for Segment {
    fn encode<W: Write>(&self, e: &mut Encoder<W>, _: &mut C) -> Written<W> {
        let end = self.end.map_or(0, |status| u64::from(status.to_wire()) + 1);
        e.u64(end << 24 | u64::from(self.length) << 3 | self.channel as u64)?
            .ok()
    }
}

impl<C> Decode<'_, C> for Segment {
    fn decode(d: &mut Decoder<'_>, _: &mut C) -> Result<Self, Error> {
        let number = d.u64()?;
        let unknown = || Error::message("unknown segment");
        let end = match number >> 24 {
            0 => None,
            end => Some(Status::from_wire(u32::try_from(end - 1).map_err(|_| unknown())?)),
        };
        Ok(Self {
            channel: Channel::from_number(number & 0x7).ok_or_else(unknown)?,
            length: (number >> 3) as u32 & 0x1f_ffff,
            end,
        })
    }
}

fn check(good: bool, what: &'static str) -> Result<(), Error> {
    if good { Ok(()) } else { Err(Error::message(what)) }
}

/// Defines enums that messages encode as a number.
///
/// An unknown number invalidates the message, or decodes as the variant after `or`. That way, a Hit that ended for a
/// reason known only to newer releases still counts as ended. `#[cbor(index_only)]` would read an unknown number in an
/// `Option` as `None`.
macro_rules! wire_enum {
    ($(
        $(#[$meta:meta])*
        pub enum $name:ident { $($(#[$variant_meta:meta])* $variant:ident = $number:literal,)+ } $(or $other:ident)?
    )+) => {$(
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $name { $($(#[$variant_meta])* $variant = $number,)+ }

        impl $name {
            /// The variant with this number, if this release knows it.
            pub const fn from_number(number: u64) -> Option<Self> {
                match number { $($number => Some(Self::$variant),)+ _ => None }
            }
        }

        impl<C> minicbor::Encode<C> for $name {
            fn encode<W: minicbor::encode::Write>(
                &self,
                e: &mut minicbor::Encoder<W>,
                _: &mut C,
            ) -> Result<(), minicbor::encode::Error<W::Error>> {
                e.u8(*self as u8)?.ok()
            }
        }

        impl<C> minicbor::Decode<'_, C> for $name {
            fn decode(d: &mut minicbor::Decoder<'_>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
                let unknown = || minicbor::decode::Error::message(concat!("unknown ", stringify!($name)));
                Self::from_number(d.u64()?)$(.or(Some(Self::$other)))?.ok_or_else(unknown)
            }
        }
    )+};
}
pub(super) use wire_enum;
