"""What the tests of Python's self-running pools share."""

from __future__ import annotations

import ast
import contextlib
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from elsewhere import PATCHES, VERSIONS
from support import ROOT, Site, eventually

PROBE = """
import os, sys, threading

class Probe:
    def pool(self):
        return os.getppid()
    def run(self, code):
        return eval(code)
    @classmethod
    def ask(cls, code):
        return eval(code)
"""

# Evaluates each line of stdin, and prints the result.
CONSOLE = """
import math, os, sys, zhit

def call(pool, method="pool", *arguments):
    with pool.open() as instance:
        return getattr(instance, method)(*arguments)

for line in iter(sys.stdin.readline, ""):
    try:
        result = eval(line)
    except Exception as error:
        result = f"{type(error).__name__}: {error}"
    print(repr(result if isinstance(result, (int, str, list, dict, tuple)) else None), flush=True)
"""

IN_PROCESS = ("in_process", *VERSIONS)


def prepare(site: Site, mode: str = "program") -> None:
    if mode == "children":
        site.env["ZHIT_CHILD_SERVERS"] = "1"
    site.patch = PATCHES.get(mode, "")
    site.env["PYTHONPATH"] = f"{ROOT / 'python'}:{ROOT / 'tests/support/python'}:{ROOT / 'tests/python'}"
    del site.env["ZHIT_LOG"]
    site.write("probe.py", PROBE)
    site.write("console.py", site.patch + CONSOLE)


class User:
    """A process with the variable `pool`. Calling it evaluates an expression there."""

    def __init__(self, site: Site, arguments: str = "'probe:Probe'", log: str = "user", words: Sequence[str] = (), **more: Any) -> None:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        self.process = site.start(sys.executable, site.folder / "console.py", *words, log=log, **pipes, **more)
        self.send(f"(pool := zhit.Pool({arguments}))")
        assert self.receive() is None

    def __call__(self, code: str = "call(pool)") -> Any:
        self.send(code)
        return self.receive()

    def send(self, code: str = "call(pool)") -> None:
        print(code, file=self.process.stdin)

    def receive(self) -> Any:
        return ast.literal_eval(self.process.stdout.readline())

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def host(site: Site, name: str, *words: str, flags: Sequence[str] = ()) -> Path:
    """Starts `zhit serve` with `zhit.host` and these words, and returns its socket. The log has this name, too."""
    address = site.folder / f"{name}.sock"
    site.start("zhit", "serve", "--listen", address, *flags, "--", sys.executable, "-m", "zhit.host", *words, log=name)
    eventually("the socket exists", address.exists)
    return address


def pool_of(site: Site, arguments: str, log: str = "user", words: Sequence[str] = (), cwd: Path | None = None, **env: str) -> int:
    """Returns the pid of the pool of a new user. The user stays, and so does its pool."""
    pool = User(site, arguments, log=log, env=env, words=words, cwd=cwd or site.folder)()
    assert isinstance(pool, int), pool
    return pool


def status(pid: int) -> list[str]:
    """Returns the fields of /proc/PID/stat from the state on, or none if the process has ended."""
    with contextlib.suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        return [] if (fields[0], fields[17]) == ("Z", "1") else fields  # A zombie's other threads may still have its sockets.
    return []


def press_ctrl_c(process: subprocess.Popen[Any]) -> None:
    """Python does not notice a signal that comes just before it begins to wait. And a running greenlet would get the exception."""
    eventually("the program waits", lambda: status(process.pid)[:1] == ["S"])
    process.send_signal(signal.SIGINT)


def wait_for_end(pid: int) -> None:
    assert isinstance(pid, int), pid
    eventually(f"process {pid} has ended", lambda: not status(pid))
