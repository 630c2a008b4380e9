"""`Executor`: runs plain functions as jobs, with the interface of `ProcessPoolExecutor`."""

from __future__ import annotations

import concurrent.futures
import contextlib
import itertools
import math
import os
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence, Sized
from concurrent.futures import Future
from types import FunctionType
from typing import TYPE_CHECKING, Any, TypeVar

from zhit import _servers
from zhit._caller import jobs, maps, serve_flags
from zhit._caller.assigned_submit import Showing, Watcher
from zhit._caller.callers import NO_KEYWORDS, Served
from zhit._caller.places import Options
from zhit._keeper.life import START_SECONDS
from zhit._load import nesting, script
from zhit._load.origins import Origin, checked_preload
from zhit._serve import functions
from zhit._warning import raise_pending, warn_once
from zhit._wire import copies, pickles
from zhit.client import Duration
from zhit.sandbox import Sandbox, checked

if TYPE_CHECKING:
    from typing_extensions import ParamSpec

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
    - `min_processes` keeps only so many servers, even 0. The others start when jobs wait, and end after `shrink_after` without one (5 min).
    - `initializer(*initargs)` runs in each server before its first job. If it fails at the start, all jobs get `BrokenProcessPool`.
    - `max_tasks_per_child` and `max_memory` replace a server after so many jobs, or when it has grown to this size, such as "500MiB".
    - `kill_memory` kills a server at once if it exceeds this size, together with its child programs. Its job gets `zhit.Lost`.
    - `sandbox` is as for `zhit.Pool`. The module of a job must be an installed package, or be listed in `zhit.Sandbox(read=...)`.
    - `timeout` is the deadline of each job, from its start (none). Then its future has `zhit.Timeout`; after a crash, `zhit.Lost`.
    - `pool="name"` shares the servers with all your processes whose executors have this name and the same arguments.
    - `import_script=True` runs the top level of your script in each server, as spawn does. `False` silences the warning about it.
    - `preload` lists modules that one process imports, and each server is a fork of it. `True` loads only zhit and the imported script.
    - `access_log`, `record_failed` and `record_raised` log and record jobs, as for `zhit.Pool`.
    - `mp_context` is ignored, because each server is a new interpreter."""

    def __init__(
        self,
        max_workers: int | None = None,
        mp_context: object = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        *,
        max_tasks_per_child: int | None = None,
        min_processes: int | None = None,
        shrink_after: Duration | None = None,
        timeout: Duration | None = None,
        max_memory: int | str | None = None,
        kill_memory: int | str | None = None,
        sandbox: Sandbox | bool | None = None,
        pool: str | None = None,
        import_script: bool | None = None,
        preload: bool | Sequence[str] | None = False,
        access_log: str | os.PathLike[str] | None = None,
        record_failed: str | os.PathLike[str] | None = None,
        record_raised: bool = False,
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
        max_hits = None if max_tasks_per_child is None else serve_flags.count("max_tasks_per_child", max_tasks_per_child)
        main = _script_to_import(import_script)
        origin, owner = Origin(functions.Executor, main, checked_preload(preload)), (main and main.path) if pool else os.urandom(16).hex()
        origin.sender.has_handles, setup_args = False, (owner, initializer, tuple(initargs))
        timeout, grace = (math.inf, None) if timeout is None else (timeout, GRACE_SECONDS)
        journals = serve_flags.journals(access_log, record_failed, record_raised)
        may_share = jobs.may_share_hits(max_hits, bool(record_failed), max_memory, kill_memory)
        rights = None
        if sandbox := checked(sandbox):
            from concurrent.futures.process import BrokenProcessPool

            origin.load, origin.guard, rights = None, sandbox._guard(BrokenProcessPool), sandbox._rights()
        # Subclasses may have attributes such as `_jobs`.
        self.__place, slots = _servers.own(
            origin,
            setup_args,
            journals,
            max_workers,
            max_hits,
            max_memory,
            pool,
            kill_memory=kill_memory,
            rights=rights,
            min_processes=min_processes,
            shrink_after=shrink_after,
            timeout=timeout,
            grace=grace,
        )
        self.__place.lends_stdout = not (pool or sandbox)
        served = Served(origin.name, uses_pickle=True, handles=[])
        served.guard, served.sender = origin.guard, origin.sender
        served.load = None if sandbox else pickles.load  # A result may import its module.
        self.__jobs, self.__options = jobs.Jobs(served, self.__place, slots, START_SECONDS, may_share), Options()
        self.__jobs.is_private = not pool and max_memory is None  # zhit checks the memory between Hits.
        self.__showing = Showing()
        self.__has_begun = self._is_shut_down = False
        self._finalizer = weakref.finalize(self, _close_later, self.__jobs)
        self._finalizer.atexit = False
        _all_jobs.add(self.__jobs)

    def submit(self, fn: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> Future[R]:
        """Returns the future of `fn(*args, **kwargs)`. Do not change an argument until the job is done."""
        if (future := self.__showing.future_for(fn, args, kwargs)) is not None:
            return future
        self._check_open()
        job = self.__jobs.submit(self.__options, "run", (fn, args, kwargs), NO_KEYWORDS)
        if not self.__has_begun:
            self.__prepare(fn)
        return job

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
        items = zip(itertools.repeat(fn), zip(*iterables))
        has_length = any(isinstance(each, Sized) for each in iterables)
        is_wrapped = "submit" in vars(self) and type(self).submit is _SUBMIT
        if not is_wrapped and maps.is_replaced(self.submit, _SUBMIT):  # Needed by: subclasses for 0.6.0 with another meaning of `submit`.
            warn_once(
                "map-skips-submit",
                f"map does not call the submit of {type(self).__name__}; if its jobs need that, "
                "write map = concurrent.futures.Executor.map in the class",
            )
        results = maps.Results(
            self.__jobs,
            self.__options,
            "run",
            items,
            ahead=buffersize,
            has_length=has_length,
            chunksize=chunksize,
            timeout=timeout,
            on_job=Watcher(self.submit, self.__showing) if is_wrapped else None,
        )
        if not self.__has_begun:
            self.__prepare(fn)
        return _keeping(self, results) if buffersize else results

    def stop_job(self, future: Future[Any]) -> bool:
        """Ends the job of this future. Returns false if it has ended before.

        A waiting job is cancelled. A running job can notice `zhit.cancelled()`; otherwise zhit kills its server after 0.5 s. Its future
        then has `zhit.Failed` with code 125, unless the job has ended first."""
        return self.__jobs.stop(future)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Takes no more jobs, and ends the servers after the last one. `cancel_futures` cancels the jobs that have not begun."""
        self._stop_accepting()
        if cancel_futures:
            self.__jobs.refuse(_after_shutdown)
            self.__jobs.cancel()
        if wait and not self.__jobs.is_in_callback():
            _close(self.__jobs)
            raise_pending()
        else:
            _close_later(self.__jobs)

    def terminate_workers(self) -> None:
        """Shuts down at once: waiting jobs are cancelled, and running jobs get `zhit.Lost`. Servers that others share go on."""
        self._stop_accepting()
        self.__jobs.refuse(_after_shutdown)
        self.__jobs.abort()
        self.__place.terminate()

    kill_workers = terminate_workers

    def __prepare(self, function: object) -> None:
        """While the servers start, this imports what the first job needs."""
        self.__has_begun = True
        if type(function) is FunctionType and not self.__jobs.served.sender.has_name(function):
            copies.prepare()

    def _stop_accepting(self) -> None:
        self._is_shut_down = True
        self._finalizer.detach()

    def _check_open(self) -> None:
        nesting.stop_loading()  # A script without a guard begins its work here.
        if self._is_shut_down:
            raise _after_shutdown()
        if failure := self.__place.refusal:
            raise failure()
        if jobs.Exit.has_begun or not threading.main_thread().is_alive():
            raise RuntimeError("cannot schedule new futures after interpreter shutdown")


_SUBMIT = Executor.submit


def _script_to_import(import_script: bool | None) -> script.Script | None:
    if import_script is not None and type(import_script) is not bool:
        raise TypeError(f"cannot use import_script={import_script!r:.100}: write True or False")
    main = None if import_script is False else script.current()
    if not nesting.forbids(functions.NAME):
        if import_script:
            script.warn_unless_imported(main)
        elif main:
            main.warn_of_settings()
    return main if import_script else None


def _after_shutdown() -> RuntimeError:
    return RuntimeError("cannot schedule new futures after shutdown")  # Programs look for this text of concurrent.futures.


def _keeping(executor: Executor, results: Iterator[R]) -> Iterator[R]:
    """A `map` with `buffersize` submits jobs later, so its executor must not be deleted before."""
    yield from results


def _close(engine: jobs.Jobs) -> None:
    """A `map` with `buffersize` must not start the servers again."""
    try:
        engine.close()
    finally:
        engine.refuse(_after_shutdown)
    engine.close()  # Another thread may have read such a map meanwhile.


def _close_later(engine: jobs.Jobs) -> None:
    with contextlib.suppress(RuntimeError):  # Python exits, and then closes all pools.
        threading.Thread(target=_close, args=(engine,), name="zhit shutdown", daemon=True).start()
