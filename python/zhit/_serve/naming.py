"""Tells the worker which method each request calls and which exception it raises, for reports, logs, metrics and trials.

The names go into shared memory, whose layout is defined in src/worker/process/calls.rs. A manually started server sends frames
instead."""

from __future__ import annotations

import contextlib
import functools
import mmap
import socket
import struct

from zhit import server
from zhit.server import thread

METHOD_BYTES, ERROR_BYTES = 127, 63  # Longer names are truncated.

_WORD, _CALL, _RAISED = struct.Struct("=Q"), struct.Struct(f"=Q{METHOD_BYTES}s3x"), struct.Struct(f"{ERROR_BYTES}sx")
_AUXILIARY = b"\0\1"  # Stands in place of the exception's name, where it reads as an empty text.

# In the request `all`, the method's name ends early. Its last word has these bits, and between them the count of returned methods.
_ALL_MARK, _ALL = 0xFF00_0000_0000_00FF, struct.Struct("=xQ")

# The layout in 64-bit words, with the names that calls.rs uses.
_METHOD_WORDS = 16
_RAISED_WORDS = 8

# The totals come first: the number of rows, each row's counters, and the rows' names. Python servers skip them.
_ROWS_MAX = 1024
_ROW_WORDS = 3
_NAMES = 1 + _ROWS_MAX * _ROW_WORDS
_TOTALS_WORDS = _NAMES + _ROWS_MAX * _METHOD_WORDS

# Each slot's section follows: the stamp before its Hit's first request, the stamp of the running call, and the most recent calls.
# A call's stamp is that first stamp plus its request number.
_FIRST = 0
_RUNNING = 1
_LAST = 2
_CALLS_KEPT = 64
_CALL_WORDS = 1 + _METHOD_WORDS + _RAISED_WORDS  # The stamp, the method's name and the exception's name.
_SLOT_WORDS = _LAST + _CALLS_KEPT * _CALL_WORDS

# This word of the memory's first page holds the byte offset of the totals. See src/worker/process/memory.rs.
_CALLS = 3

# Sizes and offsets in bytes.
_OFFSET_AT = _CALLS * _WORD.size
_TOTALS_BYTES = _TOTALS_WORDS * _WORD.size
_SLOT_BYTES = _SLOT_WORDS * _WORD.size
_CALL_BYTES = _CALL_WORDS * _WORD.size
_RAISED_AT = (1 + _METHOD_WORDS) * _WORD.size  # From the start of a call.


class Namer:
    """Reports method and exception names to the worker. This base class does nothing."""

    __slots__ = ()

    def begin(self, method: str) -> None:
        """Records that the current request is calling `method`. The call lasts until the reply is sent."""

    def begin_auxiliary(self, name: str = "") -> None:
        """Like `begin`, for a request that lists, opens, closes or looks up, and so cannot pass a trial. `name` is for the logs."""
        if name:
            self.begin(name)

    def raised(self, error: BaseException) -> None:
        """Records the class name of the exception with which the request ends, even if it has reached no method."""

    def next_call(self) -> None:
        """Lets the request `all` name each of its calls."""

    def returned(self) -> None:
        """Counts a method of the request `all` that has returned."""

    def begin_closing(self, name: str) -> bytes:
        """Names the close that ends the request `all`. Returns the report of its last call, for `restore`."""
        self.next_call()
        self.begin_auxiliary(name)
        return b""

    def restore(self, report: bytes) -> None:
        """Makes the request count as its last call again."""


class _InMemory(Namer):
    __slots__ = ("_all_stamp", "_calls_at", "_first", "_memory", "_returned", "_running_at", "_stamp")

    def __init__(self, memory: mmap.mmap, slot_at: int) -> None:
        self._memory = memory
        self._running_at = slot_at + _RUNNING * _WORD.size
        self._calls_at = slot_at + _LAST * _WORD.size
        self._first: int = _WORD.unpack_from(memory, slot_at + _FIRST * _WORD.size)[0]
        self._stamp = 0  # Of the last request that was reported.
        self._all_stamp = self._returned = 0  # Of the last request `all`.

    def begin(self, method: str) -> None:
        if connection := thread.connection:
            stamp = self._stamp = self._first + connection.request
            _CALL.pack_into(self._memory, self._calls_at + stamp % _CALLS_KEPT * _CALL_BYTES, stamp, method.encode("utf-8", "replace"))
            _WORD.pack_into(self._memory, self._running_at, stamp)
            if stamp == self._all_stamp:
                self._write_count()

    def begin_auxiliary(self, name: str = "") -> None:
        if name or not self._has_begun():
            self.begin(name)
        self._write_error(_AUXILIARY)

    def raised(self, error: BaseException) -> None:
        if not self._has_begun():
            self.begin("")
        self._write_error(type(error).__name__.encode())

    def next_call(self) -> None:
        self._stamp = 0
        if thread.connection and (stamp := self._first + thread.connection.request) != self._all_stamp:
            self._all_stamp, self._returned = stamp, 0

    def returned(self) -> None:
        self._returned += 1
        self._write_count()

    def begin_closing(self, name: str) -> bytes:
        at = self._calls_at + self._stamp % _CALLS_KEPT * _CALL_BYTES
        report = self._memory[at : at + _CALL_BYTES] if self._has_begun() else b""
        super().begin_closing(name)
        return report

    def restore(self, report: bytes) -> None:
        if report and _WORD.unpack_from(self._memory, self._running_at)[0] == self._stamp:
            at = self._calls_at + self._stamp % _CALLS_KEPT * _CALL_BYTES
            self._memory[at : at + _CALL_BYTES] = report

    def _has_begun(self) -> bool:
        return thread.connection is not None and self._stamp == self._first + thread.connection.request

    def _write_count(self) -> None:
        if _WORD.unpack_from(self._memory, self._running_at)[0] == self._all_stamp != 0:
            end = self._calls_at + self._all_stamp % _CALLS_KEPT * _CALL_BYTES + _RAISED_AT
            _ALL.pack_into(self._memory, end - _ALL.size, _ALL_MARK | self._returned << 8)

    def _write_error(self, name: bytes) -> None:
        stamp = _WORD.unpack_from(self._memory, self._running_at)[0]  # After a hang, the slot may already be serving another Hit.
        if thread.connection and stamp == self._first + thread.connection.request:
            _RAISED.pack_into(self._memory, self._calls_at + stamp % _CALLS_KEPT * _CALL_BYTES + _RAISED_AT, name)


class _InFrames(Namer):
    __slots__ = ("_request",)

    def __init__(self) -> None:
        self._request = 0

    def begin(self, method: str) -> None:
        if (connection := thread.connection) and connection.request != self._request:  # A whole chunk counts as one call.
            self._request = connection.request
            connection.write(server.frame(b"M", method.encode("utf-8", "replace")[:METHOD_BYTES]))
            connection.flush()  # Send the name now, in case the method crashes.

    def begin_auxiliary(self, name: str = "") -> None:
        if name and (connection := thread.connection) and connection.request != self._request:
            connection.write(server.frame(b"M", b""))
        self.begin(name)

    def raised(self, error: BaseException) -> None:
        self.begin("")  # Does nothing if the request has a name.
        if thread.connection:
            thread.connection.write(server.frame(b"R", type(error).__name__.encode()[:ERROR_BYTES]))

    def next_call(self) -> None:
        self._request = 0


def of_this_hit() -> Namer:
    if not (connection := thread.connection):
        return Namer()
    if server._memory is None:
        with contextlib.suppress(OSError):  # Otherwise the reply would be delayed until TCP acknowledges the frame with the name.
            connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return _InFrames()
    (memory, offset), number = _mapped(server._memory), connection.slot.rpartition("/")[2]
    slot_at = offset + _TOTALS_BYTES + int(number) * _SLOT_BYTES if number.isdecimal() else len(memory)
    return _InMemory(memory, slot_at) if slot_at < len(memory) else Namer()


@functools.cache
def _mapped(file: int) -> tuple[mmap.mmap, int]:
    """Returns the shared memory and the offset of its call records."""
    memory = mmap.mmap(file, 0)
    return memory, _WORD.unpack_from(memory, _OFFSET_AT)[0]
