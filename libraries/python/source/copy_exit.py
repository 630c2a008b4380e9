# Preloading: ends a copy without running the template's exit handlers.

from __future__ import annotations

import atexit
import contextlib
import gc
import io
import os
import sys
import threading
from typing import NoReturn

from .template import _Template


class _Copy:
    """Ends a copy once its own exit handlers have run.

    Exit handlers run in reverse order of registration, so `_end` exits before Python reaches the template's handlers and destructors."""

    def __init__(self, template: _Template) -> None:
        self.code, self._template = 1, template
        if weakref := sys.modules.get("weakref"):  # One handler runs all finalizers, such as that of a `TemporaryDirectory`.
            self._finalizers = weakref.finalize._registry
            weakref.finalize._registry, weakref.finalize._registered_with_atexit = {}, False
        atexit.register(self._end)
        if util := sys.modules.get("multiprocessing.util"):  # This handler only cleans up what the current process created.
            atexit.register(util._exit_function)

    def exit(self) -> NoReturn:
        """Waits for non-daemon threads and runs the exit handlers, as Python does when it exits."""
        try:
            vars(threading)["_shutdown"]()
            atexit._run_exitfuncs()
        finally:
            self._end()

    def _end(self) -> NoReturn:
        try:
            if logging := sys.modules.get("logging"):
                logging.shutdown()
            for file in sorted(_writable_files(), key=_depth):
                with contextlib.suppress(Exception):
                    file.close()  # Flushing is not enough: a compressed file writes its trailer on close.
            self._template.flush()
        finally:
            os._exit(self.code & 0xFF)


def _writable_files() -> list[io.IOBase]:
    """Finds the open, writable file objects. In a copy, `gc.freeze()` hides those that belong to the template."""
    objects, found = gc.get_objects(), []
    kinds = {kind for kind in set(map(type, objects)) if io.IOBase.__base__ in kind.__mro__ and kind not in (io.BytesIO, io.StringIO)}
    for file in (each for each in objects if type(each) in kinds):
        with contextlib.suppress(Exception):  # It is closed.
            if file.writable():
                found.append(file)
    return found


def _depth(file: io.IOBase) -> int:
    """A sort key that puts each wrapper before the file that it writes to: text first, then compression, then the plain file."""
    if isinstance(file, (io.BufferedWriter, io.BufferedRandom)):
        return 3 if isinstance(file.raw, io.FileIO) else 1
    return 0 if isinstance(file, io.TextIOBase) else 4 if isinstance(file, io.FileIO) else 2
