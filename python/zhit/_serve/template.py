"""With `--preload`, a process that has loaded the class becomes a template. Only its copies serve."""

from __future__ import annotations

import contextlib
import importlib
from collections.abc import Callable
from typing import Any, NoReturn

from zhit import _warning, server

_LATE_MODULES = ("cloudpickle", "inspect")  # Other servers import these only when a call needs them.


def hide_sqlite_directory() -> None:
    """Removes the worker's `SQLITE_TMPDIR` from `os.environ`, so that the program's `setdefault` can replace it. SQLite still sees it."""
    from posix import environ  # This holds the data of `os.environ`, and changing it leaves the process's environment alone.

    if environ.get(b"SQLITE_TMPDIR", b"").startswith(b"/proc/self/fd/"):
        del environ[b"SQLITE_TMPDIR"]


def serve(control: int, in_template: Callable[[], None], in_copy: Callable[[], None], *functions: Any, **named: Any) -> NoReturn:
    """Calls `in_template` before the first fork, and `in_copy` in each copy. The last arguments are the same as in `zhit.serve`."""
    for module in _LATE_MODULES:
        with contextlib.suppress(ImportError):
            importlib.import_module(module)
    in_template()
    errors = dict(_warning.pending)
    with server.forked(control):
        _warning.pending.update(errors)  # A fork forgets them.
        in_copy()
        server.serve(*functions, **named)
