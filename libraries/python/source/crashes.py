# Logs the Python traceback of a crash, and lets the worker hold the crashed process until it has the native stacks.

from __future__ import annotations

import contextlib
import faulthandler
import os
import signal
import stat
import struct
from fcntl import F_DUPFD_CLOEXEC, F_SETFL, fcntl

from .constants import TRACEBACK_DESCRIPTOR_MIN
from .process import _has_handler
from .state import _MAY_STOP_AT, _TRACEBACK_PIPE_AT


class _Crashes:
    """Directs `faulthandler`. The other half is in src/worker/server/supervisor/traceback_pipe.rs."""

    def __init__(self) -> None:
        self._are_fatal = False  # Whether every signal that `faulthandler` catches will end the process.
        self._pipe: int | None = None

    def log(self) -> None:
        if not _has_handler(signal.SIGSEGV):  # Runtimes such as the JVM rely on their own handler during normal operation.
            self._are_fatal = not any(map(_has_handler, (signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGABRT)))
            faulthandler.enable(2)

    def hold(self, memory: int | None) -> None:
        """Sends the traceback to the worker's pipe instead, which blocks the crashed thread until the worker reads it."""
        if memory is None or self._pipe is not None or not self._are_fatal or not faulthandler.is_enabled():
            return
        with contextlib.suppress(OSError):
            process, number = (struct.unpack("=Q", os.pread(memory, 8, at))[0] for at in (_MAY_STOP_AT, _TRACEBACK_PIPE_AT))
            if process != os.getpid() or not number:
                return
            opened = os.open(f"/proc/{os.getppid()}/fd/{number}", os.O_WRONLY)
            try:
                if stat.S_ISFIFO(os.fstat(opened).st_mode):
                    fcntl(opened, F_SETFL, os.O_DIRECT)  # Each write becomes a packet, and the pipe holds only one.
                    self._pipe = fcntl(opened, F_DUPFD_CLOEXEC, TRACEBACK_DESCRIPTOR_MIN)
                    faulthandler.enable(self._pipe)
            finally:
                os.close(opened)

    def leave_pipe(self) -> None:
        """Call this in a forked child, whose crash is not the server's."""
        if self._pipe is not None:
            if faulthandler.is_enabled():
                faulthandler.enable(2)
            os.closerange(self._pipe, self._pipe + 1)
            self._pipe = None


_crashes = _Crashes()
