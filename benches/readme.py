"""The costs in the README. They are the headline rows of docs/benchmarks.md, so both always agree."""

from __future__ import annotations

from collections.abc import Sequence

import summary
from markup import duration, table
from questions import QUESTIONS
from tally import Comparison

BEGIN = "<!-- benches/run.py writes the rest of this section. -->\n"
NEXT_SECTION = "\n## "
# The README promises default settings, so a peer that runs with others must be listed here.
SETTINGS = {"Pyro5": ", with `marshal`", "pdsh": ", with `-R exec`"}


def costs(comparisons: Sequence[Comparison]) -> str:
    lines = []
    for task, row in ((question.task, row) for question in QUESTIONS for row in question.rows if row.headline):
        best = summary.best_alternative(task, row, comparisons)
        lines.append([row.headline, duration(best.ours), f"{best.peer} {duration(best.theirs)}{SETTINGS.get(best.peer, '')}"])
    return table(["zhit", "best alternative"], lines, corner="time per")


def with_costs(readme: str, text: str) -> str:
    """Returns the README with this text between the marker and the next section."""
    before, _, rest = readme.partition(BEGIN)
    if NEXT_SECTION not in rest:
        raise LookupError(f"cannot find the costs in the README; write this line before them, and a heading after them: {BEGIN}")
    return f"{before}{BEGIN}\n{text}\n{rest[rest.index(NEXT_SECTION) :]}"
