"""Starts the servers of a section in a temporary folder, and kills them at its end."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import processes
from rounds import PATIENCE_SECONDS

LOOPBACK = "127.0.0.1"


def free_port() -> int:
    with socket.create_server((LOOPBACK, 0)) as probe:
        return int(probe.getsockname()[1])


def listens(address: Path | int) -> bool:
    """`address` is a Unix socket, or a port on loopback."""
    if isinstance(address, Path):
        return address.exists()
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, address)) == 0


@dataclass(frozen=True)
class Servers:
    folder: Path
    stack: contextlib.ExitStack

    def start(self, *words: object, at: Path | int | None = None, has_pipes: bool = False) -> subprocess.Popen[str]:
        """Starts a program, and waits until it listens `at` this address."""
        command, env = [str(word) for word in words], processes.environment(str(self.folder))
        with (self.folder / "log").open("a") as log:
            stdin, stdout = (subprocess.PIPE, subprocess.PIPE) if has_pipes else (subprocess.DEVNULL, log.fileno())
            process = subprocess.Popen(command, cwd=self.folder, env=env, stdin=stdin, stdout=stdout, stderr=log, text=True)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)  # Redis overwrites its variables, so `processes.kill` does not find it.
        self.stack.callback(processes.kill, str(self.folder))
        end = time.monotonic() + PATIENCE_SECONDS
        while at is not None and not listens(at):
            if process.poll() is not None or time.monotonic() > end:
                raise SystemExit(f"cannot start {' '.join(command)}: it does not listen at {at}\n{(self.folder / 'log').read_text()}")
            time.sleep(0.02)
        return process

    def output(self, *words: object, seconds: float = PATIENCE_SECONDS) -> str:
        """Runs a program to its end."""
        command, env = [str(word) for word in words], processes.environment(str(self.folder))
        done = subprocess.run(command, cwd=self.folder, env=env, input="", capture_output=True, text=True, timeout=seconds, check=False)
        if done.returncode:
            raise SystemExit(f"cannot measure: {' '.join(command)} failed with code {done.returncode}\n{done.stderr}")
        return done.stdout

    def median(self, *words: object) -> float:
        """Runs a client that prints a line of microseconds for each call. Returns their median in seconds."""
        return median(map(float, self.output(*words).split())) / 1e6

    def compile(self, source: Path, *libraries: str) -> Path:
        self.output("cc", "-O2", "-pthread", source, "-o", source.stem, *libraries)
        return self.folder / source.stem


@contextlib.contextmanager
def temporary() -> Iterator[Servers]:
    with tempfile.TemporaryDirectory(prefix="zhit") as folder, contextlib.ExitStack() as stack:
        yield Servers(Path(folder), stack)
