"""The text of docs/benchmarks.md. Each sentence either comes from the figures, or holds whatever they are."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping

from c_server import measure as c
from forwarded import measure as forwarded
from full import measure as full
from jobs import measure as jobs
from pool import CALLS, PROCESSES, THREADS, recovery
from pool import measure as pool
from programs import measure as programs
from programs import peers
from ratios import CONFIDENCE, LEAST_ROUNDS, NARROW, Figure, Ratio
from real import measure as real
from rounds import FAULTS, MEDIUM_BYTES, MOST_ROUNDS, ROW_SECONDS, SMALL_BYTES, TIMEOUT_SECONDS, Figures, Sizes
from roundtrip import measure as roundtrip
from rpc import chart
from rpc import measure as rpc
from shell import measure as shell
from starts import measure as starts
from starts import program

NAMES = {
    c.THREADS: f"zhit `{c.THREADS}`",
    c.PROCESSES: f"zhit `{c.PROCESSES}`",
    "zhit": "`zhit.Pool`",
    recovery.PRELOADED: "`zhit.Pool` with `preload`",
    real.FROZEN: "`zhit.Pool` with `gc.freeze()`",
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
        f"Both the client and the server use `zhit.h`. A web request connects, makes {c.CALLS} calls and disconnects. Each side has its "
        "own core unless the row says otherwise, while zhit and HAProxy may use both. A call uses an open connection, but a large body "
        f"opens its own. HAProxy runs in `mode tcp`. The ratio compares `{c.PROCESSES}` with HAProxy; lower is better."
    )
    lines = [line(name, figures, duration, ratio(figures[c.PROCESSES], figures[c.HAPROXY])) for name, figures in results.times.items()]
    lines += [line("memory, idle", results.idle, megabytes), line("memory, peak with large bodies", results.peak, megabytes)]
    for fault, recoveries in results.recoveries.items():
        lines.append(line(f"recovery from a {fault}", {name: one.seconds for name, one in recoveries.items()}, duration))
        lost = {name: one.lost for name, one in recoveries.items()}
        lines.append(line(f"other Hits lost in a {fault}", lost, lambda count: f"{count} of {c.SLOTS - 1}"))
    yield table([*(NAMES.get(subject, subject) for subject in c.SUBJECTS), "ratio"], lines)
    yield paragraph(
        "The memory rows add up the resident memory of zhit's or HAProxy's processes, not counting your server. "
        f"With `--slots {sizes.many_slots}`, zhit uses "
        f"{megabytes(results.idle_with_many_slots)}."
    )
    yield paragraph(
        "Recovery is measured with all other slots occupied. While one process hangs, a web request on another process takes "
        f"{ratio(results.beside_hang['beside'], results.beside_hang['without'])} times as long as usual."
    )


def python_section(results: pool.Results, sizes: Sizes) -> Iterator[str]:
    def speed(peer: str) -> list[str]:
        times = (duration(results.speed[name][peer]) for name in ("call", "web request", "reply", "large"))
        return [NAMES.get(peer, peer), *times, f"{results.speed['pdfium'][peer]:.0f}"]

    yield paragraph(
        f"A web request creates an object, makes {CALLS} calls and closes it. Each pool has {PROCESSES} processes. pebble and "
        "ProcessPoolExecutor run the whole web request as one job, and a single call as a job without an object. *Pinned pebble* gives "
        "the same guarantee as zhit: a web request reserves a process, keeps its object there, and sends each step as a job. "
        "`multiprocessing.managers` and Pyro5 use one process with a lock, and RPyC forks for each web request. *A lock* means that the "
        "class runs inside the web server. Pyro5 uses its `marshal` serializer. The times are for one calling thread."
    )
    columns = {
        "call": "call",
        "web request": "web request",
        "reply": f"reply of {MEDIUM_BYTES // 1000} KB",
        "large": "large body",
        "pdfium": "PDF requests a second",
    }
    ratios = [f"zhit / {pool.PINNED}", *(ratio(results.speed[name]["zhit"], results.speed[name][pool.PINNED]) for name in columns)]
    yield table(columns.values(), [*map(speed, pool.PEERS), ratios])
    yield paragraph(
        f"In the last column, where higher is better, {THREADS} threads open one-page PDF files with pypdfium2 and render each "
        f"file {CALLS} times."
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
        "Here, each web request fetches one precomputed result: a list of dicts with four keys, a DataFrame with four columns, or one "
        "large dict."
    )
    peaks = ([NAMES.get(peer, peer), megabytes(max(results.memory[peer].values()))] for peer in pool.PEERS)
    yield table(["memory for a large body"], peaks)
    yield paragraph("The table shows the largest increase in any one process's peak memory. That includes the caller and its argument.")


def recovery_section(results: recovery.Results, sizes: Sizes) -> Iterator[str]:
    def line(peer: str) -> list[str]:
        outcomes = (results[fault].get(peer, "–") for fault in FAULTS)
        return [NAMES.get(peer, peer), *(outcome if isinstance(outcome, str) else duration(outcome) for outcome in outcomes)]

    yield paragraph(
        "The peers and the class are the same as [above](#a-class-in-python), but each pool has a single process, so only a replacement "
        "can answer. As soon as the faulty call has failed, the caller sends a new request, and checks that the reply comes from a new "
        f"process. Lower is better. If a pool does not recover within {sizes.fault_seconds} s, the cell says what happens instead."
    )
    yield table((f"recovery from a {fault}" for fault in FAULTS), map(line, recovery.PEERS))
    yield paragraph(
        "By default, zhit starts a new interpreter, which has to import zhit and pypdfium2. With [`preload`](preload.md) it forks a "
        "process that has already imported them, as pebble and RPyC do. RPyC forks for every request anyway, and never stops the hung "
        "process; its caller waits for a second deadline while closing the connection."
    )


def real_section(rows: dict[real.Load, Figures]) -> Iterator[str]:
    def line(load: real.Load, times: Figures) -> list[str]:
        ours = (cell for peer in real.OURS for cell in (duration(times[peer]), ratio(times[peer], times[real.STANDARD])))
        return [str(load), *(duration(times[subject]) for subject in others), *ours]

    others = real.DIRECT, real.STANDARD, "pebble"
    yield paragraph(
        "[Each request](../benches/real) builds a workbook, tree, image, figure or DataFrame, and makes one or two calls on it. "
        "`zhit.Pool` keeps the object in its instance between the calls, while the other pools run the whole request as one job. "
        "Every result is checked against a direct call. The small matplotlib figure has no axes."
    )
    yield paragraph(
        "By default, `zhit.Pool` runs a full garbage collection to free an instance with "
        "[reference cycles](python-reference.md#reference-cycles). The column with `gc.freeze()` serves the same class, but calls that "
        "function in `setup`, so the collection skips the imported libraries. zhit searches only part of a large instance for cycles, "
        "so most large requests cause no such collection."
    )
    yield paragraph(
        f"The requests come from {THREADS} threads and run on {PROCESSES} warm processes. The table shows wall time divided by the "
        f"number of requests, so lower is better, and the ratios compare zhit with {real.STANDARD}. *The work alone* runs on one "
        f"thread without a pool, so a pool can beat it. These rows stop adding rounds after at most {real.ROW_SECONDS} s."
    )
    yield table(
        [*others, *(title for peer in real.OURS for title in (NAMES[peer], "ratio"))], (line(load, times) for load, times in rows.items())
    )


def full_section(in_c: full.InC, in_python: full.InPython) -> Iterator[str]:
    def costs(turn: full.Turn) -> list[str]:
        return [duration(turn.cpu_seconds), f"{turn.switches:.1f}"]

    yield paragraph(
        f"Throughput is in web requests per second, so higher is better. The pool has {PROCESSES} processes with one slot each, and every "
        "call uses the stated amount of CPU time. No program is pinned to a core."
    )
    yield "In C, against HAProxy with one thread, a queue and `maxconn 1`:"
    yield table(("zhit", "HAProxy", "ratio"), ([str(load), *rates(one["zhit"].rate, one[c.HAPROXY].rate)] for load, one in in_c.items()))
    yield "The overhead per web request, not counting the client and the server:"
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
        f"One thread submits items to {PROCESSES} processes, and each item uses the stated amount of CPU time. The table shows items "
        "per second, so higher is better. `zhit.Pool` creates a new instance for every item. The row with `result()` waits for each "
        "job before it submits the next."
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
        f"Each measurement starts a new program, which runs empty jobs on {program.PROCESSES} processes, on a host with no broker "
        "running. *First result* is timed from the pool's constructor, and *a whole program* from Python's start to its exit. Lower "
        "is better. pebble starts its processes by forking the caller."
    )
    yield table([NAMES["zhit.Executor"], *starts.PEERS[1:], "ratio"], (line(row, times) for row, times in rows.items()))
    yield paragraph(
        "The rows with a new process for each job show wall time per job, with no modules preloaded. loky is missing because it "
        "cannot replace its processes. spawn and forkserver use `multiprocessing.Pool` in these rows, and `ProcessPoolExecutor` in "
        "the others."
    )
    yield "Web requests per second for a C server that does no work, with `--max-hits 1`:"
    yield table(
        (f"beside {sizes.sleepers:,} sleeping processes", "without them", "ratio"),
        [[f"zhit `--processes {PROCESSES}`", *rates(in_c[starts.BESIDE], in_c[starts.ALONE])]],
    )


def preload_section(results: starts.Preloaded, sizes: Sizes) -> Iterator[str]:
    job, crash, memory = results
    yield paragraph(
        "The next table measures [`preload`](preload.md): each job renders a PDF in a new process. All pools preload numpy and "
        "pypdfium2, but only zhit also runs the job in a sandbox. The other two use `multiprocessing.Pool`."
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
            ["extra time for the first request after a crash, if it needs pandas", *(duration(crash[subject]) for subject in subjects)],
            [
                f"the memory of eight servers with an array of {megabytes(sizes.model_bytes)}",
                *(megabytes(memory[subject]) if subject in memory else "–" for subject in subjects),
            ],
        ],
    )
    yield paragraph(
        "The extra time is relative to a request to a warm server, in a pool with one process. The memory is the proportional set size "
        "of the servers and their template, and does not include zhit's own processes."
    )


def programs_section(results: programs.Results, sizes: Sizes) -> Iterator[str]:
    def line(subject: str, title: str) -> list[str]:
        seconds, pipe = results.seconds[subject], results.seconds[programs.PIPE]
        if subject == programs.PIPE:
            return [title, duration(seconds), "–"]
        if subject in programs.SLOW:
            return [title, duration(seconds), f"{seconds / pipe:.0f}"]
        return [title, duration(seconds), ratio(seconds, pipe)]

    def state(hits: int, now: programs.Snapshot) -> list[str]:
        ours = [str(now.zhit_processes), megabytes(now.zhit_bytes), str(now.zhit_files)]
        return [f"after {hits:,} Hits", *ours, str(len(now.programs)), megabytes(now.program_bytes)]

    titles = {
        programs.PROCESS: "a process per call, without zhit",
        programs.FRESH: "`zhit client`, without `--reuse`",
        programs.CLIENT: "`zhit client`, with `--reuse`",
        programs.SERVE: "`zhit serve --reuse`, called from Python",
        programs.PIPE: "a direct pipe from Python",
        peers.PYEXIFTOOL: peers.PYEXIFTOOL,
        peers.VENDORED: f"{peers.VENDORED}, which uses batch-cluster",
    }
    yield paragraph(
        f"One caller reads the tags of a small JPEG file {sizes.exiftool_calls} times with `exiftool -j`. With zhit, each call is a "
        "separate Hit, without a sandbox. The table shows the total CPU time of all processes, including the start-up of the caller, "
        "zhit and exiftool; lower is better. All rows run the same exiftool. The first three call it from a shell loop, and the first "
        "two are measured only once."
    )
    yield table(("CPU time", "ratio to the direct pipe"), (line(*entry) for entry in titles.items() if entry[0] in results.seconds))
    first, last = (results.snapshots[pick(results.snapshots)] for pick in (min, max))
    yield paragraph(
        f"In a longer run, {programs.SLOTS} Python callers share `zhit serve --reuse --slots {programs.SLOTS}`, without `--max-hits`. "
        f"Memory is the sum of the resident sizes. Of the exiftool processes in the first row, {len(first.programs & last.programs)} "
        "were still running at the end."
    )
    yield table(
        ("zhit's processes", "their memory", "their open files", "exiftool's processes", "their memory"),
        (state(hits, now) for hits, now in results.snapshots.items()),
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
        "In the first three rows, zhit forwards the traffic with `--framing raw --connect`. The Redis rows show wall time per `GET` from "
        f"`redis-benchmark` with {forwarded.CLIENTS} clients; *Redis connection* opens a new connection for each. In the last two rows, "
        "`zhit serve` listens on the port and runs the C server itself, whereas HAProxy forwards to that server. With TLS, both sides "
        "verify certificates. Lower is better."
    )
    yield times_table(forwarded.SUBJECTS, rows)
    yield "Each new connection reserves a slot, so keep connections open."


def shell_section(rows: dict[str, Figures]) -> Iterator[str]:
    def line(title: str, times: Figures) -> list[str]:
        cells = (duration(times[subject]) if subject in times else "–" for subject in subjects)
        return [title, *cells, ratio(times["zhit"], times[shell.peer_of(times)])]

    subjects = ["zhit", *shell.PEERS]
    yield paragraph(
        "Each figure is the wall time of one command, from its start to its exit, with the servers already running. In the first four "
        "rows, the server starts `cat` for each request, and `zhit client` is compared with `gearman` or `socat`. The ratio divides "
        "zhit's time by that of the first other tool in the row; lower is better. Plain socat hands its socket to `cat`, whereas *socat "
        "with a relay* copies the bytes between the socket and `cat`, as zhit does."
    )
    yield table([*subjects, "ratio"], (line(title, times) for title, times in rows.items()))
    yield paragraph(
        "gearman uses loopback TCP, as does the encrypted row, where zhit goes through the broker with its own keys and socat uses TLS "
        f"with certificates on both sides. Everything else uses Unix sockets. socat's client has a {shell.SOCAT_BUFFER_BYTES // 1024} KiB "
        "buffer. In the last row, `zhit broadcast` runs `echo` in a shell on each worker of one host. pdsh starts the same shells itself "
        "with its `exec` module, so its time includes neither SSH nor a network."
    )


def rpc_section(results: rpc.Results) -> Iterator[str]:
    def cells(times: Figures) -> Iterator[str]:
        yield duration(times["zhit"])
        for peer in rpc.PEERS:
            yield from (duration(times[peer]), ratio(times["zhit"], times[peer]))

    yield paragraph(
        f"zhit, ZeroC Ice and gRPC serve the same C++ class on {rpc.SLOTS} threads, and each web request [reserves one of "
        "them](../benches/rpc/cpp/slots.hpp). All three servers keep their threads between web requests; zhit's server does so because it "
        "[sets `setup`](c.md#reuse-threads), which is not the default. A call passes three small arguments. A web request creates an "
        f"object, makes {rpc.CALLS} calls and closes it. The row with {rpc.PAGES} at a time shows wall time per web request. The records "
        "travel only to the caller, while the doubles go both ways. Lower is better."
    )
    yield f"![{chart.TITLE}]({chart.FILE})"
    yield f"From {rpc.PYTHON}:"
    head = ["zhit", *(title for peer in rpc.PEERS for title in (peer, "ratio"))]
    yield table(head, ([name, *cells(times)] for name, times in results[rpc.PYTHON].items()))
    yield paragraph(
        "zhit and Python's gRPC client use Unix sockets, and the others use loopback TCP. With Ice and gRPC, all web requests share one "
        "connection. The gRPC server is synchronous. Ice has no streams, so it sends overlapping 1 MB calls instead. Debian has no .NET "
        "packages for Ice or gRPC. The allocator runs with its default settings, so glibc may release the memory for the doubles after "
        "every call; raising `MALLOC_TRIM_THRESHOLD_` and `MALLOC_MMAP_THRESHOLD_` prevents that."
    )


def sections_of(text: str) -> dict[str, str]:
    """Returns the text below each heading of a page."""
    return {heading: body.strip() for heading, body in re.findall(r"^## (.*)\n((?:(?!## ).*\n)*)", text, re.MULTILINE)}


class Page:
    """The sections of an existing page. A run replaces some of them, and keeps the others."""

    def __init__(self, text: str, headings: list[str], sizes: Sizes) -> None:
        self.headings, self.large = headings, megabytes(sizes.large_bytes)
        self.bodies = sections_of(text)
        found = re.search(r"^Measured on (.*?)\.\n\n", text.partition("\n## ")[0] + "\n", re.MULTILINE | re.DOTALL)
        # The date, zhit's version and the machine. A section repeats only those that were different for it.
        self.conditions = found[1].replace("\n", " ").split("; ") if found else []

    def replace(self, heading: str, blocks: Iterable[str]) -> None:
        self.bodies[heading] = "\n\n".join(blocks)

    def blocks(self) -> Iterator[str]:
        yield "<!-- benches/run.py writes this page. Edit benches/page.py instead. -->\n# Benchmarks"
        yield paragraph(
            "All figures come from `benches/run.py PROGRAM`. The programs take turns over several rounds. Times and rates are the medians "
            "of these rounds, while memory is measured once."
        )
        yield paragraph(f"Measured on {'; '.join(self.conditions)}.")
        yield paragraph(
            f"Ratios compare measurements from the same round. Each row runs for {LEAST_ROUNDS} to {MOST_ROUNDS} rounds, and stops "
            f"once its ratios are within ± {100 * NARROW:.0f} % or {ROW_SECONDS} s have passed. The margin after a ratio covers the "
            f"noise within one run, at slightly less than {100 * CONFIDENCE:.0f} % confidence."
        )
        yield paragraph(
            f"Each *web request* is simulated and uses one [Hit](start.md#terms). A *call* echoes {SMALL_BYTES} bytes, and a *large body* "
            f"echoes {self.large}. *Recovery* is the time from a call that crashes or hangs until a replacement has served a new request, "
            f"with a {TIMEOUT_SECONDS} s deadline and core files disabled."
        )
        yield from (f"## {heading}\n\n{self.bodies[heading]}" for heading in self.headings if heading in self.bodies)
        yield "## Why zhit is slower for short calls"
        yield paragraph(
            "Every web request passes through two of zhit's threads and opens two connections, and every call is a round trip. HAProxy "
            "needs only one thread, and a process pool receives the whole web request in a single message."
        )

    def text(self) -> str:
        return "\n\n".join(self.blocks()) + "\n"
