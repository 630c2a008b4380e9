"""Reaps the keepers, the broker and the readers of crash reports, which this process inherits if it is PID 1 in a container."""

from __future__ import annotations

import contextlib
import os
import time

from zhit._caller.forks import daemon
from zhit._load import greenlets

LOOK_SECONDS = 0.25  # How often a greenlet polls for the exit. A blocking `waitpid` would stall all other greenlets.

# Identify them by command line.
_WORDS = (b"from zhit import keeper; keeper.main()\0", b"\0serve\0--kept\0", b"\0broker\0--elected\0", b"\0--read-stacks\0")

_awaited: dict[int, object] = {}


def reap_later() -> None:
    """Starts a reaper thread for each inherited keeper or zhit process. The program's own children are left for it to reap."""
    if os.getpid() != 1:
        return
    with contextlib.suppress(OSError, RuntimeError):  # /proc is missing, or Python is shutting down.
        for pid in map(int, filter(str.isdecimal, os.listdir("/proc"))):
            mark = object()
            if _is_orphan_of_pool(pid) and _awaited.setdefault(pid, mark) is mark:
                daemon("zhit reaper", _reap, pid).start()


def _is_orphan_of_pool(pid: int) -> bool:
    with contextlib.suppress(OSError), open(f"/proc/{pid}/stat", "rb") as status, open(f"/proc/{pid}/cmdline", "rb") as command:
        _, parent, _, session = status.read().rpartition(b")")[2].split()[:4]
        words = command.read()
        is_starter = int(session) == pid and _WORDS[0] in words  # `Membership` reaps a keeper's initial process itself.
        return int(parent) == 1 and not is_starter and any(word in words for word in _WORDS)
    return False


def _reap(pid: int) -> None:
    with contextlib.suppress(ChildProcessError):  # The program may reap all children itself, as gunicorn does.
        while not os.waitpid(pid, os.WNOHANG if greenlets.replace_threads() else 0)[0]:
            time.sleep(LOOK_SECONDS)
    del _awaited[pid]
    reap_later()  # The reaped process's children are now orphans too.
