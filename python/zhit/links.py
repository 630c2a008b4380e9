"""Carries the messages of one page: over a Hit, or to an instance in this process."""

from __future__ import annotations

from typing import Protocol

from zhit.client import AsyncHit, Hit
from zhit.messages import Packed, Reader
from zhit.session import Session


class Link(Protocol):
    def exchange(self, request: Packed) -> Reader: ...
    def close(self) -> None: ...


class AsyncLink(Protocol):
    async def exchange(self, request: Packed) -> Reader: ...
    async def close(self) -> None: ...


class HitLink(Hit):
    def exchange(self, request: Packed) -> Reader:
        reader = Reader()
        with self._turn:
            try:
                for piece in self.stream(request):
                    reader.feed(piece)
            finally:
                if self._is_asking and self.over is None:  # It was interrupted. The server can stop, and its slot becomes free.
                    self.over = self._interruption()
                    self._disconnect()
        return reader

    def _may_repeat(self, request: object) -> bool:
        return self.asked == 1 and bool(self.addresses)


class AsyncHitLink(AsyncHit):
    async def exchange(self, request: Packed) -> Reader:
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
        self._session = Session(cls)

    def exchange(self, request: Packed) -> Reader:
        reader, reply = Reader(), self._session.answer(request)
        for piece in [reply] if isinstance(reply, bytes) else reply:
            reader.feed(piece)
        return reader

    def close(self) -> None:
        self._session.close()


class AsyncLocalLink:
    def __init__(self, cls: type) -> None:
        self._link = LocalLink(cls)

    async def exchange(self, request: Packed) -> Reader:
        return self._link.exchange(request)

    async def close(self) -> None:
        self._link.close()
