"""Stops a job whose request is in flight. Each kind of link does this differently, and not all can guarantee it."""

from __future__ import annotations

import concurrent.futures
import time
from concurrent.futures import Future
from typing import Any

from zhit._caller import serve_flags
from zhit._caller.links import Link, LocalLink
from zhit._caller.places import Options

REPEAT_SECONDS = 0.05  # The pause between two attempts.
NOTICE_SECONDS = 2  # With `in_process`, how long a job has to notice that it was stopped.
CONFIRM_SECONDS = 2  # How long a slot may take to confirm a stop, counted from when the job gets the slot.
USUAL_WAIT_SECONDS = 10  # The listener's assumed `wait`, if the pool doesn't set one.
LONGEST_WAIT_SECONDS = 60


def stop(link: Link, future: Future[Any], options: Options, is_native: bool, may_wait: bool) -> None:
    """Blocks until the job has finished or is certain to stop, unless `may_wait` is false, as it must be on the job's own thread."""
    if isinstance(link, LocalLink):
        seconds: float = NOTICE_SECONDS
        problem = f"it did not finish within {seconds} s, and in_process has no server to kill; let it check zhit.cancelled()"
    else:
        wait = serve_flags.seconds("wait", options.named.get("wait", USUAL_WAIT_SECONDS))
        seconds = min(wait, LONGEST_WAIT_SECONDS) + CONFIRM_SECONDS
        problem = f"zhit has not confirmed the stop within {seconds:g} s; if the job still waits for a slot, call stop_job again"
    end = time.monotonic() + seconds
    while not link.stop():
        if is_native:  # A C server that polls for cancellation consumes all frames before the worker sees them.
            link.cancel()
        if not may_wait or concurrent.futures.wait([future], REPEAT_SECONDS).done:
            return
        if time.monotonic() > end:
            raise RuntimeError(f"cannot stop the job: {problem}")
