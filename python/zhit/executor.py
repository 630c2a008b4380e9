"""`Executor`: a `Pool` for plain functions, with the interface of `ProcessPoolExecutor`."""

from __future__ import annotations

import concurrent.futures
import contextlib
import math
import os
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sized
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, TypeVar

from zhit._page import jobs, serve_flags
from zhit._serve import functions
from zhit._wire import pickles
from zhit.client import Duration
from zhit.pool import Pool

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

    from zhit._children.place import Children
    from zhit._launch.launcher import Launcher

    P = ParamSpec("P")

R = TypeVar("R")

GRACE_SECONDS = 2  # With `timeout`, a server has this time for its exit. Then zhit kills it.

_all_jobs: weakref.WeakSet[jobs.Jobs] = weakref.WeakSet()

# As with `ProcessPoolExecutor`, jobs end before the handlers of `atexit` run. These may delete the jobs' files, or read their results.
with contextlib.suppress(AttributeError, RuntimeError):  # Python already exits.
    threading._register_atexit(jobs.finish, _all_jobs)  # type: ignore[attr-defined]


class Executor(concurrent.futures.Executor):
    """Runs functions in other processes, as `ProcessPoolExecutor` does. A crash or a deadline fails only its own future:

        with zhit.Executor(max_workers=4, timeout=60) as executor:
            for thumbnail in executor.map(render, paths): ...

    - `max_workers` is the number of servers (one for each CPU). They start with the first job.
    - `initializer(*initargs)` runs in each server before its first job. If it fails at the start, all jobs get `BrokenProcessPool`.
    - `max_tasks_per_child` and `max_memory` replace a server after so many jobs, or when it has grown to this size, such as "500MiB".
    - `timeout` is the deadline of each job, from its start (none). Then its future has `zhit.Timeout`; after a crash, `zhit.Lost`.
    - `pool="name"` shares the servers with all your processes whose executors have this name and the same arguments.
    - `mp_context` is ignored, because each server is a new interpreter."""

    def __init__(
        self,
        max_workers: int | None = None,
        mp_context: object = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        *,
        max_tasks_per_child: int | None = None,
        timeout: Duration | None = None,
        max_memory: int | str | None = None,
        pool: str | None = None,
    ) -> None:
        if max_workers is None:
            max_workers = getattr(os, "process_cpu_count", os.cpu_count)() or 1
        elif isinstance(max_workers, int) and max_workers < 1:
            raise ValueError(f"cannot use max_workers={max_workers}: max_workers must be greater than 0")
        if initializer is not None and not callable(initializer):
            raise TypeError(f"cannot use initializer={initializer!r:.100}: pass a function, and its arguments as initargs")
        if initializer is not None:
            from concurrent.futures import process  # noqa: F401 - a page finds only the exceptions that it has imported
        self._max_workers = serve_flags.count("max_workers", max_workers)  # dask reads this attribute.
        self._pool: Pool[..., Any] = Pool(
            functions.Executor,
            processes=max_workers,
            timeout=math.inf if timeout is None else timeout,
            grace=None if timeout is None else GRACE_SECONDS,
            setup_args=(None if pool else os.urandom(16).hex(), initializer, tuple(initargs)),
            max_hits=None if max_tasks_per_child is None else serve_flags.count("max_tasks_per_child", max_tasks_per_child),
            max_memory=max_memory,
            pool=pool,
        )
        self._pool._served.load = pickles.load  # A result may import its module.
        self._launcher: Launcher | Children = self._pool._place  # type: ignore[assignment]
        self._launcher.lends_stdout = not pool
        self._is_shut_down = False
        self._finalizer = weakref.finalize(self, _close_later, self._pool)
        self._finalizer.atexit = False
        _all_jobs.add(self._pool._jobs)

    def submit(self, fn: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> Future[R]:
        """Returns the future of `fn(*args, **kwargs)`. Do not change an argument until the job is done."""
        self._check_open()
        return self._pool.submit("run", fn, args, kwargs)

    def map(
        self,
        fn: Callable[..., R],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        buffersize: int | None = None,
    ) -> Iterator[R]:
        """Submits a job for each `chunksize` items, and yields the results in order. `timeout` limits the wait for all of them.

        With `buffersize`, only so many jobs are submitted whose results you have not taken."""
        serve_flags.count("chunksize", chunksize)
        if buffersize is not None:
            serve_flags.count("buffersize", buffersize)
        self._check_open()
        items = ((fn, args) for args in zip(*iterables))
        has_length = any(isinstance(each, Sized) for each in iterables)
        results = self._pool._map("run", items, ahead=buffersize, has_length=has_length, chunksize=chunksize, timeout=timeout)
        return _keeping(self, results) if buffersize else results

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Takes no more jobs, and ends the servers after the last one. `cancel_futures` cancels the jobs that have not begun."""
        self._stop_accepting()
        if cancel_futures:
            self._pool._jobs.refuse(_after_shutdown)
            self._pool._jobs.cancel()
        if wait and threading.current_thread() not in self._pool._jobs._threads:  # The callback of a future cannot wait for itself.
            _close(self._pool)
        else:
            _close_later(self._pool)

    def terminate_workers(self) -> None:
        """Shuts down at once: waiting jobs are cancelled, and running jobs get `zhit.Lost`. Servers that others share go on."""
        self._stop_accepting()
        self._pool._jobs.refuse(_after_shutdown)
        self._pool._jobs.abort()
        self._launcher.terminate()

    kill_workers = terminate_workers

    def _stop_accepting(self) -> None:
        self._is_shut_down = True
        self._finalizer.detach()

    def _check_open(self) -> None:
        if self._is_shut_down:
            raise _after_shutdown()
        if failure := self._launcher.refusal:
            raise failure()
        if jobs.Exit.has_begun or not threading.main_thread().is_alive():
            raise RuntimeError("cannot schedule new futures after interpreter shutdown")


def _after_shutdown() -> RuntimeError:
    return RuntimeError("cannot schedule new futures after shutdown")  # Programs look for this text of concurrent.futures.


def _keeping(executor: Executor, results: Iterator[R]) -> Iterator[R]:
    """A `map` with `buffersize` submits jobs later, so its executor must not be deleted before."""
    yield from results


def _close(pool: Pool[..., Any]) -> None:
    """A `map` with `buffersize` must not start the servers again."""
    try:
        pool.close()
    finally:
        pool._jobs.refuse(_after_shutdown)
    pool.close()  # Another thread may have read such a map meanwhile.


def _close_later(pool: Pool[..., Any]) -> None:
    with contextlib.suppress(RuntimeError):  # Python exits, and then closes all pools.
        threading.Thread(target=_close, args=(pool,), name="zhit shutdown", daemon=True).start()
