"""Stops a job that has its request under way. Each kind of link has its own way, and not each one is sure to work."""

from __future__ import annotations

import concurrent.futures
import time
from concurrent.futures import Future
from typing import Any

from zhit._caller import serve_flags
from zhit._caller.links import Link, LocalLink
from zhit._caller.places import Options

REPEAT_SECONDS = 0.05  # The pause between two attempts.
NOTICE_SECONDS = 2  # With `in_process`, a job has this time to notice its stop.
CONFIRM_SECONDS = 2  # A slot confirms a stop within this time after the job has got this slot.
USUAL_WAIT_SECONDS = 10  # For the wait of a listener, unless the pool names it.
LONGEST_WAIT_SECONDS = 60


def stop(link: Link, future: Future[Any], options: Options, is_native: bool, may_wait: bool) -> None:
    """Returns when the job is sure to end, or has ended. The job's own thread must not wait for that."""
    if isinstance(link, LocalLink):
        seconds: float = NOTICE_SECONDS
        problem = f"it did not finish within {seconds} s, and in_process has no server to kill; let it check zhit.cancelled()"
    else:
        wait = serve_flags.seconds("wait", options.named.get("wait", USUAL_WAIT_SECONDS))
        seconds = min(wait, LONGEST_WAIT_SECONDS) + CONFIRM_SECONDS
        problem = (
            f"zhit has not confirmed the stop within {seconds:g} s; if the job still waits for a slot, call stop_job again; "
            "if its listener or worker has release 0.7.0 or older, upgrade it"
        )
    end = time.monotonic() + seconds
    while not link.stop():
        if is_native:  # A C server that looks for a cancellation reads all frames before the worker does.
            link.cancel()
        if not may_wait or concurrent.futures.wait([future], REPEAT_SECONDS).done:
            return
        if time.monotonic() > end:
            raise RuntimeError(f"cannot stop the job: {problem}")
