//! Limits and defaults. Each name includes the unit, and each comment gives the reason.

use std::time::Duration;

/// Version of the protocol: the third byte of each message.
pub const PROTOCOL_VERSION: u8 = 2;

/// The maximum body size of one DATA. A heartbeat never waits behind more than this.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;

/// Up to this size, a body is copied into the header frame. A second frame would cost more than the copy.
pub const INLINE_BYTES_MAX: usize = 8 * 1024;

/// The maximum number of segments of one DATA.
pub const SEGMENTS_MAX: usize = 4096;

/// The maximum frame size, which fits the longest list of segments plus a short body. libzmq rejects larger frames
/// (`ZMQ_MAXMSGSIZE`).
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// The credit that each request and reply costs in addition to its bytes, so that the number of empty requests is also
/// limited (rule S2).
pub const MESSAGE_COST_BYTES: u64 = 64;

/// The credit for each of a Hit's streams, and thus the most that a process buffers of it. This is several times what
/// the fastest local connection has in flight.
pub const WINDOW_BYTES: u64 = 4 * 1024 * 1024;

/// A client keeps up to this many acknowledged bytes until its first reply begins, so that it can resend them to
/// another slot if no server reads them.
pub const REPEATABLE_BYTES_MAX: u64 = 256 * 1024;

/// Marks a request number as unknown in messages, frames and state files, for example during a loan. Any request may
/// have run.
pub const SEQ_UNKNOWN: u64 = u64::MAX;

/// A client's credit until its slot answers. Every slot grants at least this much.
pub const FIRST_CREDIT_BYTES: u64 = 64 * 1024;

/// The receiver acknowledges immediately once the credit has grown by this much.
pub const ACK_EVERY_BYTES: u64 = WINDOW_BYTES / 4;

/// The longest time that an acknowledgement is delayed, in the hope that DATA in the other direction can carry it.
pub const ACK_DELAY: Duration = Duration::from_millis(20);

/// At the start of a stream, the receiver acknowledges immediately after this many bytes, then after twice as many, and
/// so on. The sender needs these acknowledgements to measure the speed of the route.
pub const ACK_SOON_BYTES: u64 = 32 * 1024;

/// The sender resends its data if the receiver is responding but has received nothing new for this long. On a slow
/// route, the sender waits for two round trips instead. A working connection loses nothing, so this rarely happens.
pub const RESEND_AFTER: Duration = Duration::from_secs(1);

/// On a slow route, a sender keeps as much data in flight as the route carries in this time (rule S5).
pub const UNDER_WAY: Duration = Duration::from_millis(500);

/// The limit on data in flight before the first acknowledgement. This is a quarter of a second's worth at 2 Mbit/s.
pub const UNDER_WAY_BYTES_FIRST: u64 = 64 * 1024;

/// The lowest limit on data in flight. With smaller packets, the overhead would outweigh the payload.
pub const UNDER_WAY_BYTES_MIN: u64 = 16 * 1024;

/// Period of heartbeats (`interval`).
pub const INTERVAL: Duration = Duration::from_secs(1);

/// How many heartbeats a process may miss (`liveness`).
pub const LIVENESS: u32 = 3;

/// Smallest useful value of `liveness`: heartbeats come once an interval, so a silence of one interval is normal.
pub const LIVENESS_MIN: u32 = 2;

/// How long to wait for an overdue answer before reporting a hang (`patience`).
pub const PATIENCE: Duration = Duration::from_secs(5);

/// How long a Hit outlives its silent client (`ttl`).
pub const TTL: Duration = Duration::from_secs(15);

/// How long a broker remembers an ended Hit with this ttl (rule O4). A short ttl does not shorten that time, because
/// the client needs the records to outlast the replacement of a broker (rule E2).
pub fn records_kept_for(ttl: Duration) -> Duration {
    ttl.max(TTL) * 2
}

/// A hung broker is replaced within this many silence limits (interval × liveness), which covers detection, the vote,
/// and the start of the next broker. A Hit must survive a silence of this length.
pub const BROKER_REPLACED_WITHIN: u32 = 3;

/// The number of leases kept in the broker's state file. Even with the shortest Hits, they cover several seconds.
pub const LEASES_KEPT: usize = 32_768;

/// Size of the last incident in a state file, in 64-bit numbers: a kilobyte of text.
pub const INCIDENT_WORDS: usize = 129;

/// How long a broker that a worker started keeps running without workers or clients, so that the next command can use
/// it.
pub const UNUSED_BROKER_LIFETIME: Duration = Duration::from_secs(5);

/// The maximum ttl. Longer values in messages are clamped to this.
pub const TTL_MAX: Duration = Duration::from_secs(24 * 3600);

/// How long a client waits for a broker, and for a worker of its pool, if `--wait` is not given. It waits for a busy
/// slot without a limit.
pub const WAIT: Duration = Duration::from_secs(5);

/// How long before the end of its `--wait` a client settles for the slot of a failing worker (rule Q6). This covers the
/// broker's next check and a move to another host. A client with less than twice this wait settles halfway.
pub const SETTLE_WITHIN: Duration = Duration::from_millis(250);

/// The default of `--grace`: the time for running Hits after SIGTERM, from SIGTERM to SIGKILL for a handler, and for a
/// server to end a Hit.
pub const GRACE: Duration = Duration::from_secs(10);

/// The time from SIGTERM to SIGKILL for a request's program or a broadcast's command that is still running when the
/// worker's grace period expires. It is enough to remove a lock file.
pub const LAST_GRACE: Duration = Duration::from_millis(500);

/// After a missed deadline, a socket caller has at least this many intervals, however short the grace is (rule D1). Its
/// listener reports once per interval, and one report may be out of date.
pub const SLOW_CALLER_INTERVALS_MIN: u32 = 2;

/// How long an exiting process waits until its sockets have sent their last bytes.
pub const LINGER: Duration = Duration::from_millis(500);

/// How long a client that abandons a Hit waits for another host's broker to read its CLOSE. About half a second of
/// request data can be in flight ahead of it.
pub const CLOSE_READ_WITHIN: Duration = Duration::from_secs(2);

/// The maximum number of bytes in the name of a host, pool or cluster.
pub const NAME_BYTES_MAX: usize = 64;

/// The maximum size of a human-readable explanation, such as the note in CLOSED.
pub const NOTE_BYTES_MAX: usize = 4096;

/// The maximum number of bytes in a line that a handler writes to file descriptor 3. The rest of the line is cut off.
pub const CONTROL_LINE_BYTES_MAX: usize = 1024;

/// The maximum size of a request to a handler with `--framing`, unless the layout sets another limit. Such a handler
/// receives each request in one piece (rule S4).
pub const COPROCESS_REQUEST_BYTES_DEFAULT: usize = 1024 * 1024;

/// The highest request size limit that a layout can set. The slot keeps the whole request in memory.
pub const COPROCESS_REQUEST_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// The maximum number of spare processes of a slot (`--warm`).
pub const WARM_MAX: u32 = 64;

/// A client connects directly to its slot once the Hit is this old. Many Hits end before then.
pub const DIRECT_AFTER: Duration = Duration::from_millis(1);

/// If the broker reports the end of a Hit first, the client waits this long for the last bytes from the slot.
pub const LAST_BYTES_WITHIN: Duration = Duration::from_millis(100);

/// A client that has received this much of a reply connects to the slot directly, even if it has no more requests.
/// More bytes will probably follow.
pub const DIRECT_AFTER_BYTES: u64 = 64 * 1024;

/// The client waits longer after each failure of the direct route. The pause stops growing after this many failures.
pub const DIRECT_FAILURES_MAX: u32 = 20;

/// After this time without a broker, a command tries another host. A dead broker is usually replaced within
/// milliseconds.
pub const BROKER_ABSENCE_MAX: Duration = Duration::from_millis(250);

/// How long a command tries to connect to another host. A host that works answers within a round trip.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How many ports a slot tries to listen on for clients from other hosts. The slot's first Hit waits meanwhile.
pub const DIRECT_PORTS_TRIED_MAX: usize = 64;

/// The maximum number of endpoints in one OPENED.
pub const ENDPOINTS_MAX: usize = 8;
/// The maximum number of bytes in one endpoint.
pub const ENDPOINT_BYTES_MAX: usize = 256;

/// The maximum number of hosts in one PLACEMENT.
pub const HINTS_MAX: usize = 256;

/// The maximum number of bytes in the name of a method, such as `Doc.render`, or of its error. `zhit.h` and Python have
/// the same limit.
pub const METHOD_BYTES_MAX: usize = 127;

/// The maximum number of methods for which a worker keeps totals. Each produces five time series.
pub const METHODS_COUNTED_MAX: usize = 200;

/// The maximum number of method totals in one PONG. They fill at most half of its frame.
pub const PONG_METHODS_MAX: usize = 2800;

/// The maximum number of server processes that a worker lists.
pub const LISTED_PROCESSES_MAX: usize = 256;

/// After a deadline, a process that belongs to its Hit has this long to end the call (`--kill-after`).
pub const KILL_AFTER: Duration = Duration::from_millis(500);

/// With `--min-processes`, a server stops after this long without a Hit (`--shrink-after`). A short break should not
/// cause a restart.
pub const SHRINK_AFTER: Duration = Duration::from_secs(300);

/// The maximum number of workers listed in one PONG. PONG has their total number, too.
pub const PONG_WORKERS_MAX: usize = 4096;

/// The maximum number of hosts listed in one PONG: more than a layout can have.
pub const PONG_HOSTS_MAX: usize = 4096;

/// The maximum number of hosts and guests in one MANAGED. A layout of 1 MiB has no room for more keys. Entries with
/// a key are shorter in the message than in the file, and a layout limits the others, so they fit into a frame.
pub const ADMITTED_LISTED_MAX: usize = 32_768;

/// The maximum number of processes in one MANAGED. With the longest notes, they still fit into a frame.
pub const RELOADED_LISTED_MAX: usize = 200;

/// The maximum number of listeners that a broker remembers. A reload misses any beyond that.
pub const LISTENERS_MAX: usize = 4096;

/// The maximum number of listeners in one PONG. Those in trouble come first, so a longer list would not change the
/// verdict.
pub const PONG_LISTENERS_MAX: usize = 32;

/// How many reload orders fit into `LayoutState::reloads`. This is part of the wire format: do not raise it, because
/// brokers reject a heartbeat with a longer list.
pub const RELOADS_KEPT: usize = 8;

/// How many reload orders a process remembers, so that it applies none twice. This is far more than can overlap in
/// practice, and adds at most 9 KB to a heartbeat.
pub const RELOADS_REMEMBERED_MAX: usize = 1024;

/// How many answers to ENDHIT a broker remembers. A command repeats its order only for a few seconds.
pub const END_ORDERS_KEPT: usize = 1024;

/// The maximum number of processes with an outdated layout listed in one PONG. Listing more would not change the
/// advice.
pub const REMARKS_MAX: usize = 32;

/// The maximum number of busy slots in one USAGE. This is enough for every slot that a broker can register.
pub const BUSY_LISTED_MAX: usize = REGISTERED_MAX;

/// The maximum number of waiting clients in one USAGE; nobody would read more. Also limits the departed clients listed
/// in REGISTERED.
pub const WAITING_LISTED_MAX: usize = 100;

/// How many departed clients a broker remembers until a worker logs that they stopped waiting. The oldest are forgotten
/// first.
pub const GAVE_UP_MAX: usize = 1000;

/// The maximum number of clients that wait for a slot at one broker, over all pools; further clients are refused. Each
/// needs about a kilobyte and a file descriptor. A new broker may also postpone as many OPENs until the slots have
/// registered.
pub const WAITING_PER_BROKER_MAX: usize = 16_384;

/// The maximum number of connections of slots and workers that one broker registers.
pub const REGISTERED_MAX: usize = 65_536;

/// The maximum number of ended Hits whose keys a broker remembers, so that a late repeat of an OPEN does not run again.
pub const ENDED_KEYS_MAX: usize = 65_536;

/// The maximum number of bytes in a return path: two routing ids with their lengths, and some room.
pub const RETURN_PATH_BYTES_MAX: usize = 64;

/// The maximum number of workers listed in one message of a broadcast. Each takes 81 bytes, so they fit into the header
/// frame.
pub const MEMBERS_LISTED_MAX: usize = 8192;

/// The maximum number of connections from other hosts that a broker remembers. Beyond that, it evicts the one that has
/// been silent longest.
pub const INBOUND_PEERS_MAX: usize = 32_768;

/// The maximum number of pools for which a broker counts clients. Clients can name any pool, and each needs 27 time
/// series.
pub const POOLS_COUNTED_MAX: usize = 256;

/// The maximum number of pools in one NEWS, and in a layout.
pub const POOLS_LISTED_MAX: usize = 1000;

/// The maximum number of unfinished broadcasts per worker. Further ones are refused.
pub const BROADCASTS_PENDING_MAX: usize = 256;

/// The maximum number of unfinished broadcasts that a broker tracks for `zhit ping`, counted once per worker. They fit
/// into the header frame.
pub const BROADCASTS_LISTED_MAX: usize = 16_384;

/// How many confirmed broadcasts a worker remembers, and separately how many unconfirmed ones, so that it runs none
/// twice. Beyond that, it forgets the oldest of the same kind.
pub const BROADCASTS_REMEMBERED_MAX: usize = 4096;

/// How long a worker keeps an answer's output if the issuer does not confirm it: two ttls (rule B2).
pub const ANSWER_KEPT_FOR: Duration = Duration::from_secs(30);

/// If nothing changes, a broker sends this many NEWS messages per interval in total. The larger the cluster, the less
/// often each host receives one.
pub const MESH_NEWS_PER_INTERVAL: u32 = 3;

/// The maximum number of unreachable hosts that a broker retries at a time, which takes about 1 % of a core. If more
/// are down, they take turns.
pub const DIALLED_HOSTS_MAX: usize = 64;

/// The number of broadcast entries in a worker's state file. One of them is always free.
pub const BROADCASTS_IN_STATE_FILE: usize = 64;

/// The number of entries for `--server` processes in a worker's state file. If there are more servers, the file omits
/// some that are exiting, or that are serving a Hit and so already appear in the slot's own record.
pub const SERVERS_IN_STATE_FILE: usize = 64;

/// The maximum number of dead or departed workers whose fate a broker remembers.
pub const FATES_MAX: usize = 8192;

/// The maximum number of bytes in the request of a broadcast, and in each reply: one frame. Larger ones need a Hit.
pub const BROADCAST_BYTES_MAX: usize = FRAME_BYTES_MAX;

/// The maximum number of unconfirmed bytes that a worker buffers per streamed channel (rule B9). Output that would fit
/// into a reply never blocks.
pub const STREAM_UNREAD_BYTES_MAX: usize = BROADCAST_BYTES_MAX;

/// The issuer splits longer streamed lines, because it holds each line until it is complete.
pub const STREAM_LINE_BYTES_MAX: usize = BROADCAST_BYTES_MAX;

/// The reader of a stream is considered gone after this long without a pull (rule B9). This is longer than it takes to
/// replace a broker.
pub const STREAM_READER_ABSENCE_MAX: Duration = ANSWER_KEPT_FOR;

/// Longest routing id that a broker accepts. libzmq creates ids of five bytes.
pub const ROUTING_ID_BYTES_MAX: usize = 15;

/// Longest path of a Unix socket that Linux accepts, without the final zero.
pub const SOCKET_PATH_BYTES_MAX: usize = 107;

/// The maximum number of messages that a loop reads from a socket in one turn, so that other work does not wait long.
pub const MESSAGES_PER_TURN_MAX: usize = 1000;

/// The same limit per turn, for each of the many connections to other hosts.
pub const HOST_MESSAGES_PER_TURN_MAX: usize = 64;

/// The maximum number of workers that an issuer asks about at a time, four times a second. If there are more, they take
/// turns. Otherwise the brokers' answers would delay those of the workers.
pub const CHECKED_AT_ONCE_MAX: usize = 2048;

/// The maximum number of unread messages that libzmq holds for one connection. Beyond this, TCP slows down that sender,
/// and no other.
pub const RECEIVE_MESSAGES_MAX: i32 = 1000;

/// While a broker is starting, a worker checks for it after this pause. The pause doubles, up to a quarter of an
/// interval.
pub const BROKER_CHECK_PAUSE: Duration = Duration::from_millis(5);

/// The initial pause before a worker starts another broker, after several in a row exited early. It doubles up to
/// [`START_PAUSE_MAX`], so brokers that keep dying cost one process per second.
pub const START_PAUSE: Duration = Duration::from_millis(15);

/// The longest pause before a worker starts another broker. A broker that lived this long is replaced immediately.
pub const START_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The longest pause if brokers do not even begin to serve, for example because the disk is full.
pub const START_FAILED_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A worker kills a broker that it started if the broker has not assumed its role within this time.
pub const START_WITHIN: Duration = Duration::from_secs(5);

/// The maximum size of a `D` or `E` frame on a plain socket. The length fits into a signed 32-bit integer, which many
/// languages use.
pub const SOCKET_FRAME_BYTES_MAX: u32 = i32::MAX as u32;

/// The maximum number of bytes in any other frame of a plain socket. Such a frame is read as a whole.
pub const SOCKET_TEXT_BYTES_MAX: u32 = 64 * 1024;

/// The maximum number of request bytes buffered between a client's plain connection and the handler, and likewise for
/// replies. This lets both sides work concurrently, while hundreds of large bodies still need little memory.
pub const CALLER_BYTES_MAX: usize = 96 * 1024;

/// The limit for replies when the slot's own thread owns the connection. An image then takes two turns instead of six.
/// A slot has only one such caller, whereas a listener has thousands.
pub const SERVED_REPLY_BYTES_MAX: u64 = 256 * 1024;

/// How long a TCP client may be silent until its first request is complete. Otherwise a single byte would hold a slot
/// for ever.
pub const FIRST_REQUEST_SILENCE_MAX: Duration = Duration::from_secs(60);

/// The maximum size of the text in a server's `F` frame that reaches the caller. `zhit.h` has the same limit. The text
/// and its code fit into a note.
pub const FAILURE_TEXT_BYTES_MAX: usize = 4000;

/// How long a slot's offer waits for a listener's next client. Offers expire so that an idle cluster stays quiet.
pub const OFFER_MAX: Duration = Duration::from_secs(1);

/// How long a listener may keep a backlog after the broker permits it. No offer expires within this time, and the
/// broker's next answer repairs the effects of a lost message.
pub const PERMIT_LIFETIME: Duration = OFFER_MAX;

/// How long a leased slot waits for a caller's connection. After that, the slot serves other clients, and the caller
/// asks again when its listener resumes.
pub const PASSED_WITHIN: Duration = Duration::from_millis(500);

/// A client moves to another host's queue if its wait exceeds that of the next client there by at least an interval
/// divided by this number. Smaller differences do not justify running a Hit on another host.
pub const LEADS_PER_INTERVAL: u32 = 4;

/// A broker waits at most an interval divided by this number for the answer to RECALL, because the listener may be
/// suspended or dead.
pub const RECALLS_PER_INTERVAL: u32 = 20;

/// The maximum number of hosts that a broker sends WANT to at a time, per pool. This keeps the messages per host from
/// growing with the cluster.
pub const WANTED_HOSTS_MAX: usize = 16;

/// The maximum number of hosts whose WANT a broker remembers, per pool. The others learn of idle slots from NEWS.
pub const WANTING_HOSTS_MAX: usize = 256;

/// After ROOM, a broker expects a client for an interval divided by this number. Then it advertises the slot again.
pub const PROMISES_PER_INTERVAL: u32 = 4;

/// The maximum number of listeners whose waiting callers a broker counts.
pub const BACKLOGS_MAX: usize = 256;

/// The maximum number of bytes in the label that a client gives its Hit.
pub const LABEL_BYTES_MAX: usize = 256;

/// The maximum number of bytes in the origin of a TCP client: its name and address. The origin is also the label of a
/// client that chooses none.
pub const ORIGIN_BYTES_MAX: usize = LABEL_BYTES_MAX;

/// The histogram buckets for request durations, in a 1-2-5 series from 100 µs to 1,000 s.
#[rustfmt::skip]
pub const REQUEST_MICROS: [u64; 22] = [
    100, 200, 500,
    1_000, 2_000, 5_000,
    10_000, 20_000, 50_000,
    100_000, 200_000, 500_000,
    1_000_000, 2_000_000, 5_000_000,
    10_000_000, 20_000_000, 50_000_000,
    100_000_000, 200_000_000, 500_000_000,
    1_000_000_000,
];

/// The number of histogram buckets, including one for longer requests.
pub const REQUEST_TIMES: usize = REQUEST_MICROS.len() + 1;
