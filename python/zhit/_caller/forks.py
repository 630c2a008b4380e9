"""The state of a `Pool` that a forked child must not take over."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable


class PerProcess:
    """A forked child calls `_reset` at once. A fork in C, as by uWSGI, may run no hook, so call `_notice_fork` before each use, too.

    A worker of gunicorn applies the patch of gevent after its fork. An older lock would let all greenlets in, so this replaces it."""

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
_never: list[threading.Event] = []  # The garbage collector would end a greenlet whose event has no reference.


def daemon(name: str, work: Callable[..., object], *arguments: object) -> threading.Thread:
    """Returns a new thread. As a greenlet, it survives a fork. It must not end in the child, because `threading` would print an error."""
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
