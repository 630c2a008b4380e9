"""`submit` and `map`: jobs wait in the caller, and only as many go to the pool as it has slots. So a page waits behind few of them."""

from __future__ import annotations

import atexit
import contextvars
import re
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future
from typing import Any, NamedTuple

from zhit._page.forks import PerProcess
from zhit.client import Busy

JOBS_AT_ADDRESS = 8  # So many jobs run at a time behind an address, unless `slots` or `processes` names another number.
AHEAD_PER_SLOT = 8  # `map` reads so many items ahead for each slot. The other slots go on with them beside a slow job.
RETRY_SECONDS = 0.1  # A job asks for a slot at most this often.

# A listener of 0.4.0 sends no frame B, and has the cause only in its text.
_OLD_CAUSES = {
    "full": re.compile(r"\b[1-9]\d* of \d+.* are leased|no slot became free|queue is full|limit of Hits|--limit"),
    "starting": re.compile("cannot serve yet"),
}

Connect = Callable[[], Callable[[], Any]]  # Connects a job to the pool, and returns the function that runs it.


class _Job(NamedTuple):
    future: Future[Any]
    connect: Connect
    submitted_at: float
    context: contextvars.Context | None


class Jobs(PerProcess):
    """The jobs of one `Pool`. Each running job has a thread, which then takes the next one."""

    def __init__(self, slots: int, start_seconds: float) -> None:
        """A job waits `start_seconds` for the successor of a server."""
        self.slots, self._start_seconds = slots, start_seconds
        super().__init__()

    def _reset(self) -> None:
        self._changed = threading.Condition()
        self._waiting: deque[_Job] = deque()
        self._threads: set[threading.Thread] = set()

    def _own(self) -> threading.Condition:
        """The jobs of a parent do not run in its forked child."""
        self._notice_fork()
        return self._changed

    def submit(self, connect: Connect, context: contextvars.Context | None = None) -> Future[Any]:
        """The job runs in this context."""
        job = _Job(Future(), connect, time.monotonic(), context)
        with self._own():
            if len(self._threads) < self.slots:
                thread = threading.Thread(target=self._work, name="zhit job", daemon=True)
                thread.start()
                self._threads.add(thread)
                _busy.add(self)
            self._waiting.append(job)
        return job.future

    def _work(self) -> None:
        while job := self._next():
            if job.future.set_running_or_notify_cancel():
                if job.context is None:
                    self._run(job)
                else:
                    job.context.run(self._run, job)
            del job  # Its arguments and its result may be large.

    def _next(self) -> _Job | None:
        with self._changed:
            if self._waiting:
                return self._waiting.popleft()
            self._threads.discard(threading.current_thread())
            if not self._threads:
                _busy.discard(self)
            self._changed.notify_all()
        return None

    def _run(self, job: _Job) -> None:
        hopeful_at = time.monotonic()
        while True:
            began_at, call = time.monotonic(), None
            try:
                call = job.connect()
                job.future.set_result(call())
                return
            except BaseException as error:  # noqa: BLE001 - the future gets it
                cause = _cause_of(error) if isinstance(error, Busy) else None  # With a cause, nothing has run.
                if cause == "full":
                    hopeful_at = time.monotonic()
                if cause == "full" or (cause == "starting" and time.monotonic() < hopeful_at + self._start_seconds):
                    time.sleep(max(0, began_at + RETRY_SECONDS - time.monotonic()))
                    continue
                job.future.set_exception(error)
                if call is None or isinstance(error, Busy):
                    self._fail_waiting(error, began_at)
                return

    def _fail_waiting(self, error: BaseException, before: float) -> None:
        """No server has worked during a whole attempt. The jobs that have waited meanwhile need not each find that out again."""
        while True:
            with self._changed:
                if not self._waiting or self._waiting[0].submitted_at > before:
                    return
                future = self._waiting.popleft().future
            if future.set_running_or_notify_cancel():
                future.set_exception(error)

    def cancel(self) -> None:
        """Cancels the jobs that have not begun."""
        with self._own():
            jobs, self._waiting = self._waiting, deque()
        for job in jobs:
            job.future.cancel()
            job.future.set_running_or_notify_cancel()  # Only then does `as_completed` notice it.

    def wait(self) -> None:
        """Waits for all jobs. If that is interrupted, it cancels the jobs that have not begun."""
        try:
            with self._own():
                if threading.current_thread() not in self._threads:  # The callback of a future may close the pool.
                    self._changed.wait_for(lambda: not self._threads)
        except BaseException:
            self.cancel()
            raise


def _cause_of(busy: Busy) -> str:
    return busy._cause or next((cause for cause, pattern in _OLD_CAUSES.items() if pattern.search(busy.reason)), "other")


def is_interrupt(error: BaseException | None) -> bool:
    """Returns whether Ctrl-C may have raised this. `asyncio.run` turns it into a cancellation."""
    asyncio = sys.modules.get("asyncio")
    return isinstance(error, KeyboardInterrupt) or (asyncio is not None and isinstance(error, asyncio.CancelledError))


def in_order(submit: Callable[..., Future[Any]], items: Iterable[tuple[Any, ...]], ahead: int, return_exceptions: bool) -> Iterator[Any]:
    """Submits the first jobs at once, and returns an iterator of all results."""
    results = _results(submit, iter(items), ahead, return_exceptions)
    next(results)
    return results


def _results(submit: Callable[..., Future[Any]], items: Iterator[Any], ahead: int, return_exceptions: bool) -> Generator[Any, None, None]:
    futures: deque[Future[Any]] = deque()
    problems: list[Exception] = []  # Of the input. The results before it come first.

    def fill() -> None:
        try:
            while not problems and len(futures) < ahead and (arguments := next(items, None)) is not None:
                futures.append(submit(*arguments))
        except Exception as error:  # noqa: BLE001
            problems.append(error)

    fill()
    yield None  # An iterator that is never used lets its first jobs run.
    try:
        while futures:
            error = futures[0].exception()
            if error is not None and not (return_exceptions and isinstance(error, Exception)):
                raise error
            result = [error if error is not None else futures[0].result()]
            futures.popleft()
            fill()
            yield result.pop()
        if problems:
            raise problems[0]
    finally:
        for future in futures:
            future.cancel()


_busy: set[Jobs] = set()


@atexit.register
def _finish() -> None:
    """As with concurrent.futures, the program waits for its jobs. After Ctrl-C it does not."""
    for jobs in list(_busy):
        if isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
            jobs.cancel()
        else:
            try:
                jobs.wait()
            except KeyboardInterrupt as interrupt:
                sys.last_value = interrupt  # As if it had come before the exit. The pools end accordingly.
