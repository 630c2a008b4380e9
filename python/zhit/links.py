"""Carries the messages of one page: over a Hit, or to an instance in this process."""

from __future__ import annotations

from typing import Protocol

from zhit.client import AsyncHit, Hit, Progress
from zhit.messages import Packed, Reader, collect
from zhit.server import thread
from zhit.session import ANY_KEY, Session


class Link(Protocol):
    pool_key: str  # What the page sends to use pickle.

    def exchange(self, request: Packed) -> bytes | Reader: ...
    def close(self) -> None: ...


class AsyncLink(Protocol):
    pool_key: str  # What the page sends to use pickle.

    async def exchange(self, request: Packed) -> bytes | Reader: ...
    async def close(self) -> None: ...


class HitLink(Hit):
    pool_key = ANY_KEY

    def exchange(self, request: Packed, progress: Progress | None = None) -> bytes | Reader:
        """Empties a list of parts, so that no traceback keeps the page from resizing its buffers."""
        return self._call(request, Reader, progress)


class AsyncHitLink(AsyncHit):
    pool_key = ANY_KEY

    async def exchange(self, request: Packed, progress: Progress | None = None) -> bytes | Reader:
        """Empties a list of parts, so that the page can resize its buffers while the call waits."""
        return await self._call(request, Reader, progress)


class LocalLink:
    """For `in_process`. The values pass through the same messages, so they are copied and refused as with a server."""

    pool_key = ANY_KEY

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
    pool_key = ANY_KEY

    def __init__(self, cls: type) -> None:
        self._link = LocalLink(cls)

    async def exchange(self, request: Packed) -> bytes | Reader:
        return self._link.exchange(request)

    async def close(self) -> None:
        self._link.close()
