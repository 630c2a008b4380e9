//! Parsers for values that occur only on the command line. `src/layout/scalars.rs` has the parsers for layouts.

use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::builder::{OsStringValueParser, PossibleValue, PossibleValuesParser, TypedValueParser};
use zhit_core::broadcast::Batch;
use zhit_core::protocol::SocketFraming;
use zhit_core::protocol::limits::LABEL_BYTES_MAX;
use zhit_core::text;
use zhit_core::text::Choice;

use crate::layout::{AnyFraming, Kind as _, ListenAddress, Name, ServerAddress};
use crate::net::Address;
use crate::os::typed_path;

/// A host's name. It may be empty, because `$ZHIT_HOST` may be; `convert.rs` then uses the default.
pub(super) fn host(typed: &str) -> Result<String, String> {
    if text::value(typed).is_empty() {
        Ok(String::new())
    } else {
        Name::read(typed)
    }
}

/// The name of a pool or, if it has a slash, the path of a socket.
pub(super) fn pool_or_socket(typed: &str) -> Result<String, String> {
    if typed.contains('/') {
        Ok(typed.to_owned())
    } else {
        Name::read(typed)
    }
}

/// Parses a value of any type that implements `FromStr`.
pub(super) fn parse<T: FromStr>(typed: &str) -> Result<T, T::Err> {
    text::value(typed).parse()
}

/// Parses the path of an existing file. Like a host name, it may be empty.
pub(super) fn file() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(typed_path)
}

/// Parses the address of a listener.
pub(super) fn listen_address() -> impl TypedValueParser<Value = ServerAddress> {
    OsStringValueParser::new().try_map(|typed| {
        match typed
            .to_str()
            .map(text::value)
            .filter(|text| ListenAddress::has_port(text))
        {
            Some(address) => ServerAddress::parse(address),
            None => Ok(ServerAddress::Path(typed.into())),
        }
    })
}

/// Parses the address for `zhit metrics`. If only a port is given, only this machine can connect.
pub(super) fn served_address(typed: &str) -> Result<Address, String> {
    let typed = text::value(typed);
    let port = typed.parse().ok().filter(|port: &u16| *port > 0);
    match (port, ServerAddress::parse(typed)) {
        (Some(port), _) => Ok(Address::Ip((Ipv4Addr::LOCALHOST, port).into())),
        (None, Ok(ServerAddress::Tcp(address))) => Ok(address),
        _ => Err(format!(
            "invalid address {}: write a port, such as 9420, or HOST:PORT, such as [::]:9420 for all addresses of this machine",
            text::quoted(typed)
        )),
    }
}

/// Parses the label of a Hit. Its length is limited so that it fits into protocol messages.
pub(super) fn label(typed: &str) -> Result<String, String> {
    if typed.len() > LABEL_BYTES_MAX {
        return Err(format!(
            "the label is {} bytes long; use at most {LABEL_BYTES_MAX}",
            typed.len()
        ));
    }
    Ok(typed.to_owned())
}

/// A command for the shell, which must not be blank.
pub(super) fn shell_text() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|text| {
        let is_blank = text.as_encoded_bytes().trim_ascii().is_empty();
        if is_blank {
            Err("the command is empty: write something like 'wc -l'")
        } else {
            Ok(text)
        }
    })
}

/// One of several values, by its name.
pub(super) fn choice<T: Choice>() -> impl TypedValueParser<Value = T> {
    choice_among(|_| true)
}

/// A framing for the pipes of a co-process.
pub(super) fn pipe_framing() -> impl TypedValueParser<Value = AnyFraming> {
    choice_among(|framing| matches!(framing, AnyFraming::Pipes(_)))
}

/// A framing for sockets.
pub(super) fn socket_framing() -> impl TypedValueParser<Value = SocketFraming> {
    choice_among(|framing| matches!(framing, AnyFraming::Socket(_)))
        .try_map(|framing| AnyFraming::of_socket(Some(framing)))
}

fn choice_among<T: Choice>(fits: fn(&T) -> bool) -> impl TypedValueParser<Value = T> {
    let values = T::ALL
        .iter()
        .filter(|(value, ..)| fits(value))
        .map(|(_, name, help)| match *help {
            "" => PossibleValue::new(name),
            help => PossibleValue::new(name).help(help),
        });
    PossibleValuesParser::new(values).try_map(|text| T::named(&text))
}

/// The size of a batch: a number of workers, or a percentage.
pub(super) fn batch(typed: &str) -> Result<Batch, String> {
    let value = text::value(typed);
    let (digits, max) = value
        .strip_suffix('%')
        .map_or((value, u32::MAX), |digits| (digits, 100));
    let number = digits.parse().ok().filter(|number| (1..=max).contains(number));
    let batch = if max == 100 { Batch::Percent } else { Batch::Members };
    number.map(batch).ok_or_else(|| {
        format!(
            "invalid batch {}: write a number of workers, such as 4, or a percentage, such as 25%",
            text::quoted(typed)
        )
    })
}
