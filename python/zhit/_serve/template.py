"""With `--preload`, the process that loaded the class becomes a template. Only its forked copies serve requests."""

from __future__ import annotations

import contextlib
import ctypes
import importlib
from collections.abc import Callable
from posix import environ  # Backs `os.environ`. Using it neither changes the real environment nor counts as reading a setting.
from typing import Any, NoReturn

from zhit import _warning, server

_LATE_MODULES = ("cloudpickle", "inspect")  # Other servers import these only when a call needs them.
_VARIABLE_BYTES = 8192  # Room for a name and the longest path that Linux accepts.


class SqliteDirectory:
    """Points SQLite at each sandboxed copy's private directory, unless the program has chosen a different one.

    The worker sets `SQLITE_TMPDIR` only if the sandbox cannot write anywhere else. Otherwise SQLite keeps the pointer that
    `getenv("TMPDIR")` returned in the template, so this class moves that variable into a buffer that each copy overwrites. A program that
    sets its own `TMPDIR` gives SQLite a different pointer."""

    def __init__(self) -> None:
        """Call this in the template, before it loads the program."""
        if environ.get(b"SQLITE_TMPDIR", b"").startswith(b"/proc/self/fd/"):
            del environ[b"SQLITE_TMPDIR"]  # SQLite still sees it, but the program's `setdefault` can now replace it.
        libc = ctypes.CDLL(None)
        libc.malloc.restype = ctypes.POINTER(ctypes.c_char * _VARIABLE_BYTES)
        self._variable = libc.malloc(_VARIABLE_BYTES).contents  # Never freed, because the environment outlives the interpreter.
        self.update()
        libc.putenv(self._variable)

    def update(self) -> None:
        """Call this in each copy, once it has its own `TMPDIR`."""
        self._variable.value = b"TMPDIR=" + environ[b"TMPDIR"]


def serve(control: int, in_template: Callable[[], None], in_copy: Callable[[], None], *functions: Any, **named: Any) -> NoReturn:
    """Calls `in_template` before the first fork, and `in_copy` in each copy. The remaining arguments are passed to `zhit.serve`."""
    for module in _LATE_MODULES:
        with contextlib.suppress(ImportError):
            importlib.import_module(module)
    in_template()
    errors = dict(_warning.pending)
    with server.forked(control):
        _warning.pending.update(errors)  # Forking clears the pending errors.
        in_copy()
        server.serve(*functions, **named)
