"""Shows the jobs of `Executor.map` to a `submit` that the application has patched in, as tqdm does to advance its progress bar.

The patched function can observe a job but not change it. Needed by: programs written for 0.6.0, whose `map` never called it.

Frozen (python/README.md): add no further cases. The exact way is `concurrent.futures.Executor.map(executor, ...)`."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from zhit._warning import warn_once


class Submitted:
    """A placeholder for the function of a job that `map` already submitted. It cannot be pickled, so the job never runs twice."""

    def __init__(self, future: Future[Any]) -> None:
        self.future = future
        self.is_replaced = False  # Set if the assigned `submit` passed on a different function, such as a wrapper.

    def __call__(self) -> Any:
        return self.future.result()


class Showing(threading.local):
    """Per executor, the job that this thread is showing to the assigned `submit`. Cleared once that function passes the job on."""

    job: Submitted | None = None

    def future_for(self, function: object, args: object, kwargs: object) -> Future[Any] | None:
        """Returns the future that `Executor.submit` must return instead of starting a job."""
        if type(function) is Submitted:
            self.job = None  # A callback of the future may now run on this thread, and submit a real job.
            return function.future
        if self.job is None or _can_pickle((function, args, kwargs)):
            return None  # The job doesn't contain the placeholder, so the application submitted it itself.
        self.job.is_replaced = True
        return self.job.future


def _can_pickle(job: object) -> bool:
    try:
        from cloudpickle import dumps
    except ImportError:
        from pickle import dumps
    try:
        dumps(job)
    except Exception:  # noqa: BLE001 - pickling can raise any exception
        return False
    return True


class Watcher:
    """Shows the jobs of one `map` to the assigned `submit`, and stops if that function does more than observe them."""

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
        except Exception:  # noqa: BLE001 - it may have a different signature
            return False
        finally:
            self._showing.job = None


def _future_of_list(chunk: Future[Any]) -> Future[Any]:
    """Wraps a chunk's future to match `ProcessPoolExecutor`: it resolves to a list of results, or to the first exception."""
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
