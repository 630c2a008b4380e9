#!/usr/bin/env python3
"""Compares zhit.Pool with other ways to call a Python class that is not safe for threads, and prints a table in Markdown.

Each peer has a process for its pages, and pools have two more. The peers take turns, and the results are medians. This takes two
minutes. The first run installs requirements.txt into ~/.cache/zhit/benches-python.

rows:
  call    one call with 64 characters, which the method returns
  page    open, three such calls, close; for pebble and ProcessPoolExecutor, one job
  large   one call with 20 MB, which the method returns
  memory  how far this call raises the peak memory of each process; for the page, with the argument and the result
  pdfium  pages a second from four threads; each opens a PDF file with pypdfium2, and renders it three times
  crash   what happens after a call has killed its process
  hang    what happens after two calls that never return, with a timeout of 1 s where a peer has one
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import platform
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any

sys.dont_write_bytecode = True

import processes

HERE = Path(__file__).resolve().parent
PEERS = ["zhit", "pebble", "ProcessPoolExecutor", "managers", "Pyro5", "RPyC", "lock"]
ROWS = ["call", "page", "large", "memory", "pdfium", "crash", "hang"]
LARGE_BYTES = 20_000_000
TURNS, QUICK_TURNS = 7, 3
TURN_SECONDS = {"call": 0.15, "page": 0.2, "large": 0.2, "pdfium": 0.8}
TIMEOUT_SECONDS = 1
FAULT_SECONDS = 10  # A peer that does not work again after so long counts as broken.
PATIENCE_SECONDS = 120
POLL_SECONDS = 0.1

Results = dict[str, dict[str, Any]]  # For each row, for each peer.


class Exited(Exception):
    """The process of the pages has exited."""


def install() -> Path:
    """Returns a Python that has the peers."""
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zhit", "benches-python")
    requirements, installed = HERE / "requirements.txt", folder / "installed.txt"
    if not installed.exists() or installed.read_bytes() != requirements.read_bytes():
        subprocess.run([sys.executable, "-m", "venv", "--clear", folder], check=True)
        subprocess.run([folder / "bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", requirements], check=True)
        shutil.copy(requirements, installed)
    return folder / "bin/python"


class Pages:
    """The process of pages.py."""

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
            raise Exited(self.log.read_text())
        return json.loads(line)


@contextlib.contextmanager
def started(peer: str, python: Path, program: str, timeout: float | None = None) -> Iterator[Pages]:
    with tempfile.TemporaryDirectory(prefix="zhit") as folder, Path(folder, "log").open("w") as log:
        Path(folder, "zhit").symlink_to(program)
        env = {name: value for name, value in os.environ.items() if not name.startswith("ZHIT_")}
        env[processes.MARK] = folder
        env.update(TMPDIR=folder, ZHIT_RUNTIME_DIR=f"{folder}/run", PATH=f"{folder}:{os.environ['PATH']}")
        env.update(PYTHONPATH=str(HERE.parents[1] / "python"), PYTHONDONTWRITEBYTECODE="1")
        command = [str(python), str(HERE / "pages.py"), peer, json.dumps(timeout)]
        with subprocess.Popen(
            command, cwd=folder, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
        ) as process:
            try:
                pages = Pages(process, Path(log.name))
                pages.result()
                yield pages
            finally:
                processes.kill(folder)


def measure(options: argparse.Namespace, python: Path) -> Results:
    results: Results = {}
    with contextlib.ExitStack() as stack:
        everyone = {peer: stack.enter_context(started(peer, python, options.program)) for peer in options.peers}
        if "memory" in options.rows:  # It comes first, because a process reuses the memory of earlier calls.
            results["memory"] = {peer: pages.ask("memory", LARGE_BYTES) for peer, pages in everyone.items()}
        for row in (row for row in TURN_SECONDS if row in options.rows):
            print(f"measuring {row}", file=sys.stderr)
            command = [row, TURN_SECONDS[row] / (2 if options.quick else 1), *([LARGE_BYTES] if row == "large" else [])]
            samples: dict[str, list[float]] = {peer: [] for peer in everyone}
            for turn in range(1 + (QUICK_TURNS if options.quick else TURNS)):
                for peer in options.peers[:: -1 if turn % 2 else 1]:
                    samples[peer].append(everyone[peer].ask(*command))
            results[row] = {peer: median(values[1:]) for peer, values in samples.items()}  # The first turn warms up.
    return results


def provoke(options: argparse.Namespace, python: Path, fault: str) -> dict[str, str]:
    """Returns what each peer does after this fault. They mostly wait, so they run at the same time."""

    def outcome(pages: Pages) -> str:
        try:
            return str(pages.ask("fault", fault, FAULT_SECONDS))
        except Exited:
            if pages.process.wait() != -signal.SIGKILL:
                raise
            return "the web server dies"

    print(f"provoking a {fault}", file=sys.stderr)
    with ThreadPoolExecutor(len(PEERS)) as threads, contextlib.ExitStack() as stack:
        everyone = [stack.enter_context(started(peer, python, options.program, TIMEOUT_SECONDS)) for peer in options.peers]
        return dict(zip(options.peers, threads.map(outcome, everyone)))


def cell(row: str, value: Any) -> str:
    if row in ("call", "page"):
        return f"{value * 1e6:,.{0 if value >= 1e-5 else 1}f} µs"
    if row == "large":
        return f"{value * 1e3:,.1f} ms"
    if row == "memory":
        return ", ".join(f"{role} {size / 1e6:.0f} MB" for role, size in sorted(value.items()))
    return f"{value:.1f}" if row == "pdfium" else str(value)


def aims(results: Results) -> Iterator[list[str]]:
    """Yields each aim that the results can decide: its name, its limit, zhit's ratio, and the verdict."""

    def aim(name: str, ratio: float, relation: str, limit: float) -> list[str]:
        is_met = {"below": ratio < limit, "at most": ratio <= limit, "at least": ratio >= limit}[relation]
        return [name, f"{relation} {limit:g}", f"{ratio:.2f}", "met" if is_met else "missed"]

    large = {peer: value for peer, value in results.get("large", {}).items() if peer not in ("zhit", "lock")}  # A lock copies nothing.
    fastest = min(large, key=large.__getitem__, default="")
    for row, peer, name, relation, limit in [
        ("page", "Pyro5", "time of a page", "below", 1),
        ("call", "Pyro5", "time of a call", "at most", 1.2),
        ("large", fastest, "time of 20 MB", "at most", 0.5),
        ("pdfium", "pebble", "pages with pypdfium2", "at least", 1),
        ("pdfium", "lock", "pages with pypdfium2", "at least", 1.6),
    ]:
        if {"zhit", peer} <= results.get(row, {}).keys():
            yield aim(f"{name}, zhit / {peer}", results[row]["zhit"] / results[row][peer], relation, limit)
    if peaks := results.get("memory", {}).get("zhit"):  # In whole MB, as in the table: the kernel counts memory only roughly.
        yield aim("largest peak of a process / 20 MB", round(max(peaks.values()), -6) / LARGE_BYTES, "at most", 2)


def print_table(head: list[str], lines: list[list[str]]) -> None:
    if lines and len(head) > 1:
        print(f"\n| {' | '.join(head)} |\n{'|---' * len(head)}|", *(f"| {' | '.join(line)} |" for line in lines), sep="\n")


def report(results: Results, peers: list[str]) -> None:
    versions = ", ".join((HERE / "requirements.txt").read_text().replace("==", " ").splitlines())
    print(f"Python {platform.python_version()} on {len(os.sched_getaffinity(0))} cores; {versions}")
    speed = {"call": "call", "page": "page", "large": "20 MB", "memory": "peak memory for 20 MB", "pdfium": "pypdfium2, pages a second"}
    for titles in (speed, {"crash": "after a crash", "hang": "after a hang"}):
        rows = [row for row in titles if row in results]
        print_table(["", *(titles[row] for row in rows)], [[peer, *(cell(row, results[row][peer]) for row in rows)] for peer in peers])
    print_table(["ratio", "aim", "measured", ""], list(aims(results)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", help="a release build of zhit, such as target/release/zhit")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS, metavar="ROW", help="measure only these rows")
    parser.add_argument("--peers", nargs="+", choices=PEERS, default=PEERS, metavar="PEER", help=f"only some of {', '.join(PEERS)}")
    parser.add_argument("--quick", action="store_true", help=f"{QUICK_TURNS} short turns instead of {TURNS}")
    options = parser.parse_args()
    options.program = os.path.abspath(shutil.which(options.program) or parser.error(f"cannot find the program {options.program}"))
    options.peers = [peer for peer in PEERS if peer in options.peers]
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # So the peers are killed, too.
    python = install()
    try:
        results = measure(options, python) if set(options.rows) - {"crash", "hang"} else {}
        results.update({fault: provoke(options, python, fault) for fault in ("crash", "hang") if fault in options.rows})
    except Exited as log:
        sys.exit(f"cannot measure: the pages of a peer have exited\n{log}")
    report(results, options.peers)


if __name__ == "__main__":
    main()
