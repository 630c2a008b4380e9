"""Compares two subjects that have taken turns. The speed of a machine drifts, so only figures of the same round are divided."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations_with_replacement
from math import exp, floor, inf, log, sqrt
from statistics import NormalDist, median

CONFIDENCE = 0.95
LEAST_ROUNDS = 6  # With fewer, no interval reaches this confidence.
NARROW = 0.05  # Two ratios with this spread that differ by a tenth do not overlap.
ENOUGH = 0.1  # With this spread, a difference of a fifth is hardly ever missed.
FIFTH = 1.2  # A margin that includes 1, but no difference of this size, shows that two subjects are about as fast.
FASTER, SIMILAR, UNCLEAR, SLOWER = "faster", "about the same", "unclear", "slower"


class Figure(float):
    """The median of some rounds."""

    rounds: Sequence[float]

    @classmethod
    def of(cls, rounds: Sequence[float]) -> Figure:
        figure = cls(median(rounds))
        figure.rounds = rounds
        return figure


@dataclass(frozen=True)
class Ratio:
    value: float
    low: float
    high: float

    @classmethod
    def of(cls, ours: Figure, theirs: Figure) -> Ratio:
        """Returns the estimate of Hodges and Lehmann, with Wilcoxon's interval. Unlike a mean, it bears a few disturbed rounds."""
        logs = [log(one / other) for one, other in zip(ours.rounds, theirs.rounds)]
        means = sorted((one + other) / 2 for one, other in combinations_with_replacement(logs, 2))
        count, value = len(logs), exp(median(means))
        if count < LEAST_ROUNDS:
            return cls(value, 0, inf)
        deviation = sqrt(count * (count + 1) * (2 * count + 1) / 24)
        outside = max(0, floor(len(means) / 2 - NormalDist().inv_cdf((1 + CONFIDENCE) / 2) * deviation - 0.5))
        return cls(value, exp(means[outside]), exp(means[-1 - outside]))

    @property
    def has_margin(self) -> bool:
        return self.high < inf

    @property
    def verdict(self) -> str:
        """Judges a ratio of times. The ends are rounded as in `text`, so that the verdict agrees with the printed margin."""
        low, high = round(self.low, 2), round(self.high, 2)
        if high < 1:
            return FASTER
        if low > 1:
            return SLOWER
        return SIMILAR if 1 / FIFTH < low and high < FIFTH else UNCLEAR

    @property
    def text(self) -> str:
        """The form for readers. It gives both ends of the margin, because a wide one is far from symmetric."""
        if not self.has_margin:
            return f"{self.value:.2f} (no margin)"
        value = f"{self.value:.2f}" if self.verdict in (FASTER, SLOWER) else self.verdict
        return f"{value} ({self.low:.2f}–{self.high:.2f})"

    @property
    def spread(self) -> float:
        """The larger distance to an end of the interval, as a share of the value."""
        return max(self.high / self.value - 1, 1 - self.low / self.value)

    def __str__(self) -> str:
        return f"{self.value:.2f}" + (f" ± {100 * self.spread:.0f} %" if self.has_margin else "")
