"""Shows the jobs of `Executor.map` to a `submit` that the program has assigned, as tqdm does to move its bar.

That function can watch a job, but not change it. Needed by: programs of 0.6.0, whose `map` has never called it."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from zhit._warning import warn_once


class Submitted:
    """Stands for the function of a job that `map` has submitted. It cannot be pickled, so the job never runs twice."""

    def __init__(self, future: Future[Any]) -> None:
        self.future = future
        self.is_replaced = False  # Whether the assigned `submit` has passed on another function, such as a wrapper.

    def __call__(self) -> Any:
        return self.future.result()


class Showing(threading.local):
    """The job of one executor that this thread shows to the assigned `submit`, until that function has passed it on."""

    job: Submitted | None = None

    def future_for(self, function: object, args: object, kwargs: object) -> Future[Any] | None:
        """Returns the future that `Executor.submit` must return instead of starting a job."""
        if type(function) is Submitted:
            self.job = None  # A callback of the future may now run on this thread, and submit a real job.
            return function.future
        if self.job is None or _can_pickle((function, args, kwargs)):
            return None  # This job does not contain the placeholder, so it is the program's own.
        self.job.is_replaced = True
        return self.job.future


def _can_pickle(job: object) -> bool:
    try:
        from cloudpickle import dumps
    except ImportError:
        from pickle import dumps
    try:
        dumps(job)
    except Exception:  # noqa: BLE001 - objects refuse with any exception
        return False
    return True


class Watcher:
    """One `map`. It stops calling a `submit` that does more than watch."""

    def __init__(self, submit: Callable[[Submitted], object], showing: Showing) -> None:
        self._submit, self._showing = submit, showing
        self._is_skipped = False

    def __call__(self, job: Future[Any], count: int) -> None:
        if self._is_skipped:
            return
        future = job if count == 1 else _future_of_list(job)
        if self._only_watches(Submitted(future)):
            return
        self._is_skipped = True
        warn_once(
            "map-skips-submit",
            "map skips the submit that you have assigned, because it failed or changed a job or its future; "
            "if the jobs need it, write concurrent.futures.Executor.map(executor, ...)",
        )

    def _only_watches(self, job: Submitted) -> bool:
        self._showing.job = job
        try:
            return self._submit(job) is job.future and not job.is_replaced
        except Exception:  # noqa: BLE001 - it may have other parameters
            return False
        finally:
            self._showing.job = None


def _future_of_list(chunk: Future[Any]) -> Future[Any]:
    """As in `ProcessPoolExecutor`, the future of a chunk has a list or the first exception."""
    future: Future[Any] = Future()

    def follow(done: Future[Any]) -> None:
        if done.cancelled():
            future.cancel()
        if not future.set_running_or_notify_cancel():
            return
        if (error := done.exception()) is None and (errors := done.result().errors):
            error = errors[min(errors)]
        if error is None:
            future.set_result(done.result().values.copy())
        else:
            future.set_exception(error)

    chunk.add_done_callback(follow)
    return future
