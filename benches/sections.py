"""The sections of docs/benchmarks.md: what each one needs and measures, and its aims.

To add one, add an entry to `SECTIONS` and run `benches/run.py PROGRAM NAME`. A section is measured as a whole and names its own date and
versions, so rows that you want to measure separately belong in a section of their own.
"""

from __future__ import annotations

import operator
import re
import subprocess
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

import page
from c_server import measure as c
from forwarded import measure as forwarded
from full import measure as full
from jobs import measure as jobs
from pool import measure as pool
from pool import recovery
from programs import measure as programs
from programs.peers import VENDORED
from ratios import Ratio
from readme import margin_note
from real import measure as real
from rounds import TIMEOUT_SECONDS, Plan
from roundtrip import measure as roundtrip
from rpc import build, chart
from rpc import measure as rpc
from shell import measure as shell
from starts import measure as starts


@dataclass(frozen=True)
class Report:
    peers: list[str]  # With their versions.
    blocks: Iterable[str]  # Paragraphs and tables.
    aims: list[str]  # Lines for the terminal.
    pictures: dict[str, str] = field(default_factory=dict)  # The names and texts of files beside the page.


@dataclass(frozen=True)
class Section:
    heading: str
    label: str  # Begins its lines in the terminal.
    programs: tuple[str, ...]
    libraries: tuple[str, ...]  # Their names for pkg-config.
    measure: Callable[[Plan], Report]


def version(*words: str | Path) -> str:
    found = re.search(
        r"\d+(\.\d+)+", subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
    )
    return found[0] if found else "of an unknown version"


def aim(name: str, result: Ratio | float, relation: str, limit: float) -> str:
    """The aim is open if the interval of a ratio includes the limit."""
    compare = {"below": operator.lt, "at most": operator.le, "at least": operator.ge, "above": operator.gt}[relation]
    ends, text = ((result.low, result.high), str(result)) if isinstance(result, Ratio) else ((result, result), f"{result:.2f}")
    verdict = ("missed", "open", "met")[sum(compare(end, limit) for end in ends)]
    return f"{name:54} {text:12} {verdict:6}  (aim: {relation} {limit:g})"


def python_peers(python: Path, *names: str, requirements: Path = pool.REQUIREMENTS) -> list[str]:
    pins = dict(line.split("==") for line in requirements.read_text().split())
    return [f"Python {version(python, '--version')}", *(f"{name} {pins[name]}" for name in names)]


def report_c(plan: Plan) -> Report:
    results = c.measure(plan)
    times, longest = results.times, results.longest_beside_hang
    aims = [
        *(
            aim(f"{row}, processes / threads", Ratio.of(times[row][c.PROCESSES], times[row][c.THREADS]), "at most", 1.1)
            for row in ("web request", "web request on one core")
        ),
        aim(
            "seconds from a hang's deadline to the next reply",
            results.recoveries["hang"][c.PROCESSES].seconds - TIMEOUT_SECONDS,
            "at most",
            1,
        ),
        aim("web request beside a hang / without", Ratio.of(results.beside_hang["beside"], results.beside_hang["without"]), "at most", 1.1),
        f"the longest web request took {page.duration(longest['beside'])} beside a hang, and {page.duration(longest['without'])} without",
    ]
    return Report([f"HAProxy {version('haproxy', '-v')}"], page.c_section(results, plan.sizes), aims)


def report_python(plan: Plan) -> Report:
    python = pool.install()
    results = pool.measure(plan, python)
    speed = results.speed
    aims = [
        aim(f"{row}, zhit / {peer}", Ratio.of(speed[row]["zhit"], speed[row][peer]), relation, limit)
        for row, peer, relation, limit in [
            ("web request", "Pyro5", "below", 1),
            ("call", "Pyro5", "at most", 1.2),
            ("large", min(page.rivals(speed["large"]), key=speed["large"].__getitem__), "at most", 0.5),
            ("call", "managers", "at most", 1),
            ("reply", pool.PINNED, "at most", 1),
            ("pdfium", pool.PINNED, "at least", 1),
            ("pdfium", "lock", "at least", 1.6),
        ]
    ]
    # In whole MB, because the kernel counts memory only roughly.
    peak = round(max(results.memory["zhit"].values()), -6)
    aims.append(aim("largest peak of a process / body", peak / plan.sizes.large_bytes, "at most", 2))
    peers = python_peers(python, "pandas", "Pebble", "pypdfium2", "Pyro5", "rpyc")
    margin = margin_note("web request", speed["web request"], "zhit", pool.PINNED)
    return Report(peers, [*page.python_section(results, plan.sizes), margin], aims)


def report_recovery(plan: Plan) -> Report:
    python = pool.install()
    results = recovery.measure(plan, python)
    peers = python_peers(python, "Pebble", "pypdfium2", "Pyro5", "rpyc")
    return Report(peers, page.recovery_section(results, plan.sizes), [])


def report_real(plan: Plan) -> Report:
    python = pool.install()
    rows = real.measure(plan, python)
    aims = [
        aim(f"{load}, {ours} / {real.STANDARD}", Ratio.of(times[ours], times[real.STANDARD]), "at most", 1.1)
        for load, times in rows.items()
        if load.size == load.library.large
        for ours in real.OURS
    ]
    aims += [
        aim(f"{load}, {real.FROZEN} / pebble", Ratio.of(times[real.FROZEN], times["pebble"]), "at most", 1.4)
        for load, times in rows.items()
        if load.library.name == "openpyxl" and load.size == load.library.small
    ]
    peers = python_peers(python, "beautifulsoup4", "matplotlib", "openpyxl", "pandas", "Pebble", "pillow")
    return Report(peers, page.real_section(rows), aims)


def report_full(plan: Plan) -> Report:
    python = pool.install()
    in_c, in_python = full.measure_c(plan), full.measure_python(plan, python)
    aims = []
    for milliseconds in full.MILLISECONDS:
        one, eight = (in_c[full.Load(pages, milliseconds)] for pages in (1, 8))
        aims.append(aim(f"C, {milliseconds} ms, 8 at a time / 1 at a time", eight["zhit"].rate / one["zhit"].rate, "at least", 1))
        aims.append(
            aim(f"C, {milliseconds} ms, 8 at a time, zhit / HAProxy", Ratio.of(eight["zhit"].rate, eight[c.HAPROXY].rate), "above", 1)
        )
    aims += [
        aim(f"{load}, zhit / {pool.PINNED}", Ratio.of(rates["zhit"], rates[pool.PINNED]), "at least", 1)
        for load, rates in in_python.items()
    ]
    peers = [f"HAProxy {version('haproxy', '-v')}", *python_peers(python, "Pebble")]
    return Report(peers, page.full_section(in_c, in_python), aims)


def report_jobs(plan: Plan) -> Report:
    python = pool.install()
    rows = jobs.measure(plan, python)
    aims = [
        aim(f"{batch}, {ours} / {peer}", Ratio.of(rates[ours], rates[peer]), "at least", batch.aim())
        for batch, rates in rows.items()
        for ours in jobs.OURS
        for peer in jobs.THEIRS
    ]
    margins = [
        margin_note(str(batch), rates, "zhit.Executor", *jobs.THEIRS)
        for batch, rates in rows.items()
        if batch.function == "map" and batch.milliseconds == 2
    ]
    return Report(python_peers(python, "Pebble"), [*page.jobs_section(rows), *margins], aims)


def report_starts(plan: Plan) -> Report:
    python = pool.install()
    rows, in_c = starts.measure(plan, python), starts.measure_c(plan)
    aims = [
        aim(f"{row.title}, zhit / {row.rival}", Ratio.of(times["zhit"], times[row.rival]), "at most", row.aim)
        for row, times in rows.items()
        if row.aim
    ]
    aims.append(aim("C, --max-hits 1, web requests per second", in_c[starts.ALONE], "at least", 600))
    aims.append(aim("the same beside sleeping processes / alone", Ratio.of(in_c[starts.BESIDE], in_c[starts.ALONE]), "at least", 0.8))
    job, crash, memory = preloaded = starts.measure_preload(plan, python)
    aims.append(aim("preload, jobs a second, zhit / forkserver", Ratio.of(job["forkserver"], job["zhit"]), "above", 1))
    aims.append(aim("preload, jobs a second, zhit / fork", Ratio.of(job["fork"], job["zhit"]), "at least", 0.8))
    aims.append(aim("preload, extra ms for the first request after a crash", crash["zhit"] * 1000, "below", 20))
    aims.append(aim("preload, MB of eight servers", memory["zhit"] / 1e6, "below", 800))
    blocks = [*page.starts_section(rows, in_c, plan.sizes), *page.preload_section(preloaded, plan.sizes)]
    return Report(python_peers(python, "loky", "Pebble"), blocks, aims)


def report_programs(plan: Plan) -> Report:
    results = programs.measure(plan)
    seconds = results.seconds
    serve = seconds[programs.SERVE]
    aims = [
        aim("zhit serve / a direct pipe", Ratio.of(serve, seconds[programs.PIPE]), "at most", 1.3),
        aim("zhit client, with / without --reuse", seconds[programs.CLIENT] / seconds[programs.FRESH], "at most", 0.1),
    ]
    peers = [f"exiftool {version('exiftool', '-ver')}", f"Python {version(sys.executable, '--version')}"]
    peers += [f"{name} {number}" for name, number in results.peers.items()]
    if VENDORED in seconds:
        aims.append(aim("zhit serve / batch-cluster", Ratio.of(serve, seconds[VENDORED]), "below", 1))
        peers.append(f"Node {version('node', '--version')}")
    return Report(peers, page.programs_section(results, plan.sizes), aims)


def report_roundtrip(plan: Plan) -> Report:
    rows = roundtrip.measure(plan)
    aims = [aim(f"{row}, zhit / libzmq", Ratio.of(times["zhit"], times["libzmq"]), "at most", 1.15) for row, times in rows.items()]
    # These two rows have not taken turns, so their ratio has no spread.
    aims.append(aim("NATS / zhit's direct route", rows[roundtrip.BROKER]["NATS"] / rows[roundtrip.DIRECT]["zhit"], "at least", 2))
    peers = [f"libzmq {version('pkg-config', '--modversion', 'libzmq')}", f"NATS {version('nats-server', '--version')}"]
    return Report(peers, page.roundtrip_section(rows), aims)


def report_forwarded(plan: Plan) -> Report:
    rows = forwarded.measure(plan)
    aims = [aim(f"{row}, zhit / HAProxy", Ratio.of(times["zhit"], times[c.HAPROXY]), "at most", 1.3) for row, times in rows.items()]
    peers = [f"HAProxy {version('haproxy', '-v')}", f"Redis {version('redis-server', '--version')}"]
    return Report(peers, page.forwarded_section(rows), aims)


def report_shell(plan: Plan) -> Report:
    rows = shell.measure(plan)
    call = rows[shell.CALL]
    aims = [aim("call through cat, zhit / gearman", Ratio.of(call["zhit"], call[shell.GEARMAN]), "at most", 1)]
    peers = [f"gearman {version('gearmand', '--version')}", f"socat {version('socat', '-V')}", f"pdsh {version('pdsh', '-V')}"]
    shown = [title for title in rows if title in (shell.CALL, shell.FROM_FILE) or shell.PDSH in rows[title]]
    margins = [margin_note(title, rows[title], "zhit", *(peer for peer in shell.PEERS if peer in rows[title])) for title in shown]
    return Report(peers, [*page.shell_section(rows), *margins], aims)


def report_rpc(plan: Plan) -> Report:
    results = rpc.measure(plan)
    aims = [
        aim(f"{language}, {row}, zhit / {rpc.peer_name(language, rpc.ICE)}", Ratio.of(times["zhit"], times[rpc.ICE]), "at most", 1)
        for language, rows in results.items()
        for row, times in rows.items()
    ]
    peers = [
        f"Ice {version('slice2cpp', '--version')}",
        f"gRPC {version('pkg-config', '--modversion', 'grpc++')} for C++",
        f"gRPC {version('dpkg-query', '--show', 'libgrpc-java')} for Java",
        *python_peers(Path(build.PYTHON), "grpcio", requirements=build.REQUIREMENTS),
        f"Java {version('java', '--version')}",
        f".NET {version('dotnet', '--list-runtimes')}",
    ]
    margin = margin_note("call", results[rpc.PYTHON]["call"], "zhit", *rpc.PEERS)
    return Report(peers, [*page.rpc_section(results), margin], aims, {chart.FILE: chart.draw(results)})


SECTIONS = {
    "c": Section("A server in C", "C", ("cc", "haproxy", "taskset"), (), report_c),
    "rpc": Section(
        "Ice and gRPC",
        "RPC",
        ("c++", "dotnet", "grpc_cpp_plugin", "grpc_java_plugin", "javac", "pkg-config", "protoc", "slice2cpp", "slice2java", "slice2py"),
        ("grpc++", "protobuf"),
        report_rpc,
    ),
    "python": Section("A class in Python", "Python", (), (), report_python),
    "recovery": Section("Recovery in Python", "Recovery", (), (), report_recovery),
    "real": Section("Real libraries", "Libraries", (), (), report_real),
    "full": Section("Full pools", "Full pool", ("cc", "haproxy"), (), report_full),
    "jobs": Section("Jobs", "Jobs", (), (), report_jobs),
    "starts": Section("New processes", "Starts", ("cat", "cc"), (), report_starts),
    "programs": Section("Unchanged programs", "Programs", ("exiftool",), (), report_programs),
    "shell": Section("Shell commands", "Shell", ("bash", "cat", "gearman", "gearmand", "openssl", "pdsh", "socat"), (), report_shell),
    "roundtrip": Section("Round trips", "Round trip", ("cc", "nats-server", "pkg-config"), ("libzmq",), report_roundtrip),
    "forwarded": Section(
        "Forwarded bytes",
        "Forwarded",
        ("cc", "haproxy", "openssl", "pkg-config", "redis-benchmark", "redis-server"),
        ("openssl",),
        report_forwarded,
    ),
}
