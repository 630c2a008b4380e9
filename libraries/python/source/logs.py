# Sends output to the worker's log, and keeps the program's log handlers working in a copy.

from __future__ import annotations

import contextlib
import io
import os
import sys
import time
import traceback
from typing import Any


def _prepare_log() -> None:
    """Line-buffers stdout so that output reaches the worker's log at once."""
    if isinstance(sys.stdout, io.TextIOWrapper) and not sys.stdout.closed and not sys.stdout.write_through:  # `python -u` needs no change.
        sys.stdout.reconfigure(line_buffering=True)
        _buffer_lines_of_c()


def _buffer_lines_of_c() -> None:
    with contextlib.suppress(ImportError, OSError, ValueError, AttributeError):  # This Python lacks ctypes, or cannot find the C library.
        import ctypes

        libc, size, by_lines = ctypes.CDLL(None), ctypes.c_size_t(io.DEFAULT_BUFFER_SIZE), 1  # _IOLBF
        libc.malloc.restype = ctypes.c_void_p
        stdout = ctypes.c_void_p.in_dll(libc, "stdout")
        libc.fflush(stdout)
        libc.setvbuf(stdout, ctypes.c_void_p(libc.malloc(size)), by_lines, size)  # A used stream needs a new buffer to change its mode.


def _log(error: BaseException, heading: str = "") -> None:
    """Writes the traceback to stderr, which is the worker's log. One write keeps the tracebacks of several threads apart."""
    with contextlib.suppress(OSError, ValueError):
        sys.stderr.write(heading + "".join(traceback.format_exception(type(error), error, error.__traceback__)))
        sys.stderr.flush()


def _log_handlers() -> list[Any]:
    return [handler() for handler in getattr(sys.modules.get("logging"), "_handlerList", ())]


def _reschedule_rotations() -> None:
    """Reschedules each timed log rotation that another copy has already performed.

    Every copy inherits the template's schedule, and would otherwise rotate the log again."""
    timed: Any = getattr(sys.modules.get("logging.handlers"), "TimedRotatingFileHandler", ())
    for handler in _log_handlers():
        if isinstance(handler, timed):
            with contextlib.suppress(Exception):  # A subclass may skip the base's constructor and keep its own schedule.
                written_at = os.stat(handler.baseFilename).st_mtime if os.path.exists(handler.baseFilename) else time.time()
                if handler.rolloverAt <= round(written_at):  # File times lag slightly behind the clock.
                    handler.rolloverAt = handler.computeRollover(int(written_at))
