#!/usr/bin/env python3
"""Compares four processes with four threads: the time of a page, and what a call that hangs costs its slot and the other pages.

A page is a connection with five calls of 64 bytes. The workers take turns, and the results are medians. This needs cc, and takes a minute.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import resource
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import median, quantiles

SLOTS = 4
TURN_MS = 300
DEADLINE_MS = 200
PAGES_BESIDE_MS = DEADLINE_MS + 1300  # These pages go on until the slot of a hang serves again.
PATIENCE_SECONDS = 60
THREADS = f"--slots {SLOTS}"
PROCESSES = f"--processes {SLOTS}"
WORKERS = (THREADS, f"{THREADS}, setup", PROCESSES, f"{PROCESSES}, setup")


def frame(kind: bytes, payload: bytes) -> bytes:
    return kind + len(payload).to_bytes(4, "big") + payload


def wait_for(path: Path) -> None:
    end = time.monotonic() + PATIENCE_SECONDS
    while not path.exists():
        if time.monotonic() > end:
            raise SystemExit(f"cannot start the listener: {path} does not appear")
        time.sleep(0.01)


@dataclass
class Site:
    """A worker with its own broker and listener."""

    programs: Path
    address: Path

    def pages(self, milliseconds: int) -> list[float]:
        """Plays pages for so long, and returns the microseconds of each."""
        output = subprocess.check_output([self.programs / "pages", self.address, str(milliseconds)])
        return [float(line) for line in output.split()]

    def send(self, request: bytes, options: bytes = b"") -> socket.socket:
        """Begins a Hit."""
        page = socket.socket(socket.AF_UNIX)
        page.settimeout(PATIENCE_SECONDS)
        page.connect(str(self.address))
        page.sendall((frame(b"H", options) if options else b"") + frame(b"E", request))
        return page

    def hold_slot(self) -> socket.socket:
        """Returns a Hit that has got a reply."""
        page = self.send(b"")
        if page.recv(5, socket.MSG_WAITALL) != frame(b"E", b""):
            raise SystemExit("cannot measure: a page has failed")
        return page

    def hang(self) -> None:
        """Makes a call hang, and waits for its deadline."""
        with self.send(b"hang", b"timeout=%dms" % DEADLINE_MS) as page:
            page.recv(1)

    def recovery(self) -> float:
        """Returns the milliseconds from a call that hangs to the next reply of its slot. Other Hits hold all other slots."""
        with contextlib.ExitStack() as stack:
            for _ in range(SLOTS - 1):
                stack.enter_context(self.hold_slot())
            self.hold_slot().close()  # The last slot is ready, too.
            start = time.monotonic()
            self.hang()
            stack.enter_context(self.hold_slot())
            return (time.monotonic() - start) * 1000

    def pages_beside_hang(self) -> list[float]:
        with ThreadPoolExecutor() as pool:
            pages = pool.submit(self.pages, PAGES_BESIDE_MS)
            self.hang()
            return pages.result()


@contextlib.contextmanager
def start_site(zhit: Path, programs: Path, name: str) -> Iterator[Site]:
    """Starts one of `WORKERS`."""
    flags, _, argument = name.partition(", ")
    folder = Path(tempfile.mkdtemp(dir=programs))
    env = {key: value for key, value in os.environ.items() if not key.startswith("ZHIT_")}
    env.update(ZHIT_RUNTIME_DIR=str(folder / "run"), ZHIT_ETC=str(folder), XDG_CONFIG_HOME=str(folder))
    site = Site(programs, folder / "page.sock")
    commands = (
        ["worker", *flags.split(), "--server", "--", str(programs / "server"), argument],
        ["client", "--wait", f"{PATIENCE_SECONDS}s", "--listen", str(site.address)],
    )
    with contextlib.ExitStack() as stack:
        log = stack.enter_context((folder / "log").open("w"))
        for words in commands:
            process = stack.enter_context(subprocess.Popen([str(zhit), *words], cwd=folder, env=env, stdout=log, stderr=log))
            stack.callback(process.terminate)
            subprocess.run([zhit, "ping", "--wait-ready", f"{PATIENCE_SECONDS}s"], env=env, stdout=log, check=True)
        wait_for(site.address)
        site.pages(TURN_MS)
        yield site


def compare_pages(sites: dict[str, Site], turns: int) -> None:
    times: dict[str, list[float]] = {name: [] for name in sites}
    for _ in range(turns):
        for name, site in sites.items():
            times[name].append(median(site.pages(TURN_MS)))
    print(f"A page (aim: at most 1.1 times {THREADS})")
    for name, medians in times.items():
        ratio = median(medians) / median(times[THREADS])
        print(f"  {name:22} {median(medians):7.0f} µs  {ratio:5.2f} times  (turns: {min(medians):.0f} to {max(medians):.0f} µs)")


def measure_hangs(site: Site, turns: int) -> None:
    recoveries: list[float] = []
    times: dict[str, list[float]] = {"without a hang": [], "beside a hang": []}
    for _ in range(turns):
        recoveries.append(site.recovery())
        times["without a hang"] += site.pages(PAGES_BESIDE_MS)
        times["beside a hang"] += site.pages_beside_hang()
    print(f"From a call that hangs until its slot serves again (aim: the deadline of {DEADLINE_MS} ms, 1 s, and the server's start)")
    print(f"  median {median(recoveries):.0f} ms, longest {max(recoveries):.0f} ms")
    print("Pages on the other processes (aim: no difference)")
    for name, pages in times.items():
        print(f"  {name:22} {median(pages):7.0f} µs, 99 %: {quantiles(pages, n=100)[-1]:.0f} µs, longest: {max(pages):.0f} µs")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("zhit", type=Path, help="the program, as a release build")
    parser.add_argument("--turns", type=int, default=15, help="turns of each worker (default: %(default)s)")
    parser.add_argument("--hangs", type=int, default=7, help="turns with hangs (default: %(default)s)")
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # Otherwise the time of a hang would depend on the disk.
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        programs = Path(folder)
        for name in ("server", "pages"):
            subprocess.run(["cc", "-O2", "-pthread", Path(__file__).with_name(f"{name}.c"), "-o", programs / name], check=True)
        sites = {name: stack.enter_context(start_site(options.zhit.resolve(), programs, name)) for name in WORKERS}
        compare_pages(sites, options.turns)
        measure_hangs(sites[WORKERS[-1]], options.hangs)


if __name__ == "__main__":
    main()
