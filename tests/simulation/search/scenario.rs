//! The set-ups in which the search places its faults.

use std::time::Duration;

use zhit_core::protocol::route::Routing;

use super::web::setup::Setup;

/// Where the client runs, and which hosts it may ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cluster {
    /// On the only host.
    Local,
    /// On a machine without a broker, beside two hosts that DNS lists.
    Remote,
    /// Likewise, but the layout lists the hosts, so the client cannot tell if another host takes over an address.
    Listed,
    /// Like `Remote`, but with `--on` for the first host.
    Pinned,
}

/// When the client writes its first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writes {
    /// At once, so that the first OPEN carries it.
    WithOpen,
    /// When it has a slot, like a listener that relays its caller.
    AfterOpened,
    /// Like a session's caller, which gets its key with the slot, and then takes [`SLOW_UPLOAD`] to begin.
    AfterKey,
    /// Like the caller of a server that speaks first: the request starts without a byte, and ends after its reply.
    AfterReply,
}

/// One Hit and its surroundings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) cluster: Cluster,
    pub(super) routing: Routing,
    pub(super) writes: Writes,
    /// Whether all clients share a guest's key, which may have one Hit on each host.
    pub(super) has_guest: bool,
    pub(super) requests: u8,
    /// How long the first request runs.
    pub(super) work: Duration,
    pub(super) wait: Option<Duration>,
    pub(super) timeout: Option<Duration>,
    /// How long other Hits occupy all slots at the start.
    pub(super) busy_for: Option<Duration>,
    /// Whether the handlers are servers, which can die without their workers.
    pub(super) has_servers: bool,
    /// Set if the subject is a listener's caller.
    pub(super) web: Option<Setup>,
}

pub(super) const SHORT_WORK: Duration = Duration::from_millis(5);

/// Longer than a short outage.
pub(super) const SLOW_UPLOAD: Duration = Duration::from_secs(7);

/// Longer than a lease counts as recent.
const LONG_WORK: Duration = Duration::from_secs(35);

const WAIT: Option<Duration> = Some(Duration::from_secs(4));

/// Long enough for the client to repeat OPEN in the queue.
const BRIEFLY: Option<Duration> = Some(Duration::from_millis(1500));

pub(super) const PLAIN: Scenario = Scenario {
    name: "plain",
    cluster: Cluster::Local,
    routing: Routing::Auto,
    writes: Writes::WithOpen,
    has_guest: false,
    requests: 1,
    work: SHORT_WORK,
    wait: None,
    timeout: None,
    busy_for: None,
    has_servers: false,
    web: None,
};

pub(super) const DEADLINES: Scenario = Scenario {
    name: "deadlines",
    wait: WAIT,
    timeout: Some(Duration::from_secs(20)),
    requests: 2,
    has_servers: true,
    ..PLAIN
};

pub(super) const QUEUED: Scenario = Scenario {
    name: "queued",
    busy_for: BRIEFLY,
    ..PLAIN
};

/// The client's wait ends before a slot becomes idle.
pub(super) const FULL: Scenario = Scenario {
    name: "full",
    wait: WAIT,
    busy_for: Some(Duration::from_secs(6)),
    ..PLAIN
};

pub(super) const LONG: Scenario = Scenario {
    name: "long",
    routing: Routing::Broker,
    work: LONG_WORK,
    ..PLAIN
};

pub(super) const LONG_DIRECT: Scenario = Scenario {
    name: "long-direct",
    writes: Writes::AfterOpened,
    work: LONG_WORK,
    has_servers: true,
    ..PLAIN
};

pub(super) const REMOTE: Scenario = Scenario {
    name: "remote",
    cluster: Cluster::Remote,
    ..PLAIN
};

pub(super) const REMOTE_WAIT: Scenario = Scenario {
    name: "remote-wait",
    wait: WAIT,
    ..REMOTE
};

pub(super) const RELAYED: Scenario = Scenario {
    name: "relayed",
    routing: Routing::Broker,
    writes: Writes::AfterOpened,
    busy_for: BRIEFLY,
    ..REMOTE
};

pub(super) const PINNED: Scenario = Scenario {
    name: "pinned",
    cluster: Cluster::Pinned,
    ..PLAIN
};

pub(super) const LISTED: Scenario = Scenario {
    name: "listed",
    cluster: Cluster::Listed,
    ..PLAIN
};

pub(super) const SESSION: Scenario = Scenario {
    name: "session",
    routing: Routing::Broker,
    writes: Writes::AfterKey,
    ..REMOTE
};

pub(super) const SPEAKS_FIRST: Scenario = Scenario {
    name: "speaks-first",
    routing: Routing::Broker,
    writes: Writes::AfterReply,
    ..REMOTE
};

/// Another Hit has used up the guest's limit at first.
pub(super) const GUEST: Scenario = Scenario {
    name: "guest",
    has_guest: true,
    busy_for: BRIEFLY,
    ..PINNED
};

const SERVED: Setup = Setup {
    lends: false,
    has_earlier_caller: false,
    has_crash: false,
    flaw: None,
};

const LENT: Setup = Setup { lends: true, ..SERVED };

/// A listener passes its caller's connection to a leased slot, which serves it.
pub(super) const WEB: Scenario = Scenario {
    name: "web",
    routing: Routing::Broker,
    has_servers: true,
    web: Some(SERVED),
    ..PLAIN
};

/// The slot has offered itself, so the broker does not know the Hit at first.
pub(super) const WEB_OFFER: Scenario = Scenario {
    name: "web-offer",
    wait: WAIT,
    timeout: DEADLINES.timeout,
    web: Some(Setup {
        has_earlier_caller: true,
        ..SERVED
    }),
    ..WEB
};

/// A slot that has offered itself lends the connection to its server.
pub(super) const WEB_LENT: Scenario = Scenario {
    name: "web-lent",
    web: Some(Setup {
        has_earlier_caller: true,
        ..LENT
    }),
    ..WEB
};

/// The slot takes the connection back at the request's deadline.
pub(super) const WEB_LATE: Scenario = Scenario {
    name: "web-late",
    work: Duration::from_secs(2),
    timeout: BRIEFLY,
    web: Some(LENT),
    ..WEB
};

/// The server crashes before it takes the loan, so the slot hands the connection back unread.
pub(super) const WEB_RETURNED: Scenario = Scenario {
    name: "web-returned",
    wait: WAIT,
    web: Some(Setup {
        has_crash: true,
        ..LENT
    }),
    ..WEB
};

/// The slot hands the connection back with the request that it has read, and the listener relays that.
pub(super) const WEB_STRANDED: Scenario = Scenario {
    name: "web-stranded",
    web: Some(Setup {
        has_crash: true,
        ..SERVED
    }),
    ..WEB
};

/// The caller gets *Busy*.
pub(super) const WEB_FULL: Scenario = Scenario {
    name: "web-full",
    wait: WAIT,
    busy_for: FULL.busy_for,
    ..WEB
};

pub(super) const ALL: [Scenario; 21] = [
    PLAIN,
    DEADLINES,
    QUEUED,
    FULL,
    LONG,
    LONG_DIRECT,
    REMOTE,
    REMOTE_WAIT,
    RELAYED,
    PINNED,
    LISTED,
    SESSION,
    SPEAKS_FIRST,
    GUEST,
    WEB,
    WEB_OFFER,
    WEB_LENT,
    WEB_LATE,
    WEB_RETURNED,
    WEB_STRANDED,
    WEB_FULL,
];

impl Scenario {
    pub(super) fn is_remote(&self) -> bool {
        self.cluster != Cluster::Local
    }

    /// The cluster has two workers in all, with one slot each.
    pub(super) fn workers_per_host(&self) -> usize {
        if self.is_remote() { 1 } else { 2 }
    }
}
