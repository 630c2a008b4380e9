"""The Markdown that the pages and the README share."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Sequence


def duration(seconds: float) -> str:
    value, unit = (seconds, "s") if seconds >= 1 else (seconds * 1e3, "ms") if seconds >= 1e-3 else (seconds * 1e6, "µs")
    return f"{value:.{1 if value < 10 else 0}f} {unit}"


def megabytes(size: float) -> str:
    return f"{size / 1e6:,.0f} MB"


def listing(names: Sequence[str]) -> str:
    return f"{', '.join(names[:-1])} and {names[-1]}" if len(names) > 1 else names[0]


def anchor(heading: str) -> str:
    return "#" + re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def paragraph(words: str) -> str:
    return textwrap.fill(words, 140, break_long_words=False, break_on_hyphens=False)


def row(cells: Sequence[str]) -> str:
    return f"| {' | '.join(cells)} |"


def table(head: Iterable[str], lines: Iterable[Sequence[str]], corner: str = "") -> str:
    titles = [corner, *head]
    return "\n".join([row(titles), "|---" * len(titles) + "|", *map(row, lines)])
