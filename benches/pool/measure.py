"""Measures each peer in its own process of pages.py. All times are seconds, and all sizes are bytes."""

from __future__ import annotations

import contextlib
import json
import os
import select
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import processes
from rounds import CACHE, MEDIUM_BYTES, PATIENCE_SECONDS, Figures, Plan

from . import PROCESSES

HERE = Path(__file__).resolve().parent
REQUIREMENTS = HERE / "requirements.txt"
PACKAGES = HERE.parents[1] / "python"
PINNED = "pinned pebble"
PEERS = ("zhit", PINNED, "pebble", "ProcessPoolExecutor", "managers", "Pyro5", "RPyC", "lock")
TURN_SECONDS = {"call": 0.15, "web request": 0.2, "reply": 0.15, "large": 0.2, "pdfium": 0.8}
TITLES = {
    "call": "call in Python",
    "web request": "web request in Python",
    "reply": "medium reply in Python",
    "large": "large body in Python",
    "pdfium": "rendered PDF",
    "rows": "list of small dicts",
    "frame": "large DataFrame",
    "dict": "large body in a dict",
}
STATEFUL = (PINNED, "managers", "Pyro5", "RPyC")  # These keep an object between calls, as zhit does.
STATELESS = ("pebble", "ProcessPoolExecutor")  # These run a whole web request as one job.
PAIR = ("zhit", "pebble")  # Only these get large results.
FULL = ("zhit", PINNED, "pebble")  # Only these get full pools.
SANDBOXED = "zhit with a sandbox"
RESULT_SECONDS = 0.3
POLL_SECONDS = 0.1


@dataclass(frozen=True)
class Results:
    speed: dict[str, Figures]  # For each of `TURN_SECONDS`; "pdfium" has requests a second.
    fetches: dict[str, Figures]  # For each kind of large result.
    memory: dict[str, dict[str, int]]  # For each peer, for each kind of process.
    tuples: Figures  # With and without a sandbox.


class Exited(Exception):
    """The process of the pages has exited."""


def install() -> Path:
    """Returns a Python that has the peers."""
    folder = CACHE / "benches-python"
    installed = folder / "installed.txt"
    if not installed.exists() or installed.read_bytes() != REQUIREMENTS.read_bytes():
        subprocess.run([sys.executable, "-m", "venv", "--clear", folder], check=True)
        subprocess.run([folder / "bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", REQUIREMENTS], check=True)
        shutil.copy(REQUIREMENTS, installed)
    return folder / "bin/python"


class Pages:
    """A client that answers each line of JSON with another, as pages.py does."""

    def __init__(self, process: subprocess.Popen[str], log: Path) -> None:
        self.process, self.log = process, log

    def ask(self, *command: object) -> Any:
        print(json.dumps(command), file=self.process.stdin, flush=True)
        return self.result()

    def result(self) -> Any:
        assert self.process.stdout
        end = time.monotonic() + PATIENCE_SECONDS
        # Its children may hold the pipe open after it has exited.
        while self.process.poll() is None and not select.select([self.process.stdout], [], [], POLL_SECONDS)[0]:
            if time.monotonic() > end:
                raise SystemExit(f"cannot measure: a peer has not answered for {PATIENCE_SECONDS} s\n{self.log.read_text()}")
        if self.process.poll() is not None or not (line := self.process.stdout.readline()):
            raise Exited(f"cannot measure: a peer's caller exited\n{self.log.read_text()}")
        return json.loads(line)


def started(
    peer: str, python: Path, program: str, size: int = PROCESSES, timeout: float | None = None
) -> contextlib.AbstractContextManager[Pages]:
    return running(python, program, "pool.pages", peer, str(size), json.dumps(timeout))


@contextlib.contextmanager
def running(python: Path, program: str, module: str, *arguments: str) -> Iterator[Pages]:
    with tempfile.TemporaryDirectory(prefix="zhit") as folder, Path(folder, "log").open("w") as log:
        Path(folder, "zhit").symlink_to(program)
        env = processes.environment(folder)
        env.update(PATH=f"{folder}:{os.environ['PATH']}", PYTHONPATH=f"{PACKAGES}:{HERE.parent}")
        env["MPLCONFIGDIR"] = str(CACHE / "matplotlib")
        command = [str(python), "-m", module, *arguments]
        with subprocess.Popen(
            command, cwd=folder, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
        ) as process:
            try:
                pages = Pages(process, Path(log.name))
                pages.result()
                yield pages
            finally:
                processes.kill(folder)


def measure_speed(plan: Plan, everyone: dict[str, Pages], row: str, *arguments: int) -> Figures:
    def turn(scale: float, peer: str) -> float:
        return float(everyone[peer].ask(row, TURN_SECONDS[row] * scale, *arguments))

    for peer in everyone:
        turn(plan.scale / 4, peer)  # Warms up.
    return plan.medians(
        TITLES[row], everyone, partial(turn, plan.scale), [("zhit", peer) for peer in (PINNED, "Pyro5", "managers", "pebble")]
    )


def measure_fetch(plan: Plan, everyone: dict[str, Pages], kind: str, size: int) -> Figures:
    def turn(seconds: float, peer: str) -> float:
        return float(everyone[peer].ask("fetch", seconds, kind, size))

    for peer in PAIR:
        turn(0, peer)  # Every process builds the result.
    return plan.medians(TITLES[kind], PAIR, partial(turn, RESULT_SECONDS * plan.scale), [PAIR])


def measure_tuples(plan: Plan, python: Path) -> Figures:
    with contextlib.ExitStack() as stack:
        both = {peer: stack.enter_context(started(peer, python, plan.program)) for peer in (SANDBOXED, "zhit")}

        def turn(peer: str) -> float:
            return float(both[peer].ask("tuples", RESULT_SECONDS * plan.scale, plan.sizes.tuples))

        return plan.medians("tuples from a sandbox", both, turn, [(SANDBOXED, "zhit")])


def measure(plan: Plan, python: Path) -> Results:
    """Large values get processes of their own. After such a value, glibc keeps more memory, which speeds up the other rows."""
    with contextlib.ExitStack() as stack:
        everyone = {peer: stack.enter_context(started(peer, python, plan.program)) for peer in PEERS}
        arguments = {"call": [], "web request": [], "pdfium": [plan.sizes.pdf_lines, plan.sizes.pdf_curves], "reply": [MEDIUM_BYTES]}
        speed = {row: measure_speed(plan, everyone, row, *words) for row, words in arguments.items()}
    with contextlib.ExitStack() as stack:
        everyone = {peer: stack.enter_context(started(peer, python, plan.program)) for peer in PEERS}
        # This comes first, because a process reuses the memory of earlier calls.
        memory = {peer: pages.ask("memory", plan.sizes.large_bytes) for peer, pages in everyone.items()}
        speed["large"] = measure_speed(plan, everyone, "large", plan.sizes.large_bytes)
        sizes = {"rows": plan.sizes.rows, "frame": plan.sizes.frame_rows, "dict": plan.sizes.large_bytes}
        fetches = {kind: measure_fetch(plan, everyone, kind, size) for kind, size in sizes.items()}
    return Results(speed, fetches, memory, measure_tuples(plan, python))
