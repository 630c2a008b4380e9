"""Measures the seconds per request of each peer, in its own process of caller.py."""

from __future__ import annotations

import contextlib
import math
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from pool import THREADS
from pool import measure as pool
from rounds import Figures, Plan

FROZEN = "zhit with gc.freeze"
PRELOADED = "zhit with preload"
OURS = ("zhit", FROZEN, PRELOADED, "zhit.Executor")
STANDARD = "ProcessPoolExecutor"
PEERS = (*OURS, STANDARD)
DIRECT = "the work alone"
TURN_SECONDS = 0.35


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


MATPLOTLIB = Library("matplotlib", "points", 50, 500)
SMALL_CHART = Load(MATPLOTLIB, MATPLOTLIB.small)
LIBRARIES = (
    Library("BeautifulSoup", "links", 25, 250),  # --smoke runs only the first, which imports quickly.
    Library("openpyxl", "rows", 160, 2200),
    Library("Pillow", "pixels wide", 400, 1200),
    MATPLOTLIB,
    Library("pandas", "rows", 2000, 50_000),
)


def measure_row(plan: Plan, callers: dict[str, pool.Pages], load: Load) -> Figures:
    def time_per_request(subject: str, requests: int) -> float:
        if subject == DIRECT:
            return float(callers[STANDARD].ask(load.size, requests, False))
        return float(callers[subject].ask(load.size, requests, True))

    def requests_per_turn(subject: str) -> int:
        """One subject can be ten times slower than another, so each gets its own number."""
        time_per_request(subject, THREADS)  # Warms up.
        estimate = time_per_request(subject, THREADS)
        return THREADS * math.ceil(TURN_SECONDS * plan.scale / estimate / THREADS)

    requests = {subject: requests_per_turn(subject) for subject in (*PEERS, DIRECT)}
    pairs = [(ours, STANDARD) for ours in OURS]
    return plan.medians(str(load), requests, lambda subject: time_per_request(subject, requests[subject]), pairs)


def measure(plan: Plan, python: Path) -> dict[Load, Figures]:
    rows = {}
    if plan.rounds > 1:  # Short turns would favour zhit, which frees the last instances of a turn after its clock has stopped.
        plan = replace(plan, scale=max(plan.scale, 1))
    for library in LIBRARIES[: plan.sizes.most_libraries]:
        with contextlib.ExitStack() as stack:
            callers = {peer: stack.enter_context(pool.running(python, plan.program, "real.caller", peer, library.name)) for peer in PEERS}
            sizes = [library.small, library.large] if plan.sizes.has_large_requests else [library.small]
            for size in sizes:
                load = Load(library, size)
                rows[load] = measure_row(plan, callers, load)
    return rows
