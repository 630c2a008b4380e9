"""The costs in the README. Their figures come from docs/benchmarks.md, so both always agree."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass

import page
from ratios import Ratio
from rounds import Figures

BEGIN = "<!-- benches/run.py writes the rest of this section. -->\n"
NEXT_SECTION = "\n## "
POOL, EXECUTOR, STANDARD = "`zhit.Pool`", "`zhit.Executor`", "ProcessPoolExecutor"
FROZEN_POOL = "`zhit.Pool` with `gc.freeze()`"
MARGIN_HIDDEN = 10  # In percent. A row prints its margin only if it is wider than this.


@dataclass(frozen=True)
class Row:
    title: str
    section: str
    measure: str  # A row or a column of the section. The first table that has it counts.
    ours: str
    rivals: tuple[str, ...]  # They do the same work with the same guarantees.


ROWS = [
    Row("time per call from Python to C++", "Ice and gRPC", "call", "zhit", ("Ice", "gRPC")),
    Row("time per web request with three calls to `zhit.Pool`", "A class in Python", "web request", POOL, ("pinned pebble",)),
    Row("throughput of `zhit.Executor`, in 2 ms jobs per second", "Jobs", "`map`, 2 ms", EXECUTOR, (STANDARD, "pebble")),
    Row("time to echo 20 MB from the shell", "Shell commands", "large body from a file", "zhit", ("socat with a relay", "socat")),
    Row("time to broadcast to 20 workers", "Shell commands", "broadcast to 20 workers", "zhit", ("pdsh",)),
    Row("time per shell command that calls `cat`", "Shell commands", "call through `cat`", "zhit", ("gearman",)),
]


def margin_note(measure: str, figures: Figures, ours: str, *rivals: str) -> str:
    """Returns a comment for docs/benchmarks.md with the widest margin among the comparisons that the README's row shows."""
    spread = max(Ratio.of(figures[ours], figures[rival]).spread for rival in rivals)
    return f"<!-- The README's margin for {measure}: {100 * spread:.0f} % -->"


def margin(section: str, measure: str) -> float:
    """Returns the percentage that `margin_note` has recorded. It is infinite after too few rounds."""
    found = re.search(rf"<!-- The README's margin for {re.escape(measure)}: (\w+) % -->", section)
    if not found:
        raise LookupError(f"cannot find the margin of {measure!r} in docs/benchmarks.md; call margin_note in benches/sections.py")
    return float(found[1])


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


def line(row: Row, sections: dict[str, str]) -> list[str]:
    subjects = cells(sections[row.section], row.measure)
    title = row.title
    percent = margin(sections[row.section], row.measure)
    if math.isinf(percent):
        title += ", too few rounds for a margin"
    elif percent > MARGIN_HIDDEN:
        title += f", ± {percent:.0f} %"
    return [title, subjects[row.ours], ", ".join(f"{name} {subjects[name]}" for name in row.rivals)]


def process_pools(sections: dict[str, str]) -> str:
    """Says where a process pool beats zhit."""
    request = cells(sections["A class in Python"], "web request")
    loop = cells(sections["Jobs"], "`submit(f).result()`, 0 ms")
    first = cells(sections["New processes"], "first result")
    workbook = cells(sections["Real libraries"], "openpyxl, 160 rows")
    return page.paragraph(
        f"**A process pool is faster for short work without state.** If those three calls fit into one job, pebble needs only "
        f"{request['pebble']}. A loop of empty `submit(f).result()` calls reaches {loop[STANDARD]} jobs per second with `{STANDARD}`, but "
        f"{loop[EXECUTOR]} with zhit. pebble also forks instead of starting new interpreters, so its first result takes {first['pebble']} "
        f"rather than {first[EXECUTOR]}. And because `Pool` collects reference cycles after a request, a small openpyxl workbook takes "
        f"{workbook[POOL]}, or {workbook[FROZEN_POOL]} with `gc.freeze()`, against pebble's {workbook['pebble']}."
    )


def with_costs(readme: str, benchmarks: str) -> str:
    """Returns the README with the figures of this page."""
    sections = page.sections_of(benchmarks)
    table = page.table(["zhit", "alternatives"], (line(row, sections) for row in ROWS))
    before, _, rest = readme.partition(BEGIN)
    if not rest:
        raise LookupError(f"cannot find the costs in the README; write this line before them: {BEGIN}")
    return f"{before}{BEGIN}\n{table}\n\n{process_pools(sections)}\n{rest[rest.index(NEXT_SECTION) :]}"
