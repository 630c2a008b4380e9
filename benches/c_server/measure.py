"""Measures server.c with pages.c. All times are seconds, and all sizes are bytes."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median, median_high

import processes
from ratios import Figure
from rounds import FAULTS, PATIENCE_SECONDS, SMALL_BYTES, TIMEOUT_SECONDS, Figures, Plan

SLOTS = 4
HAPROXY_CONNECTIONS = 1024
CALLS = 5
TURN_SECONDS = 0.3
PLAIN, HAPROXY, THREADS, PROCESSES = "plain socket", "HAProxy", f"--slots {SLOTS}", f"--processes {SLOTS}"
SUBJECTS = (PLAIN, HAPROXY, THREADS, PROCESSES)
PAIRS = ((PROCESSES, HAPROXY), (PROCESSES, THREADS))
SOCKET = "page.sock"
HAPROXY_SETTINGS = """global
  maxconn {connections}
defaults
  mode tcp
  timeout connect 5s
  timeout client 60s
  timeout server 60s
listen pages
  bind {front}
  server one unix@{back}
"""


@dataclass(frozen=True)
class Load:
    size: int
    calls: int  # For each connection; 0 measures single calls on one connection.
    cores: int  # With 1, all processes share a core. With 2, the pages and the server have one each.


SMALL_LOADS = {
    "call": Load(SMALL_BYTES, 0, 2),
    "call on one core": Load(SMALL_BYTES, 0, 1),
    "web request": Load(SMALL_BYTES, CALLS, 2),
    "web request on one core": Load(SMALL_BYTES, CALLS, 1),
}


@dataclass(frozen=True)
class Recovery:
    seconds: float  # From the faulty call until a new page has its reply.
    lost: int  # Of the pages that were open in the other slots.


@dataclass(frozen=True)
class Results:
    times: dict[str, Figures]  # For each load.
    idle: dict[str, float]
    peak: dict[str, float]
    idle_with_many_slots: float
    recoveries: dict[str, dict[str, Recovery]]  # For each fault.
    beside_hang: Figures  # The time of a page on the other processes, "without" and "beside" a hang.
    longest_beside_hang: dict[str, float]


def title(load: str) -> str:
    return f"{load} in C"


def cores() -> list[int]:
    return sorted(os.sched_getaffinity(0))


def frame(kind: bytes, payload: bytes) -> bytes:
    return kind + len(payload).to_bytes(4, "big") + payload


def answers(page: socket.socket) -> bool:
    with contextlib.suppress(ConnectionError):
        page.sendall(frame(b"E", b""))
        return page.recv(5, socket.MSG_WAITALL) == frame(b"E", b"")
    return False


@dataclass
class Site:
    """One of `SUBJECTS` with its server."""

    programs: Path
    folder: Path

    def between(self) -> list[Path]:
        """Returns the processes of zhit or HAProxy."""
        return [process for process in processes.marked(str(self.folder)) if processes.program(process) != "server"]

    def memory(self, field: str) -> float:
        return sum(processes.memory(process, field) for process in self.between())

    def play(self, load: Load, seconds: float) -> list[float]:
        """Returns the time of each page or call."""
        allowed = cores()[: load.cores]
        for process in self.between():
            processes.confine(process, allowed)
        words = ["taskset", "-c", allowed[-1], self.programs / "pages", self.folder / SOCKET, seconds * 1000, load.size, load.calls]
        output = subprocess.check_output([str(word) for word in words], timeout=PATIENCE_SECONDS)
        return [float(line) / 1e6 for line in output.split()]

    def connect(self) -> socket.socket:
        page = socket.socket(socket.AF_UNIX)
        page.settimeout(PATIENCE_SECONDS)
        page.connect(str(self.folder / SOCKET))
        return page

    def hold_slot(self) -> socket.socket:
        """Returns a page that has got a reply. A page may reach a server that is just crashing, so this tries again."""
        end = time.monotonic() + PATIENCE_SECONDS
        while not answers(page := self.connect()):
            page.close()
            if time.monotonic() > end:
                raise SystemExit(f"cannot measure: web requests keep failing\n{(self.folder / 'log').read_text()}")
        return page

    def provoke(self, fault: str) -> None:
        """Waits until the faulty call has failed."""
        with self.connect() as page:
            page.sendall(frame(b"H", b"timeout=%ds" % TIMEOUT_SECONDS) + frame(b"E", fault.encode()))
            page.recv(1)

    def recover(self, fault: str) -> Recovery:
        with contextlib.ExitStack() as stack:
            others = [stack.enter_context(self.hold_slot()) for _ in range(SLOTS - 1)]
            self.hold_slot().close()  # The last slot is ready, too.
            start = time.monotonic()
            self.provoke(fault)
            stack.enter_context(self.hold_slot())
            seconds = time.monotonic() - start
            return Recovery(seconds, sum(not answers(page) for page in others))

    def play_beside_hang(self, seconds: float, hangs: bool) -> list[float]:
        with ThreadPoolExecutor() as threads:
            pages = threads.submit(self.play, SMALL_LOADS["web request"], seconds)
            if hangs:
                self.provoke("hang")
            return pages.result()


@contextlib.contextmanager
def started(zhit: str, programs: Path, subject: str) -> Iterator[Site]:
    """`subject` is `PLAIN`, `HAPROXY`, or flags of `zhit serve`. The server runs on the first core."""
    folder = Path(tempfile.mkdtemp(dir=programs))
    front, back, settings = folder / SOCKET, folder / "server.sock", folder / "haproxy.cfg"
    server = ["taskset", "-c", str(cores()[0]), str(programs / "server")]
    if subject == PLAIN:
        commands = {front: [*server, str(front)]}
    elif subject == HAPROXY:
        settings.write_text(HAPROXY_SETTINGS.format(connections=HAPROXY_CONNECTIONS, front=f"unix@{front}", back=back))
        commands = {back: [*server, str(back)], front: ["haproxy", "-db", "-f", str(settings)]}
    else:
        commands = {front: [zhit, "serve", "--listen", str(front), "--wait", f"{PATIENCE_SECONDS}s", *subject.split(), "--", *server]}
    env = processes.environment(str(folder))
    with contextlib.ExitStack() as stack:
        log = stack.enter_context((folder / "log").open("w"))
        for address, words in commands.items():
            process = stack.enter_context(subprocess.Popen(words, cwd=folder, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log))
            stack.callback(processes.kill, str(folder))
            end = time.monotonic() + PATIENCE_SECONDS
            while not address.exists() or (words[0] == zhit and "ready on" not in (folder / "log").read_text()):
                if process.poll() is not None:
                    raise SystemExit(f"cannot start {words[0]}: it exited with code {process.returncode}\n{(folder / 'log').read_text()}")
                if time.monotonic() > end:
                    raise SystemExit(f"cannot start {subject}: it is not ready after {PATIENCE_SECONDS} s\n{(folder / 'log').read_text()}")
                time.sleep(0.02)
        yield Site(programs, folder)


def measure_recovery(plan: Plan, programs: Path, fault: str) -> dict[str, Recovery]:
    def turn(subject: str) -> Recovery:
        # A new site, because zhit pauses after repeated crashes.
        with started(plan.program, programs, f"{subject} {plan.sizes.fault_flags}") as site:
            return site.recover(fault)

    results = plan.in_turns(f"a {fault} in C", (THREADS, PROCESSES), turn)
    return {name: Recovery(median(one.seconds for one in ones), median_high(one.lost for one in ones)) for name, ones in results.items()}


def measure(plan: Plan) -> Results:
    with tempfile.TemporaryDirectory(prefix="zhit") as folder:
        programs = Path(folder)
        for name in ("server", "pages"):
            subprocess.run(["cc", "-O2", "-pthread", Path(__file__).with_name(f"{name}.c"), "-o", programs / name], check=True)
        with contextlib.ExitStack() as stack:
            sites = {subject: stack.enter_context(started(plan.program, programs, subject)) for subject in SUBJECTS}
            proxies = {subject: site for subject, site in sites.items() if subject != PLAIN}
            idle = {subject: site.memory("VmRSS") for subject, site in proxies.items()}

            def turn(load: Load, subject: str) -> float:
                return median(sites[subject].play(load, TURN_SECONDS * plan.scale))

            for subject in sites:
                turn(SMALL_LOADS["web request"], subject)  # Warms up.
            loads = {**SMALL_LOADS, "large body": Load(plan.sizes.large_bytes, 1, 2)}
            times = {name: plan.medians(title(name), sites, partial(turn, load), PAIRS) for name, load in loads.items()}
            peak = {subject: site.memory("VmHWM") for subject, site in proxies.items()}
            play = partial(sites[PROCESSES].play_beside_hang, plan.sizes.beside_seconds)
            beside = plan.in_turns("web requests beside a hang", ("without", "beside"), lambda name: play(name == "beside"))
            usual = {name: Figure.of([*map(median, turns)]) for name, turns in beside.items()}
            longest = {name: max(map(max, turns)) for name, turns in beside.items()}
        with started(plan.program, programs, f"--slots {plan.sizes.many_slots}") as site:
            time.sleep(plan.sizes.settle_seconds)
            many = site.memory("VmRSS")
        return Results(times, idle, peak, many, {fault: measure_recovery(plan, programs, fault) for fault in FAULTS}, usual, longest)
