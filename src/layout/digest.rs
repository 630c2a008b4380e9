//! The hash that hosts compare to detect that their layouts differ.
//!
//! Hosts of different releases compare digests, so the hashed text is part of the protocol. **Never change the text for
//! a layout that a release has accepted**; `tests/layouts/digests.txt` checks this. The text looks like Rust's `Debug`
//! output, but all names are spelled out here, and only types of the standard library are formatted with `{:?}`.
//!
//! A new setting needs no change here: it is appended to the text, but only if it is set.
//!
//! Brokers and `zhit reload` compare the digests, so a different text would make them report equal layouts as
//! different.

#![allow(
    clippy::unnecessary_debug_formatting,
    reason = "the quotes and escapes are part of the text"
)]

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::key::PublicKey;
use zhit_core::protocol::SocketFraming;
use zhit_core::protocol::mesh::LayoutDigest;
use zhit_core::protocol::message::Admitted;

use super::{
    Allowed, Builtin, Ends, Framing, Guest, Handler, Host, Layout, Listen, OnStderr, Pool, PoolSize, RecordedHits,
    Recording, ServerAddress, ServerSettings, ServerSource,
};
use crate::net::Address;

/// These unused settings are left out of the hashed text. So are the same strings in user-supplied text.
const OMITTED: [&str; 4] = [
    " min_processes: None, shrink_after: None,",
    ", preloads: false",
    " home: [],",
    " ignores_chmod: false,",
];

/// The settings that the fixed part of the text covers for every pool. Do not add to this list.
const FIXED_FOR_POOLS: [&str; 21] = [
    "warm",
    "request_end",
    "reply_end",
    "slots",
    "grace",
    "on_broadcast",
    "broadcast_to_server",
    "kill_memory",
    "access_log",
    "record",
    "record_failed",
    "record_raised",
    "record_max",
    "crashes",
    "sandbox",
    "allow_read",
    "allow_write",
    "allow_home",
    "allow_env",
    "allow_network",
    "ignore_chmod",
];

/// The settings that it covers only for a server that the worker starts. Do not add to this list either.
const FIXED_FOR_SERVERS: [&str; 9] = [
    "processes",
    "min_processes",
    "shrink_after",
    "max_memory",
    "max_hits",
    "kill_after",
    "preload",
    "stop_first",
    "plain_output",
];

/// The settings that it covers for a pool with `listen`. Do not add to this list either.
const FIXED_FOR_LISTENERS: [&str; 14] = [
    "address",
    "mode",
    "group",
    "tls_cert",
    "tls_key",
    "tls_clients",
    "insecure",
    "framing",
    "server_speaks_first",
    "wait",
    "timeout",
    "ttl",
    "idle",
    "limit",
];

impl Layout {
    /// A hash of the layout's meaning. Every release that accepts a layout computes the same hash for it.
    pub fn digest(&self) -> LayoutDigest {
        let mut text = layout(self);
        for omitted in OMITTED {
            text = text.replace(omitted, "");
        }
        for (name, pool) in &self.pools {
            text.push_str(&newer_settings(name, pool));
        }
        xxhash_rust::xxh3::xxh3_128(text.as_bytes()).to_be_bytes()
    }

    /// Its hosts and guests, which `zhit reload` compares between hosts. Addresses and tags are left out, because they
    /// grant nothing, and the order of keys and pools does not matter.
    pub fn admitted(&self) -> Vec<Admitted> {
        let entry = |name: &String, keys: &[PublicKey], rights| {
            let keys: BTreeSet<_> = keys.iter().map(|key| (*key.as_bytes()).into()).collect();
            Admitted {
                name: name.clone(),
                keys: keys.into_iter().collect(),
                rights,
            }
        };
        let hosts = self.entries();
        let hosts = hosts.iter().map(|(name, host)| entry(name, &host.keys, None));
        let guests = self.access.iter().map(|(name, guest)| {
            let pools: BTreeSet<&String> = guest.pools.iter().collect();
            let rights = format!("{pools:?} {:?} {}", guest.hits, guest.operator);
            entry(name, &guest.keys, Some(xxhash_rust::xxh3::xxh3_64(rights.as_bytes())))
        });
        hosts.chain(guests).collect()
    }
}

/// A line for each setting of this pool that is set, and that the fixed part of the text does not cover.
fn newer_settings(name: &str, pool: &Pool) -> String {
    let mut lines = Vec::new();
    for setting in pool.settings.given() {
        let is_fixed_for_server = pool.handler.is_started_server() && FIXED_FOR_SERVERS.contains(&setting.name);
        // A pool with any other handler has this setting only if it is true.
        let is_in_marks = setting.name == "fail_on_stderr" && matches!(pool.handler, Handler::Coprocess { .. });
        // False hashes like a missing key, although the default is true: the digest of a layout must never change.
        let is_unhashed = setting.name == "live_stacks" && pool.settings.server.live_stacks == Some(false);
        if !is_fixed_for_server && !is_in_marks && !is_unhashed && !FIXED_FOR_POOLS.contains(&setting.name) {
            let value = setting.exact_value(&pool.settings);
            lines.push(format!("\n{name}.{}: {value}", setting.name));
        }
    }
    let listener = pool.listen.as_ref().map_or_default(Listen::to_settings);
    for setting in listener
        .given()
        .filter(|setting| !FIXED_FOR_LISTENERS.contains(&setting.name))
    {
        let value = setting.exact_value(&listener);
        lines.push(format!(
            "\n{name}.listen.{}: {}",
            setting.name,
            value.trim_matches(['[', ']'])
        ));
    }
    // The order of the declarations must not matter.
    lines.sort();
    lines.concat()
}

fn layout(layout: &Layout) -> String {
    let timing = format!(
        "TimingDefaults {{ interval: {:?}, liveness: {:?}, patience: {:?} }}",
        layout.timing.interval, layout.timing.liveness, layout.timing.patience
    );
    let client = format!(
        "ClientDefaults {{ pool: {:?}, wait: {:?}, timeout: {:?}, ttl: {:?} }}",
        layout.client.pool, layout.client.wait, layout.client.timeout, layout.client.ttl
    );
    format!(
        "Layout {{ cluster: {:?}, hosts: {}, listings: {{}}, pools: {}, timing: {timing}, client: {client}, access: {}, \
         insecure: {} }}",
        layout.cluster,
        by_name(&layout.entries(), host),
        by_name(&layout.pools, pool),
        by_name(&layout.access, guest),
        layout.insecure
    )
}

fn host(host: &Host) -> String {
    format!(
        "Host {{ address: {}, srv: {:?}, keys: {}, direct_ports: {:?}, tags: {:?} }}",
        optional(host.address.as_ref(), address),
        host.srv,
        keys(&host.keys),
        host.direct_ports,
        host.tags
    )
}

fn guest(guest: &Guest) -> String {
    format!(
        "Guest {{ keys: {}, pools: {:?}, hits: {:?}, operator: {} }}",
        keys(&guest.keys),
        guest.pools,
        guest.hits,
        guest.operator
    )
}

fn pool(pool: &Pool) -> String {
    let settings = &pool.settings;
    let journals = format!(
        "Journals {{ access_log: {:?}, record: {}, crashes: {:?} }}",
        settings.records.access_log,
        optional(settings.records.recording().as_ref(), recording),
        settings.records.crashes
    );
    format!(
        "Pool {{ handler: {}, slots: {}, grace: {:?}, tags: {:?}, timeout: {:?}, kill_memory: {:?}, journals: {journals}, \
         on_broadcast: {:?}, broadcast_to_server: {}, sandbox: {}, listen: {} }}",
        handler(&pool.handler),
        optional(settings.worker.slots, pool_size),
        settings.worker.grace,
        pool.tags,
        pool.timeout,
        settings.server.kill_memory,
        settings.worker.on_broadcast,
        settings.worker.broadcast_to_server,
        optional(settings.sandbox(), sandbox),
        optional(pool.listen.as_ref(), listen)
    )
}

fn pool_size(size: PoolSize) -> String {
    match size {
        PoolSize::Fixed(number) => number.to_string(),
        PoolSize::Auto => "Auto".to_owned(),
    }
}

fn handler(value: &Handler) -> String {
    match value {
        Handler::Builtin(name) => format!("Builtin({})", builtin(*name)),
        Handler::Command(words) => format!("Command({words:?})"),
        Handler::Shell(text) => format!("Shell({text:?})"),
        Handler::Coprocess {
            program,
            framing,
            warm,
            frame_max,
            // `newer_settings` covers the rest of it.
            lifecycle,
        } => format!(
            "Coprocess {{ program: {}, framing: {}, warm: {warm}, frame_max: {frame_max} }}",
            handler(program),
            ends(framing, lifecycle.on_stderr)
        ),
        Handler::Server(server) => format!(
            "Server(Server {{ source: {}, framing: {} }})",
            server_source(&server.source),
            socket_framing(server.framing)
        ),
    }
}

const fn builtin(builtin: Builtin) -> &'static str {
    match builtin {
        Builtin::Hello => "Hello",
        Builtin::Echo => "Echo",
        Builtin::Whoami => "Whoami",
        Builtin::Sleep => "Sleep",
        Builtin::Sink => "Sink",
        Builtin::Source => "Source",
    }
}

/// A missing `fail_on_stderr` counts as false, although it may mean true: the digest of a layout must never change.
fn ends(ends: &Ends, on_stderr: OnStderr) -> String {
    match ends {
        Ends::Framed(Framing::Lines) => "Lines".to_owned(),
        Ends::Framed(Framing::Netstring) => "Netstring".to_owned(),
        Ends::Framed(Framing::U32) => "U32".to_owned(),
        Ends::Marked(marks) => format!(
            "Marks {{ request_end: {:?}, reply_end: {:?}, fails_on_stderr: {} }}",
            marks.request_end,
            marks.reply_end,
            on_stderr == OnStderr::Fail
        ),
    }
}

const fn socket_framing(framing: SocketFraming) -> &'static str {
    match framing {
        SocketFraming::Zhit => "Zhit",
        SocketFraming::Raw => "Raw",
    }
}

fn server_source(source: &ServerSource) -> String {
    match source {
        ServerSource::Started {
            program,
            server_settings: value,
        } => {
            format!(
                "Started {{ program: {}, upkeep: {} }}",
                handler(program),
                server_settings(value)
            )
        }
        ServerSource::Connected(address) => format!("Connected({})", server_address(address)),
    }
}

fn server_settings(server_settings: &ServerSettings) -> String {
    format!(
        "Upkeep {{ processes: {}, min_processes: {:?}, shrink_after: {:?}, max_hits: {:?}, max_memory: {:?}, kill_memory: {:?}, \
         stops_first: {}, kill_after: {:?}, has_plain_output: {}, preloads: {} }}",
        optional(server_settings.processes, pool_size),
        server_settings.min_processes,
        server_settings.shrink_after,
        server_settings.max_hits,
        server_settings.max_memory,
        server_settings.kill_memory,
        server_settings.stops_first,
        server_settings.kill_after,
        server_settings.has_plain_output,
        server_settings.preloads
    )
}

fn recording(recording: &Recording) -> String {
    let kept = match recording.hits {
        RecordedHits::All => "All",
        RecordedHits::Failed => "Failed",
        RecordedHits::FailedOrRaised => "FailedOrRaised",
    };
    format!(
        "Recording {{ dir: {:?}, kept: {kept}, document_bytes: {} }}",
        recording.dir, recording.document_bytes
    )
}

fn sandbox(allowed: &Allowed) -> String {
    format!(
        "Allowed {{ read: {:?}, write: {:?}, home: {:?}, list: [], env: {:?}, network: {}, ignores_chmod: {}, keeper: None }}",
        allowed.read, allowed.write, allowed.home, allowed.env, allowed.network, allowed.ignores_chmod
    )
}

fn listen(listen: &Listen) -> String {
    format!(
        "Listen {{ address: {}, mode: {:?}, group: {:?}, tls: {:?}, insecure: {}, framing: {}, server_speaks_first: {}, wait: {:?}, \
         timeout: {:?}, ttl: {:?}, idle: {:?}, limit: {:?} }}",
        optional(listen.address.as_ref(), server_address),
        listen.mode,
        listen.group,
        listen.tls().map(|files| [files.certificate, files.key, files.clients]),
        listen.insecure,
        optional(listen.framing, |_| socket_framing(listen.socket_framing()).to_owned()),
        listen.server_speaks_first,
        listen.wait,
        listen.timeout,
        listen.ttl,
        listen.idle,
        listen.limit
    )
}

fn server_address(value: &ServerAddress) -> String {
    match value {
        ServerAddress::Path(path) => format!("Path({path:?})"),
        ServerAddress::Tcp(tcp) => format!("Tcp({})", address(tcp)),
    }
}

fn address(address: &Address) -> String {
    match address {
        Address::Ip(address) => format!("Ip({address})"),
        Address::Name { host, port } => format!("Name {{ host: {host:?}, port: {port} }}"),
    }
}

fn keys(keys: &[PublicKey]) -> String {
    let texts: Vec<String> = keys.iter().map(PublicKey::to_string).collect();
    format!("[{}]", texts.join(", "))
}

fn optional<T>(value: Option<T>, text_of: impl Fn(T) -> String) -> String {
    match value {
        Some(value) => format!("Some({})", text_of(value)),
        None => "None".to_owned(),
    }
}

fn by_name<T>(entries: &BTreeMap<String, T>, text_of: fn(&T) -> String) -> String {
    let texts: Vec<String> = entries
        .iter()
        .map(|(name, entry)| format!("{name:?}: {}", text_of(entry)))
        .collect();
    format!("{{{}}}", texts.join(", "))
}
