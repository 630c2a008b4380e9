//! Encodes OPEN. On the wire, the fields of all its parts form one array.

use minicbor::decode::Error;
use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder};

use super::Open;
use crate::protocol::fields;
use crate::protocol::limits::{LABEL_BYTES_MAX, NAME_BYTES_MAX, ORIGIN_BYTES_MAX};

/// Every OPEN has at least this many fields. Later ones are left out at the end if they have their default value.
const FIELDS_MIN: u64 = 16;

/// Implements both directions from one table. A row has the number, the field, and its decoder if it has a limit.
macro_rules! numbered_fields {
    (@decoder) => { Decode::decode };
    (@decoder $checked:expr) => { $checked };
    ($($number:literal => $($field:ident).+ $(, $checked:expr)?;)+) => {
        impl<C> Encode<C> for Open {
            fn encode<W: Write>(&self, e: &mut Encoder<W>, ctx: &mut C) -> Result<(), encode::Error<W::Error>> {
                let mut count = FIELDS_MIN;
                $(if !fields::is_default(&self.$($field).+) {
                    count = count.max($number + 1);
                })+
                e.array(count)?;
                for number in 0..count {
                    match number {
                        $($number => self.$($field).+.encode(e, ctx)?,)+
                        _ => e.null()?.ok()?,
                    }
                }
                Ok(())
            }
        }

        impl<C> Decode<'_, C> for Open {
            fn decode(d: &mut Decoder<'_>, ctx: &mut C) -> Result<Self, Error> {
                let count = d.array()?.filter(|count| *count >= FIELDS_MIN);
                let count = count.ok_or_else(|| Error::message("fields are missing"))?;
                let mut open = Self::default();
                for number in 0..count {
                    match number {
                        $($number => open.$($field).+ = numbered_fields!(@decoder $($checked)?)(d, ctx)?,)+
                        _ => d.skip()?,
                    }
                }
                Ok(open)
            }
        }
    };
}

numbered_fields! {
    0 => search.queue;
    1 => search.moves;
    3 => resume;
    4 => grant.term;
    5 => dir;
    6 => age_ms;
    7 => caller.waited_ms;
    8 => terms.ttl_ms;
    9 => terms.timeout_ms;
    10 => terms.hold;
    11 => terms.is_socket_caller;
    12 => source.process, fields::optional;
    13 => terms.pool, fields::name;
    14 => packet;
    15 => grant.owner, fields::text::<NAME_BYTES_MAX, _>;
    16 => takes_late;
    17 => terms.server_speaks_first;
    18 => search.spreads;
    19 => source.host, fields::text::<NAME_BYTES_MAX, _>;
    20 => caller.label, fields::text::<LABEL_BYTES_MAX, _>;
    21 => search.wanted_host, fields::text::<NAME_BYTES_MAX, _>;
    22 => terms.starts_over;
    23 => caller.origin, fields::text::<ORIGIN_BYTES_MAX, _>;
    24 => source.listener;
    25 => search.was_queued;
    26 => caller.trace;
    27 => grant.needs_program;
    28 => search.is_pinned;
    29 => search.cluster, fields::text::<NAME_BYTES_MAX, _>;
    30 => search.spare_ms;
    31 => is_repeat;
    32 => grant.reminders;
    33 => terms.fails_fast;
    34 => terms.needs_public_pool;
}

#[cfg(test)]
mod tests;
