"""Links carry a caller's messages, either over a Hit's connection or to an instance in this process."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, Union

from zhit._wire.messages import ANY_KEY, Packed, Reader, collect
from zhit._wire.notes import Notes
from zhit.client import PIECE, AsyncHit, Failed, Hit, Progress, _closing, _frame, _importing
from zhit.server import CANCELLED, Disconnected, thread

if TYPE_CHECKING:
    from zhit._serve.session import Session

T = TypeVar("T")
Part = Union[bytes, memoryview]  # A part of a streamed request. It never changes, so a link needn't copy it.
AnyParts = Union[Iterator[Part], AsyncIterator[Part]]


class Link(Protocol):
    pool_key: str  # The key that the caller sends to enable pickle.

    def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader: ...
    def transfer(self, parts: Iterator[Part], progress: Progress | None) -> Generator[bytes, None, None]:
        """Yields the reply while sending the request. The stream is aborted if `parts` raises or the caller stops reading early."""

    def expect_end(self) -> None: ...
    def stop(self) -> bool:
        """Stops the current request and all later ones, from any thread. Returns True once they are certain to end; otherwise retry."""

    def cancel(self) -> None: ...
    def close(self) -> None: ...


class AsyncLink(Protocol):
    pool_key: str

    async def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader: ...
    def transfer(self, parts: AnyParts, progress: Progress | None) -> AsyncGenerator[bytes, None]: ...
    def cancel(self) -> None: ...
    async def close(self) -> None: ...


class HitLink(Hit):
    pool_key = ANY_KEY
    _accepts_verdict = False  # Only servers run classes, and they report through `close`. Hanging up after a job must never raise.
    _may_cancel = False  # Only a `Page` offers that, and sets this.
    _confirmed_stop = 0  # The number of the request whose S (stop) frame the slot has confirmed.

    def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        """Clears `request` if it is a list, so that a traceback cannot pin the caller's buffers and prevent resizing them."""
        if notes:
            return notes.reply(self._call(request, lambda: notes, progress, at_once=True))
        return self._call(request, Reader, progress)

    def transfer(self, parts: Iterator[Part], progress: Progress | None) -> Generator[bytes, None, None]:
        with self._turn:
            try:
                yield from self.stream(parts, progress=progress)
            finally:
                if self._is_asking:
                    self._abandon()

    def expect_end(self) -> None:
        """Does nothing, because telling a listener that the next request is the last would end the Hit immediately over TCP."""

    def stop(self) -> bool:
        """Resends the frame on every call, because a C server that has borrowed the connection may read it instead of the worker."""
        with self._lock:
            if self._confirmed_stop == self.asked > 0:
                return True
            self._cancelled = self._cancelled or -1  # Makes every later request take the lock when it writes.
            is_between_frames = self._is_last or (self._frames is not Hit._frames and self._has_sent)
            if self._is_asking and self._is_open and is_between_frames:
                if not self._unsent:
                    self._unsent.append(_frame(b"S", self.asked.to_bytes(8, "big")))
                self._write()
        return False

    def _handle(self, kind: bytes, payload: bytes, progress: Progress | None) -> Failed | None:
        if kind == b"S":
            self._confirmed_stop = self.asked
        return super()._handle(kind, payload, progress)


class AsyncHitLink(AsyncHit):
    pool_key = ANY_KEY
    _accepts_verdict = False

    async def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        """Clears `request` if it is a list, so that the caller can resize its buffers while the call is pending."""
        if notes:
            return notes.reply(await self._call(request, lambda: notes, progress, at_once=True))
        return await self._call(request, Reader, progress)

    async def transfer(self, parts: AnyParts, progress: Progress | None) -> AsyncGenerator[bytes, None]:
        async with self._turn, _closing(self._pieces(parts, progress)) as reply:
            async for data in reply:
                yield data


class LocalLink:
    """The link for `in_process`. It uses the same messages as a real server, so values are copied or rejected in the same way."""

    pool_key = ANY_KEY
    _is_stopped = False

    def __init__(self, label: str, session: Session) -> None:
        self._session, self.label = session, label
        self._progress: Progress | None = None
        self._is_cancelled = self._has_noticed = False

    def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        self._progress, self._is_cancelled, self._has_noticed = progress, False, False
        reply = self._run(self._session.answer, request if isinstance(request, bytes) else collect(request))
        return reply if isinstance(reply, bytes) else collect(reply)

    def transfer(self, parts: Iterator[Part], progress: Progress | None) -> Generator[bytes, None, None]:
        self._progress, self._is_cancelled, self._has_noticed = progress, False, False
        reply = self._run(self._session.answer_pieces, _or_cut(parts))
        pieces = iter([reply] if isinstance(reply, bytes) else reply)
        try:
            while (data := self._run(lambda: None if self.is_cancelled() else next(pieces, None))) is not None:
                yield bytes(data)
        except Disconnected as cut:
            raise cut.__cause__ or cut from None
        finally:
            if isinstance(pieces, Generator):
                pieces.close()

    def _run(self, function: Callable[..., T], *arguments: Any) -> T:
        before, thread.caller = thread.caller, self
        try:
            result = function(*arguments)
        finally:
            thread.caller = before
        if self._has_noticed:
            raise Failed(CANCELLED, "cancelled")
        return result

    def cancel(self) -> None:
        self._is_cancelled = True

    def stop(self) -> bool:
        self._is_stopped = True
        return False

    def report(self, done: int, total: int, text: str) -> None:
        if self._progress:
            self._progress(done, total, text)

    def is_cancelled(self) -> bool:
        self._has_noticed = self._is_cancelled or self._is_stopped
        return self._has_noticed

    def expect_end(self) -> None:
        pass

    def close(self) -> None:
        before, thread.caller = thread.caller, self
        try:
            self._session.close()
        finally:
            thread.caller = before


def _or_cut(parts: Iterator[Part]) -> Iterator[bytes]:
    """Converts a failure of the source into the error that the method would see in a real server."""
    try:
        yield from map(bytes, parts)
    except Exception as error:
        raise Disconnected("cannot read the stream: its source failed") from error


class AsyncLocalLink:
    pool_key = ANY_KEY

    def __init__(self, label: str, session: Session) -> None:
        self._link = LocalLink(label, session)

    async def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        return self._link.exchange(request, progress)

    async def transfer(self, parts: AnyParts, progress: Progress | None) -> AsyncGenerator[bytes, None]:
        with _importing:
            import tempfile
        with contextlib.ExitStack() as stack:
            if isinstance(parts, AsyncIterator):  # The method will block the event loop, so spool the parts to a file first.
                file = stack.enter_context(tempfile.TemporaryFile())
                async for part in parts:
                    file.write(part)
                file.seek(0)
                parts = iter(lambda: file.read(PIECE), b"")
            for data in stack.enter_context(contextlib.closing(self._link.transfer(parts, progress))):
                yield data

    def cancel(self) -> None:
        self._link.cancel()

    async def close(self) -> None:
        self._link.close()
