"""Names the method of each request and its exception to the worker, for reports, logs and metrics.

src/worker/server/calls.rs has the layout of the shared memory. A server that was started by hand sends frames instead."""

from __future__ import annotations

import contextlib
import functools
import mmap
import socket
import struct
from typing import Protocol

from zhit import server

METHOD_BYTES, ERROR_BYTES = 127, 63  # Longer names are cut.
NAMES_KEPT = 1024  # So many encoded names are cached.

_WORD, _CALL, _RAISED = struct.Struct("=Q"), struct.Struct(f"=Q{METHOD_BYTES}s2x"), struct.Struct(f"{ERROR_BYTES}sx")
_OFFSET_AT, _TOTALS_BYTES = 24, 8 * (1 + 1024 * 19)
_CALLS_KEPT, _CALL_BYTES, _RAISED_AT = 64, 200, 136
_SLOT_BYTES = 16 + _CALLS_KEPT * _CALL_BYTES


class Namer(Protocol):
    def begin(self, owner: str, method: str) -> None:
        """The current request calls this method. `owner` is the class of a handle, or empty."""

    def raised(self, error: BaseException) -> None:
        """Does nothing unless the request has a method."""

    def end(self) -> None:
        """The method no longer runs."""


class Silent:
    __slots__ = ()

    def begin(self, owner: str, method: str) -> None:
        pass

    def raised(self, error: BaseException) -> None:
        pass

    def end(self) -> None:
        pass


class _InMemory:
    __slots__ = ("_first", "_memory", "_slot_at", "_stamp")

    def __init__(self, memory: mmap.mmap, slot_at: int) -> None:
        self._memory, self._slot_at, self._stamp = memory, slot_at, 0
        self._first: int = _WORD.unpack_from(memory, slot_at)[0]

    def begin(self, owner: str, method: str) -> None:
        if connection := server.thread.connection:
            stamp = self._stamp = self._first + connection.request
            _CALL.pack_into(self._memory, self._slot_at + 16 + stamp % _CALLS_KEPT * _CALL_BYTES, stamp, _encoded(owner, method))
            _WORD.pack_into(self._memory, self._slot_at + 8, stamp)

    def raised(self, error: BaseException) -> None:
        if self._is_running():
            call_at = self._slot_at + 16 + self._stamp % _CALLS_KEPT * _CALL_BYTES
            _RAISED.pack_into(self._memory, call_at + _RAISED_AT, _encoded("", type(error).__name__))

    def end(self) -> None:
        if self._is_running():
            _WORD.pack_into(self._memory, self._slot_at + 8, 0)

    def _is_running(self) -> bool:
        """After a hang, the slot may have another Hit already."""
        return bool(self._stamp and _WORD.unpack_from(self._memory, self._slot_at + 8)[0] == self._stamp)


class _InFrames:
    __slots__ = ("_sent",)

    def __init__(self) -> None:
        self._sent = b""

    def begin(self, owner: str, method: str) -> None:
        if (name := _encoded(owner, method)) != self._sent and (connection := server.thread.connection):
            self._sent = name
            connection.write(server.frame(b"M", name))
            connection.flush()  # The method may crash.

    def raised(self, error: BaseException) -> None:
        if self._sent and (connection := server.thread.connection):
            connection.write(server.frame(b"R", _encoded("", type(error).__name__)))

    def end(self) -> None:
        self._sent = b""


def of_this_hit() -> Namer:
    if not (connection := server.thread.connection):
        return Silent()
    if server._memory is None:
        with contextlib.suppress(OSError):  # Otherwise the reply would wait until TCP has confirmed the name.
            connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return _InFrames()
    (memory, offset), number = _mapped(server._memory), connection.slot.rpartition("/")[2]
    slot_at = offset + _TOTALS_BYTES + int(number) * _SLOT_BYTES if number.isdecimal() else len(memory)
    return _InMemory(memory, slot_at) if offset and slot_at < len(memory) else Silent()


@functools.cache
def _mapped(file: int) -> tuple[mmap.mmap, int]:
    """Returns the memory, and the offset of its calls. That is 0 with a worker of release 0.4.0."""
    memory = mmap.mmap(file, 0)
    return memory, _WORD.unpack_from(memory, _OFFSET_AT)[0]


@functools.lru_cache(NAMES_KEPT)
def _encoded(owner: str, method: str) -> bytes:
    return (f"{owner}.{method}" if owner else method).encode(errors="replace")[:METHOD_BYTES]
