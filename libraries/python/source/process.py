# Handles the process's signals, forks and exits.

from __future__ import annotations

import contextlib
import os
import re
import signal
import sys
import time
from typing import NoReturn

from .constants import REPEAT_SECONDS
from .crashes import _crashes
from .logs import _log
from .state import _process, _servers, _sockets, thread


def _exit_if_child(error: BaseException | None = None) -> None:
    """Exits if this process is a child that user code forked. Call this whenever user code returns or raises, because the child must not
    use its parent's connection."""
    if thread.owner is None or thread.owner == _process:
        return
    code = 1
    try:
        status = error.code if isinstance(error, SystemExit) else error
        if status is None or isinstance(status, int):
            code = status or 0
        elif isinstance(status, BaseException):
            _log(status)
        else:
            print(status, file=sys.stderr)
    finally:
        _exit_now(code & 0xFF)


def _exit_now(code: int) -> NoReturn:
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code)


class _Sigterm:
    """Handles SIGTERM. The first signal shuts the server down cleanly, and a later one kills the process at once."""

    def __init__(self) -> None:
        self._owner = os.getpid()
        self._first_at: float | None = None

    @classmethod
    def install(cls) -> None:
        """Does nothing if the user handles or ignores the signal, or if this is not the main thread."""
        if signal.getsignal(signal.SIGTERM) == signal.SIG_DFL and not _has_handler(signal.SIGTERM):
            with contextlib.suppress(ValueError):
                signal.signal(signal.SIGTERM, cls())

    @classmethod
    def is_installed(cls) -> bool:
        return isinstance(signal.getsignal(signal.SIGTERM), cls)

    def __call__(self, *_: object) -> None:
        if self._first_at is None:
            is_fatal = self._owner != os.getpid() or not _servers  # A C library forked, or an exception ended `serve`.
        else:
            is_fatal = time.monotonic() > self._first_at + REPEAT_SECONDS
        if is_fatal:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.raise_signal(signal.SIGTERM)
        elif self._first_at is None:
            self._first_at = time.monotonic()
            for server in list(_servers):
                server.stop()


def _has_handler(number: int) -> bool:
    """Returns whether a signal has a handler. Unlike `signal.getsignal`, this also finds handlers installed by C libraries."""
    if not int(_status("SigCgt") or "0", 16) >> (number - 1) & 1:
        return False
    with contextlib.suppress(ImportError, AttributeError):  # Under QEMU, the kernel lists the handlers of the emulator.
        import ctypes

        handler = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))(number)
        return handler not in (signal.SIG_DFL, signal.SIG_IGN)
    return True


def _status(key: str) -> str | None:
    """Returns a field of /proc/self/status, or None if it is unavailable."""
    with contextlib.suppress(OSError), open("/proc/self/status", "rb") as file:
        if line := re.search(rf"^{key}:\s*(\w+)", file.read().decode(errors="replace"), re.MULTILINE):
            return line[1]
    return None


def _before_fork() -> None:
    """Delays SIGTERM. The child would lose a signal that arrives before it has removed the handler."""
    thread.blocks_sigterm = _Sigterm.is_installed() and signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])


def _after_fork() -> None:
    if thread.blocks_sigterm:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


def _after_fork_in_child() -> None:
    """Detaches a forked child from the server. If it kept the sockets open, clients would not notice when the server crashes."""
    global _process
    _process = os.getpid()
    while _sockets:
        _sockets.pop().close()
    _servers.clear()
    _crashes.leave_pipe()
    if _Sigterm.is_installed():
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    _after_fork()
