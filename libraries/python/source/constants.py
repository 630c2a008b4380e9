# Limits, error codes and fixed frames.

from __future__ import annotations

import socket
import struct

PIECE = 1 << 16  # Large requests are read in pieces of this size, and small pieces of a reply are batched up to it.
FRAME_BYTES = 1 << 22  # The longest frame that this server sends.
PAYLOAD_BYTES = 1 << 16  # The longest payload of a frame that is not part of a body.
BODY_FRAME_BYTES = (1 << 31) - 1  # The longest payload of a D or E frame.
REQUESTS_AHEAD = PIECE  # The input buffer holds fewer requests than this, so a C frame for a later one is ignored.
BACKLOG_BYTES = 1 << 24  # More than the socket and the worker hold of an unread request, and so how far behind a cancellation can be.
BACKLOG_SECONDS = 0.2  # How long the sender may take to deliver that backlog once there is room for it.
TEXT_MAX = 16_000  # Error and progress messages are truncated to this many characters.
FLUSH_SECONDS = 0.01  # Small pieces of a reply that follow each other within this time are sent together.
RETRY_SECONDS = 0.1  # The pause after the server has run out of files or threads.
SIGNAL_SECONDS = 1.0  # The longest single wait, because Python misses a signal that arrives just before it blocks.
REPEAT_SECONDS = 1.0  # A second SIGTERM within this time counts as a duplicate that a wrapper forwarded.
UNLIMITED_STACK_BYTES = 1 << 28  # The stack of a thread after `ulimit -s unlimited`. Only its used part takes memory.
TRACEBACK_DESCRIPTOR_MIN = 500  # If a library closes all descriptors, its next file must not receive a crash's traceback.
OPTIONS_BYTES = 1024  # Enough for a worker's H frame and the start of its offer. Longer frames take a slower path.
RIGHTS_BYTES = 24  # Room for the one descriptor of an offer.
KEPT_BYTES = 1 << 23  # How much freed memory each thread may keep for later calls. glibc raises this if the library frees larger blocks.
SMALL_OBJECTS = 40  # A state with fewer objects and no cycle needs no search.
STATE_OBJECTS = 1000  # The maximum number of objects to search for reference cycles in a state.
GARBAGE_BYTES = 1 << 23  # If resident memory grows by this much, a large state may have left garbage, however few blocks it has.
SEARCH_DECAY = 0.9  # Each skipped search lowers its estimated cost by this factor, so that one slow search is soon measured again.
SPECULATIVE_COLLECTIONS = 30  # After a cycle, states that are too large to search get up to this many needless full collections.
FREEZE_SECONDS, FREEZE_FACTOR = 0.5, 24  # A freeze lasts this long, or this many times a full collection's duration if that is longer.
WAITING_FACTOR = 1.25  # It lasts this much longer if no Hit ends. The manual promises a second, or 33 times that duration.
PAUSE_SHARE = 0.1  # A call may have to wait for the full collection that ends a freeze, but only for this share of its timeout.
USEFUL_COLLECTIONS = 2  # A freeze has failed if it saved fewer full collections.
FAILED_FREEZES = 2  # After this many failures in a row, only every tenth full collection is followed by another freeze.
WATCHED_OBJECTS = 256  # How many frozen objects each young collection checks for a lost reference.
GROWTH_SHARE = 0.125  # A freeze ends when resident memory has grown by this share, and by `GARBAGE_BYTES`.
ORDER_BYTES, ORDER_FILES = 1 << 16, 253  # The most bytes and descriptors in an order, the worker's request for a copy of a template.
STANDARD_FILES = 4  # The descriptors 0 to 3 are the listener and the outputs.
DEFAULT_ADDRESS = "tcp://127.0.0.1:7000"  # Where a manually started server listens.

BAD_REQUEST, BAD_SERVER = 65, 70  # Codes of failed requests, as in sysexits.h.
CANCELLED = 125  # The code of a cancelled request.
INVALID, FORBIDDEN = 2, 7  # Codes that end a Hit: the client has sent an invalid frame, or may not use this server.

HEAD = struct.Struct(">cI")  # The type of a frame, and the length of its payload.
END = HEAD.pack(b"E", 0)  # The last frame of a reply.
FINISHED = HEAD.pack(b"L", 1) + b"\0"  # Tells the worker that a loan and its Hit have ended in order.
READY = HEAD.pack(b"Y", 0)  # Tells the worker that this server is ready.
NO_SIGPIPE = int(getattr(socket, "MSG_NOSIGNAL", 0))  # Python ignores SIGPIPE, but a library may change that.
NO_WAIT = int(getattr(socket, "MSG_DONTWAIT", 0))
PEEK_NOW = int(socket.MSG_PEEK) | NO_WAIT
CLOSE_ON_EXEC = int(getattr(socket, "MSG_CMSG_CLOEXEC", 0))
