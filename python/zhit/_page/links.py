"""Carries the messages of one page: over a Hit, or to an instance in this process."""

from __future__ import annotations

from typing import Protocol

from zhit._serve.session import ANY_KEY, Session
from zhit._wire.factories import Target
from zhit._wire.messages import Packed, Reader, collect
from zhit._wire.notes import Notes
from zhit.client import AsyncHit, Failed, Hit, Progress
from zhit.server import CANCELLED, thread


class Link(Protocol):
    pool_key: str  # The page sends this to use pickle.

    def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader: ...
    def expect_end(self) -> None: ...
    def cancel(self) -> None: ...
    def close(self) -> None: ...


class AsyncLink(Protocol):
    pool_key: str

    async def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader: ...
    def cancel(self) -> None: ...
    async def close(self) -> None: ...


class HitLink(Hit):
    pool_key = ANY_KEY

    def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        """Empties a list of parts, so that no traceback keeps the page from resizing its buffers."""
        if notes:
            return notes.reply(self._call(request, lambda: notes, progress, at_once=True))
        return self._call(request, Reader, progress)

    def expect_end(self) -> None:
        """The next request is the last one. A listener is not told, because over TCP that would end the Hit at once."""


class AsyncHitLink(AsyncHit):
    pool_key = ANY_KEY

    async def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        """Empties a list of parts, so that the page can resize its buffers while the call waits."""
        if notes:
            return notes.reply(await self._call(request, lambda: notes, progress, at_once=True))
        return await self._call(request, Reader, progress)


class LocalLink:
    """For `in_process`. The values pass through the same messages, so they are copied and refused as with a server."""

    pool_key = ANY_KEY

    def __init__(self, cls: Target, label: str) -> None:
        self._session, self.label = Session(cls, ANY_KEY), label
        self._progress: Progress | None = None
        self._is_cancelled = self._has_noticed = False

    def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        self._progress, self._is_cancelled, self._has_noticed = progress, False, False
        before, thread.caller = thread.caller, self
        try:
            reply = self._session.answer(request if isinstance(request, bytes) else collect(request))
        finally:
            thread.caller = before
        if self._has_noticed:
            raise Failed(CANCELLED, "cancelled")
        return reply if isinstance(reply, bytes) else collect(reply)

    def cancel(self) -> None:
        self._is_cancelled = True

    def report(self, done: int, total: int, text: str) -> None:
        if self._progress:
            self._progress(done, total, text)

    def is_cancelled(self) -> bool:
        self._has_noticed = self._is_cancelled
        return self._has_noticed

    def expect_end(self) -> None:
        pass

    def close(self) -> None:
        before, thread.caller = thread.caller, self
        try:
            self._session.close()
        finally:
            thread.caller = before


class AsyncLocalLink:
    pool_key = ANY_KEY

    def __init__(self, cls: Target, label: str) -> None:
        self._link = LocalLink(cls, label)

    async def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        return self._link.exchange(request, progress)

    def cancel(self) -> None:
        self._link.cancel()

    async def close(self) -> None:
        self._link.close()
