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
        f"The pages and the server use `zhit.h`. They talk directly over a Unix socket, through HAProxy (`mode tcp`), or through "
        f"`zhit serve` with threads or with processes. A page connects, makes {c.CALLS} calls and closes. The pages and the server have "
        "a core each, or share one core with everything else. Clients in other languages add their own time. The ratio compares "
        "zhit's processes with HAProxy."
    )
    lines = [line(name, figures, duration, ratio(figures[c.PROCESSES], figures[c.HAPROXY])) for name, figures in results.times.items()]
    lines += [line("memory, idle", results.idle, megabytes), line("memory, peak with large bodies", results.peak, megabytes)]
    for fault, recoveries in results.recoveries.items():
        lines.append(line(f"recovery from a {fault}", {name: one.seconds for name, one in recoveries.items()}, duration))
        lost = {name: one.lost for name, one in recoveries.items()}
        lines.append(line(f"other pages lost in a {fault}", lost, lambda count: f"{count} of {c.SLOTS - 1}"))
    yield table([*(NAMES.get(subject, subject) for subject in c.SUBJECTS), "ratio"], lines)
    yield paragraph(
        "Memory is the resident memory of all processes of HAProxy or zhit, without your server. Idle slots need memory, too: "
        f"with `--slots {sizes.many_slots}`, zhit has {megabytes(results.idle_with_many_slots)}."
    )
    yield paragraph(
        "During a recovery, open pages hold all other slots, so the next page needs the slot of the faulty call. A plain socket and "
        "HAProxy neither restart a server nor end a call that hangs. While one of the processes hangs, a page on the others takes "
        f"{ratio(results.beside_hang['beside'], results.beside_hang['without'])} of its usual time."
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
        f"A page creates an object, makes {CALLS} calls and closes it. `zhit.Pool`, pebble and ProcessPoolExecutor have {PROCESSES} "
        "processes. The last two keep no object between calls, so their page is a single job. *Pinned pebble* does the same work as zhit: "
        f"a page takes one of {PROCESSES} pebble pools with one process each from a queue, keeps its object there, and sends a job for each "
        "step. `multiprocessing.managers` and Pyro5 (with marshal) have one process with a lock, and RPyC forks for each page. A plain "
        "lock runs the class in the web server itself."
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
    yield paragraph(
        f"For the last column, {THREADS} threads send requests. Each opens a file with pypdfium2, and renders it {CALLS} times."
    )
    kinds = {
        "rows": f"{sizes.rows:,} rows",
        "frame": f"DataFrame of {sizes.frame_rows:,} rows",
        "dict": f"{megabytes(sizes.large_bytes)} in a dict",
    }
    lines = [[NAMES.get(peer, peer), *(duration(results.fetches[kind][peer]) for kind in kinds)] for peer in pool.PAIR]
    lines.append([" / ".join(pool.PAIR), *(ratio(*(results.fetches[kind][peer] for peer in pool.PAIR)) for kind in kinds)])
    yield table(kinds.values(), lines)
    yield paragraph(
        "These pages make one call that returns a large result, which the server has built before. The rows are a list of dicts with four "
        "keys, the DataFrame has four columns of numbers, and the last dict holds bytes."
    )
    yield table(("memory for a large body", *(f"recovery from a {fault}" for fault in FAULTS)), map(robustness, pool.PEERS))
    yield paragraph(
        "Memory is the largest growth of any process, including the web server with its argument and result. After a crash, a pool's other "
        f"process may serve the next page. For a hang, {PROCESSES} calls never return; RPyC leaves their processes running. A cell without "
        f"a time describes the first {sizes.fault_seconds} s."
    )


def full_section(in_c: full.InC, in_python: full.InPython) -> Iterator[str]:
    def costs(turn: full.Turn) -> list[str]:
        return [duration(turn.cpu_seconds), f"{turn.switches:.1f}"]

    yield paragraph(
        f"The figures are pages a second on {PROCESSES} processes with one slot each. Each thread of the client begins a new page as soon "
        "as its last one ends. A call uses the stated CPU time in the server. Clients, servers and zhit share all cores."
    )
    yield paragraph(f"In C, the pages reach `zhit serve --processes {PROCESSES}`, or HAProxy with a queue and `maxconn 1` for each server.")
    yield table(("zhit", "HAProxy", "ratio"), ([str(load), *rates(one["zhit"].rate, one[c.HAPROXY].rate)] for load, one in in_c.items()))
    yield "Each page costs zhit or HAProxy this much, without the client and the server:"
    yield table(
        ("zhit, CPU time", "context switches", "HAProxy, CPU time", "context switches"),
        ([str(load), *costs(one["zhit"]), *costs(one[c.HAPROXY])] for load, one in in_c.items() if not load.milliseconds),
    )
    yield "In Python, pinned pebble does the same work as zhit. pebble is the bound, because it runs all calls of a page as a single job."
    yield table(
        (NAMES["zhit"], pool.PINNED, "ratio", "pebble", "ratio"),
        ([str(load), *rates(one["zhit"], one[pool.PINNED]), *rates(one["zhit"], one["pebble"])[1:]] for load, one in in_python.items()),
    )


def jobs_section(rows: dict[jobs.Batch, Figures]) -> Iterator[str]:
    yield paragraph(
        f"The figures are items a second on {PROCESSES} processes. One thread submits a batch, and reads all results. An item uses the "
        "stated CPU time. `zhit.Pool` creates an instance for each item, and the others call a function."
    )
    yield table(
        (title for ours, theirs in jobs.PAIRS for title in (NAMES[ours], theirs, "ratio")),
        ([str(batch), *(cell for ours, theirs in jobs.PAIRS for cell in rates(one[ours], one[theirs]))] for batch, one in rows.items()),
    )


def times_table(subjects: tuple[str, ...], rows: dict[str, Figures]) -> str:
    """The ratio compares zhit with the first subject."""

    def line(name: str, times: Figures) -> list[str]:
        return [name, *(duration(times[one]) if one in times else "–" for one in subjects), ratio(times["zhit"], times[subjects[0]])]

    return table([*subjects, f"zhit / {subjects[0]}"], (line(name, times) for name, times in rows.items()))


def roundtrip_section(rows: dict[str, Figures]) -> Iterator[str]:
    yield paragraph(
        "`zhit ping --hops` calls the builtin `echo` on both routes of `zhit client`. The peers are minimal C programs that reserve "
        "nothing; NATS uses loopback TCP."
    )
    yield times_table(roundtrip.SUBJECTS, rows)


def forwarded_section(rows: dict[str, Figures]) -> Iterator[str]:
    yield paragraph(
        f"With `--framing raw --connect`, zhit forwards to Redis, or large bodies to the C server. `redis-benchmark` runs "
        f"{forwarded.CLIENTS} clients, which keep their connections or open one for each request; its times are 1 / throughput. Calls "
        "reach `zhit serve` over loopback, and TLS checks both certificates."
    )
    yield times_table(forwarded.SUBJECTS, rows)
    yield "Each connection passes two processes of zhit and reserves a slot, so keep connections open."


def rpc_section(results: rpc.Results) -> Iterator[str]:
    def cells(times: Figures) -> Iterator[str]:
        yield duration(times["zhit"])
        for peer in rpc.PEERS:
            yield from (duration(times[peer]), ratio(times["zhit"], times[peer]))

    yield paragraph(
        f"zhit, ZeroC Ice and gRPC serve the same C++ class on {rpc.SLOTS} threads. Each page has one of them to itself; the peers get "
        f"this from [slots.hpp](../benches/rpc/cpp/slots.hpp). Here, a call has three small arguments, and a page creates an object, "
        f"makes {rpc.CALLS} calls and closes it. For {rpc.PAGES} at a time, the figure is 1 / throughput. The records are a result with "
        "four fields each, and the doubles travel both ways. If a ratio is above 1, zhit is slower."
    )
    yield f"![{chart.TITLE}]({chart.FILE})"
    for language, rows in results.items():
        note = ", beside the peers' clients in Java, because Debian has neither for .NET" if language == rpc.DOTNET else ""
        yield f"From {language}{note}:"
        head = ["zhit", *(title for peer in rpc.PEERS for title in (rpc.peer_name(language, peer), "ratio"))]
        yield table(head, ([name, *cells(times)] for name, times in rows.items()))
    yield paragraph(
        "zhit and Python's gRPC use Unix sockets. Ice and Debian's gRPC for Java have none, and use loopback TCP. The pages of a peer "
        "share one connection. gRPC's server has the synchronous API. Ice has no streams, so several calls of 1 MB overlap. .NET awaits "
        "its calls, and the other clients block. All processes have the allocator's defaults, so the time for a large value also depends "
        "on the rows before it."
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
        yield paragraph(
            "All figures come from `benches/run.py PROGRAM`. The programs take turns, and each time is the median of the "
            "rounds. Memory is measured once."
        )
        yield paragraph(
            "A ratio comes from the quotients of the single rounds, so it can differ a little from that of the two medians. Its spread "
            f"is the interval for a confidence of {100 * CONFIDENCE:.0f} %. A row gets at least {LEAST_ROUNDS} rounds. It gets more until "
            f"its ratios are within ± {100 * NARROW:.0f} %, but at most {MOST_ROUNDS}, and none after {ROW_SECONDS} s. The spread covers "
            "the noise of one run, and not another machine or another day."
            " The early end lowers the confidence a little."
        )
        yield paragraph(
            f"A *page* is one HTTP request of a web application; only its use of the server is measured. A *call* sends {SMALL_BYTES} "
            f"bytes and gets them back, and a *large body* does this with {self.large}. *Recovery* is the time from the start of a call that "
            f"crashes or hangs until a new page has its reply. For a hang, this includes the call's deadline of {TIMEOUT_SECONDS} s. "
            "Core files are off; by default, a crash also waits for the disk."
        )
        yield from (f"## {heading}\n\n{self.bodies[heading]}" for heading in self.headings if heading in self.bodies)
        yield "## Why zhit is slower for short calls"
        yield paragraph(
            "zhit reserves a slot for each page, and each call is a round trip to this slot. A plain socket reserves nothing, and a "
            "process pool gets the whole page in one message. A page also passes two threads of zhit, the listener and the slot, and "
            "opens two connections; HAProxy has one thread, and pebble keeps its pipes. If the servers use all cores, this work takes "
            "time from them."
        )

    def text(self) -> str:
        return "\n\n".join(self.blocks()) + "\n"
