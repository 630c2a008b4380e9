"""Measures the seconds per request of each peer, in its own process of caller.py."""

from __future__ import annotations

import contextlib
import math
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from pool import PROCESSES, THREADS
from pool import measure as pool
from rounds import Figures, Plan

OURS = ("zhit", "zhit.Executor")
STANDARD = "ProcessPoolExecutor"
PEERS = (*OURS, STANDARD, "pebble")
DIRECT = "the work alone"
TURN_SECONDS = 0.35
ROW_SECONDS = 12
PROBES = 3  # Direct calls that estimate the duration of the work.


class Library(NamedTuple):
    name: str
    unit: str  # Of its sizes.
    small: int  # For 2 to 5 ms of work.
    large: int  # For 20 ms or more.


class Load(NamedTuple):
    library: Library
    size: int

    def __str__(self) -> str:
        return f"{self.library.name}, {self.size:,} {self.library.unit}"


LIBRARIES = (
    Library("BeautifulSoup", "links", 25, 250),  # --smoke runs only the first, which imports quickly.
    Library("openpyxl", "rows", 160, 2200),
    Library("Pillow", "pixels wide", 400, 1200),
    Library("matplotlib", "points", 50, 500),
    Library("pandas", "rows", 2000, 50_000),
)


def requests_for(caller: pool.Pages, size: int, seconds: float) -> int:
    """Returns how many requests keep a pool busy for about this long."""
    work: float = min(caller.ask(size, 1, False) for _ in range(PROBES))
    return THREADS * math.ceil(seconds * PROCESSES / work / THREADS)


def measure_row(plan: Plan, callers: dict[str, pool.Pages], load: Load) -> Figures:
    requests = requests_for(callers[STANDARD], load.size, TURN_SECONDS * plan.scale)

    def turn(subject: str) -> float:
        if subject == DIRECT:
            return float(callers[STANDARD].ask(load.size, requests // THREADS, False))
        return float(callers[subject].ask(load.size, requests, True))

    for peer in PEERS:
        turn(peer)  # Warms up.
    return plan.medians(str(load), (*PEERS, DIRECT), turn, [(ours, STANDARD) for ours in OURS])


def measure(plan: Plan, python: Path) -> dict[Load, Figures]:
    plan, rows = replace(plan, row_seconds=min(plan.row_seconds, ROW_SECONDS)), {}
    for library in LIBRARIES[: plan.sizes.most_libraries]:
        with contextlib.ExitStack() as stack:
            callers = {peer: stack.enter_context(pool.running(python, plan.program, "real.caller", peer, library.name)) for peer in PEERS}
            for load in Load(library, library.small), Load(library, library.large):
                rows[load] = measure_row(plan, callers, load)
    return rows
