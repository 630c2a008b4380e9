"""Counts the ratios that the page prints, so that its summary always agrees with its tables."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import log

from markup import link, listing, paragraph, table
from ratios import FASTER, SLOWER, UNCLEAR, VERDICTS, Figure, Ratio

# For whether zhit has wins, and whether it has losses.
SENTENCES = {
    (True, False): "zhit wins or ties against {}.",
    (True, True): "Against {}, the winner depends on the task.",
    (False, False): "There is no clear difference from {}.",
    (False, True): "zhit loses or ties against {}.",
}


@dataclass(frozen=True)
class Comparison:
    heading: str
    baseline: str
    name: str
    ratio: Ratio  # zhit's time divided by the baseline's.


@dataclass(frozen=True)
class Tally:
    """The comparisons of one section. Each method records one, and returns the text for its cell."""

    heading: str
    comparisons: list[Comparison] = field(default_factory=list)

    def times(self, name: str, baseline: str, ours: Figure, theirs: Figure) -> str:
        ratio = Ratio.of(ours, theirs)
        self.comparisons.append(Comparison(self.heading, baseline, name, ratio))
        return ratio.text

    def rates(self, name: str, baseline: str, ours: Figure, theirs: Figure) -> str:
        """Twice the rate is half the time."""
        return self.times(name, baseline, theirs, ours)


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
    return f"{len(found)}, {'up to' if len(found) > 1 else 'by'} {factor:.{digits}f}× ({largest.name})"


def overall(by_baseline: Mapping[str, Sequence[Comparison]]) -> str:
    """Groups the baselines by whether zhit has any wins, and any losses."""
    outcomes = {baseline: (bool(having(FASTER, ones)), bool(having(SLOWER, ones))) for baseline, ones in by_baseline.items()}
    groups = ((sentence, [name for name, one in outcomes.items() if one == outcome]) for outcome, sentence in SENTENCES.items())
    return " ".join(sentence.format(listing(names)) for sentence, names in groups if names)


def blocks(comparisons: Sequence[Comparison]) -> Iterator[str]:
    def balance(baseline: str) -> float:
        """Runs from -1 for wins without losses to 1 for losses without wins."""
        wins, losses = (len(having(verdict, groups[baseline])) for verdict in (FASTER, SLOWER))
        return (losses - wins) / max(1, losses + wins)

    def line(baseline: str, ones: Sequence[Comparison]) -> list[str]:
        sections = ", ".join(map(link, dict.fromkeys(one.heading for one in ones)))
        return [f"**{baseline}**: {sections}", *(cell(verdict, ones) for verdict in VERDICTS)]

    groups: dict[str, list[Comparison]] = {}
    for one in comparisons:
        groups.setdefault(one.baseline, []).append(one)
    if ranked := {baseline: groups[baseline] for baseline in sorted(groups, key=balance)}:
        yield paragraph(f"{overall(ranked)} The table counts the comparisons, and names the largest win and loss.")
        yield table((f"zhit is {FASTER}", UNCLEAR, f"zhit is {SLOWER}"), (line(*entry) for entry in ranked.items()), corner="baseline")
