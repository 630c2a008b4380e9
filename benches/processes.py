"""Finds the processes of a subject, also those that have left their parent: all of them inherit a variable."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import time
from pathlib import Path

MARK = "BENCHMARK_FOLDER"


def environment(folder: str) -> dict[str, str]:
    """Returns variables that mark a process, and keep it away from the user's own layout, brokers and settings of the allocator."""
    env = {name: value for name, value in os.environ.items() if not name.startswith(("ZHIT_", "MALLOC_", "GLIBC_TUNABLES", "PYTHONMALLOC"))}
    return {**env, MARK: folder, "TMPDIR": folder, "ZHIT_RUNTIME_DIR": f"{folder}/run", "ZHIT_ETC": folder, "XDG_CONFIG_HOME": folder}


def marked(folder: str) -> list[Path]:
    """Returns the directories in /proc of the processes whose variable `MARK` names this folder."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"{MARK}={folder}".encode() in (process / "environ").read_bytes().split(b"\0"):
                found.append(process)
    return found


def kill(folder: str) -> None:
    while processes := marked(folder):
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(process.name), signal.SIGKILL)


def program(process: Path) -> str:
    """Returns the file name of the process's program, or nothing if it has exited."""
    with contextlib.suppress(OSError):
        return (process / "exe").readlink().name
    return ""


def confine(process: Path, cores: list[int]) -> None:
    with contextlib.suppress(FileNotFoundError):
        for thread in (process / "task").iterdir():
            with contextlib.suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), cores)


def memory(process: Path, field: str) -> int:
    """Returns the resident bytes of the process, now ("VmRSS") or at their peak ("VmHWM"), or 0 if it has exited."""
    with contextlib.suppress(OSError):
        if found := re.search(rf"{field}:\s*(\d+) kB", (process / "status").read_text()):
            return int(found[1]) * 1024
    return 0


def cpu_seconds(process: Path) -> float:
    """Reads the clock of clock_getcpuclockid(3), because /proc counts only in steps of 10 ms."""
    with contextlib.suppress(OSError):
        return time.clock_gettime(~int(process.name) << 3 | 2)
    return 0


def switches(process: Path) -> int:
    """Returns the context switches of all threads that the process has now."""
    count = 0
    for status in process.glob("task/*/status"):
        with contextlib.suppress(OSError):
            count += sum(map(int, re.findall(r"ctxt_switches:\s*(\d+)", status.read_text())))
    return count


class Peaks:
    """Watches the memory of the processes of this peer, from now on."""

    def __init__(self) -> None:
        self.before = {}
        for process in marked(os.environ[MARK]):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                (process / "clear_refs").write_text("5")  # Resets the peak.
                is_python = program(process).startswith("python")
                role = "caller" if int(process.name) == os.getpid() else "server" if is_python else "zhit"
                self.before[process] = role, memory(process, "VmHWM")

    def growth(self) -> dict[str, int]:
        """Returns the largest growth in bytes for each kind of process."""
        most: dict[str, int] = {}
        for process, (role, before) in self.before.items():
            most[role] = max(most.get(role, 0), memory(process, "VmHWM") - before)
        return most
