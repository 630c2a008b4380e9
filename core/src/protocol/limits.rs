//! Limits and defaults. Each name has the unit, and each comment the reason.

use std::time::Duration;

/// Version of the protocol: the third byte of each message.
pub const PROTOCOL_VERSION: u8 = 2;

/// Most body bytes of one DATA. A heartbeat never waits behind more than this.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;

/// Up to this size, a body is copied into the header frame. A second frame would cost more than the copy.
pub const INLINE_BYTES_MAX: usize = 8 * 1024;

/// Most segments of one DATA.
pub const SEGMENTS_MAX: usize = 4096;

/// Largest frame. The longest list of segments fits in, together with a short body. libzmq refuses larger frames
/// (`ZMQ_MAXMSGSIZE`).
pub const FRAME_BYTES_MAX: usize = 1024 * 1024;

/// Credit that each request and reply costs beyond its bytes, so that empty requests are limited, too (rule S2).
pub const MESSAGE_COST_BYTES: u64 = 64;

/// Credit for each stream of a Hit: the most that a process buffers of it. This is several times what the fastest local
/// connection has under way.
pub const WINDOW_BYTES: u64 = 4 * 1024 * 1024;

/// A client keeps this many acknowledged bytes until its first reply begins. If no server reads them, another slot gets them.
pub const REPEATABLE_BYTES_MAX: u64 = 256 * 1024;

/// How messages, frames and state files write that the number of a request is unknown, as during a loan. Any request may have run.
pub const SEQ_UNKNOWN: u64 = u64::MAX;

/// Credit of a client until its slot has answered. Every slot grants at least this much.
pub const FIRST_CREDIT_BYTES: u64 = 64 * 1024;

/// The receiver acknowledges at once if the credit has grown by this much.
pub const ACK_EVERY_BYTES: u64 = WINDOW_BYTES / 4;

/// Longest delay of an acknowledgement. Until then, DATA in the other direction can carry it.
pub const ACK_DELAY: Duration = Duration::from_millis(20);

/// At the start of a stream, the receiver acknowledges at once after this many bytes, then after twice as many, and so
/// on. The sender needs these acknowledgements to measure the speed of the route.
pub const ACK_SOON_BYTES: u64 = 32 * 1024;

/// If the receiver answers, but has received nothing new for this long, the sender sends the data again. On a slow route it
/// waits for two round trips. A connection that works loses nothing, so this rarely happens.
pub const RESEND_AFTER: Duration = Duration::from_secs(1);

/// On a slow route, a sender has as much data under way as the route carries in this time (rule S5).
pub const UNDER_WAY: Duration = Duration::from_millis(500);

/// Data under way before the first acknowledgement: a quarter of a second at 2 Mbit/s.
pub const UNDER_WAY_BYTES_FIRST: u64 = 64 * 1024;

/// Least data under way. With smaller packets, the overhead would cost more than the bytes.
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

/// A hanging broker is replaced within this many silence limits (interval × liveness): for the detection, the vote, and
/// the start of the next broker. A Hit must survive a silence of this length.
pub const BROKER_REPLACED_WITHIN: u32 = 3;

/// Leases in the broker's state file. With the shortest Hits, they cover several seconds.
pub const LEASES_KEPT: usize = 32_768;

/// Size of the last incident in a state file, in 64-bit numbers: a kilobyte of text.
pub const INCIDENT_WORDS: usize = 129;

/// How long a broker that a worker has started stays without workers and clients. The next command can use it.
pub const UNUSED_BROKER_LIFETIME: Duration = Duration::from_secs(5);

/// Longest ttl. If a message has a longer one, this value counts.
pub const TTL_MAX: Duration = Duration::from_secs(24 * 3600);

/// How long a client waits for a broker, and for a worker of its pool, if `--wait` is not given. It waits for a busy
/// slot without a limit.
pub const WAIT: Duration = Duration::from_secs(5);

/// The default of `--grace`: the time for running Hits after SIGTERM, from SIGTERM to SIGKILL for a handler, and for a server to end a Hit.
pub const GRACE: Duration = Duration::from_secs(10);

/// How long an exiting process waits until its sockets have sent their last bytes.
pub const LINGER: Duration = Duration::from_millis(500);

/// How long a client that gives up a Hit waits until the broker of another host has read its CLOSE. About half a second
/// of a request can be on the way before that.
pub const CLOSE_READ_WITHIN: Duration = Duration::from_secs(2);

/// Most bytes in the name of a host, pool or cluster.
pub const NAME_BYTES_MAX: usize = 64;

/// Most bytes in an explanation for people, such as the note of CLOSED.
pub const NOTE_BYTES_MAX: usize = 4096;

/// Most bytes in a line that a handler writes to file descriptor 3. The rest of the line is cut off.
pub const CONTROL_LINE_BYTES_MAX: usize = 1024;

/// Most bytes in a request to a handler with `--framing`, unless the layout sets another limit. Such a handler gets
/// each request complete (rule S4).
pub const COPROCESS_REQUEST_BYTES_DEFAULT: usize = 1024 * 1024;

/// Highest limit that a layout can set for this. The slot keeps the whole request in memory.
pub const COPROCESS_REQUEST_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Most spare processes of a slot (`--warm`).
pub const WARM_MAX: u32 = 64;

/// Age of a Hit at which the client connects to its slot directly. Many Hits end earlier.
pub const DIRECT_AFTER: Duration = Duration::from_millis(1);

/// If the broker reports the end of a Hit first, the client waits this long for the last bytes from the slot.
pub const LAST_BYTES_WITHIN: Duration = Duration::from_millis(100);

/// A client that has received this much of a reply connects to the slot directly, even if it has no more requests.
/// More bytes will probably follow.
pub const DIRECT_AFTER_BYTES: u64 = 64 * 1024;

/// After each failure of the direct route, the client pauses longer before it tries again. After this many failures,
/// the pause stays the same.
pub const DIRECT_FAILURES_MAX: u32 = 20;

/// After this time without a broker, a command tries another host. A dead broker is usually replaced within
/// milliseconds.
pub const BROKER_ABSENCE_MAX: Duration = Duration::from_millis(250);

/// How long a command tries to connect to another host. A host that works answers within a round trip.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// How many ports a slot tries to listen on for clients from other hosts. The slot's first Hit waits meanwhile.
pub const DIRECT_PORTS_TRIED_MAX: usize = 64;

/// Most endpoints in one OPENED.
pub const ENDPOINTS_MAX: usize = 8;
/// Most bytes in one endpoint.
pub const ENDPOINT_BYTES_MAX: usize = 256;

/// Most hosts in one PLACEMENT.
pub const HINTS_MAX: usize = 256;

/// Most bytes in the name of a method, such as `Doc.render`, or of its error. `zhit.h` and Python have the same limit.
pub const METHOD_BYTES_MAX: usize = 127;

/// Most methods for which a worker has totals. Each one makes five time series.
pub const METHODS_COUNTED_MAX: usize = 200;

/// Most totals of methods in one PONG. They take at most half of its frame.
pub const PONG_METHODS_MAX: usize = 2800;

/// Most server processes that a worker lists.
pub const LISTED_PROCESSES_MAX: usize = 256;

/// After a deadline, a process that belongs to its Hit has this long to end the call (`--kill-after`).
pub const KILL_AFTER: Duration = Duration::from_millis(500);

/// With `--min-processes`, a server ends after this time without a Hit (`--shrink-after`). A pause for coffee should not cost a start.
pub const SHRINK_AFTER: Duration = Duration::from_secs(300);

/// Most workers listed in one PONG. PONG has their total number, too.
pub const PONG_WORKERS_MAX: usize = 4096;

/// Most hosts listed in one PONG: more than a layout can have.
pub const PONG_HOSTS_MAX: usize = 4096;

/// Most processes in one MANAGED. With the longest notes, they still fit into a frame.
pub const RELOADED_LISTED_MAX: usize = 200;

/// Most listeners that a broker remembers. A reload misses further ones.
pub const LISTENERS_MAX: usize = 4096;

/// How many orders to reload a process remembers. More operators hardly reload one host at the same time.
pub const RELOADS_KEPT: usize = 8;

/// How many answers to ENDHIT a broker remembers. A command repeats its order only for a few seconds.
pub const END_ORDERS_KEPT: usize = 1024;

/// Most processes with an old layout in one PONG. If there are more, the advice is the same.
pub const REMARKS_MAX: usize = 32;

/// Most busy slots in one USAGE: all that a broker registers.
pub const BUSY_LISTED_MAX: usize = REGISTERED_MAX;

/// Most waiting clients in one USAGE. Nobody reads more. REGISTERED lists as many clients that have stopped waiting.
pub const WAITING_LISTED_MAX: usize = 100;

/// How many clients that have stopped waiting a broker remembers until a worker logs them. It forgets the oldest ones first.
pub const GONE_MAX: usize = 1000;

/// Most clients that wait for a slot at one broker, over all pools; further clients are refused. Each needs about a
/// kilobyte and a file descriptor. A new broker may also postpone as many OPENs until the slots have registered.
pub const WAITING_PER_BROKER_MAX: usize = 16_384;

/// Most connections of slots and workers that one broker registers.
pub const REGISTERED_MAX: usize = 65_536;

/// Most ended Hits whose keys a broker remembers. Otherwise a late repetition of an OPEN would run again.
pub const ENDED_KEYS_MAX: usize = 65_536;

/// Most bytes in a return path: two routing ids with their lengths, and some room.
pub const RETURN_PATH_BYTES_MAX: usize = 64;

/// Most workers listed in one message of a broadcast. Each takes 81 bytes, so they fit into the header frame.
pub const MEMBERS_LISTED_MAX: usize = 8192;

/// Most connections from other hosts that a broker remembers. A further one replaces the connection that has been
/// silent longest.
pub const CALLERS_MAX: usize = 32_768;

/// Most pools for which a broker counts clients. Clients can name any pool, and each needs 27 time series.
pub const POOLS_COUNTED_MAX: usize = 256;

/// Most pools in one NEWS, and in a layout.
pub const POOLS_LISTED_MAX: usize = 1000;

/// Most unfinished broadcasts of one worker. It refuses further ones.
pub const BROADCASTS_PENDING_MAX: usize = 256;

/// Most unfinished broadcasts that a broker tracks for `zhit ping`, counted once per worker. They fit into the header frame.
pub const BROADCASTS_LISTED_MAX: usize = 16_384;

/// Most broadcasts that a worker remembers, so that it runs none twice. A further one replaces the
/// oldest one with an answer.
pub const BROADCASTS_REMEMBERED_MAX: usize = 4096;

/// How long a worker keeps an answer if the issuer does not confirm it: two ttls (rule B2).
pub const ANSWER_KEPT_FOR: Duration = Duration::from_secs(30);

/// If nothing changes, a broker sends this many NEWS per interval, to all other hosts together. So each host of a large
/// cluster gets NEWS less often.
pub const MESH_NEWS_PER_INTERVAL: u32 = 3;

/// Most unreachable hosts that a broker keeps trying at the same time, which takes about 1 % of a core. If more are down, they
/// take turns.
pub const DIALLED_HOSTS_MAX: usize = 64;

/// Places for broadcasts in a worker's state file. One of them is always free.
pub const BROADCASTS_IN_STATE_FILE: usize = 64;

/// Places for servers of `--server` in a worker's state file. If there are more servers, the file omits some that serve
/// a Hit, because the slot's own record names them, or some that are exiting.
pub const SERVERS_IN_STATE_FILE: usize = 64;

/// Most workers that have died or left whose end a broker remembers.
pub const FATES_MAX: usize = 8192;

/// Most bytes in the request of a broadcast, and in each reply: one frame. Larger ones need a Hit.
pub const BROADCAST_BYTES_MAX: usize = FRAME_BYTES_MAX;

/// Most unconfirmed bytes that a worker stores of each streamed channel (rule B9). Any output that fits into a reply never blocks.
pub const STREAM_UNREAD_BYTES_MAX: usize = BROADCAST_BYTES_MAX;

/// The issuer splits longer streamed lines, because it holds each line until it is complete.
pub const STREAM_LINE_BYTES_MAX: usize = BROADCAST_BYTES_MAX;

/// The reader of a stream is gone after this time without a pull (rule B9). It outlasts the replacement of a broker.
pub const STREAM_READER_ABSENCE_MAX: Duration = ANSWER_KEPT_FOR;

/// Longest routing id that a broker accepts. libzmq creates ids of five bytes.
pub const ROUTING_ID_BYTES_MAX: usize = 15;

/// Longest path of a Unix socket that Linux accepts, without the final zero.
pub const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Most messages that a loop reads from a socket in one turn, so that other work does not wait long.
pub const MESSAGES_PER_TURN_MAX: usize = 1000;

/// The same for each of the many connections to other hosts.
pub const HOST_MESSAGES_PER_TURN_MAX: usize = 64;

/// Most workers about which an issuer asks at once, four times a second. If there are more, it asks about them in
/// turns. Otherwise the brokers' answers would delay the workers' answers.
pub const CHECKED_AT_ONCE_MAX: usize = 2048;

/// Most unread messages that libzmq holds for one connection. Beyond this, TCP slows down that sender, and no other.
pub const RECEIVE_MESSAGES_MAX: i32 = 1000;

/// While a broker is starting, a worker checks for it after this pause. The pause doubles, up to a quarter of an
/// interval.
pub const BROKER_CHECK_PAUSE: Duration = Duration::from_millis(5);

/// First pause before a worker starts another broker, if several in a row have ended soon. The pause doubles up to
/// [`START_PAUSE_MAX`], so brokers that die each time cost one process per second.
pub const START_PAUSE: Duration = Duration::from_millis(15);

/// Longest pause before a worker starts another broker. A broker that lived for so long is replaced at once.
pub const START_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The same if brokers do not even begin to serve, for example because the disk is full.
pub const START_FAILED_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A worker kills a broker that it has started if the broker has not taken its role after this time.
pub const START_WITHIN: Duration = Duration::from_secs(5);

/// Most bytes in one `D` or `E` frame of a plain socket. So the length fits into a signed 32-bit number, as many
/// languages have it.
pub const SOCKET_FRAME_BYTES_MAX: u32 = i32::MAX as u32;

/// Most bytes in any other frame of a plain socket. Such a frame is read as a whole.
pub const SOCKET_TEXT_BYTES_MAX: u32 = 64 * 1024;

/// Most bytes of a Hit's requests between the client's plain connection and the handler; the same for replies. Both
/// sides can work at the same time, and hundreds of large bodies need little memory.
pub const CALLER_BYTES_MAX: usize = 96 * 1024;

/// The same for replies, if the slot's own thread has the connection. An image then passes in two turns instead of six. A slot has
/// only one such page, whereas a listener has thousands.
pub const SERVED_REPLY_BYTES_MAX: u64 = 256 * 1024;

/// How long a TCP client may be silent until its first request is complete. Otherwise a single byte would hold a slot for ever.
pub const FIRST_REQUEST_SILENCE_MAX: Duration = Duration::from_secs(60);

/// Most bytes of the text of a server's `F` frame that reach the page. `zhit.h` has the same limit. With its code, it fits into a note.
pub const FAILURE_TEXT_BYTES_MAX: usize = 4000;

/// How long a slot waits for the next client of a listener. So an idle cluster stays quiet.
pub const OFFER_MAX: Duration = Duration::from_secs(1);

/// A listener may keep a backlog for so long after the broker has permitted it. No offer expires in this time, and the next answer of the
/// broker repairs what a lost message has caused.
pub const PERMIT_LIFETIME: Duration = OFFER_MAX;

/// A leased slot waits so long for the connection of a page. Then it serves others, and the page asks again when its listener goes on.
pub const PASSED_WITHIN: Duration = Duration::from_millis(500);

/// A client goes to the queue of another host if it has waited longer than the next client there, by this part of an interval. Smaller
/// differences are not worth a page that runs on another host.
pub const LEADS_PER_INTERVAL: u32 = 4;

/// A broker waits this part of an interval for the answer to RECALL. The listener may be stopped or dead.
pub const RECALLS_PER_INTERVAL: u32 = 20;

/// A broker sends WANT to so many hosts at a time, for each pool. So large clusters need no more messages for a host than small ones.
pub const WANTED_HOSTS_MAX: usize = 16;

/// A broker remembers the WANT of so many hosts for each pool. The others learn of idle slots from NEWS.
pub const WANTING_HOSTS_MAX: usize = 256;

/// After ROOM, a broker expects a client for this part of an interval. Then it names the slot again.
pub const PROMISES_PER_INTERVAL: u32 = 4;

/// A broker counts the waiting pages of so many listeners.
pub const BACKLOGS_MAX: usize = 256;

/// Most bytes in the label that a client gives its Hit.
pub const LABEL_BYTES_MAX: usize = 256;

/// Most bytes in the origin of a TCP client: its name and address. The origin is also the label of a client that chooses none.
pub const ORIGIN_BYTES_MAX: usize = LABEL_BYTES_MAX;

/// Requests are counted by their time: in 1, 2 and 5 steps from 100 µs to 1,000 s.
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

/// Number of these steps, and one for longer requests.
pub const REQUEST_TIMES: usize = REQUEST_MICROS.len() + 1;
