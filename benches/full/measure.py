"""Measures pages a second, with pages.c and with ../pool/pages.py."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

import processes
import servers
from c_server import measure as c
from pool import CALLS, PROCESSES, THREADS
from pool import measure as pool
from ratios import Figure
from rounds import LEAST_PAGES, PATIENCE_SECONDS, SMALL_BYTES, Figures, Plan, rate

HERE = Path(__file__).resolve().parent
MILLISECONDS = (0, 2, 15)
TURN_SECONDS = 0.3
SUBJECTS = ("zhit", c.HAPROXY)


class Load(NamedTuple):
    pages: int  # At a time.
    milliseconds: int  # The CPU time of each call.
    calls: int = 1  # Of each page; 0 measures `pool.call`.

    def __str__(self) -> str:
        time = f"{self.milliseconds} ms"
        what = {0: f"{time} `pool.call`", 1: f"{time} call"}.get(self.calls, f"{self.calls} calls of {time}")
        return f"{what}, {self.pages} caller{'s' if self.pages > 1 else ''}"


class Turn(NamedTuple):
    rate: Figure
    cpu_seconds: float  # Of zhit or HAProxy, for each page.
    switches: float  # Their context switches for each page.


InC = dict[Load, dict[str, Turn]]
InPython = dict[Load, Figures]

C_LOADS = tuple(Load(pages, milliseconds) for milliseconds in MILLISECONDS for pages in (1, 8, 64) if pages < 64 or milliseconds < 15)
SHORT_PAGES, LONG_PAGES, JOBS = Load(THREADS, 2, CALLS), Load(THREADS, 15, CALLS), Load(THREADS, 2, 0)
PYTHON_LOADS = (Load(1, 0), *(Load(8, milliseconds) for milliseconds in MILLISECONDS), SHORT_PAGES, LONG_PAGES, JOBS)
WARM_UP = Load(8, 2)


def title(load: Load, language: str) -> str:
    return f"{load}, in {language}"


def in_turns(
    plan: Plan, language: str, loads: Sequence[Load], subjects: Sequence[str], play: Callable[[str, Load, float], float]
) -> dict[Load, Figures]:
    """`play` gets the subject, the load and the seconds, and returns pages a second."""
    for subject in subjects:
        play(subject, WARM_UP, TURN_SECONDS * min(plan.scale, 1))

    def row(load: Load) -> Figures:
        pairs = [(subjects[0], peer) for peer in subjects[1:]]
        return plan.medians(title(load, language), subjects, lambda subject: play(subject, load, TURN_SECONDS * plan.scale), pairs)

    return {load: row(load) for load in loads if load.pages <= plan.sizes.most_pages}


def start(site: servers.Servers, zhit: str, subject: str) -> None:
    server, front = site.compile(HERE.parent / "c_server/server.c"), site.folder / c.SOCKET
    site.compile(HERE / "pages.c")
    if subject == "zhit":
        site.start(zhit, "serve", "--listen", front, "--wait", f"{PATIENCE_SECONDS}s", "--processes", PROCESSES, "--", server, at=front)
        return
    backs = [site.folder / f"server{number}.sock" for number in range(PROCESSES)]
    for back in backs:
        site.start("env", "ZHIT_SLOTS=1", server, back, at=back)
    # The settings end with the line of one server.
    settings = c.HAPROXY_SETTINGS.format(connections=c.HAPROXY_CONNECTIONS, front=f"unix@{front}", back=f"{backs[0]} maxconn 1")
    settings = settings.replace("global\n", "global\n  nbthread 1\n")  # With two threads, its queue is half as fast here.
    settings += "".join(f"  server {back.stem} unix@{back} maxconn 1\n" for back in backs[1:]) + f"  timeout queue {PATIENCE_SECONDS}s\n"
    (site.folder / "haproxy.cfg").write_text(settings)
    site.start("haproxy", "-db", "-f", "haproxy.cfg", at=front)


def measure_c(plan: Plan, loads: Sequence[Load] = C_LOADS, subjects: Sequence[str] = SUBJECTS) -> InC:
    with contextlib.ExitStack() as stack:
        sites = {subject: stack.enter_context(servers.temporary()) for subject in subjects}
        for subject, site in sites.items():
            start(site, plan.program, subject)

        costs: dict[tuple[str, Load], list[tuple[float, float]]] = {}

        def play(subject: str, load: Load, seconds: float) -> float:
            site = sites[subject]
            between = c.Site(site.folder, site.folder).between()
            request = str(load.milliseconds).ljust(SMALL_BYTES)
            cpu, switches = sum(map(processes.cpu_seconds, between)), sum(map(processes.switches, between))
            ends = site.output("./pages", site.folder / c.SOCKET, seconds * 1000, LEAST_PAGES, load.pages, request).split()
            cpu, switches = sum(map(processes.cpu_seconds, between)) - cpu, sum(map(processes.switches, between)) - switches
            costs.setdefault((subject, load), []).append((cpu / len(ends), switches / len(ends)))
            return rate(float(end) / 1e6 for end in ends)

        rows = in_turns(plan, "C", loads, subjects, play)
    return {load: {name: Turn(pages, *map(median, zip(*costs[name, load]))) for name, pages in row.items()} for load, row in rows.items()}


def measure_python(plan: Plan, python: Path, loads: Sequence[Load] = PYTHON_LOADS, peers: Sequence[str] = pool.FULL) -> InPython:
    with contextlib.ExitStack() as stack:
        everyone = {peer: stack.enter_context(pool.started(peer, python, plan.program)) for peer in peers}

        def play(peer: str, load: Load, seconds: float) -> float:
            return float(everyone[peer].ask("full", seconds * (2 if load == LONG_PAGES else 1), *load))

        return in_turns(plan, "Python", loads, peers, play)
