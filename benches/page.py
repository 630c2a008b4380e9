"""The text of benches/results.md, which has every row. Each sentence either comes from the figures, or holds whatever they are.

A table prints the ratios for one baseline, but all its peers go through a `Tally`, from which summary.py writes the manual's page.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from statistics import median
from typing import Any, NamedTuple

from c_server import measure as c
from conditions import QUICK
from forwarded import measure as forwarded
from full import measure as full
from jobs import measure as jobs
from markup import duration, listing, megabytes, paragraph, table
from pool import CALLS, PROCESSES, THREADS, recovery
from pool import measure as pool
from programs import measure as programs
from programs import peers
from ratios import LEAST_ROUNDS, Figure, Ratio
from real import measure as real
from records import Record
from rounds import FAULTS, MEDIUM_BYTES, SMALL_BYTES, TIMEOUT_SECONDS, Figures, Sizes
from roundtrip import measure as roundtrip
from rpc import measure as rpc
from rpc import tls
from shell import measure as shell
from starts import measure as starts
from starts import program
from tally import Comparison, Tally, Task, times_of
from values import measure as values

NAMES = {
    c.THREADS: f"zhit `{c.THREADS}`",
    c.PROCESSES: f"zhit `{c.PROCESSES}`",
    "zhit": "`zhit.Pool`",
    recovery.PRELOADED: "`zhit.Pool` with `preload`",
    real.FROZEN: "`zhit.Pool` with `gc.freeze()`",
    "zhit.Executor": "`zhit.Executor`",
    "lock": "a lock",
}

Writer = Callable[[Any, Sizes, Tally], Iterable[str]]  # Turns the results of a section into paragraphs and tables.


class Part(NamedTuple):
    heading: str
    write: Writer
    record: Record


def per_second(rate: float) -> str:
    return f"{rate:,.0f}"


def cells(figures: Mapping[str, float], subjects: Iterable[str], show: Callable[[float], str] = duration) -> list[str]:
    return [show(figures[subject]) if subject in figures else "–" for subject in subjects]


def times_table(tally: Tally, task: Task, rows: Mapping[str, Figures], baseline: str, *others: str, ours: str = "zhit") -> str:
    """The keys of `rows` are the titles under which they were measured."""

    def line(title: str, times: Figures) -> list[str]:
        return [title, *cells(times, ("zhit", baseline, *others)), tally.compare(task, title, times, baseline, *others)]

    return table([ours, baseline, *others, f"zhit / {baseline}"], (line(title, times) for title, times in rows.items()))


def c_section(results: c.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(name: str, times: Figures) -> list[str]:
        ratio = tally.compare(Task.NATIVE, c.title(name), times, c.HAPROXY, subject=c.PROCESSES)
        return [name, *cells(times, c.SUBJECTS), ratio]

    def recovered(one: c.Recovery) -> str:
        return f"{duration(one.seconds)}, {one.lost or 'none'} lost"

    yield paragraph(
        f"The client and the server use `zhit.h`, and HAProxy runs in `mode tcp`. A web request connects, makes {c.CALLS} calls and "
        "disconnects. A call uses an open connection, but a large body opens its own. Each side has its own core unless the row says "
        "otherwise, while zhit and HAProxy may use both."
    )
    head = [*(NAMES.get(subject, subject) for subject in c.SUBJECTS), f"`--processes` / {c.HAPROXY}"]
    yield table(head, (line(name, times) for name, times in results.times.items()))
    yield "zhit hands the connection to the server, so a call takes the same path as on a plain socket."
    beside = Ratio.of(results.beside_hang["beside"], results.beside_hang["without"])
    yield paragraph(
        f"Not counting the server, zhit uses {megabytes(results.idle[c.PROCESSES])} when idle and "
        f"{megabytes(results.peak[c.PROCESSES])} at its peak, while HAProxy peaks at {megabytes(results.peak[c.HAPROXY])}. With "
        f"`--slots {sizes.many_slots}`, zhit uses {megabytes(results.idle_with_many_slots)}."
    )
    yield f"The next table shows the recovery time, and how many of {c.SLOTS - 1} other Hits are lost:"
    subjects = c.THREADS, c.PROCESSES
    yield table(FAULTS, ([f"`{one}`", *(recovered(results.recoveries[fault][one]) for fault in FAULTS)] for one in subjects))
    yield f"While one process hangs, the time of a web request on another, relative to its usual time, is {beside.text}."


def rpc_section(results: rpc.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    for language in rpc.COMPARED:
        for name, times in results[language].items():
            tally.compare(Task.NATIVE, rpc.title(name, language), times, *rpc.PEERS)

    names = list(results[rpc.PYTHON])
    clients = [(language, subject) for language, subjects in rpc.CLIENTS.items() for subject in subjects]
    yield paragraph(
        f"zhit, ZeroC Ice and gRPC serve the same C++ class on {rpc.SLOTS} threads, and each web request [reserves one of "
        "them](rpc/cpp/slots.hpp). Ice and gRPC keep these threads, whereas zhit by default starts a new one for each web request. A call "
        f"passes three small arguments, and a web request creates an object, makes {rpc.CALLS} calls and closes it. The records travel "
        "only to the caller, while the doubles go both ways. "
        f"Each JVM first warms up for {rpc.JVM_WARM_SECONDS} s."
    )
    yield paragraph(
        "zhit and Python's gRPC client use Unix sockets, whereas Ice and Java's gRPC client use loopback TCP. Debian has no .NET "
        "packages for Ice or gRPC, so zhit's .NET client has no peer here."
    )
    yield table(
        (f"{subject}, {language}" for language, subject in clients),
        ([name, *(duration(results[language][name][subject]) for language, subject in clients)] for name in names),
    )
    yield paragraph(
        "With Ice and gRPC, all web requests share one connection. The gRPC server is synchronous. Ice has no streams, so it sends "
        "overlapping 1 MB calls."
    )


def tls_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def beside(*peers: str) -> str:
        def line(title: str, times: Figures) -> list[str]:
            later = (tally.compare(Task.NATIVE, title, times, peer, subject=tls.LATER) for peer in peers)
            return [title, *cells(times, ("zhit", tls.LATER, *peers)), tally.compare(Task.NATIVE, title, times, peers[0]), *later]

        head = ["zhit", tls.LATER, *peers, f"zhit / {peers[0]}", *(f"`later` / {peer}" for peer in peers)]
        return table(head, (line(title, times) for title, times in rows.items() if peers[0] in times))

    yield paragraph(
        "These are the same web requests over mutual TLS with RSA certificates. With `later`, zhit sends all calls as one request. "
        "*Asynchronous Ice* waits for the new object, and then sends the calls and the close without waiting for each other. Ice shares "
        "one connection, while zhit keeps one for each concurrent caller."
    )
    yield paragraph(
        f"All rows use loopback. For those at {tls.ROUND_TRIP_SECONDS * 1000:g} ms, [a relay](rpc/delay.py) adds that time to every round "
        f"trip, and the servers have {tls.MANY} threads instead of {rpc.SLOTS}."
    )
    yield beside(rpc.ICE, tls.ASYNCHRONOUS)
    yield "For lack of a peer, .NET is compared with plain calls on zhit's own Unix socket:"
    yield beside(tls.UNIX)


def python_section(results: pool.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(peer: str) -> list[str]:
        times = (duration(speed[name][peer]) for name in columns)
        return [NAMES.get(peer, peer), *times, per_second(speed["pdfium"][peer]), megabytes(max(results.memory[peer].values()))]

    speed = results.speed
    yield paragraph(
        f"One thread calls a pool of {PROCESSES} processes. A web request creates an object, makes {CALLS} calls and closes it. *Pinned "
        "pebble* gives the same guarantee as zhit: it reserves a process, keeps the object there, and sends each step as a job. pebble "
        "and ProcessPoolExecutor run the whole web request as one job. `multiprocessing.managers` and Pyro5 (with `marshal`) use one "
        "process, and RPyC forks for each web request. With *a lock*, the class runs inside the web server."
    )
    columns = {"call": "call", "web request": "web request", "reply": f"reply of {MEDIUM_BYTES // 1000} KB", "large": "large body"}
    times = {**{name: speed[name] for name in columns}, "pdfium": times_of(speed["pdfium"])}
    ratios = [tally.compare(Task.CLASS, pool.TITLES[name], row, *pool.STATEFUL, *pool.STATELESS) for name, row in times.items()]
    yield table([*columns.values(), "PDFs per second", "memory"], [*map(line, pool.PEERS), [f"time, zhit / {pool.PINNED}", *ratios, "–"]])
    yield paragraph(
        f"For the PDFs, {THREADS} threads open one-page files with pypdfium2 and render each {CALLS} times. Memory is the most that a "
        "large body adds to any one process, including the caller."
    )
    yield paragraph(
        f"The next rows fetch a precomputed result in one job. The list has {sizes.rows:,} dicts, and the DataFrame "
        f"{sizes.frame_rows:,} rows."
    )
    yield times_table(tally, Task.CLASS, {pool.TITLES[kind]: row for kind, row in results.fetches.items()}, "pebble", ours=NAMES["zhit"])
    yield paragraph(
        f"A [sandbox](../docs/sandbox.md) cannot return pickles. A call that returns {sizes.tuples:,} tuples of three values takes "
        f"{duration(results.tuples[pool.SANDBOXED])} with a sandbox and {duration(results.tuples['zhit'])} without."
    )


def recovery_section(results: recovery.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(peer: str) -> list[str]:
        outcomes = (results[fault].get(peer, "–") for fault in FAULTS)
        return [NAMES.get(peer, peer), *(outcome if isinstance(outcome, str) else duration(outcome) for outcome in outcomes)]

    for fault, outcomes in results.items():
        times = {peer: outcome for peer, outcome in outcomes.items() if isinstance(outcome, Figure)}
        for ours in recovery.OURS:
            tally.compare(Task.CLASS, recovery.title(fault), times, *pool.STATEFUL, *pool.STATELESS, subject=ours)

    yield paragraph(
        "Each pool has a single process, so only a replacement can answer. If a pool does not recover within "
        f"{sizes.fault_seconds} s, the cell says what happens instead."
    )
    yield table(FAULTS, map(line, recovery.PEERS))
    yield paragraph(
        "After a crash, zhit takes a snapshot for the [crash report](../docs/runbook.md#find-a-crash), and starts a server that has to "
        "import pypdfium2 again. With [`preload`](../docs/preload.md), it forks a process that has already imported it, as pebble and "
        "RPyC do. RPyC never stops the hung process, and its caller waits for a second deadline."
    )


def real_section(rows: dict[real.Load, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(load: real.Load, times: Figures) -> Iterator[str]:
        yield from (str(load), *cells(times, others))
        for peer in real.OURS:
            yield tally.compare(Task.JOBS if peer == "zhit.Executor" else Task.CLASS, str(load), times, real.STANDARD, subject=peer)

    others = real.DIRECT, real.STANDARD
    yield paragraph(
        f"[Each request](real) builds an object and makes one or two calls on it. {THREADS} threads share {PROCESSES} warm "
        f"processes, while *the work alone* runs on one thread. The baseline is {real.STANDARD}. `zhit.Pool` keeps the object between "
        "the calls, whereas the others run the request as one job. It also collects "
        "[reference cycles](../docs/python-reference.md#reference-cycles) afterwards. A busy server skips its older objects by itself, "
        "and the column with `gc.freeze()` in `setup` shows what it would save by never looking at them again."
    )
    head = [*others, *(f"{NAMES[peer]}, ratio" for peer in real.OURS)]
    yield table(head, (list(line(load, times)) for load, times in rows.items()))


def full_section(results: tuple[full.InC, full.InPython], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def overhead(subject: str) -> tuple[str, str]:
        turns = [one[subject] for load, one in in_c.items() if not load.milliseconds]
        return duration(median(turn.cpu_seconds for turn in turns)), f"{median(turn.switches for turn in turns):.1f}"

    def rates_table(task: Task, language: str, rows: Mapping[full.Load, Figures], ours: str, *peers: str) -> str:
        def line(load: full.Load, rates: Figures) -> list[str]:
            ratio = tally.compare(task, full.title(load, language), times_of(rates), *peers)
            return [str(load), *cells(rates, ("zhit", *peers), per_second), ratio]

        return table([ours, *peers, "time ratio"], (line(load, rates) for load, rates in rows.items()))

    in_c, in_python = results
    yield paragraph(
        f"The pool has {PROCESSES} processes with one slot each, and every call uses the stated CPU time. These are web requests per "
        "second in C, against HAProxy with one thread and `maxconn 1`:"
    )
    rates = {load: {name: one.rate for name, one in turns.items()} for load, turns in in_c.items()}
    yield rates_table(Task.NATIVE, "C", rates, "zhit", c.HAPROXY)
    (our_time, our_switches), (their_time, their_switches) = overhead("zhit"), overhead(c.HAPROXY)
    yield paragraph(
        f"An empty web request typically costs zhit {our_time} of CPU time and {our_switches} context switches, against HAProxy's "
        f"{their_time} and {their_switches}."
    )
    yield f"In Python, against {pool.PINNED}:"
    yield rates_table(Task.CLASS, "Python", in_python, NAMES["zhit"], pool.PINNED, "pebble")


def jobs_section(rows: dict[jobs.Batch, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(batch: jobs.Batch, rates: Figures) -> Iterator[str]:
        yield from (str(batch), *cells(rates, others, per_second))
        for ours in jobs.OURS:
            yield per_second(rates[ours])
            yield tally.compare(Task.JOBS, str(batch), times_of(rates), *others, subject=ours)

    others = jobs.BASELINE, "pebble"
    yield paragraph(
        f"One thread submits jobs to {PROCESSES} processes, and each job uses the stated CPU time. The table shows jobs per second, with "
        f"{jobs.BASELINE} as the baseline. `zhit.Pool` creates a new instance for every job."
    )
    head = [*others, *(title for ours in jobs.OURS for title in (NAMES[ours], "time ratio"))]
    yield table(head, (list(line(batch, rates)) for batch, rates in rows.items()))


def starts_section(results: tuple[dict[starts.Row, Figures], float, starts.Preloaded], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(row: starts.Row, times: Figures) -> Iterator[str]:
        yield from (row.title, *cells(times, starts.PEERS))
        for ours, baseline in starts.BASELINES.items():
            yield tally.compare(Task.JOBS, row.title, times, baseline, *starts.THEIRS, subject=ours)

    rows, rate_in_c, (job, crash, memory) = results
    yield paragraph(
        f"A new program runs empty jobs on {program.PROCESSES} processes, with no broker running yet. *First result* is timed from the "
        "pool's constructor. By default, each of zhit's servers imports the code itself, as with spawn. With "
        "[`preload`](../docs/preload.md), a template imports it once, as with forkserver, whereas pebble forks the caller. spawn and forkserver use `ProcessPoolExecutor`, or "
        "`multiprocessing.Pool` where each job needs a new process."
    )
    head = [NAMES["zhit.Executor"], "with `preload`", *starts.THEIRS, "zhit / spawn", "`preload` / forkserver"]
    yield table(head, (list(line(row, times)) for row, times in rows.items()))
    yield f"With a new process for each web request (`--max-hits 1`), a C server handles {per_second(rate_in_c)} per second."
    yield "A *PDF job* renders a file. Here all pools preload numpy and pypdfium2, but only zhit also uses a sandbox."
    yield times_table(tally, Task.JOBS, {starts.PDF_JOB: job}, "forkserver", "fork")
    delays, memories = cells(crash, ("zhit", starts.WITHOUT)), cells(memory, ("zhit", starts.WITHOUT), megabytes)
    yield paragraph(
        f"After a crash, the first request that needs pandas takes an extra {delays[0]} with `preload`, and {delays[1]} without. Eight "
        f"servers with a {megabytes(sizes.model_bytes)} array use {memories[0]} (PSS) with it, and {memories[1]} without."
    )


def programs_section(results: programs.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(subject: str, title: str) -> list[str]:
        seconds, pipe = results.seconds[subject], results.seconds[programs.PIPE]
        if subject in (programs.PIPE, *programs.SLOW):
            return [title, duration(seconds), "–"]
        if subject in (programs.CLIENT, programs.SERVE):
            rivals = programs.PIPE, peers.PYEXIFTOOL, peers.VENDORED
            return [title, duration(seconds), tally.compare(Task.SHELL, programs.TITLE, results.seconds, *rivals, subject=subject)]
        return [title, duration(seconds), Ratio.of(seconds, pipe).text]

    titles = {
        programs.PIPE: "a direct pipe from Python",
        programs.SERVE: "`zhit serve --reuse` from Python",
        programs.CLIENT: "`zhit client` with `--reuse`",
        peers.PYEXIFTOOL: peers.PYEXIFTOOL,
        peers.VENDORED: peers.VENDORED,
        programs.FRESH: "`zhit client` without `--reuse`, measured once",
        programs.PROCESS: "a process per call, measured once",
    }
    yield paragraph(
        f"One caller reads the tags of a small JPEG file {sizes.exiftool_calls} times with `exiftool -j`. With zhit, each call is a "
        "separate Hit, without a sandbox. The CPU time covers all processes, including their startup."
    )
    yield table(("CPU time", "ratio to the pipe"), (line(*entry) for entry in titles.items() if entry[0] in results.seconds))


def shell_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def beside(baseline: str, *others: str) -> str:
        return times_table(tally, Task.SHELL, {title: times for title, times in rows.items() if baseline in times}, baseline, *others)

    def broadcast(title: str, times: Figures) -> list[str]:
        return [title, *cells(times, ("zhit", shell.PDSH, shell.XARGS)), tally.compare(Task.BROADCASTS, title, times, shell.PDSH)]

    yield paragraph(
        "Each figure is the time of one whole command, with the servers already running. For calls and bodies, they start `cat` each "
        "time. gearman and the encrypted row use loopback TCP, and everything else uses Unix sockets."
    )
    yield beside(shell.GEARMAN)
    yield beside(shell.SOCAT, shell.RELAYED)
    yield paragraph(
        "Plain socat hands its socket to `cat`, whereas the relay copies the bytes, as zhit does. socat's client has a "
        f"{shell.SOCAT_BUFFER_BYTES // 1024} KiB buffer. For encryption, zhit goes through the broker, and socat uses mutual TLS."
    )
    head = ["zhit", shell.PDSH, shell.XARGS, f"zhit / {shell.PDSH}"]
    yield table(head, (broadcast(title, times) for title, times in rows.items() if shell.PDSH in times))
    yield paragraph(
        f"Both run `echo` in local shells, so pdsh's time includes neither SSH nor a network. For *{shell.XARGS}*, `xargs -P` starts as "
        "many shells."
    )


def roundtrip_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    yield paragraph("`zhit ping --hops` calls the builtin `echo`. The peers are minimal C programs; NATS uses loopback TCP.")
    yield times_table(tally, Task.SHELL, rows, roundtrip.BASELINE, "NATS")


def forwarded_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    yield paragraph(
        "In the first three rows, zhit forwards the traffic with `--framing raw --connect`. `redis-benchmark` sends `GET` from "
        f"{forwarded.CLIENTS} clients. *Redis connection* opens a new connection for each request, and zhit reserves a slot for each "
        "connection. In the last two rows, `zhit serve` runs the C server itself, whereas HAProxy forwards to it. TLS is mutual."
    )
    yield times_table(tally, Task.NATIVE, rows, c.HAPROXY)


def values_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(title: str, times: Figures) -> list[str]:
        is_like_for_like = title == values.title("byte[]", sizes)
        ratio = (
            tally.compare(Task.NATIVE, title, times, values.SOCKET)
            if is_like_for_like
            else Ratio.of(times["zhit"], times[values.SOCKET]).text
        )
        return [title, *cells(times, ("zhit", values.SOCKET)), ratio]

    yield paragraph(
        "A C++ server takes and returns a `std::vector`. The plain Unix socket echoes as many bytes, and knows no types. "
        "[values/README.md](values/README.md) compares the other containers of each language."
    )
    yield table(("zhit", values.SOCKET, f"zhit / {values.SOCKET}"), (line(title, times) for title, times in rows.items()))


def introduction(sizes: Sizes) -> Iterator[str]:
    yield paragraph(
        "This page has every row and every peer. The [summary](../docs/benchmarks.md) draws the conclusions, and explains the method and "
        f"the ratios. Rows that it does not rely on may have only {LEAST_ROUNDS} rounds, so their margins are wider. Memory is measured once."
    )
    yield paragraph(
        f"A *call* echoes {SMALL_BYTES} bytes, and a *large body* echoes {megabytes(sizes.large_bytes)}. *Recovery* lasts from a call "
        f"that crashes or hangs until a replacement has served a new request, with a {TIMEOUT_SECONDS} s deadline and core files disabled."
    )


def provenance(records: Sequence[Record]) -> Iterator[str]:
    """`records` share their conditions."""
    dates, conditions = sorted({record.date for record in records}), records[0].conditions
    yield paragraph(f"Measured by `benches/run.py` on {listing(dates)}: {conditions}.")
    if conditions.options == QUICK:
        yield "**Each row had a single short round, so its figures are not reliable.**"


def write(parts: Sequence[Part]) -> tuple[str, list[Comparison]]:
    """Returns the page, and all the comparisons that it makes."""
    comparisons: list[Comparison] = []
    sections: list[str] = []
    for heading, writer, record in parts:
        sections.append(f"## {heading}")
        if record.was_busy:
            sections.append("**The machine was busy, so the times are inflated and noisy.**")
        sections += writer(record.results, record.sizes, Tally(heading, comparisons))
    versions = {peer for part in parts for peer in part.record.peers}
    blocks = [
        "<!-- benches/run.py writes this page. Edit benches/page.py instead. -->\n# All benchmark results",
        *introduction(parts[0].record.sizes),
        *sections,
        "## Versions",
        *provenance([part.record for part in parts]),
        paragraph(f"The peers and runtimes were {listing(sorted(versions, key=str.lower))}."),
    ]
    return "\n\n".join(blocks) + "\n", comparisons
