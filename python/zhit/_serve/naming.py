"""Tells the worker which method each request calls and which exception it raises, for reports, logs, metrics and trials.

The names go into shared memory, whose layout is defined in src/worker/process/calls.rs. A manually started server sends frames
instead."""

from __future__ import annotations

import contextlib
import functools
import mmap
import socket
import struct
import time

from zhit import server
from zhit.server import _CALL_WORDS, _CALLS_KEPT, _CLOCK_BOOTTIME, _LAST, _NAME_WORDS, _RUNNING, _SLOT_WORDS, _TOTALS_WORDS, _shared, thread

METHOD_BYTES, ERROR_BYTES = 127, 63  # Longer names are truncated.
_SLOTS_KEPT = 1024  # How many slots' offsets are cached.

_WORD, _CALL, _RAISED = struct.Struct("=Q"), struct.Struct(f"=Q{METHOD_BYTES}sx2s"), struct.Struct(f"{ERROR_BYTES}sx")
_AUXILIARY = b"\0\1"  # Stands in place of the exception's name, where it reads as an empty text.

# In the request `all`, the method's name ends early. Its last word has these bits, and between them the count of returned methods.
_ALL_MARK, _ALL = 0xFF00_0000_0000_00FF, struct.Struct("=xQ")

# Each slot's section holds the stamp before its Hit's first request, the stamp of the running call, and the most recent calls.
# A call's stamp is that first stamp plus its request number. The call holds that stamp, the method's name and the exception's name.
_CALL_BYTES, _RAISED_AT = _CALL_WORDS * _WORD.size, (1 + _NAME_WORDS) * _WORD.size

# Each slot also has a table for its latest request `all`, as in calls/block.rs: the stamp, the number of rows, the running row and its start.
# A row has a word that is unused here, its calls and microseconds, and its name.
_TABLE, _COUNTS, _NEW_ROW = struct.Struct("=4Q"), struct.Struct("=8x2Q"), struct.Struct(f"=24x{METHOD_BYTES}sx")
_TIMED_MAX = 64
_TABLE_BYTES = _TABLE.size + _TIMED_MAX * _NEW_ROW.size
_BLOCKS = 12  # The word of the memory's first page that holds the tables' offset in bytes. See src/worker/process/memory.rs.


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


class _Timer:
    """Times the calls of one request `all`."""

    __slots__ = ("_at", "_began", "_memory", "_rows", "_running", "_stamp")

    def __init__(self, memory: mmap.mmap, at: int, stamp: int) -> None:
        self._memory, self._at, self._stamp, self._began = memory, at, stamp, 0
        self._rows: dict[str, list[int]] = {}  # Each method's number from 1, offset, calls and microseconds.
        self._running: list[int] | None = None
        _TABLE.pack_into(memory, at, stamp, 0, 0, 0)

    def switch_to(self, method: str) -> None:
        """Finishes the running call, and begins one of `method` unless that is empty."""
        memory, now = self._memory, time.clock_gettime_ns(_CLOCK_BOOTTIME) // 1000
        if _WORD.unpack_from(memory, self._at)[0] != self._stamp:  # After a hang, the slot may already be serving another Hit.
            return
        if row := self._running:
            row[2] += 1
            row[3] += now - self._began
            _COUNTS.pack_into(memory, row[1], row[2], row[3])
        row = self._running = (self._rows.get(method) or self._add(method)) if method else None
        self._began = now
        _TABLE.pack_into(memory, self._at, self._stamp, len(self._rows), row[0] if row else 0, now)

    def _add(self, method: str) -> list[int]:
        name = method if len(self._rows) < _TIMED_MAX - 1 else "(other)"
        if name not in self._rows:
            at = self._at + _TABLE.size + len(self._rows) * _NEW_ROW.size
            _NEW_ROW.pack_into(self._memory, at, name.encode("utf-8", "replace"))
            self._rows[name] = [len(self._rows) + 1, at, 0, 0]
        return self._rows[name]


class _InMemory(Namer):
    __slots__ = ("_all_stamp", "_calls_at", "_first", "_memory", "_returned", "_running_at", "_stamp", "_table_at", "_timer")

    def __init__(self, memory: mmap.mmap, first_at: int, running_at: int, calls_at: int, table_at: int) -> None:
        self._memory, self._running_at, self._calls_at = memory, running_at, calls_at
        self._table_at = table_at
        self._timer: _Timer | None = None
        self._first: int = _WORD.unpack_from(memory, first_at)[0]
        self._stamp = 0  # Of the last request that was reported.
        self._all_stamp = self._returned = 0  # Of the last request `all`.

    def begin(self, method: str, mark: bytes = b"") -> None:
        if connection := thread.connection:
            stamp = self._stamp = self._first + connection.request
            at = self._calls_at + stamp % _CALLS_KEPT * _CALL_BYTES
            _CALL.pack_into(self._memory, at, stamp, method.encode("utf-8", "replace"), mark)
            _WORD.pack_into(self._memory, self._running_at, stamp)
            if stamp == self._all_stamp:
                self._write_count()
                if self._timer:
                    self._timer.switch_to(method)

    def begin_auxiliary(self, name: str = "") -> None:
        if name or not self._has_begun():
            self.begin(name, _AUXILIARY)
        else:
            self._write_error(_AUXILIARY)

    def raised(self, error: BaseException) -> None:
        if not self._has_begun():
            self.begin("")
        self._write_error(type(error).__name__.encode())

    def next_call(self) -> None:
        self._stamp = 0
        if thread.connection and (stamp := self._first + thread.connection.request) != self._all_stamp:
            self._all_stamp, self._returned = stamp, 0
            self._timer = _Timer(self._memory, self._table_at, stamp) if self._table_at else None
        elif self._timer:
            self._timer.switch_to("")  # Reading the next call's arguments is not the last method's work.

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
    section = _section_of(connection.slot) if _shared.words else None
    return _InMemory(*section) if section else Namer()


@functools.lru_cache(_SLOTS_KEPT)
def _section_of(slot: str) -> tuple[mmap.mmap, int, int, int, int] | None:
    """Returns the arguments of a slot's `_InMemory`, or None if the memory has no section for it.

    Needed by: 0.18.0, which has no tables, and leaves their offset 0."""
    memory, tables_at, number = _shared.mapping, _shared.words[_BLOCKS], slot.rpartition("/")[2]
    at = (_shared.calls_at + _TOTALS_WORDS + int(number) * _SLOT_WORDS) * _WORD.size if number.isdecimal() else len(memory)
    if at >= (tables_at or len(memory)):
        return None
    table_at = tables_at and tables_at + int(number) * _TABLE_BYTES
    return memory, at, at + _RUNNING * _WORD.size, at + _LAST * _WORD.size, table_at
