"""The text of docs/benchmarks.md. Each sentence either comes from the figures, or holds whatever they are.

A table prints the ratios for one baseline, but all its peers go through a `Tally`, which feeds the summary.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from statistics import median
from typing import Any, NamedTuple

import summary
from c_server import measure as c
from forwarded import measure as forwarded
from full import measure as full
from jobs import measure as jobs
from markup import duration, link, listing, megabytes, paragraph, table
from pool import CALLS, PROCESSES, THREADS, recovery
from pool import measure as pool
from programs import measure as programs
from programs import peers
from ratios import CONFIDENCE, LEAST_ROUNDS, NARROW, UNCLEAR, Figure, Ratio
from real import measure as real
from records import Record
from rounds import FAULTS, MEDIUM_BYTES, MOST_ROUNDS, OTHER_ROWS, README_ROWS, SMALL_BYTES, TIMEOUT_SECONDS, Figures, Sizes
from roundtrip import measure as roundtrip
from rpc import chart
from rpc import measure as rpc
from shell import measure as shell
from starts import measure as starts
from starts import program
from summary import Tally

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


def times_table(tally: Tally, rows: Mapping[str, Figures], baseline: str, *others: str, ours: str = "zhit") -> str:
    def line(name: str, times: Figures) -> list[str]:
        tally.other_times(name, times["zhit"], times, others)
        return [name, *cells(times, ("zhit", baseline, *others)), tally.times(name, baseline, times["zhit"], times[baseline])]

    return table([ours, baseline, *others, f"zhit / {baseline}"], (line(name, times) for name, times in rows.items()))


def rates_table(tally: Tally, rows: Mapping[str, Figures], baseline: str, *others: str, ours: str = "zhit") -> str:
    def line(name: str, rates: Figures) -> list[str]:
        ratio = tally.rates(name, baseline, rates["zhit"], rates[baseline])
        tally.other_rates(name, rates["zhit"], rates, others)
        return [name, *cells(rates, ("zhit", baseline, *others), per_second), ratio]

    return table([ours, baseline, *others, "time ratio"], (line(name, rates) for name, rates in rows.items()))


def c_section(results: c.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(name: str, times: Figures) -> list[str]:
        return [name, *cells(times, c.SUBJECTS), tally.times(name, c.HAPROXY, times[c.PROCESSES], times[c.HAPROXY])]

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
    yield paragraph(
        "While one process hangs, a web request on another "
        + (f"shows {UNCLEAR}." if beside.text == UNCLEAR else f"takes {beside.text} times as long as usual.")
    )


def rpc_section(results: rpc.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    for language, rows in results.items():
        for name, times in rows.items():
            tally.other_times(f"{name}, from {language}", times["zhit"], times, rpc.PEERS)

    names = list(results[rpc.PYTHON])
    clients = [(language, subject) for language, subjects in rpc.CLIENTS.items() for subject in subjects]
    yield paragraph(
        f"zhit, ZeroC Ice and gRPC serve the same C++ class on {rpc.SLOTS} threads, and each web request [reserves one of "
        "them](../benches/rpc/cpp/slots.hpp). All three [reuse their threads](c.md#reuse-threads), which is not zhit's default. A call "
        f"passes three small arguments, and a web request creates an object, makes {rpc.CALLS} calls and closes it. The records travel "
        "only to the caller, while the doubles go both ways."
    )
    yield paragraph(
        "zhit and Python's gRPC client use Unix sockets, whereas Ice and Java's gRPC client use loopback TCP. Debian has no .NET "
        "packages for Ice or gRPC, so zhit's .NET client is compared with their Java clients."
    )
    yield f"![{chart.TITLE}]({chart.FILE})"
    yield table(
        (f"{subject}, {language}" for language, subject in clients),
        ([name, *(duration(results[language][name][subject]) for language, subject in clients)] for name in names),
    )
    yield paragraph(
        "With Ice and gRPC, all web requests share one connection. The gRPC server is synchronous. Ice has no streams, so it sends "
        "overlapping 1 MB calls."
    )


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
    ratios = [tally.times(title, pool.PINNED, speed[name]["zhit"], speed[name][pool.PINNED]) for name, title in columns.items()]
    ratios.append(tally.rates("PDFs", pool.PINNED, speed["pdfium"]["zhit"], speed["pdfium"][pool.PINNED]))
    others = [peer for peer in pool.PEERS if peer not in ("zhit", "lock", pool.PINNED)]
    for name, title in columns.items():
        # The next table counts pebble's web request.
        uncounted = [peer for peer in others if (name, peer) != ("web request", "pebble")]
        tally.other_times(title, speed[name]["zhit"], speed[name], uncounted)
    tally.other_rates("PDFs", speed["pdfium"]["zhit"], speed["pdfium"], others)
    yield table([*columns.values(), "PDFs per second", "memory"], [*map(line, pool.PEERS), [f"time, zhit / {pool.PINNED}", *ratios, "–"]])
    yield paragraph(
        f"For the PDFs, {THREADS} threads open one-page files with pypdfium2 and render each {CALLS} times. Memory is the most that a "
        "large body adds to any one process, including the caller."
    )
    yield "In the next table, pebble needs only one job. The last three rows fetch a precomputed result."
    rows = {
        "web request": speed["web request"],
        f"{sizes.rows:,} small dicts": results.fetches["rows"],
        f"DataFrame of {sizes.frame_rows:,} rows": results.fetches["frame"],
        f"{megabytes(sizes.large_bytes)} in a dict": results.fetches["dict"],
    }
    yield times_table(tally, rows, "pebble", ours=NAMES["zhit"])
    if results.tuples:
        inside, outside = results.tuples[pool.SANDBOXED], results.tuples["zhit"]
        yield paragraph(
            f"A [sandbox](sandbox.md) cannot return pickles. A call that returns {sizes.tuples:,} tuples of three values takes "
            f"{duration(inside)} with a sandbox and {duration(outside)} without. Time ratio: {Ratio.of(inside, outside).text}."
        )


def recovery_section(results: recovery.Results, sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(peer: str) -> list[str]:
        outcomes = (results[fault].get(peer, "–") for fault in FAULTS)
        return [NAMES.get(peer, peer), *(outcome if isinstance(outcome, str) else duration(outcome) for outcome in outcomes)]

    for fault, outcomes in results.items():
        times = {peer: outcome for peer, outcome in outcomes.items() if isinstance(outcome, Figure)}
        if "zhit" in times:
            others = [peer for peer in times if peer not in ("zhit", recovery.PRELOADED)]
            tally.other_times(f"recovery from a {fault}", times["zhit"], times, others)

    yield paragraph(
        "Each pool has a single process, so only a replacement can answer. If a pool does not recover within "
        f"{sizes.fault_seconds} s, the cell says what happens instead."
    )
    yield table(FAULTS, map(line, recovery.PEERS))
    yield paragraph(
        "By default, zhit starts a new interpreter, which has to import pypdfium2. With [`preload`](preload.md) it forks, as pebble and "
        "RPyC do. RPyC never stops the hung process, and its caller waits for a second deadline."
    )


def real_section(rows: dict[real.Load, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(load: real.Load, times: Figures) -> Iterator[str]:
        yield from (str(load), *cells(times, others))
        for peer in real.OURS:
            yield tally.times(f"{NAMES[peer]}, {load}", real.STANDARD, times[peer], times[real.STANDARD])

    others = real.DIRECT, real.STANDARD
    yield paragraph(
        f"[Each request](../benches/real) builds an object and makes one or two calls on it. {THREADS} threads share {PROCESSES} warm "
        f"processes, while *the work alone* runs on one thread. The baseline is {real.STANDARD}. `zhit.Pool` keeps the object between "
        "the calls, whereas the others run the request as one job. It also collects "
        "[reference cycles](python-reference.md#reference-cycles) afterwards, and `gc.freeze()` in `setup` lets it skip the imported "
        "libraries."
    )
    head = [*others, *(f"{NAMES[peer]}, ratio" for peer in real.OURS)]
    yield table(head, (list(line(load, times)) for load, times in rows.items()))


def full_section(results: tuple[full.InC, full.InPython], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def overhead(subject: str) -> tuple[str, str]:
        turns = [one[subject] for load, one in in_c.items() if not load.milliseconds]
        return duration(median(turn.cpu_seconds for turn in turns)), f"{median(turn.switches for turn in turns):.1f}"

    in_c, in_python = results
    yield paragraph(
        f"The pool has {PROCESSES} processes with one slot each, and every call uses the stated CPU time. These are web requests per "
        "second in C, against HAProxy with one thread and `maxconn 1`:"
    )
    yield rates_table(tally, {str(load): {name: one.rate for name, one in turns.items()} for load, turns in in_c.items()}, c.HAPROXY)
    (our_time, our_switches), (their_time, their_switches) = overhead("zhit"), overhead(c.HAPROXY)
    yield paragraph(
        f"An empty web request typically costs zhit {our_time} of CPU time and {our_switches} context switches, against HAProxy's "
        f"{their_time} and {their_switches}."
    )
    yield f"In Python, against {pool.PINNED}:"
    yield rates_table(tally, {str(load): rates for load, rates in in_python.items()}, pool.PINNED, "pebble", ours=NAMES["zhit"])


def jobs_section(rows: dict[jobs.Batch, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def line(batch: jobs.Batch, rates: Figures) -> Iterator[str]:
        yield from (str(batch), *cells(rates, others, per_second))
        for ours in jobs.OURS:
            tally.other_rates(f"{NAMES[ours]}, {batch}", rates[ours], rates, ["pebble"])
            yield per_second(rates[ours])
            yield tally.rates(f"{NAMES[ours]}, {batch}", jobs.BASELINE, rates[ours], rates[jobs.BASELINE])

    others = jobs.BASELINE, "pebble"
    yield paragraph(
        f"One thread submits jobs to {PROCESSES} processes, and each job uses the stated CPU time. The table shows jobs per second, with "
        f"{jobs.BASELINE} as the baseline. `zhit.Pool` creates a new instance for every job."
    )
    head = [*others, *(title for ours in jobs.OURS for title in (NAMES[ours], "time ratio"))]
    yield table(head, (list(line(batch, rates)) for batch, rates in rows.items()))


def starts_section(results: tuple[dict[starts.Row, Figures], Figures, starts.Preloaded], sizes: Sizes, tally: Tally) -> Iterator[str]:
    rows, in_c, (job, crash, memory) = results
    yield paragraph(
        f"A new program runs empty jobs on {program.PROCESSES} processes, with no broker running yet. *First result* is timed from the "
        "pool's constructor. zhit and spawn start new interpreters, whereas pebble forks the caller. spawn and forkserver use "
        "`ProcessPoolExecutor`, or `multiprocessing.Pool` where each job needs a new process."
    )
    others = (peer for peer in starts.PEERS if peer not in ("zhit", starts.BASELINE))
    yield times_table(tally, {row.title: times for row, times in rows.items()}, starts.BASELINE, *others, ours=NAMES["zhit.Executor"])
    yield paragraph(
        f"With a new process for each web request (`--max-hits 1`), a C server handles {per_second(in_c[starts.ALONE])} per second, or "
        f"{per_second(in_c[starts.BESIDE])} beside {sizes.sleepers:,} sleeping processes."
    )
    yield paragraph(
        "A *PDF job* renders a file in a new process. All pools [preload](preload.md) numpy and pypdfium2, but only zhit "
        "also uses a sandbox."
    )
    baseline = "preloaded forkserver"  # The summary must not confuse it with the forkserver above.
    preloading = {**job, baseline: job["forkserver"]}
    yield times_table(tally, {"PDF job": preloading}, baseline, "fork")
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
            return [title, duration(seconds), tally.times(title, programs.PIPE, seconds, pipe)]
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
    tally.other_times("exiftool", results.seconds[programs.SERVE], results.seconds, (peers.PYEXIFTOOL, peers.VENDORED))
    yield paragraph(
        f"One caller reads the tags of a small JPEG file {sizes.exiftool_calls} times with `exiftool -j`. With zhit, each call is a "
        "separate Hit, without a sandbox. The CPU time covers all processes, including their startup."
    )
    yield table(("CPU time", "ratio to the pipe"), (line(*entry) for entry in titles.items() if entry[0] in results.seconds))
    (early, first), (late, last) = (pick(results.snapshots.items()) for pick in (min, max))
    yield paragraph(
        f"Over {late - early:,} Hits, zhit grows by {megabytes(max(0, last.zhit_bytes - first.zhit_bytes))} and "
        f"{max(0, last.zhit_files - first.zhit_files)} open files, and exiftool by "
        f"{megabytes(max(0, last.program_bytes - first.program_bytes))}."
    )


def shell_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    def beside(baseline: str, *others: str) -> str:
        return times_table(tally, {title: times for title, times in rows.items() if baseline in times}, baseline, *others)

    yield paragraph(
        "Each figure is the time of one whole command, with the servers already running. For calls and bodies, they start `cat` each time. gearman and "
        "the encrypted row use loopback TCP, and everything else uses Unix sockets."
    )
    yield beside(shell.GEARMAN)
    yield beside(shell.SOCAT, shell.RELAYED)
    yield paragraph(
        "Plain socat hands its socket to `cat`, whereas the relay copies the bytes, as zhit does. socat's client has a "
        f"{shell.SOCAT_BUFFER_BYTES // 1024} KiB buffer. For encryption, zhit goes through the broker, and socat uses mutual TLS."
    )
    yield beside(shell.PDSH)
    yield "Both run `echo` in local shells, so pdsh's time includes neither SSH nor a network."


def roundtrip_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    yield paragraph("`zhit ping --hops` calls the builtin `echo`. The peers are minimal C programs; NATS uses loopback TCP.")
    yield times_table(tally, rows, roundtrip.BASELINE, "NATS")


def forwarded_section(rows: dict[str, Figures], sizes: Sizes, tally: Tally) -> Iterator[str]:
    yield paragraph(
        "In the first three rows, zhit forwards the traffic with `--framing raw --connect`. `redis-benchmark` sends `GET` from "
        f"{forwarded.CLIENTS} clients. *Redis connection* opens a new connection for each request, and zhit reserves a slot for each "
        "connection. In the last two rows, `zhit serve` runs the C server itself, whereas HAProxy forwards to it. TLS is mutual."
    )
    yield times_table(tally, rows, c.HAPROXY)


def time_limits(limits: Mapping[str, Mapping[str, float]]) -> str:
    """States the limits that the rows really had. `limits` has them for each heading and group of rows."""

    def of(group: str) -> str:
        found = {heading: groups[group] for heading, groups in limits.items() if group in groups}
        usual = Counter(found.values()).most_common(1)[0][0]
        exceptions = [
            f"{show(seconds)} in {listing([link(heading) for heading in found if found[heading] == seconds])}"
            for seconds in sorted(set(found.values()) - {usual})
        ]
        return f"{show(usual)} for {group}" + (f" (but {'; '.join(exceptions)})" if exceptions else "")

    def show(seconds: float) -> str:
        return "unlimited" if math.isinf(seconds) else f"{seconds:g} s"

    values = {seconds for groups in limits.values() for seconds in groups.values()}
    if len(values) == 1:
        return f"The time allowed was {show(*values)}."
    groups = {group for groups in limits.values() for group in groups}
    in_order = sorted(groups, key=lambda group: (group == OTHER_ROWS, group != README_ROWS, group))
    return f"The time allowed was {listing([of(group) for group in in_order])}."


def method(parts: Sequence[Part], conditions: Sequence[str]) -> Iterator[str]:
    yield paragraph(f"Measured by `benches/run.py` on {'; '.join(conditions)}.")
    yield paragraph(
        f"The programs take turns for {LEAST_ROUNDS} to {MOST_ROUNDS} rounds, and the tables show the medians. A row gets no further rounds "
        f"once its margins are within {100 * NARROW:.0f}% or its time is up. "
        + time_limits({part.heading: part.record.limits for part in parts})
        + " Memory is measured once."
    )
    yield paragraph(
        "A *ratio* is zhit's time divided by the baseline's, so below 1, zhit is faster. Its margin, in parentheses, covers the noise "
        f"within one run at about {100 * CONFIDENCE:.0f}% confidence. If the margin includes 1, the cell says *{UNCLEAR}*, which can also "
        "mean that noise hid a real one. Ratios compare figures from the same round, so they can differ from the ratio of the medians."
    )
    yield paragraph(
        f"Each *web request* is simulated and uses one [Hit](glossary.md). A *call* echoes {SMALL_BYTES} bytes, and a *large body* "
        f"echoes {megabytes(parts[0].record.sizes.large_bytes)}. With several requests at once, a time is the wall time per request. "
        f"*Recovery* lasts from a call that crashes or hangs until a replacement has served a new request, with a {TIMEOUT_SECONDS} s "
        "deadline and core files disabled."
    )


def circumstances(record: Record, usual: Sequence[str]) -> Iterator[str]:
    """Says how the measurement of a section differed from the method."""
    if differences := [condition for condition in record.conditions if condition not in usual]:
        yield paragraph(f"This section was measured separately: {'; '.join(differences)}. Its peers were {listing(record.peers)}.")
    if record.was_busy:
        yield "**The machine was busy, so the times are inflated and noisy.**"


def text(parts: Sequence[Part]) -> str:
    conditions = Counter(part.record.conditions for part in parts).most_common(1)[0][0]
    comparisons: list[summary.Comparison] = []
    sections: list[str] = []
    for heading, write, record in parts:
        sections += [f"## {heading}", *circumstances(record, conditions), *write(record.results, record.sizes, Tally(heading, comparisons))]
    versions = {peer for part in parts if part.record.conditions == conditions for peer in part.record.peers}
    overhead = (
        "zhit's overhead matters most for short Hits. Each one passes through two of zhit's threads and opens two connections, and each "
        "call is a round trip. HAProxy needs only one thread, and a process pool receives a whole web request in one message."
    )
    blocks = [
        "<!-- benches/run.py writes this page. Edit benches/page.py instead. -->\n# Benchmarks",
        *summary.blocks(comparisons),
        paragraph(overhead),
        "## Method",
        *method(parts, conditions),
        *sections,
        "## Versions",
        paragraph(f"{listing(sorted(versions, key=str.lower))}."),
    ]
    return "\n\n".join(blocks) + "\n"
