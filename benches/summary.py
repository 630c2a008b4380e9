"""Counts zhit's wins and losses against every peer on the page, so that its summary always agrees with its tables."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import log

from markup import link, paragraph, table
from ratios import FASTER, SLOWER, UNCLEAR, VERDICTS, Figure, Ratio


@dataclass(frozen=True)
class Comparison:
    heading: str
    baseline: str
    name: str
    ratio: Ratio  # zhit's time divided by the baseline's.


@dataclass(frozen=True)
class Tally:
    """The comparisons of one section. `times` and `rates` record one, and return the text for its cell."""

    heading: str
    comparisons: list[Comparison] = field(default_factory=list)

    def times(self, name: str, baseline: str, ours: Figure, theirs: Figure) -> str:
        ratio = Ratio.of(ours, theirs)
        self.comparisons.append(Comparison(self.heading, baseline, name, ratio))
        return ratio.text

    def rates(self, name: str, baseline: str, ours: Figure, theirs: Figure) -> str:
        """Twice the rate is half the time."""
        return self.times(name, baseline, theirs, ours)

    def other_times(self, name: str, ours: Figure, times: Mapping[str, Figure], peers: Iterable[str]) -> None:
        """Counts peers whose ratio the table does not print. Those without a figure in this row are skipped."""
        for peer in peers:
            if peer in times:
                self.times(name, peer, ours, times[peer])

    def other_rates(self, name: str, ours: Figure, rates: Mapping[str, Figure], peers: Iterable[str]) -> None:
        for peer in peers:
            if peer in rates:
                self.rates(name, peer, ours, rates[peer])


def having(verdict: str, comparisons: Sequence[Comparison]) -> list[Comparison]:
    return [one for one in comparisons if one.ratio.verdict == verdict]


def cell(verdict: str, comparisons: Sequence[Comparison]) -> str:
    """Gives the number of wins or losses, and names the largest."""
    found = having(verdict, comparisons)
    if not found or verdict == UNCLEAR:
        return str(len(found) or "–")
    largest = max(found, key=lambda one: abs(log(one.ratio.value)))
    factor = max(largest.ratio.value, 1 / largest.ratio.value)
    digits = 2 if factor < 1.1 else 1 if factor < 10 else 0
    return f"{len(found)}, {'up to' if len(found) > 1 else 'by'} {factor:.{digits}f}× ({link(largest.heading, largest.name)})"


def overall(comparisons: Sequence[Comparison]) -> str:
    wins, losses = (len(having(verdict, comparisons)) for verdict in (FASTER, SLOWER))
    return (
        f"Of {len(comparisons)} comparisons, zhit wins {wins} and loses {losses}. The table counts them for each peer, and names the "
        "largest win and loss. A plain socket, a lock and the work alone don't count as peers."
    )


def blocks(comparisons: Sequence[Comparison]) -> Iterator[str]:
    def balance(baseline: str) -> float:
        """Runs from -1 for wins without losses to 1 for losses without wins."""
        wins, losses = (len(having(verdict, groups[baseline])) for verdict in (FASTER, SLOWER))
        return (losses - wins) / max(1, losses + wins)

    def line(baseline: str, ones: Sequence[Comparison]) -> list[str]:
        return [baseline, *(cell(verdict, ones) for verdict in VERDICTS)]

    groups: dict[str, list[Comparison]] = {}
    for one in comparisons:
        groups.setdefault(one.baseline, []).append(one)
    if ranked := {baseline: groups[baseline] for baseline in sorted(groups, key=balance)}:
        yield paragraph(overall(comparisons))
        yield table((f"zhit is {FASTER}", UNCLEAR, f"zhit is {SLOWER}"), (line(*entry) for entry in ranked.items()), corner="peer")
