//! Reads the pools of a layout.

use std::ffi::OsString;
use std::path::PathBuf;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess};
use zhit_core::protocol::limits::WARM_MAX;

use super::commands::check_shell_text;
use super::entries::{Bases, Entry, names, optional, read_keys};
use super::kind::{Kind, Parsed, value};
use super::scalars::{Count, FrameBytes, MemoryBytes, Name, OneOf, Span, SpanOrZero};
use super::{
    Allowed, AnyFraming, EndText, Handler, Journals, Listen, Marks, POOLS_MAX, Pool, RecordBytes, Recording, SLOTS_MAX,
    VariableName,
};

read_keys!(PoolKeys of Pool: handler, slots, framing, warm, grace, tags, limits, listen, access_log, record, record_failed,
    record_raised, record_max, crashes, on_broadcast, broadcast_to_server, kill_memory, sandbox, allow_read, allow_write,
    allow_home, allow_env, allow_network, ignore_chmod, request_end, reply_end, fail_on_stderr);

/// The keys of a pool.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PoolKeys {
    handler: Option<Parsed<Handler>>,
    slots: Option<Parsed<Count<1, SLOTS_MAX>>>,
    framing: Option<Parsed<OneOf<AnyFraming>>>,
    request_end: Option<Parsed<EndText>>,
    reply_end: Option<Parsed<EndText>>,
    fail_on_stderr: Option<Parsed<bool>>,
    warm: Option<Parsed<Count<0, WARM_MAX>>>,
    grace: Option<Parsed<SpanOrZero>>,
    kill_memory: Option<Parsed<MemoryBytes>>,
    tags: Option<Vec<Parsed<Name>>>,
    limits: Option<Limits>,
    listen: Option<Parsed<Listen>>,
    access_log: Option<Parsed<PathBuf>>,
    record: Option<Parsed<PathBuf>>,
    record_failed: Option<Parsed<PathBuf>>,
    record_raised: Option<Parsed<bool>>,
    record_max: Option<Parsed<RecordBytes>>,
    crashes: Option<Parsed<PathBuf>>,
    on_broadcast: Option<Parsed<ShellText>>,
    broadcast_to_server: Option<Parsed<bool>>,
    sandbox: Option<Parsed<bool>>,
    allow_read: Option<Vec<Parsed<PathBuf>>>,
    allow_write: Option<Vec<Parsed<PathBuf>>>,
    allow_home: Option<Vec<Parsed<PathBuf>>>,
    allow_env: Option<Vec<Parsed<VariableName>>>,
    allow_network: Option<Parsed<bool>>,
    ignore_chmod: Option<Parsed<bool>>,
    #[serde(rename = "<<", default, deserialize_with = "value::<Bases<PoolKeys>, _>")]
    bases: Vec<Self>,
}

/// Limits for each request of a pool.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "keys: timeout, frame_max")]
struct Limits {
    timeout: Option<Parsed<Span>>,
    frame_max: Option<Parsed<FrameBytes>>,
}

impl Kind for Pool {
    type Value = Self;
    const EXPECTED: &'static str = "keys, with at least handler: [PROGRAM]";

    fn of_keys<'de, A: MapAccess<'de>>(keys: A) -> Result<Self, A::Error> {
        let pool = PoolKeys::of_keys(keys)?;
        let limits = pool.limits.unwrap_or_default();
        let handler = optional(pool.handler).ok_or_else(|| A::Error::missing_field("handler"))?;
        let fails_on_stderr = optional(pool.fail_on_stderr).unwrap_or_default();
        let marks = Marks::new(optional(pool.request_end), optional(pool.reply_end), fails_on_stderr);
        let handler = handler.framed(
            optional(pool.framing),
            marks.map_err(A::Error::custom)?,
            optional(pool.warm),
            optional(limits.frame_max),
        );
        let (mut handler, slots) = (handler.map_err(A::Error::custom)?, optional(pool.slots));
        handler.upkeep().slots(slots).map_err(A::Error::custom)?;
        let kill_memory = handler.upkeep().kill_memory.or(optional(pool.kill_memory));
        handler.limit_memory(kill_memory).map_err(A::Error::custom)?;
        let record = match (optional(pool.record), optional(pool.record_failed)) {
            (Some(_), Some(_)) => {
                return Err(A::Error::custom(
                    "\"record\" also keeps failed Hits: remove it, or \"record_failed\"",
                ));
            }
            (all, failed) => Recording::of(all, failed),
        };
        let (keeps_raised, record_max) = (
            optional(pool.record_raised).unwrap_or_default(),
            optional(pool.record_max),
        );
        if record.is_none() && (keeps_raised || record_max.is_some()) {
            return Err(A::Error::custom(
                "\"record_raised\" and \"record_max\" need records: add record_failed: DIR",
            ));
        }
        let record = record.map(|record| record.with(keeps_raised, record_max));
        let broadcast_to_server = optional(pool.broadcast_to_server).unwrap_or_default();
        if broadcast_to_server && pool.on_broadcast.is_some() {
            return Err(A::Error::custom(
                "only one can answer broadcasts: remove \"on_broadcast\" or \"broadcast_to_server\"",
            ));
        }
        if broadcast_to_server && !handler.takes_broadcasts() {
            return Err(A::Error::custom(
                "\"broadcast_to_server\" needs handler: {server: [PROGRAM]} with the framing zhit: use \"on_broadcast\" instead",
            ));
        }
        let allowed = Allowed {
            read: list(pool.allow_read),
            write: list(pool.allow_write),
            home: list(pool.allow_home),
            env: list(pool.allow_env),
            network: optional(pool.allow_network).unwrap_or_default(),
            ignores_chmod: optional(pool.ignore_chmod).unwrap_or_default(),
            ..Allowed::default()
        };
        let sandbox = allowed
            .of_pool(optional(pool.sandbox), &handler)
            .map_err(A::Error::custom)?;
        let framing = match &handler {
            Handler::Server(server) => Some(server.framing),
            _ => None,
        };
        let listen = optional(pool.listen).map(|listen| listen.of_server(framing));
        Ok(Self {
            listen: listen.transpose().map_err(A::Error::custom)?,
            journals: Journals {
                access_log: optional(pool.access_log),
                record,
                crashes: optional(pool.crashes),
            },
            on_broadcast: optional(pool.on_broadcast),
            broadcast_to_server,
            sandbox,
            handler,
            slots,
            grace: optional(pool.grace),
            tags: names(pool.tags),
            timeout: optional(limits.timeout),
            kill_memory,
        })
    }
}

fn list<K: Kind>(key: Option<Vec<Parsed<K>>>) -> Vec<K::Value> {
    key.into_iter().flatten().map(|value| value.0).collect()
}

impl Entry for Pool {
    const WHAT: &'static str = "pool";
    const MOST: usize = POOLS_MAX;
    const ALL: &'static str = "pools by name, such as render: {handler: [sort]}";
}

/// A command for `/bin/sh -c`.
struct ShellText;

impl Kind for ShellText {
    type Value = OsString;
    const EXPECTED: &'static str = "a string for /bin/sh -c, such as 'cat VERSION'";

    fn read(text: &str) -> Result<OsString, String> {
        if text.trim().is_empty() {
            return Err("the command is empty: write something like 'cat VERSION'".to_owned());
        }
        check_shell_text(text).map(|()| text.into())
    }
}
