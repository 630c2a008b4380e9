"""Explains why `breakpoint()` fails in a server."""

from __future__ import annotations

import os
import sys
import traceback
from typing import Any

_ADVICE = (
    "cannot stop at a breakpoint: a server has no terminal for the debugger; "
    "pass in_process=True to the Pool or Executor, or remove the breakpoint"
)


def explained(error: BaseException) -> BaseException:
    """Turns the exception that pdb raises when it finds stdin empty into a helpful error. Returns any other exception unchanged."""
    if (debugger := _quitting_debugger(error)) is None or os.isatty(0):
        return error
    debugger.enterframe = None  # Python 3.15 leaves this set, and would then skip every later breakpoint.
    return RuntimeError(_ADVICE).with_traceback(error.__traceback__)


def _quitting_debugger(error: BaseException) -> Any:
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not frames:
        return None
    origin = frames[-1]
    if isinstance(error, SystemExit):  # Since Python 3.14, pdb calls `sys.exit` instead of raising `BdbQuit`.
        is_debugger = origin.f_globals.get("__name__") == "pdb"
    else:
        is_debugger = (type(error).__module__, type(error).__name__) == ("bdb", "BdbQuit")
    # A remote debugger has its own input stream, so there the user quit on purpose.
    debugger = origin.f_locals.get("self") if is_debugger else None
    return debugger if getattr(debugger, "stdin", None) is sys.stdin else None
