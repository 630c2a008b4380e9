"""Explains why `breakpoint()` fails in a server."""

from __future__ import annotations

import os
import traceback

_ADVICE = (
    "cannot stop at a breakpoint: a server has no terminal for the debugger; "
    "pass in_process=True to the Pool or Executor, or remove the breakpoint"
)


def explained(error: BaseException) -> BaseException:
    """Replaces the exception with which pdb quits when its input is empty. Returns any other exception unchanged."""
    if not _is_from_quitting(error) or os.isatty(0):
        return error
    return RuntimeError(_ADVICE).with_traceback(error.__traceback__)


def _is_from_quitting(error: BaseException) -> bool:
    if not isinstance(error, SystemExit):
        return (type(error).__module__, type(error).__name__) == ("bdb", "BdbQuit")
    modules = [frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__)]
    return modules[-1:] == ["pdb"]  # Since Python 3.14, pdb calls `sys.exit` instead.
