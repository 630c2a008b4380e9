# The build that `zhit ping` shows: a checksum of the file that defines what this process serves.

from __future__ import annotations

import contextlib
import os
import struct
import sys
import time
from types import FunctionType

_BUILD_AT, _BUILD_IS_KNOWN = 13 * 8, 1 << 32  # As in src/worker/process/memory.rs.
_BUILD_BYTES_MAX = 1 << 20  # A larger file would delay the start.


class _Build:
    def __init__(self) -> None:
        self._word: int | None = None

    def identify(self, served: object) -> None:
        """Reads the module that defines a class or function. Only the first call counts, so copies inherit their template's result."""
        if self._word is not None:
            return
        self._word = 0
        served = getattr(served, "__func__", served)
        if "ZHIT_READY" in os.environ and isinstance(served, (type, FunctionType)):
            with contextlib.suppress(OSError, ImportError, ValueError):
                path = getattr(sys.modules.get(served.__module__), "__file__", None)
                self._word = _checksum_if_unchanged(path) if path else 0

    def announce(self, memory: int | None) -> None:
        if memory is not None and self._word:
            os.pwrite(memory, struct.pack("=Q", self._word), _BUILD_AT)


def _checksum_if_unchanged(path: str) -> int:
    """Returns 0 if the file, or a link on the way to it, is newer than this process, which may then have loaded other code."""
    from zlib import crc32

    with open(path, "rb") as file:
        content = file.read(_BUILD_BYTES_MAX + 1)
        changes = [os.fstat(file.fileno()).st_ctime]
    while path != (parent := os.path.dirname(path)):
        if os.path.islink(path):
            changes.append(os.lstat(path).st_ctime)
        path = parent
    with open("/proc/self/stat", "rb") as file:
        ticks = int(file.read().rpartition(b")")[2].split()[19]) + 1  # The kernel rounds the start time down.
    started_at = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + ticks / os.sysconf("SC_CLK_TCK")
    return _BUILD_IS_KNOWN | crc32(content) if len(content) <= _BUILD_BYTES_MAX and max(changes) < started_at else 0


_build = _Build()
