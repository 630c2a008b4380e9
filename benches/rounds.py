"""The sizes that all measurements of run.py share, and the turns."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from statistics import mean, median
from typing import TypeVar

SMALL_BYTES = 64
LARGE_BYTES = 20_000_000
TIMEOUT_SECONDS = 1  # The deadline of a call that hangs.
PATIENCE_SECONDS = 60
FAULTS = ("crash", "hang")
GROUP_PAGES = 4  # Up to so many pages run side by side, and may end together.
LEAST_PAGES = 2 * GROUP_PAGES  # `rate` needs a first and a last group.

S = TypeVar("S")
T = TypeVar("T")
Figures = dict[str, float]  # For each subject.
Turns = dict[tuple[str, str], Callable[[], float]]  # For each row and subject of a table.


def rate(ends: Iterable[float]) -> float:
    """Returns pages a second from the times at which they ended.

    It compares the first group of pages with the last. So the start does not count, nor a slot that is idle during the last page.
    """
    times = sorted(ends)
    return (len(times) - GROUP_PAGES) / (mean(times[-GROUP_PAGES:]) - mean(times[:GROUP_PAGES]))


@dataclass(frozen=True)
class Plan:
    program: str
    rounds: int
    scale: float  # The factor for the length of a turn.

    def in_turns(self, title: str, subjects: Iterable[S], turn: Callable[[S], T]) -> dict[S, list[T]]:
        """Returns the result of each round for each subject. Every second round has the reverse order."""
        print(f"measuring {title}", file=sys.stderr)
        results: dict[S, list[T]] = {subject: [] for subject in subjects}
        for number in range(self.rounds):
            for subject in list(results)[:: -1 if number % 2 else 1]:
                results[subject].append(turn(subject))
        return results

    def medians(self, title: str, subjects: Iterable[str], turn: Callable[[str], float]) -> Figures:
        return {subject: median(values) for subject, values in self.in_turns(title, subjects, turn).items()}

    def table(self, title: str, turns: Turns) -> dict[str, Figures]:
        """Returns the medians for each row. All cells take turns."""
        rows: dict[str, Figures] = {}
        for (row, subject), values in self.in_turns(title, turns, lambda cell: turns[cell]()).items():
            rows.setdefault(row, {})[subject] = median(values)
        return rows
