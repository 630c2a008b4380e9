"""Tracks who holds a pool's slots in this process, so that `Busy` can tell a caller that it has been waiting for itself."""

from __future__ import annotations

import os
import sys
import threading
import weakref
from typing import Protocol


class Block(Protocol):
    """The Hit of a `with` block."""

    is_async: bool

    def holds_slot(self) -> bool: ...


class Holders:
    """The count only explains an error. Failing early would be wrong, because another thread may close a block, or `idle` may end it."""

    def __init__(self) -> None:
        self._blocks: dict[
            weakref.ref[Block], tuple[int, int, int | None]
        ] = {}  # Unlike in a WeakKeyDictionary, no Python code removes one.

    def on_open(self, block: Block) -> None:
        self._blocks[weakref.ref(block, self._blocks.pop)] = (os.getpid(), threading.get_ident(), _task() if block.is_async else None)

    def count_own(self, is_async: bool) -> int:
        """Returns how many slots this thread holds. An asynchronous caller doesn't count other tasks, which keep running while it waits."""
        count = 0
        for reference, (pid, thread, task) in self._blocks.copy().items():  # Other threads may be opening blocks.
            if (block := reference()) and block.holds_slot():
                count += (pid, thread) == (os.getpid(), threading.get_ident()) and (not is_async or task in (None, _task()))
        return count


def _task() -> int | None:
    """Identifies the current task without keeping it alive. With `in_process`, coroutines also run without asyncio."""
    try:
        return id(sys.modules["asyncio"].current_task())
    except (KeyError, RuntimeError):
        return None
