"""Works around gevent's and eventlet's monkey patches, which a program may apply before or after importing zhit."""

from __future__ import annotations

import importlib
import os
import subprocess
import sys
import threading
from types import FrameType, ModuleType
from typing import Any

_TIMER_GAP_SECONDS = 0.001  # eventlet runs timers that are due together in no fixed order.


def original(module: ModuleType, name: str) -> Any:
    """Returns the unpatched function. While it blocks, no greenlet can run."""
    if (gevent := sys.modules.get("gevent.monkey")) and gevent.is_module_patched(module.__name__):
        return gevent.get_original(module.__name__, name)
    if (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.already_patched:
        return getattr(eventlet.original(module.__name__), name)
    return getattr(module, name)


def replace_threads() -> bool:
    """Returns whether threading is patched, so that a new `Thread` is really a greenlet."""
    return threading.get_ident.__module__.startswith(("gevent", "eventlet"))


def join(thread: threading.Thread, seconds: float) -> None:
    """From Python 3.13, eventlet's `join` raises when its time is up. So a silent timer, which is due just before, ends the wait."""
    if sys.version_info >= (3, 13) and threading.get_ident.__module__.startswith("eventlet"):
        with sys.modules["eventlet"].Timeout(seconds, False):
            thread.join(seconds + _TIMER_GAP_SECONDS)
    else:
        thread.join(seconds)


def popen(command: list[str], **arguments: Any) -> subprocess.Popen[bytes]:
    """Starts a process. gevent's `Popen` works only on the main thread, which is where all threads run if they are greenlets."""
    start = subprocess.Popen
    if replace_threads() and os.close.__module__.startswith("gevent"):  # The standard `Popen` would hang, because gevent defers `close`.
        start = importlib.import_module("gevent.subprocess").Popen
        _allow_fork_during_exit()
    try:
        return start(command, **arguments)
    except TypeError as error:
        if "child watchers" not in str(error):
            raise
        fix = "call start() on the main thread" if replace_threads() else "pass subprocess=False and os=False to patch_all"
        raise RuntimeError(f"cannot start a process: gevent allows this only on its main thread; {fix}") from error


def _allow_fork_during_exit() -> None:
    """A pool may start a server for a pending job while the program exits. From Python 3.13, gevent 26.9 has then given the main thread a
    placeholder handle, which its own fork hook calls with an unknown argument. The start succeeds, but the user would see a traceback."""
    main = threading.main_thread()
    handle: Any = getattr(main, "_os_thread_handle", None) or getattr(main, "_handle", None)
    if type(handle).__name__ == "FakeHandle":
        handle._set_done = lambda **_: None


def main_frame() -> FrameType | None:
    """Returns the innermost frame of the main thread, or of the main greenlet."""
    if not replace_threads():
        return sys._current_frames().get(threading.main_thread().ident or 0)
    main = sys.modules["greenlet"].getcurrent()
    while main.parent is not None:
        main = main.parent
    return main.gr_frame or sys._getframe(1)  # A running greenlet has no `gr_frame`.
