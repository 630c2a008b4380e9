"""The sizes that all measurements of run.py share, and the turns."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import mean
from typing import TypeVar

from ratios import ENOUGH, LEAST_ROUNDS, NARROW, Figure, Ratio

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "zhit")
SMALL_BYTES = 64
MEDIUM_BYTES = 500_000  # An image, or a document.
MOST_ROUNDS = 100
ROW_SECONDS = 5  # After this time, a row gets no further rounds, unless it is a main row.
LEAST_MAIN_ROUNDS = 10  # With fewer, one lucky run of rounds can look like a narrow margin.
MAIN_ROW_SECONDS = 60  # A main row whose margin is still too wide gives up after this time.
TIMEOUT_SECONDS = 1  # The deadline of a call that hangs.
PATIENCE_SECONDS = 60
FAULTS = ("crash", "hang")
GROUP_PAGES = 4  # Up to so many pages run side by side, and may end together.
LEAST_PAGES = 2 * GROUP_PAGES  # `rate` needs a first and a last group.

S = TypeVar("S")
T = TypeVar("T")
Figures = dict[str, Figure]  # For each subject.
Turns = dict[tuple[str, str], Callable[[], float]]  # For each row and subject of a table.


def rate(ends: Iterable[float]) -> float:
    """Returns pages a second from the times at which they ended.

    It compares the first group of pages with the last. So the start does not count, nor a slot that is idle during the last page.
    """
    times = sorted(ends)
    return (len(times) - GROUP_PAGES) / (mean(times[-GROUP_PAGES:]) - mean(times[:GROUP_PAGES]))


def widest_spread(results: Mapping[S, Sequence[float]], pairs: Iterable[tuple[S, S]]) -> float:
    return max((Ratio.of(Figure.of(results[ours]), Figure.of(results[theirs])).spread for ours, theirs in pairs), default=0)


@dataclass(frozen=True)
class Sizes:
    """Unlike the length of a turn, these change the meaning of the figures."""

    large_bytes: int = 20_000_000
    stream_bytes: int = 1_000_000_000  # In whole MB.
    rows: int = 10_000  # Of a large list of dicts.
    tuples: int = 20_000  # In the result of a sandboxed call.
    frame_rows: int = 500_000  # Of a large DataFrame.
    many_slots: int = 1024
    settle_seconds: float = 2  # In this time, all these slots send their first heartbeats.
    beside_seconds: float = TIMEOUT_SECONDS + 1  # Pages beside a hang go on until its slot serves again.
    fault_seconds: float = 8  # A peer that does not work again after so long counts as broken.
    fault_peers: tuple[str, ...] | None = None  # Only these get faults in Python; None: all.
    fault_flags: str = ""  # Of `zhit serve`, for the faults in C.
    pdf_lines: int = 60
    pdf_curves: int = 100
    most_pages: int = 64  # At a time, in a full pool.
    sleepers: int = 1500  # Processes of a busy host.
    heavy_modules: tuple[str, ...] = ("numpy", "pypdfium2")
    slow_modules: tuple[str, ...] = ("pandas",)
    model_bytes: int = 500_000_000
    broadcast_workers: tuple[int, ...] = (3, 20, 100)
    most_libraries: int | None = None  # How many real libraries to measure; None: all.
    has_large_requests: bool = True  # Whether each real library also gets its large request.
    has_all_starts: bool = True  # Whether each row about new processes has all peers. Otherwise only two rows have.
    exiftool_calls: int = 100  # One start of exiftool is spread over these.
    exiftool_hits: tuple[int, ...] = (1000, 10_000)  # The long run looks at its processes after this many Hits.
    has_exiftool_peers: bool = True  # Whether to install and measure the libraries from PyPI and npm.


TINY = Sizes(
    large_bytes=1_000_000,
    stream_bytes=6_000_000,
    rows=10,
    tuples=10,
    frame_rows=10,
    many_slots=8,
    settle_seconds=0,
    beside_seconds=0.05,
    fault_seconds=2,
    fault_peers=("zhit with preload", "lock"),  # One recovers, and the other does not.
    fault_flags="--grace 200ms",
    pdf_lines=1,
    pdf_curves=1,
    most_pages=8,
    sleepers=10,
    heavy_modules=("colorsys",),
    slow_modules=("colorsys",),
    model_bytes=1_000_000,
    broadcast_workers=(2,),
    most_libraries=1,
    has_large_requests=False,
    has_all_starts=False,
    exiftool_calls=2,
    exiftool_hits=(8,),
    has_exiftool_peers=False,
)


@dataclass(frozen=True)
class Plan:
    program: str
    rounds: int  # At most.
    scale: float  # The factor for the length of a turn.
    sizes: Sizes = Sizes()
    row_seconds: float = ROW_SECONDS
    main_rows: frozenset[str] = frozenset()  # The titles of the rows on which docs/benchmarks.md relies.

    def has_enough(self, title: str, rounds: int, seconds: float, spread: float) -> bool:
        """Whether a row may stop. Only an even number of rounds has both orders equally often."""
        is_main = title in self.main_rows
        if rounds < (LEAST_MAIN_ROUNDS if is_main else LEAST_ROUNDS) or rounds % 2:
            return False
        if is_main and spread > ENOUGH:
            return seconds > max(self.row_seconds, MAIN_ROW_SECONDS)
        return spread <= NARROW or seconds > self.row_seconds

    def in_turns(
        self, title: str, subjects: Iterable[S], turn: Callable[[S], T], spread: Callable[[dict[S, list[T]]], float] = lambda _: 0
    ) -> dict[S, list[T]]:
        """Returns the result of each round for each subject. Every second round has the reverse order."""
        results: dict[S, list[T]] = {subject: [] for subject in subjects}
        print(f"measuring {title}" + (" (a main row)" if title in self.main_rows else ""), file=sys.stderr)
        start = time.monotonic()
        for number in range(self.rounds):
            for subject in list(results)[:: -1 if number % 2 else 1]:
                results[subject].append(turn(subject))
            if self.has_enough(title, number + 1, time.monotonic() - start, spread(results)):
                break
        return results

    def medians(self, title: str, subjects: Iterable[S], turn: Callable[[S], float], pairs: Sequence[tuple[S, S]]) -> dict[S, Figure]:
        """Goes on until the ratio of each pair is narrow, if the limits allow that."""
        results = self.in_turns(title, subjects, turn, lambda results: widest_spread(results, pairs))
        return {subject: Figure.of(values) for subject, values in results.items()}

    def table(self, turns: Turns) -> dict[str, Figures]:
        """Measures one row after the other, to compare zhit with all its peers."""

        def figures(row: str) -> Figures:
            cells = {subject: turn for (title, subject), turn in turns.items() if title == row}
            return self.medians(row, cells, lambda subject: cells[subject](), [("zhit", peer) for peer in cells if peer != "zhit"])

        return {row: figures(row) for row in dict.fromkeys(row for row, _ in turns)}
