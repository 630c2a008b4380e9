"""Closes a program's pools at exit, and detects whether Ctrl-C caused the exit."""

from __future__ import annotations

import atexit
import os
import signal
import sys
import threading
from collections.abc import Callable

from zhit import _warning
from zhit._caller import jobs

_AFTER_QUEUES = -200  # Runs last in a multiprocessing child, after its queues are flushed and its files removed.

_closers: set[Callable[[bool], None]] = set()  # One for each kind of pool.


class _Exit:
    pid = 0  # The process for which `prepare` has run.
    thread: int | None = None  # The thread that closed the pools.


def prepare(close_all: Callable[[bool], None]) -> None:
    """Call this before joining a pool. `close_all` is told whether the program is exiting because of Ctrl-C."""
    if _Exit.thread not in (None, threading.get_ident()):
        threading.Event().wait()  # The program is exiting. Block this daemon thread so that it cannot restart the pool.
    _closers.add(close_all)
    if _Exit.pid != os.getpid():
        _Exit.pid = os.getpid()
        jobs.at_exit_of_child(_close, 0)
        jobs.at_exit_of_child(_fail_for_warnings, _AFTER_QUEUES)


def _close() -> None:
    if _closers and _Exit.thread is None:
        _Exit.thread = threading.get_ident()
        for close_all in _closers.copy():
            close_all(jobs.Exit.is_by_ctrl_c())


def _fail_for_warnings() -> None:
    if not jobs.Exit.is_by_ctrl_c():
        _warning.fail_exit()


class _Last:
    """Closes the pools after all other `atexit` handlers, which may still use them.

    CPython releases the handlers only after running them all, which triggers `__del__`."""

    _is_due = False

    def __call__(self) -> None:
        self._is_due = True
        if sys.implementation.name != "cpython":
            _close()
            _fail_for_warnings()

    def __del__(self) -> None:
        if self._is_due:
            try:
                _close()
            except KeyboardInterrupt:  # The program is exiting anyway.
                return
            _fail_for_warnings()


def is_interrupted() -> bool:
    """Returns whether this thread is handling an exception caused by Ctrl-C."""
    error = sys.exc_info()[1]
    if isinstance(error, KeyboardInterrupt) or (isinstance(error, SystemExit) and isinstance(error.__context__, KeyboardInterrupt)):
        return True
    # `asyncio.run` cancels its task instead of raising KeyboardInterrupt, and counts the signals.
    runner = getattr(getattr(signal.getsignal(signal.SIGINT), "func", None), "__self__", None)
    return error is not None and bool(getattr(runner, "_interrupt_count", 0))


atexit.register(_Last())
