"""A caller hands its calls to the server's thread and waits, so Ctrl-C or a cancelled task never leaves half a frame in a socket."""

from __future__ import annotations

import contextlib
import os
import queue
import threading
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator, Iterator
from functools import partial
from typing import TypeVar

from zhit._caller.links import AnyParts, Part
from zhit._children.flows import Flow
from zhit._wire.messages import ANY_KEY, Packed, Reader
from zhit._wire.notes import Notes
from zhit.client import Error, Lost, Progress, _take_frames

WAKE_SECONDS = 0.25  # The longest single wait, because on Windows Ctrl-C does not interrupt waiting for a lock.
REPORTS = 10_000  # The maximum number of progress reports queued for a caller. Beyond that, the oldest are dropped.

T = TypeVar("T")
Wake = Callable[[], None]
Steps = Generator[float, None, T]  # Yields how many seconds to wait. Calling its `Wake` ends the wait early.


def run(begin: Callable[[Wake], Steps[T]]) -> T:
    woken = threading.Event()
    with contextlib.closing(begin(woken.set)) as steps:
        try:
            while True:
                woken.wait(min(next(steps), WAKE_SECONDS))
                woken.clear()
        except StopIteration as end:
            result: T = end.value
            return result


async def run_async(begin: Callable[[Wake], Steps[T]]) -> T:
    import asyncio

    loop, woken = asyncio.get_running_loop(), asyncio.Event()

    def wake() -> None:
        with contextlib.suppress(RuntimeError):  # The event loop is closed.
            loop.call_soon_threadsafe(woken.set)

    with contextlib.closing(begin(wake)) as steps:
        try:
            while True:
                timer = loop.call_later(min(next(steps), WAKE_SECONDS), woken.set)
                await woken.wait()
                timer.cancel()
                woken.clear()
        except StopIteration as end:
            result: T = end.value
            return result


class Call:
    def __init__(self, request: Packed, notes: Notes | None, wake: Wake, flow: Flow | None = None) -> None:
        """Copies the request and, if it is a list of parts, empties the list so that the caller can resize its buffers."""
        self.frames = b"" if flow else b"".join(_take_frames([request] if isinstance(request, bytes) else request))
        self.reply, self.wake, self.flow = notes or Notes(), wake, flow
        self.reports: deque[tuple[int, int, str]] = deque(maxlen=REPORTS)
        self.error: Error | None = None
        self.is_done = self.is_cancelled = False

    def finish(self, error: Error | None = None) -> None:
        if not self.is_done:
            self.error, self.is_done = error, True
            self.wake()


class Lease:
    """The state that a Hit's caller shares with the server's thread."""

    def __init__(self, label: str, timeout: float, wake: Wake) -> None:
        self.label, self.timeout, self.wake = label, timeout, wake
        self.calls: queue.SimpleQueue[Call | None] = queue.SimpleQueue()
        self.is_granted = self.is_stopped = False
        self.answered = self.begun = 0
        self.end_reason = ""

    def end(self, reason: str = "cannot call the server: the Hit has ended") -> None:
        """Takes no lock, so the garbage collector may call it."""
        self.end_reason = self.end_reason or reason
        self.calls.put(None)


class _Link:
    pool_key = ANY_KEY

    def __init__(self, lease: Lease) -> None:
        self._lease, self._pid = lease, os.getpid()
        self._calls: list[Call] = []

    def __del__(self) -> None:
        self._lease.end()

    def cancel(self) -> None:
        for call in self._calls[:1]:
            call.is_cancelled = True

    def _exchange(self, request: Packed, progress: Progress | None, notes: Notes | None, wake: Wake) -> Steps[bytes | Reader]:
        with self._running(Call(request, notes, wake)) as call:
            while not self._is_done(call, progress):
                yield WAKE_SECONDS
        return call.reply.reply(call.reply)

    def _await_flow(self, call: Call, flow: Flow, progress: Progress | None, wake: Wake) -> Steps[bool]:
        """Waits until there is output to read or room to send more input. Returns False once the call is over and its output is read."""
        flow.wake = wake
        while not self._is_done(call, progress):
            if flow.arrived or flow.wants_part():
                return True
            yield WAKE_SECONDS
        return bool(flow.arrived)

    def _is_done(self, call: Call, progress: Progress | None) -> bool:
        lease = self._lease
        has_ended, is_done = bool(lease.end_reason), call.is_done
        while progress and call.reports:
            progress(*call.reports.popleft())
        if has_ended and not is_done:
            raise Lost(lease.end_reason, lease.answered, lease.begun)
        return is_done

    @contextlib.contextmanager
    def _running(self, call: Call) -> Iterator[Call]:
        lease = self._lease
        if self._pid != os.getpid():
            lease.end("cannot use this instance after a fork: its server belongs to the parent; call open() in each process")
        self._calls.append(call)
        try:
            if not lease.end_reason:
                lease.calls.put(call)
            yield call
        except BaseException:
            lease.end("the last request was interrupted")
            raise
        finally:
            self._calls.remove(call)
        if call.error:
            raise call.error


class ChildLink(_Link):
    def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        return run(partial(self._exchange, request, progress, notes))

    def transfer(self, parts: Iterator[Part], progress: Progress | None) -> Generator[bytes, None, None]:
        flow = Flow()
        with self._running(Call(b"", None, lambda: flow.wake(), flow)) as call:
            while run(partial(self._await_flow, call, flow, progress)):
                if flow.arrived:
                    yield flow.take()
                else:
                    flow.send(next(parts, None))

    def expect_end(self) -> None:
        pass

    def stop(self) -> bool:
        self._lease.is_stopped = True
        return True

    def close(self) -> None:
        self._lease.end()


class AsyncChildLink(_Link):
    async def exchange(self, request: Packed, progress: Progress | None = None, notes: Notes | None = None) -> bytes | Reader:
        return await run_async(partial(self._exchange, request, progress, notes))

    async def transfer(self, parts: AnyParts, progress: Progress | None) -> AsyncGenerator[bytes, None]:
        import asyncio

        flow = Flow()
        with self._running(Call(b"", None, lambda: flow.wake(), flow)) as call:
            while await run_async(partial(self._await_flow, call, flow, progress)):
                await asyncio.sleep(0)  # A fast server must not starve other tasks.
                if flow.arrived:
                    yield flow.take()
                    continue
                try:
                    flow.send(await parts.__anext__() if isinstance(parts, AsyncIterator) else next(parts, None))
                except StopAsyncIteration:
                    flow.send(None)

    async def close(self) -> None:
        self._lease.end()
