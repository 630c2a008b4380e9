"""Carries the messages of one page: over a Hit, or to an instance in this process."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Protocol

from zhit.client import _HEAD, _NO_SIGPIPE, BODY_FRAME_BYTES, PAYLOAD_BYTES, PIECE, AsyncHit, Hit, Lost, _frame, _raise_if_foreign
from zhit.messages import Packed, Reader, collect
from zhit.server import thread
from zhit.session import ANY_KEY, Session

LONG_PIECE = 1 << 18  # So many bytes of a long reply are read at a time.


class Link(Protocol):
    def exchange(self, request: Packed) -> bytes | Reader: ...
    def close(self) -> None: ...


class AsyncLink(Protocol):
    async def exchange(self, request: Packed) -> bytes | Reader: ...
    async def close(self) -> None: ...


class HitLink(Hit):
    """The server of a class reads each request before it answers. So a blocking socket can write first and then read, which is faster than
    `Hit.stream`. That method remains for TCP, TLS and gevent, and for a first request that may go to another address."""

    def exchange(self, request: Packed) -> bytes | Reader:
        with self._turn:
            try:
                if self._is_tcp or not self._may_block or (self.addresses and not self.asked):
                    return collect(self.stream(request))
                self._begin()
                self._send(request)
                return self._receive_reply()
            finally:
                if self._is_asking and self.over is None:  # It was interrupted. The server can stop, and its slot becomes free.
                    self.over = self._interruption()
                    self._disconnect()

    def _send(self, request: Packed) -> None:
        options = _frame(b"H", self.options) if self.options and self.asked == 1 else b""
        self._has_sent = False
        try:
            if isinstance(request, bytes):
                self.socket.sendall(options + _HEAD.pack(b"E", len(request)) + request, _NO_SIGPIPE)
            else:
                for part in _long_frames(options, request):
                    self.socket.sendall(part, _NO_SIGPIPE)
            self._has_sent = True
        except OSError as error:  # The socket may still hold the reason.
            _raise_if_foreign(error)

    def _receive_reply(self) -> bytes | Reader:
        data = b"" if self._input else self._recv(PIECE)  # An X frame may have come with the last reply.
        if len(data) >= _HEAD.size and _HEAD.unpack_from(data) == (b"E", len(data) - _HEAD.size):
            self._is_asking = False
            return data[_HEAD.size :]
        reader, rest = Reader(), memoryview(bytes(self._input) + data)
        while True:
            rest = self._at_least(rest, _HEAD.size)
            (kind, size), rest = _HEAD.unpack_from(rest), rest[_HEAD.size :]
            failure = None
            if size > (limit := BODY_FRAME_BYTES if kind in b"DE" else PAYLOAD_BYTES):
                raise self._invalid(kind, f"it has {size} bytes, and the limit is {limit}")
            if kind in b"DE":
                while size > len(rest):
                    reader.feed(rest)
                    size, rest = size - len(rest), memoryview(self._recv(LONG_PIECE))
                reader.feed(rest[:size])
            else:
                rest = self._at_least(rest, size)
                failure = self._handle(kind, bytes(rest[:size]), None)
            rest = rest[size:]
            if failure or kind == b"E":
                self._input[:], self._is_asking = rest, False
                if failure:
                    raise failure
                return reader

    def _at_least(self, rest: memoryview, size: int) -> memoryview:
        while len(rest) < size:
            rest = memoryview(bytes(rest) + self._recv(PIECE))
        return rest

    def _recv(self, size: int) -> bytes:
        try:
            if data := self.socket.recv(size):
                return data
        except OSError as error:
            _raise_if_foreign(error)
        reason = "the connection ended: this request " + ("may have run" if self._has_sent else "did not run")
        self.over = Lost(reason, self.asked - 1, self.asked - (not self._has_sent))
        raise self.over

    def _may_repeat(self, request: object) -> bool:
        return self.asked == 1 and bool(self.addresses)


def _long_frames(start: bytes, parts: Iterable[bytes | memoryview]) -> Iterator[bytes | bytearray | memoryview]:
    """Yields what to send. Short parts are joined, and long ones are not copied."""
    short = bytearray(start)
    for part in parts:
        for offset in range(0, len(part), BODY_FRAME_BYTES):
            payload = memoryview(part)[offset : offset + BODY_FRAME_BYTES]
            short += _HEAD.pack(b"D", len(payload))
            if len(short) + len(payload) <= PIECE:
                short += payload
            else:
                yield from (short, payload)
                short = bytearray()
    yield short + _HEAD.pack(b"E", 0)


class AsyncHitLink(AsyncHit):
    async def exchange(self, request: Packed) -> bytes | Reader:
        reader = Reader()
        async with self._get_turn():
            pieces = self._run(request, None)
            try:
                async for piece in pieces:
                    reader.feed(piece)
            finally:
                await pieces.aclose()
        return reader

    def _may_repeat(self, request: object) -> bool:
        return self.asked == 1 and bool(self.addresses)


class LocalLink:
    """For `in_process`. The values pass through the same messages, so they are copied and refused as with a server."""

    def __init__(self, cls: type) -> None:
        self._session = Session(cls, ANY_KEY)

    def exchange(self, request: Packed) -> bytes | Reader:
        before, thread.is_in_caller = thread.is_in_caller, True
        try:
            reply = self._session.answer(request if isinstance(request, bytes) else collect(request))
        finally:
            thread.is_in_caller = before
        return reply if isinstance(reply, bytes) else collect(reply)

    def close(self) -> None:
        self._session.close()


class AsyncLocalLink:
    def __init__(self, cls: type) -> None:
        self._link = LocalLink(cls)

    async def exchange(self, request: Packed) -> bytes | Reader:
        return self._link.exchange(request)

    async def close(self) -> None:
        self._link.close()
