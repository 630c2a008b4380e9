"""The text of docs/benchmarks.md. Each sentence either comes from the figures, or holds whatever they are."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping

from c_server import measure as c
from forwarded import measure as forwarded
from full import measure as full
from jobs import measure as jobs
from pool import CALLS, PROCESSES, THREADS
from pool import measure as pool
from ratios import CONFIDENCE, LEAST_ROUNDS, NARROW, Figure, Ratio
from rounds import FAULTS, MEDIUM_BYTES, MOST_ROUNDS, ROW_SECONDS, SMALL_BYTES, TIMEOUT_SECONDS, Figures, Sizes
from roundtrip import measure as roundtrip
from rpc import chart
from rpc import measure as rpc
from starts import measure as starts
from starts import program

NAMES = {
    c.THREADS: f"zhit `{c.THREADS}`",
    c.PROCESSES: f"zhit `{c.PROCESSES}`",
    "zhit": "`zhit.Pool`",
    "zhit.Executor": "`zhit.Executor`",
    "lock": "a lock",
}


def duration(seconds: float) -> str:
    value, unit = (seconds, "s") if seconds >= 1 else (seconds * 1e3, "ms") if seconds >= 1e-3 else (seconds * 1e6, "µs")
    return f"{value:.{1 if value < 10 else 0}f} {unit}"


def megabytes(size: float) -> str:
    return f"{size / 1e6:.0f} MB"


def paragraph(words: str, indent: str = "") -> str:
    return textwrap.fill(words, 140, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def row(cells: list[str]) -> str:
    return f"| {' | '.join(cells)} |"


def table(head: Iterable[str], lines: Iterable[list[str]]) -> str:
    titles = ["", *head]
    return "\n".join([row(titles), "|---" * len(titles) + "|", *map(row, lines)])


def ratio(ours: Figure, theirs: Figure) -> str:
    return str(Ratio.of(ours, theirs))


def rates(ours: Figure, theirs: Figure) -> list[str]:
    return [f"{ours:,.0f}", f"{theirs:,.0f}", ratio(ours, theirs)]


def rivals(figures: Figures) -> Figures:
    """Returns the figures of the peers that call another process."""
    return {peer: value for peer, value in figures.items() if peer not in ("zhit", "lock")}


def c_section(results: c.Results, sizes: Sizes) -> Iterator[str]:
    def line(title: str, figures: Mapping[str, float], show: Callable[[float], str], last: str = "–") -> list[str]:
        return [title, *(show(figures[subject]) if subject in figures else "–" for subject in c.SUBJECTS), last]

    yield paragraph(
        f"The pages and the server use `zhit.h`. A page connects, makes {c.CALLS} calls and closes. The pages and the server have a core "
        "each, or share one. HAProxy has `mode tcp`. The ratio compares zhit's processes with HAProxy."
    )
    lines = [line(name, figures, duration, ratio(figures[c.PROCESSES], figures[c.HAPROXY])) for name, figures in results.times.items()]
    lines += [line("memory, idle", results.idle, megabytes), line("memory, peak with large bodies", results.peak, megabytes)]
    for fault, recoveries in results.recoveries.items():
        lines.append(line(f"recovery from a {fault}", {name: one.seconds for name, one in recoveries.items()}, duration))
        lost = {name: one.lost for name, one in recoveries.items()}
        lines.append(line(f"other pages lost in a {fault}", lost, lambda count: f"{count} of {c.SLOTS - 1}"))
    yield table([*(NAMES.get(subject, subject) for subject in c.SUBJECTS), "ratio"], lines)
    yield paragraph(
        f"Memory is resident, without your server. With `--slots {sizes.many_slots}`, zhit has {megabytes(results.idle_with_many_slots)}."
    )
    yield paragraph(
        "During a recovery, open pages hold all other slots. While one process hangs, a page on the others takes "
        f"{ratio(results.beside_hang['beside'], results.beside_hang['without'])} times its usual time."
    )


def python_section(results: pool.Results, sizes: Sizes) -> Iterator[str]:
    def speed(peer: str) -> list[str]:
        times = (duration(results.speed[name][peer]) for name in ("call", "page", "reply", "large"))
        return [NAMES.get(peer, peer), *times, f"{results.speed['pdfium'][peer]:.0f}"]

    def robustness(peer: str) -> list[str]:
        outcomes = (results.recoveries[fault].get(peer, "–") for fault in FAULTS)
        recoveries = (outcome if isinstance(outcome, str) else duration(outcome) for outcome in outcomes)
        return [NAMES.get(peer, peer), megabytes(max(results.memory[peer].values())), *recoveries]

    yield paragraph(
        f"A page creates an object, makes {CALLS} calls and closes it. The pools have {PROCESSES} processes. For pebble and "
        "ProcessPoolExecutor, a page is a single job. *Pinned pebble* does zhit's work: a page reserves a process, keeps its object "
        "there, and sends a job for each step. `multiprocessing.managers` and Pyro5 have one process with a lock, and RPyC forks for each "
        "page. The lock runs the class in the web server."
    )
    columns = {
        "call": "call",
        "page": "page",
        "reply": f"reply of {MEDIUM_BYTES // 1000} KB",
        "large": "large body",
        "pdfium": "PDF requests a second",
    }
    ratios = [f"zhit / {pool.PINNED}", *(ratio(results.speed[name]["zhit"], results.speed[name][pool.PINNED]) for name in columns)]
    yield table(columns.values(), [*map(speed, pool.PEERS), ratios])
    yield paragraph(f"For the last column, each of {THREADS} threads opens files with pypdfium2, and renders each {CALLS} times.")
    kinds = {
        "rows": f"{sizes.rows:,} rows",
        "frame": f"DataFrame of {sizes.frame_rows:,} rows",
        "dict": f"{megabytes(sizes.large_bytes)} in a dict",
    }
    lines = [[NAMES.get(peer, peer), *(duration(results.fetches[kind][peer]) for kind in kinds)] for peer in pool.PAIR]
    lines.append([" / ".join(pool.PAIR), *(ratio(*(results.fetches[kind][peer] for peer in pool.PAIR)) for kind in kinds)])
    yield table(kinds.values(), lines)
    yield paragraph("These pages fetch one finished result. The rows are dicts, and they and the DataFrame have four columns.")
    yield table(("memory for a large body", *(f"recovery from a {fault}" for fault in FAULTS)), map(robustness, pool.PEERS))
    yield paragraph(
        f"Memory is the largest growth of any process. For a hang, {PROCESSES} calls never return. A cell without a time describes the "
        f"first {sizes.fault_seconds} s."
    )


def full_section(in_c: full.InC, in_python: full.InPython) -> Iterator[str]:
    def costs(turn: full.Turn) -> list[str]:
        return [duration(turn.cpu_seconds), f"{turn.switches:.1f}"]

    yield paragraph(
        f"The figures are pages a second on {PROCESSES} processes with one slot each. A call uses the stated CPU time. All programs share "
        "all cores."
    )
    yield "In C, against HAProxy with a queue and `maxconn 1`:"
    yield table(("zhit", "HAProxy", "ratio"), ([str(load), *rates(one["zhit"].rate, one[c.HAPROXY].rate)] for load, one in in_c.items()))
    yield "The cost of a page, without client and server:"
    yield table(
        ("zhit, CPU time", "context switches", "HAProxy, CPU time", "context switches"),
        ([str(load), *costs(one["zhit"]), *costs(one[c.HAPROXY])] for load, one in in_c.items() if not load.milliseconds),
    )
    yield "In Python:"
    yield table(
        (NAMES["zhit"], pool.PINNED, "ratio", "pebble", "ratio"),
        ([str(load), *rates(one["zhit"], one[pool.PINNED]), *rates(one["zhit"], one["pebble"])[1:]] for load, one in in_python.items()),
    )


def jobs_section(rows: dict[jobs.Batch, Figures]) -> Iterator[str]:
    yield paragraph(
        f"The figures are items a second on {PROCESSES} processes, from one thread. An item uses the stated CPU time. `zhit.Pool` creates "
        "an instance for each item."
    )
    yield table(
        (title for ours, theirs in jobs.PAIRS for title in (NAMES[ours], theirs, "ratio")),
        ([str(batch), *(cell for ours, theirs in jobs.PAIRS for cell in rates(one[ours], one[theirs]))] for batch, one in rows.items()),
    )


def starts_section(rows: dict[starts.Row, Figures], in_c: Figures, sizes: Sizes) -> Iterator[str]:
    def line(row: starts.Row, times: Figures) -> list[str]:
        cells = (duration(times[peer]) if peer in times else "–" for peer in starts.PEERS)
        return [row.title, *cells, f"{ratio(times['zhit'], times[row.rival])} of {row.rival}"]

    yield paragraph(
        f"Each turn is a new program with {program.PROCESSES} processes for empty jobs, on a host without a broker. The *first result* "
        "counts from the constructor, and a *whole program* from the start of Python until its exit. pebble forks the program."
    )
    yield table([NAMES["zhit.Executor"], *starts.PEERS[1:], "ratio"], (line(row, times) for row, times in rows.items()))
    yield paragraph(
        "With a new process for each job, the figure is 1 / throughput, and no peer preloads modules. loky cannot replace its processes. "
        "spawn and forkserver use `multiprocessing.Pool` in these rows, and `ProcessPoolExecutor` in the others."
    )
    yield "Pages a second of a server in C that does nothing, with `--max-hits 1`:"
    yield table(
        (f"beside {sizes.sleepers:,} sleeping processes", "without them", "ratio"),
        [[f"zhit `--processes {PROCESSES}`", *rates(in_c[starts.BESIDE], in_c[starts.ALONE])]],
    )


def preload_section(results: starts.Preloaded, sizes: Sizes) -> Iterator[str]:
    job, crash, memory = results
    yield paragraph(
        "With [`preload`](preload.md), each job gets a new process, and renders a PDF. All peers have preloaded numpy and pypdfium2, and "
        "only zhit has a sandbox. The others use `multiprocessing.Pool`."
    )
    yield table(
        ("zhit", "forkserver", "fork", "zhit / forkserver", "zhit / fork"),
        [
            [
                "jobs a second",
                *(f"{1 / job[peer]:.0f}" for peer in starts.FORKING),
                *(ratio(job[peer], job["zhit"]) for peer in starts.FORKING[1:]),
            ]
        ],
    )
    subjects = "zhit", starts.WITHOUT
    yield table(
        ("with `preload`", "without it"),
        [
            ["the delay of the first page after a crash, with pandas", *(duration(crash[subject]) for subject in subjects)],
            [
                f"the memory of eight servers with an array of {megabytes(sizes.model_bytes)}",
                *(megabytes(memory[subject]) if subject in memory else "–" for subject in subjects),
            ],
        ],
    )


def times_table(subjects: tuple[str, ...], rows: dict[str, Figures]) -> str:
    """The ratio compares zhit with the first subject."""

    def line(name: str, times: Figures) -> list[str]:
        return [name, *(duration(times[one]) if one in times else "–" for one in subjects), ratio(times["zhit"], times[subjects[0]])]

    return table([*subjects, f"zhit / {subjects[0]}"], (line(name, times) for name, times in rows.items()))


def roundtrip_section(rows: dict[str, Figures]) -> Iterator[str]:
    yield paragraph("`zhit ping --hops` calls the builtin `echo`. The peers are minimal C programs; NATS uses loopback TCP.")
    yield times_table(roundtrip.SUBJECTS, rows)


def forwarded_section(rows: dict[str, Figures]) -> Iterator[str]:
    yield paragraph(
        f"zhit forwards with `--framing raw --connect`. `redis-benchmark` runs {forwarded.CLIENTS} clients, and its times are 1 / "
        "throughput. TLS checks both certificates."
    )
    yield times_table(forwarded.SUBJECTS, rows)
    yield "Each new connection reserves a slot, so keep connections open."


def rpc_section(results: rpc.Results) -> Iterator[str]:
    def cells(times: Figures) -> Iterator[str]:
        yield duration(times["zhit"])
        for peer in rpc.PEERS:
            yield from (duration(times[peer]), ratio(times["zhit"], times[peer]))

    yield paragraph(
        f"zhit, ZeroC Ice and gRPC serve one C++ class on {rpc.SLOTS} threads, and each page [reserves one](../benches/rpc/cpp/slots.hpp). "
        f"A call has three small arguments. A page creates an object, makes {rpc.CALLS} calls and closes it. For {rpc.PAGES} at a time, "
        "the figure is 1 / throughput."
    )
    yield f"![{chart.TITLE}]({chart.FILE})"
    yield f"From {rpc.PYTHON}:"
    head = ["zhit", *(title for peer in rpc.PEERS for title in (peer, "ratio"))]
    yield table(head, ([name, *cells(times)] for name, times in results[rpc.PYTHON].items()))
    yield paragraph(
        "zhit and Python's gRPC use Unix sockets, and the others loopback TCP. The pages of a peer share one connection. gRPC's server is "
        "synchronous. Ice has no streams, so calls of 1 MB overlap. Debian has neither peer for .NET. The allocator has its defaults. "
        "With these, glibc can return the memory of the doubles after each call; a larger `MALLOC_TRIM_THRESHOLD_` and "
        "`MALLOC_MMAP_THRESHOLD_` prevent that."
    )


def sections_of(text: str) -> dict[str, str]:
    """Returns the text below each heading of a page."""
    return {heading: body.strip() for heading, body in re.findall(r"^## (.*)\n((?:(?!## ).*\n)*)", text, re.MULTILINE)}


class Page:
    """The sections of an existing page. A run replaces some of them, and keeps the others."""

    def __init__(self, text: str, headings: list[str], sizes: Sizes) -> None:
        self.headings, self.large = headings, megabytes(sizes.large_bytes)
        self.bodies = sections_of(text)

    def replace(self, heading: str, blocks: Iterable[str]) -> None:
        self.bodies[heading] = "\n\n".join(blocks)

    def blocks(self) -> Iterator[str]:
        yield "<!-- benches/run.py writes this page. Edit benches/page.py instead. -->\n# Benchmarks"
        yield "All figures come from `benches/run.py PROGRAM`. The programs take turns, and each time is a median."
        yield paragraph(
            f"Ratios come from the single rounds. A row gets {LEAST_ROUNDS} to {MOST_ROUNDS}, until its ratios are within "
            f"± {100 * NARROW:.0f} %, or {ROW_SECONDS} s have passed. The spread covers the noise of one run, with a confidence a little "
            f"below {100 * CONFIDENCE:.0f} %."
        )
        yield paragraph(
            f"A [page](start.md#terms) is one Hit. A *call* sends {SMALL_BYTES} bytes and gets them back, and a *large body* "
            f"does this with {self.large}. *Recovery* lasts from a call that crashes or hangs until a new page has its reply, with a "
            f"deadline of {TIMEOUT_SECONDS} s and no core files."
        )
        yield from (f"## {heading}\n\n{self.bodies[heading]}" for heading in self.headings if heading in self.bodies)
        yield "## Why zhit is slower for short calls"
        yield paragraph(
            "Each page passes two threads of zhit and opens two connections, and each call is a round trip. HAProxy has one thread, and a "
            "process pool gets the whole page in one message."
        )

    def text(self) -> str:
        return "\n\n".join(self.blocks()) + "\n"
