"""The state of a `Pool` that a forked child must not take over."""

from __future__ import annotations

import os
import weakref


class PerProcess:
    """A forked child calls `_reset` at once. A fork in C, as by uWSGI, may run no hook, so call `_notice_fork` before each use, too."""

    def __init__(self) -> None:
        self._pid = os.getpid()
        self._reset()
        _all.add(self)

    def _reset(self) -> None:
        """Creates the state of this process, with new locks."""
        raise NotImplementedError

    def _notice_fork(self) -> None:
        if self._pid != os.getpid():
            self._reset()
            self._pid = os.getpid()


_all: weakref.WeakSet[PerProcess] = weakref.WeakSet()


def _after_fork() -> None:
    for each in list(_all):
        each._notice_fork()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_after_fork)
