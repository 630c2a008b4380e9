"""`Pool` state that a forked child must not inherit."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable


class PerProcess:
    """State that `_reset` recreates right after a fork. Also call `_notice_fork` before each use, because a fork from C code, as in uWSGI,
    may skip Python's hooks.

    A gunicorn worker applies gevent's monkey patch after forking. A lock created before that would not exclude other greenlets, so
    `_notice_fork` replaces it."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._reset()
        self._renew_lock()
        _all.add(self)

    def _reset(self) -> None:
        """Creates the state of this process."""
        raise NotImplementedError

    def _renew_lock(self) -> None:
        self._lock, self._get_ident = threading.RLock(), threading.get_ident

    def _notice_fork(self) -> None:
        if self._pid != os.getpid():
            self._reset()
            self._renew_lock()
            self._pid = os.getpid()
        elif self._get_ident is not threading.get_ident:
            self._renew_lock()


_all: weakref.WeakSet[PerProcess] = weakref.WeakSet()
_never: list[threading.Event] = []  # Keeps the events alive, or the garbage collector would kill the greenlets waiting on them.


def daemon(name: str, work: Callable[..., object], *arguments: object) -> threading.Thread:
    """Returns an unstarted daemon thread.

    Under gevent, it is a greenlet and survives a fork. In the child it blocks forever, as exiting makes `threading` print an error."""
    pid = os.getpid()

    def run() -> None:
        if pid == os.getpid():
            work(*arguments)
        if pid != os.getpid() and threading.current_thread() is not threading.main_thread():
            _never.append(event := threading.Event())
            event.wait()

    return threading.Thread(target=run, name=name, daemon=True)


def _after_fork() -> None:
    for each in list(_all):
        each._notice_fork()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_after_fork)
