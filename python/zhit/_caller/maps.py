"""`map`: submits the items as jobs, one by one or in chunks, and returns their results in order."""

from __future__ import annotations

import concurrent.futures
import functools
import itertools
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future
from typing import Any

from zhit._caller.callers import NO_KEYWORDS
from zhit._caller.jobs import Finish, Jobs, free_frames
from zhit._caller.places import Options

AHEAD_PER_SLOT = 8  # The number of jobs per slot that `map` submits ahead, so that one slow job doesn't leave the other slots idle.


class _Feed:
    """A map's input, and the future and item count of each job submitted so far."""

    def __init__(self, submit: Callable[[list[Any]], Future[Any]], items: Iterator[tuple[Any, ...]], chunksize: int) -> None:
        self.futures: deque[tuple[Future[Any], int]] = deque()
        self.problem: Exception | None = None  # An error from the input or `submit`, raised after the results that precede it.
        self.items: Iterator[tuple[Any, ...]] | None = items
        self._submit, self._chunksize = submit, chunksize
        self._lock = threading.RLock()  # One thread may start reading while another closes the pool.

    def submit_next(self) -> Future[Any] | None:
        with self._lock:
            if self.items is None:
                return None
            items: list[tuple[Any, ...]] = []
            try:
                items.extend(itertools.islice(self.items, self._chunksize))
            except Exception as error:  # noqa: BLE001
                self.problem = error
            if self.problem or len(items) < self._chunksize:
                self.items = None
            if not items:
                return None
            try:
                self.futures.append((future := self._submit(items), len(items)))
            except RuntimeError as error:  # The executor was shut down.
                self.problem, self.items = error, None
                return None
            return future

    def fill(self, ahead: int | None) -> None:
        while (ahead is None or len(self.futures) < ahead) and self.submit_next():
            pass

    def cancel(self) -> None:
        self.items = None
        while self.futures:
            self.futures.popleft()[0].cancel()


class Results(itertools.chain):  # type: ignore[type-arg]
    """The iterator that `map` returns. It submits the first jobs at once; if it is never read or closed, `Jobs.wait` submits the rest.

    It inherits `__next__` from C, because a Python method would take longer than a small item's job."""

    _begin: Callable[[], None]
    _feed: _Feed
    _results: Generator[Any, None, None]

    def __new__(  # noqa: PYI034
        cls,
        jobs: Jobs,
        options: Options,
        name: str,
        items: Iterable[tuple[Any, ...]],
        *,
        has_length: bool,
        ahead: int | None,
        chunksize: int,
        timeout: float | None = None,
        return_exceptions: bool = False,
        submit: Callable[[list[Any]], Future[list[Any]]] | None = None,
    ) -> Results:
        """`ahead` is the number of jobs to submit in advance, or None for all. `timeout` limits the total wait for results. `submit`
        replaces `jobs.submit`: it takes the items of one job, and returns the future of their results."""

        def submit_job(items: list[Any]) -> Future[Any]:
            return jobs.submit(options, name, items[0], NO_KEYWORDS) if len(items) == 1 else jobs.submit(options, name, tuple(items))

        def begin() -> None:
            while unread:
                jobs.remove_unread(unread.pop())

        ends_at = None if timeout is None else time.monotonic() + timeout
        feed = _Feed(submit or submit_job, iter(items), chunksize)
        feed.fill(ahead)
        if ahead is None and feed.problem:
            raise feed.problem
        unread: list[Finish] = []
        results = _results(begin, feed, ahead, ends_at, return_exceptions, has_lists=submit is not None)
        self = super().__new__(cls, results)
        self._begin, self._feed, self._results = begin, feed, results
        if feed.items is None and not feed.problem:
            return self
        if has_length or feed.problem:
            unread.append(functools.partial(_finish, jobs, name, feed, weakref.ref(self)))
        else:
            problem = (
                f"cannot finish map({name}): its results were never read, and its input has no length, so only its first "
                f"{len(feed.futures) * chunksize} items have run; read the results, or pass a list"
            )
            unread.append(lambda: problem)
        jobs.add_unread(unread[0])
        return self

    def close(self) -> None:
        """Cancels the jobs that have not started."""
        self._begin()
        self._results.close()
        self._feed.cancel()


def _results(
    begin: Callable[[], None], feed: _Feed, ahead: int | None, ends_at: float | None, return_exceptions: bool, has_lists: bool
) -> Generator[Any, None, None]:
    begin()
    try:
        while feed.futures:
            future, count = feed.futures[0]
            error = future.exception(None if ends_at is None else ends_at - time.monotonic())
            errors: dict[int, BaseException]
            if error is None and has_lists:
                values, errors = future.result(), {}
            elif error is None:
                values, errors = ([future.result()], {}) if count == 1 else future.result()
            else:
                values, errors = [None] * count, dict.fromkeys(range(count), error)
            del future
            if not errors or return_exceptions:  # Don't start another job if this error ends the map.
                feed.futures.popleft()
                if feed.items is not None:
                    feed.fill(ahead)
            for number, failure in sorted(errors.items()) if errors else ():
                if not (return_exceptions and isinstance(failure, Exception)):
                    feed.cancel()
                    yield from values[:number]
                    raise failure
                values[number] = failure
            values = values[::-1]  # Reverse a copy, because a replaced `submit` may have kept the list.
            while values:
                yield values.pop()
        if feed.problem:
            raise feed.problem
    finally:
        feed.cancel()


def _finish(jobs: Jobs, name: str, feed: _Feed, reader: weakref.ref[Results]) -> str | None:
    """Submits the rest of an unread map, with the same number of jobs in flight. Results are kept only while they can be read."""
    running, outages = deque(future for future, _ in feed.futures.copy()), jobs.outages
    while running and feed.items is not None:
        concurrent.futures.wait([running.popleft()])
        if jobs.outages != outages:
            return f"cannot run the remaining items of map({name}): no server works; read its results to get the error"
        if reader() is None:
            feed.futures.clear()
        if future := feed.submit_next():
            running.append(future)
    if feed.problem:
        free_frames(feed.problem)  # They may be all that keeps the reader alive.
    if feed.problem and reader() is None:
        return f"cannot run the remaining items of map({name}): {feed.problem!r:.200}"
    return None
