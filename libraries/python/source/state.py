# The types, exceptions and process-wide state that the rest of the server shares.

from __future__ import annotations

import os
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any, TypeVar, Union

from typing_extensions import Buffer

from .connection import _Connection
from .threaded_server import _Server

State = TypeVar("State")  # Whatever your library keeps for one Hit.
Resource = TypeVar("Resource")  # Whatever your library keeps for one thread: the result of `setup`.
Reply = Union[str, "Buffer", "Iterable[Buffer]"]  # Buffer: bytes or an array. Iterable: the pieces of a large reply.


class Failed(Exception):
    """Raise this in `call` to choose the caller's error code and message. No traceback is logged. `zhit.Failed` does the same."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(code, reason)
        self.code, self.reason = code, reason

    def __str__(self) -> str:
        return self.reason


class Disconnected(ConnectionError):
    """The client has disconnected in the middle of a request."""


class _Thread(threading.local):
    is_broadcast = False  # Whether this thread answers a broadcast, and belongs to no Hit.
    caller: Any = None  # Set when a `Pool` runs a class with in_process=True. Receives progress and reports cancellation.
    connection: _Connection | None = None
    owner: int | None = None  # The process in which this thread serves.
    blocks_sigterm = False  # Whether `_before_fork` has blocked the signal.


thread = _Thread()
_sockets: set[socket.socket] = set()  # All sockets of this server. A forked child closes them.
_servers: set[_Server] = set()  # Several threads may call `serve`. SIGTERM stops them all.
_process = os.getpid()  # Changes in a forked child.
_memory: int | None = None  # See `_find_memory`.
_MEMORY_MARK, _LOANS_AT, _RETIRES_AT = struct.pack("=Q", 0x3464_6E65_6C74_697A), 8, 16  # As in zhit.h.
_MAY_STOP_AT, _TRACEBACK_PIPE_AT = 32, 88  # As in src/worker/process/memory.rs.
_CO_VARARGS = 0x04  # As in `inspect`.
_retirement: threading.Event | None = None  # `retire` sets this instead of `_memory` if a `Pool` started the server without a worker.
_greetings: list[Callable[[], bytes]] = []  # Each returns a frame that follows `READY`. `zhit.host` lists its methods there.
_before_first_hit: list[Callable[[], None]] = []  # A callback to run before the first Hit. Only copies of a template use it.
_thread_time: Callable[[], float] = getattr(time, "thread_time", time.process_time)  # Python 3.9 on macOS lacks `thread_time`.
_freeing = threading.Lock()  # Held while collecting garbage, so that one thread cannot free another's state.
