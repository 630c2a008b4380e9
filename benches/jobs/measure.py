"""Measures the jobs a second of each peer, in its own process of pool/pages.py."""

from __future__ import annotations

import contextlib
import math
from functools import partial
from pathlib import Path
from typing import NamedTuple

from pool import measure as pool
from rounds import Figures, Plan

OURS = ("zhit", "zhit.Executor")
BASELINE = "ProcessPoolExecutor"
THEIRS = ("pebble", BASELINE)
PEERS = OURS + THEIRS
PAIRS = tuple(("zhit.Executor", theirs) for theirs in THEIRS)
CHUNKSIZE = 64


class Batch(NamedTuple):
    function: str  # "map", "submit", or "submit(f).result()", which waits for each job before it submits the next.
    milliseconds: float
    chunksize: int
    jobs: int  # Of one turn.
    returns_dataclasses: bool = False  # Only for "map". Other jobs return a number.

    def __str__(self) -> str:
        text = f"`{self.function}`, {self.milliseconds} ms" + (f", `chunksize={self.chunksize}`" if self.chunksize > 1 else "")
        return f"{text}, dataclasses" if self.returns_dataclasses else text

    def aim(self) -> float:
        """Returns the share of a peer's rate that zhit should reach."""
        if self.returns_dataclasses:
            return 1 / 3  # zhit copies each result before the next item runs, whereas its peers pickle a chunk at its end.
        return 0.9 if self.chunksize > 1 else {2.0: 0.95, 25.0: 0.98}.get(self.milliseconds, 1)


BATCHES = (
    *(Batch("map", milliseconds, 1, jobs) for milliseconds, jobs in ((0, 1500), (0.2, 1000), (2, 300), (25, 40))),
    *(Batch("submit", milliseconds, 1, jobs) for milliseconds, jobs in ((0, 1500), (2, 300))),
    Batch("submit(f).result()", 0, 1, 500),
    Batch("map", 0, CHUNKSIZE, 500 * CHUNKSIZE),
    Batch("map", 0, CHUNKSIZE, 200 * CHUNKSIZE, returns_dataclasses=True),
)


def measure(plan: Plan, python: Path) -> dict[Batch, Figures]:
    with contextlib.ExitStack() as stack:
        everyone = {peer: stack.enter_context(pool.started(peer, python, plan.program)) for peer in PEERS}

        def turn(batch: Batch, scale: float, peer: str) -> float:
            return float(everyone[peer].ask("batch", *batch._replace(jobs=math.ceil(batch.jobs * scale))))

        def row(batch: Batch) -> Figures:
            return plan.medians(str(batch), PEERS, partial(turn, batch, plan.scale), PAIRS)

        for peer in PEERS:
            turn(BATCHES[0], plan.scale / 4, peer)  # Warms up.
        return {batch: row(batch) for batch in BATCHES}
