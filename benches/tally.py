"""Collects every comparison that benches/results.md makes, so that the manual's summary cannot overlook a loss."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property

from ratios import Figure, Ratio
from rounds import Figures


class Task(Enum):
    """What a reader wants to do. The values are the headings of docs/benchmarks.md."""

    NATIVE = "C or C++ behind a web application"
    CLASS = "A Python class with state"
    JOBS = "Short jobs"
    SHELL = "Shell calls and large bodies"
    BROADCASTS = "Broadcasts"


@dataclass(frozen=True)
class Comparison:
    task: Task
    heading: str  # Of its section in benches/results.md.
    title: str  # The name under which the row was measured.
    subject: str  # The way in which zhit was used.
    peer: str
    ours: Figure  # In seconds, like `theirs`.
    theirs: Figure

    @cached_property
    def ratio(self) -> Ratio:
        return Ratio.of(self.ours, self.theirs)


@dataclass(frozen=True)
class Tally:
    """Records the comparisons of one section."""

    heading: str
    comparisons: list[Comparison] = field(default_factory=list)

    def compare(self, task: Task, title: str, times: Mapping[str, Figure], baseline: str, *others: str, subject: str = "zhit") -> str:
        """Records `subject` against each peer that has a time in this row, and returns the cell for its ratio to `baseline`."""
        if subject not in times:
            return "–"
        found = {
            peer: Comparison(task, self.heading, title, subject, peer, times[subject], times[peer])
            for peer in (baseline, *others)
            if peer in times
        }
        self.comparisons.extend(found.values())
        return found[baseline].ratio.text if baseline in found else "–"


def times_of(rates: Mapping[str, Figure]) -> Figures:
    """Turns items per second into seconds per item."""
    return {subject: Figure.of([1 / one for one in rate.rounds]) for subject, rate in rates.items()}
