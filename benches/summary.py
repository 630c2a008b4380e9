"""Writes docs/benchmarks.md: for each question, its rows with the best alternative, the worst of all its comparisons, and the verdict."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import page
from markup import anchor, duration, paragraph, table
from questions import QUESTIONS, Question, Row
from ratios import CONFIDENCE, ENOUGH, FIFTH, SIMILAR
from records import Record
from rounds import LEAST_MAIN_ROUNDS, MAIN_ROW_SECONDS
from tally import Comparison, Task

ALL_ROWS = "../benches/results.md"


def alternatives(task: Task, row: Row, comparisons: Sequence[Comparison]) -> list[Comparison]:
    found = (one for one in comparisons if (one.task, one.title, one.subject) == (task, row.title, row.subject))
    return [one for one in found if not row.peers or one.peer in row.peers]


def best_alternative(task: Task, row: Row, comparisons: Sequence[Comparison]) -> Comparison:
    return max(alternatives(task, row, comparisons), key=lambda one: one.ratio.value)


def is_complete(comparisons: Sequence[Comparison]) -> bool:
    """False if a section is missing, or was measured with other sizes."""
    return all(alternatives(question.task, row, comparisons) for question in QUESTIONS for row in question.main_rows)


def doubts(comparisons: Sequence[Comparison]) -> Iterator[str]:
    """Names the figures that a verdict no longer fits."""
    for question in QUESTIONS if is_complete(comparisons) else ():
        for row in question.main_rows:
            best = best_alternative(question.task, row, comparisons)
            least, most = row.assumed
            if not least <= best.ratio.value <= most:
                yield (
                    f'the verdict on "{question.task.value}" assumes a ratio from {least:.2f} to {most:.2f} for "{row.label}", but '
                    f"{best.peer} gives {best.ratio.value:.2f}; revise it in benches/questions.py"
                )


def label_of(unlisted: Comparison) -> str:
    """The question has no label for this row, so a link explains it."""
    subject = "" if unlisted.subject == "zhit" else f", {page.NAMES.get(unlisted.subject, unlisted.subject)}"
    return f"[{unlisted.title}{subject}]({ALL_ROWS}{anchor(unlisted.heading)})"


def answer(question: Question, comparisons: Sequence[Comparison]) -> Iterator[str]:
    def line(label: str, one: Comparison) -> list[str]:
        ratio = f"**{one.ratio.text}**" if one is worst else one.ratio.text
        return [label, duration(one.ours), f"{one.peer} {duration(one.theirs)}", ratio]

    worst = max((one for one in comparisons if one.task == question.task), key=lambda one: one.ratio.value)
    shown = [(row.label, best_alternative(question.task, row, comparisons)) for row in question.rows]
    if not any(one is worst for _, one in shown):
        shown.append((label_of(worst), worst))
    yield f"## {question.task.value}"
    yield paragraph(question.setup)
    yield table(("zhit", "best alternative", "ratio"), (line(label, one) for label, one in shown), corner="time per")
    yield from map(paragraph, filter(None, (question.explanation, question.verdict)))
    if question.picture:
        yield question.picture


def overview() -> str:
    lines = ([f"[{question.task.value}]({anchor(question.task.value)})", question.gist] for question in QUESTIONS)
    return table(("zhit is",), lines, corner="task")


def method(records: Sequence[Record]) -> Iterator[str]:
    yield from page.provenance(records)
    if any(record.was_busy for record in records):
        yield f"**The machine was busy during [some sections]({ALL_ROWS}), so their times are inflated and noisy.**"
    yield paragraph(
        f"The programs take turns, and the tables show the medians. Each row gets at least {LEAST_MAIN_ROUNDS} rounds, and more until its "
        f"margin against the main alternatives is within {ENOUGH:.0%} or {MAIN_ROW_SECONDS} s have passed. The margin covers the noise within one run at about "
        f"{CONFIDENCE:.0%} confidence, and *{SIMILAR}* means that it includes 1 but rules out a difference of {FIFTH - 1:.0%}. Ratios "
        "compare figures from the same round, so they can differ from the ratio of the medians."
    )
    yield paragraph(
        "Each web request is simulated and uses one [Hit](glossary.md). With several requests or jobs at once, a time is the wall time "
        "divided by their number."
    )


def write(comparisons: Sequence[Comparison], records: Sequence[Record]) -> str:
    blocks = [
        "<!-- benches/run.py writes this page. Edit benches/questions.py or benches/summary.py instead. -->\n# Benchmarks",
        paragraph(
            "zhit's overhead matters most for short Hits: each one opens two connections, and each call is a round trip. Find your task "
            "below to see what that costs, and when another tool is the better choice."
        ),
        overview(),
        paragraph(
            "In the following tables, a *ratio* is zhit's time divided by the alternative's, so below 1, zhit is faster. Its margin of "
            f"error is in parentheses. The ratio in **bold** is zhit's worst in [all results]({ALL_ROWS}) for that task. A plain "
            "socket, a lock and the work alone are often faster still, but don't count as alternatives unless there is no other."
        ),
        *(block for question in QUESTIONS for block in answer(question, comparisons)),
        "## Method",
        *method(records),
    ]
    return "\n\n".join(blocks) + "\n"
