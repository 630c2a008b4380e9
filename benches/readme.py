"""The costs in the README. They come from the same records as docs/benchmarks.md, so both always agree.

If you add a row, make its section measure it at full length, with `Plan.for_row`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from markup import duration, paragraph, table
from ratios import UNCLEAR, Ratio
from records import Record
from rounds import Figures
from rpc import measure as rpc
from shell import measure as shell

BEGIN = "<!-- benches/run.py writes the rest of this section. -->\n"
NEXT_SECTION = "\n## "
SECTIONS = {"rpc", "shell"}  # The README needs these.


def line(title: str, times: Figures, rival: str) -> list[str]:
    ratio = Ratio.of(times["zhit"], times[rival])
    shown = ratio.text if ratio.verdict == UNCLEAR else f"{ratio.value:.2f}"
    return [title, duration(times["zhit"]), f"{rival} {duration(times[rival])}", shown]


def lines(records: Mapping[str, Record]) -> Iterator[list[str]]:
    from_python, commands, sizes = records["rpc"].results[rpc.PYTHON], records["shell"].results, records["shell"].sizes
    broadcast = shell.broadcast_title(sizes.broadcast_workers)
    yield line("shell command that calls `cat`", commands[shell.CALL], shell.GEARMAN)
    yield line(broadcast, commands[broadcast], shell.PDSH)
    yield line(f"web request with {rpc.CALLS} calls from Python to C++", from_python[rpc.WEB_REQUEST], rpc.ICE)


def costs(records: Mapping[str, Record]) -> str:
    blocks = [
        "In these [benchmarks](docs/benchmarks.md), a ratio below 1 means that zhit is faster.",
        table(["zhit", "alternative", "ratio"], lines(records), corner="time per"),
        paragraph("In the last row, both reuse their threads, which is not zhit's default. Ice uses TCP, and zhit a Unix socket."),
    ]
    return "\n\n".join(blocks)


def with_costs(readme: str, text: str) -> str:
    """Returns the README with this text between the marker and the next section."""
    before, _, rest = readme.partition(BEGIN)
    if NEXT_SECTION not in rest:
        raise LookupError(f"cannot find the costs in the README; write this line before them, and a heading after them: {BEGIN}")
    return f"{before}{BEGIN}\n{text}\n{rest[rest.index(NEXT_SECTION) :]}"
