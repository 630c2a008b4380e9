"""Shows the jobs of `Executor.map` to a `submit` that the program has assigned, as tqdm does to move its bar.

That function can watch a job, but not change it. Needed by: programs of 0.6.0, whose `map` has never called it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from zhit._warning import warn_once


class Submitted:
    """Stands for the function of a job that `map` has submitted. It cannot be pickled, so the job never runs twice."""

    def __init__(self, future: Future[Any]) -> None:
        self.future = future

    def __call__(self) -> Any:
        return self.future.result()


class Watcher:
    """One `map`. It stops calling a `submit` that does more than watch."""

    def __init__(self, submit: Callable[[Submitted], object]) -> None:
        self._submit: Callable[[Submitted], object] | None = submit

    def __call__(self, job: Future[Any], count: int) -> None:
        if self._submit is None:
            return
        future = job if count == 1 else _future_of_list(job)
        with contextlib.suppress(Exception):
            if self._submit(Submitted(future)) is future:
                return
        self._submit = None
        warn_once(
            "map-skips-submit",
            "map skips the submit that you have assigned, because it has failed, or has changed a job or its future; "
            "if the jobs need it, write concurrent.futures.Executor.map(executor, ...)",
        )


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
