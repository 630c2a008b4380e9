"""The package's warnings. The keeper imports this file, too, so it uses only the standard library."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable

REMEMBERED = 10_000  # Beyond so many texts, a warning may appear again.

_printed: dict[str, object] = {}


def warn(name: str, text: str, write: Callable[[str], object] | None = None) -> None:
    """Writes one line to the stderr of this process, or passes it to `write`. A broken stderr must not fail the program."""
    line = "".join(char if char.isprintable() else ascii(char)[1:-1] for char in f"zhit: warning: {text}") + "\n"
    with contextlib.suppress(Exception):
        if write:
            write(line)
        elif sys.stderr:
            sys.stderr.write(line)
            sys.stderr.flush()


def warn_once(name: str, text: str) -> None:
    """Skips a text that this process has printed, also on another thread."""
    if len(_printed) > REMEMBERED:
        _printed.clear()
    if _printed.setdefault(text, mark := object()) is mark:
        warn(name, text)
