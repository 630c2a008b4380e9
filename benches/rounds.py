"""The sizes that all measurements of run.py share, and the turns."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from statistics import median
from typing import TypeVar

SMALL_BYTES = 64
LARGE_BYTES = 20_000_000
TIMEOUT_SECONDS = 1  # The deadline of a call that hangs.
PATIENCE_SECONDS = 60
FAULTS = ("crash", "hang")

T = TypeVar("T")
Figures = dict[str, float]  # For each subject.


@dataclass(frozen=True)
class Plan:
    program: str
    rounds: int
    scale: float  # The factor for the length of a turn.

    def in_turns(self, title: str, subjects: Iterable[str], turn: Callable[[str], T]) -> dict[str, list[T]]:
        """Returns the result of each round for each subject. Every second round has the reverse order."""
        print(f"measuring {title}", file=sys.stderr)
        results: dict[str, list[T]] = {subject: [] for subject in subjects}
        for number in range(self.rounds):
            for subject in list(results)[:: -1 if number % 2 else 1]:
                results[subject].append(turn(subject))
        return results

    def medians(self, title: str, subjects: Iterable[str], turn: Callable[[str], float]) -> Figures:
        return {subject: median(values) for subject, values in self.in_turns(title, subjects, turn).items()}
