"""The table of costs in the README. It takes its figures from docs/benchmarks.md, so both always agree."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass

import page
from ratios import Ratio
from rounds import Figures

BEGIN = "<!-- benches/run.py writes this table. -->\n"
RIVALS_SHOWN = 2
NO_RIVALS = ("ratio", "a lock", "the work alone")  # A rival runs the code in another process.
POOL = "`zhit.Pool`"
MARGIN_HIDDEN = 10  # In percent. A row prints its margin only if it is wider than this.
SECONDS = {"µs": 1e-6, "ms": 1e-3, "s": 1.0}


@dataclass(frozen=True)
class Row:
    title: str
    section: str
    measure: str  # A row or a column of the section. The first table that has it counts.
    ours: str
    option: str | None = None  # Also shows the figure of the subject "OURS with OPTION".


ROWS = [
    Row("time per call, C to C", "A server in C", "call", "zhit `--processes 4`"),
    Row("time per call, Python to C++", "Ice and gRPC", "call", "zhit"),
    Row("time per web request with five calls, Python to C++ with `setup`", "Ice and gRPC", "web request", "zhit"),
    Row("time per web request with three trivial calls, Python", "A class in Python", "web request", POOL),
    Row("time per web request that fills a small openpyxl workbook", "Real libraries", "openpyxl, 160 rows", POOL, "`gc.freeze()`"),
    Row("PDF web requests per second, Python", "A class in Python", "PDF requests a second", POOL),
    Row("`Executor` jobs per second at 2 ms each, Python", "Jobs", "`map`, 2 ms", "`zhit.Executor`"),
    Row("time to replace a crashed process, Python", "Recovery in Python", "recovery from a crash", POOL, "`preload`"),
    Row("time to a new `Executor`'s first result, Python", "New processes", "first result", "`zhit.Executor`"),
    Row("PDF jobs per second, each in a new process, with `preload`", "New processes", "jobs a second", "zhit"),
    Row("time per shell command that sends one request to `cat`", "Shell commands", "call through `cat`", "zhit"),
]


def margin_note(measure: str, figures: Figures, *ours: str, is_rate: bool = False) -> str:
    """Returns a comment for docs/benchmarks.md with the widest margin among the comparisons that the README's row shows."""
    rivals = [figure for name, figure in figures.items() if is_rival(page.NAMES.get(name, name))]
    shown = sorted(rivals, reverse=is_rate)[:RIVALS_SHOWN]
    spread = max(Ratio.of(figures[name], rival).spread for name in ours for rival in shown)
    return f"<!-- The README's margin for {measure}: {100 * spread:.0f} % -->"


def margin(section: str, measure: str) -> float:
    """Returns the percentage that `margin_note` has recorded. It is infinite after too few rounds."""
    found = re.search(rf"<!-- The README's margin for {re.escape(measure)}: (\w+) % -->", section)
    if not found:
        raise LookupError(f"cannot find the margin of {measure!r} in docs/benchmarks.md; call margin_note in benches/sections.py")
    return float(found[1])


def is_rival(name: str) -> bool:
    return "zhit" not in name and name not in NO_RIVALS


def cells(section: str, measure: str) -> dict[str, str]:
    """Returns each subject with its cell."""
    for table in re.findall(r"^(?:\|.*\n?)+", section, re.MULTILINE):
        head, _, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in table.splitlines())
        if measure in head:
            return {row[0]: row[head.index(measure)] for row in rows}
        for row in rows:
            if row[0] == measure:
                return dict(zip(head[1:], row[1:]))
    raise LookupError(f"cannot find {measure!r} in docs/benchmarks.md; correct ROWS in benches/readme.py")


def cost(cell: str) -> float | None:
    """Returns a number that is lower for a better result. A figure without a unit is a rate."""
    found = re.fullmatch(r"([\d,.]+) ?(µs|ms|s)?", cell)
    if not found:
        return None
    value = float(found[1].replace(",", ""))
    return value * SECONDS[found[2]] if found[2] else -value


def line(row: Row, sections: dict[str, str]) -> list[str]:
    subjects = cells(sections[row.section], row.measure)
    rivals = {name: cell for name, cell in subjects.items() if is_rival(name)}
    ranked = sorted((score, name) for name, cell in rivals.items() if (score := cost(cell)) is not None)
    better = "lower" if subjects[row.ours].endswith(tuple(SECONDS)) else "higher"
    ours = subjects[row.ours]
    if row.option:
        with_option = subjects[f"{row.ours} with {row.option}"]
        ours += f", or {with_option} with {row.option}"
    title = f"{row.title} ({better} is better)"
    percent = margin(sections[row.section], row.measure)
    if math.isinf(percent):
        title += ", too few rounds for a margin"
    elif percent > MARGIN_HIDDEN:
        title += f", ± {percent:.0f} %"
    return [
        title,
        ours,
        ", ".join(f"{name} {rivals[name]}" for _, name in ranked[:RIVALS_SHOWN]),
    ]


def with_table(readme: str, benchmarks: str) -> str:
    """Returns the README with the figures of this page."""
    sections = page.sections_of(benchmarks)
    table = page.table(["zhit", "the fastest alternatives that use another process"], (line(row, sections) for row in ROWS))
    before, _, rest = readme.partition(BEGIN)
    if not rest:
        raise LookupError(f"cannot find the table in the README; write this line before it: {BEGIN}")
    return before + BEGIN + "\n" + table + "\n" + "\n" + re.sub(r"\A\n*(\|.*\n)*\n*", "", rest)
