"""Returns a server to the directory that `setup` left, so that one caller's `os.chdir` cannot affect the next."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable


class _Process:
    directory: int | str | None = None  # A descriptor where possible, because a deployment may rename or delete the directory.


def remember() -> None:
    """Call this only in a process with one slot, because all threads share the directory."""
    with contextlib.suppress(OSError):  # `setup` may have dropped the right to enter it.
        _Process.directory = os.open(".", getattr(os, "O_PATH", os.O_RDONLY)) if os.chdir in os.supports_fd else os.getcwd()


def restore() -> None:
    if _Process.directory is not None:
        os.chdir(_Process.directory)


def call_there(function: Callable[[], object]) -> None:
    restore()
    function()
