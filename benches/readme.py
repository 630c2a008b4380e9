"""The costs in the README. They come from the same records as docs/benchmarks.md, so both always agree.

If you add a row, make its section measure it at full length, with `Plan.for_row`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from jobs import measure as jobs
from markup import duration, megabytes, paragraph, table
from pool import measure as pool
from ratios import Figure, Ratio
from records import Record
from rounds import Figures
from rpc import measure as rpc
from shell import measure as shell

BEGIN = "<!-- benches/run.py writes the rest of this section. -->\n"
NEXT_SECTION = "\n## "
SECTIONS = {"rpc", "python", "jobs", "shell"}  # The README needs these.


def line(title: str, times: Figures, rival: str, ours: str = "zhit") -> list[str]:
    return [title, duration(times[ours]), f"{rival} {duration(times[rival])}", Ratio.of(times[ours], times[rival]).text]


def lines(records: Mapping[str, Record]) -> Iterator[list[str]]:
    from_python, commands, sizes = records["rpc"].results[rpc.PYTHON], records["shell"].results, records["shell"].sizes
    rates = records["jobs"].results[jobs.IN_README]
    per_job = {peer: Figure.of([1 / one for one in rate.rounds]) for peer, rate in rates.items()}
    broadcast = shell.broadcast_title(sizes.broadcast_workers)
    yield line("call from Python to C++", from_python[rpc.CALL], rpc.ICE)
    yield line(f"web request with {rpc.CALLS} such calls", from_python[rpc.WEB_REQUEST], rpc.ICE)
    yield line("web request to `zhit.Pool`", records["python"].results.speed[pool.IN_README], pool.PINNED)
    yield line(f"{jobs.IN_README.milliseconds} ms job, on two processes", per_job, jobs.BASELINE, ours="zhit.Executor")
    yield line("shell command that calls `cat`", commands[shell.CALL], shell.GEARMAN)
    yield line(f"{megabytes(sizes.large_bytes)} through `cat`", commands[shell.FROM_FILE], shell.SOCAT)
    yield line(broadcast, commands[broadcast], shell.PDSH)


def costs(records: Mapping[str, Record]) -> str:
    one_job = records["python"].results.speed[pool.IN_README]["pebble"]
    blocks = [
        paragraph(
            "In these [benchmarks](docs/benchmarks.md), a ratio below 1 means that zhit is faster. Its margin of error is in parentheses."
        ),
        table(["zhit", "alternative", "ratio"], lines(records), corner="time per"),
        paragraph(
            "Ice uses TCP, while zhit uses a Unix socket. *Pinned pebble* is a process pool that keeps an object in one process, as zhit "
            f"does. If the request fits into one job, pebble takes {duration(one_job)}."
        ),
    ]
    return "\n\n".join(blocks)


def with_costs(readme: str, text: str) -> str:
    """Returns the README with this text between the marker and the next section."""
    before, _, rest = readme.partition(BEGIN)
    if NEXT_SECTION not in rest:
        raise LookupError(f"cannot find the costs in the README; write this line before them, and a heading after them: {BEGIN}")
    return f"{before}{BEGIN}\n{text}\n{rest[rest.index(NEXT_SECTION) :]}"
