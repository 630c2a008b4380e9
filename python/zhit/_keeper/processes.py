"""Detects and describes the exits of other processes."""

from __future__ import annotations

import contextlib
import os

KILLED_BY_SIGSYS = (
    "was killed by SIGSYS: the usual cause is a filter of system calls, such as systemd's SystemCallFilter=; "
    "allow the call that the kernel's log names, or add SystemCallErrorNumber=EPERM"
)


class Process:
    """A user's process, whose child may keep the connection open after it exits.

    Either `descriptor` becomes readable at that exit, or the keeper polls `has_exited`."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self.descriptor: int | None = None
        self._start: bytes | None = None  # The start time, which tells the process from a later one with the same pid.
        try:
            self.descriptor = os.pidfd_open(pid)
        except (OSError, AttributeError):  # Linux before 5.3, or a Python built for it, as conda's are.
            with contextlib.suppress(OSError):
                if os.readlink("/proc/self") == str(os.getpid()):  # Otherwise /proc shows another PID namespace.
                    self._start = self._status()[1]

    def has_exited(self) -> bool:
        if self._start is None:
            return False
        try:
            os.kill(self._pid, 0)  # /proc may hide a process that has changed its user.
            is_zombie, start = self._status()
        except OSError as error:
            return isinstance(error, ProcessLookupError)
        return is_zombie or start != self._start

    def _status(self) -> tuple[bool, bytes]:
        with open(f"/proc/{self._pid}/stat", "rb") as file:
            fields = file.read().rpartition(b")")[2].split()
        state, threads, start = fields[0], fields[17], fields[19]
        return (state, threads) == (b"Z", b"1"), start
