"""The sections of benches/results.md: what each one needs and measures, and its aims.

To add one, add an entry to `SECTIONS`, and try it with `benches/run.py PROGRAM NAME --page FILE`. An interrupted run repeats its last
section, so keep each one to a few minutes. questions.py picks the rows for the manual.
"""

from __future__ import annotations

import operator
import re
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import page
from c_server import measure as c
from forwarded import measure as forwarded
from full import measure as full
from jobs import measure as jobs
from markup import duration, megabytes
from pool import measure as pool
from pool import recovery
from programs import measure as programs
from programs.peers import VENDORED
from ratios import Ratio
from real import measure as real
from rounds import TIMEOUT_SECONDS, Figures, Plan
from roundtrip import measure as roundtrip
from rpc import build, tls
from rpc import measure as rpc
from shell import measure as shell
from starts import measure as starts
from values import measure as values


@dataclass(frozen=True)
class Report:
    peers: list[str]  # With their versions.
    results: Any  # Saved by records.py, and passed to the section's `write`.
    aims: list[str]  # Lines for the terminal.


@dataclass(frozen=True)
class Section:
    heading: str
    label: str  # Begins its lines in the terminal.
    programs: tuple[str, ...]
    libraries: tuple[str, ...]  # Their names for pkg-config.
    measure: Callable[[Plan], Report]
    write: page.Writer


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


def rivals(figures: Figures) -> Figures:
    """Returns the figures of the peers that call another process."""
    return {peer: value for peer, value in figures.items() if peer not in ("zhit", "lock")}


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
        f"the longest web request took {duration(longest['beside'])} beside a hang, and {duration(longest['without'])} without",
    ]
    return Report([f"HAProxy {version('haproxy', '-v')}"], results, aims)


def report_python(plan: Plan) -> Report:
    python = pool.install()
    results = pool.measure(plan, python)
    speed = results.speed
    aims = [
        aim(f"{row}, zhit / {peer}", Ratio.of(speed[row]["zhit"], speed[row][peer]), relation, limit)
        for row, peer, relation, limit in [
            ("web request", "Pyro5", "below", 1),
            ("call", "Pyro5", "at most", 1.2),
            ("large", min(rivals(speed["large"]), key=speed["large"].__getitem__), "at most", 0.5),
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
    return Report(peers, results, aims)


def report_recovery(plan: Plan) -> Report:
    python = pool.install()
    results = recovery.measure(plan, python)
    peers = python_peers(python, "Pebble", "pypdfium2", "Pyro5", "rpyc")
    return Report(peers, results, [])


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
        aim(f"{load}, {real.FROZEN} / {real.STANDARD}", Ratio.of(times[real.FROZEN], times[real.STANDARD]), "at most", 1.4)
        for load, times in rows.items()
        if load.library.name == "openpyxl" and load.size == load.library.small
    ]
    peers = python_peers(python, "beautifulsoup4", "matplotlib", "openpyxl", "pandas", "pillow")
    return Report(peers, rows, aims)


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
    return Report(peers, (in_c, in_python), aims)


def report_jobs(plan: Plan) -> Report:
    python = pool.install()
    rows = jobs.measure(plan, python)
    aims = [
        aim(f"{batch}, {ours} / {peer}", Ratio.of(rates[ours], rates[peer]), "at least", batch.aim())
        for batch, rates in rows.items()
        for ours in jobs.OURS
        for peer in jobs.THEIRS
    ]
    return Report(python_peers(python, "Pebble"), rows, aims)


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
    return Report(python_peers(python, "loky", "Pebble"), (rows, in_c[starts.ALONE], preloaded), aims)


def report_programs(plan: Plan) -> Report:
    results = programs.measure(plan)
    seconds = results.seconds
    serve = seconds[programs.SERVE]
    aims = [
        aim("zhit serve / a direct pipe", Ratio.of(serve, seconds[programs.PIPE]), "at most", 1.3),
        aim("zhit client, with / without --reuse", seconds[programs.CLIENT] / seconds[programs.FRESH], "at most", 0.1),
    ]
    (early, first), (late, last) = (pick(results.snapshots.items()) for pick in (min, max))
    aims.append(
        f"over {late - early:,} Hits, zhit grew by {megabytes(last.zhit_bytes - first.zhit_bytes)} and "
        f"{last.zhit_files - first.zhit_files} open files, and exiftool by {megabytes(last.program_bytes - first.program_bytes)}"
    )
    peers = [f"exiftool {version('exiftool', '-ver')}", f"Python {version(sys.executable, '--version')}"]
    peers += [f"{name} {number}" for name, number in results.peers.items()]
    if VENDORED in seconds:
        aims.append(aim("zhit serve / batch-cluster", Ratio.of(serve, seconds[VENDORED]), "below", 1))
        peers.append(f"Node {version('node', '--version')}")
    return Report(peers, results, aims)


def report_roundtrip(plan: Plan) -> Report:
    rows = roundtrip.measure(plan)
    aims = [aim(f"{row}, zhit / libzmq", Ratio.of(times["zhit"], times["libzmq"]), "at most", 1.15) for row, times in rows.items()]
    # These two rows have not taken turns, so their ratio has no spread.
    aims.append(aim("NATS / zhit's direct route", rows[roundtrip.BROKER]["NATS"] / rows[roundtrip.DIRECT]["zhit"], "at least", 2))
    peers = [f"libzmq {version('pkg-config', '--modversion', 'libzmq')}", f"NATS {version('nats-server', '--version')}"]
    return Report(peers, rows, aims)


def report_forwarded(plan: Plan) -> Report:
    rows = forwarded.measure(plan)
    aims = [aim(f"{row}, zhit / HAProxy", Ratio.of(times["zhit"], times[c.HAPROXY]), "at most", 1.3) for row, times in rows.items()]
    peers = [f"HAProxy {version('haproxy', '-v')}", f"Redis {version('redis-server', '--version')}"]
    return Report(peers, rows, aims)


def report_shell(plan: Plan) -> Report:
    rows = shell.measure(plan)
    call = rows[shell.CALL]
    aims = [aim("call through cat, zhit / gearman", Ratio.of(call["zhit"], call[shell.GEARMAN]), "at most", 1)]
    peers = [f"gearman {version('gearmand', '--version')}", f"socat {version('socat', '-V')}", f"pdsh {version('pdsh', '-V')}"]
    return Report(peers, rows, aims)


def report_rpc(plan: Plan) -> Report:
    results = rpc.measure(plan)
    aims = [
        aim(f"{rpc.title(row, language)}, zhit / {rpc.ICE}", Ratio.of(times["zhit"], times[rpc.ICE]), "at most", 1)
        for language in rpc.COMPARED
        for row, times in results[language].items()
    ]
    python, grpcio = python_peers(Path(build.PYTHON), "grpcio", requirements=build.REQUIREMENTS)
    peers = [
        f"Ice {version('slice2cpp', '--version')}",
        f"gRPC {version('pkg-config', '--modversion', 'grpc++')} for C++",
        f"gRPC {version('dpkg-query', '--show', 'libgrpc-java')} for Java",
        python,
        grpcio,
        f"Java {version('java', '--version')}",
        f".NET {version('dotnet', '--list-runtimes')}",
    ]
    return Report(peers, results, aims)


def report_tls(plan: Plan) -> Report:
    rows = tls.measure(plan)
    limits = {  # For each of tls.SCENES.
        (rpc.JAVA, tls.LATER): (0.4, 0.5, 0.5, 0.33, 0.33),
        (rpc.PYTHON, tls.LATER): (0.5, 0.75, 0.75, 0.33, 0.33),
        (rpc.JAVA, "zhit"): (1, 1.5, 1.5, 1.2, 1.2),
        (rpc.PYTHON, "zhit"): (1.5, 2, 2, 1.2, 1.2),
    }
    aims = [
        aim(f"{title}, {subject} / {rpc.ICE}", Ratio.of(rows[title][subject], rows[title][rpc.ICE]), "at most", limit)
        for (language, subject), of_scenes in limits.items()
        for title, limit in zip((scene.title(language) for scene in tls.SCENES), of_scenes)
    ]
    peers = [
        f"Ice {version('slice2cpp', '--version')}",
        f"Python {version(build.PYTHON, '--version')}",
        f"Java {version('java', '--version')}",
        f".NET {version('dotnet', '--list-runtimes')}",
    ]
    return Report(peers, rows, aims)


def report_values(plan: Plan) -> Report:
    return Report([f".NET {version('dotnet', '--list-runtimes')}"], values.measure(plan), [])


RPC_TOOLS = "c++", "dotnet", "grpc_cpp_plugin", "grpc_java_plugin", "javac", "pkg-config", "protoc", "slice2cpp", "slice2java", "slice2py"
SECTIONS = {
    "c": Section("A server in C", "C", ("cc", "haproxy", "taskset"), (), report_c, page.c_section),
    "rpc": Section("Ice and gRPC", "RPC", RPC_TOOLS, ("grpc++", "protobuf"), report_rpc, page.rpc_section),
    "tls": Section("Web requests over TLS", "TLS", (*RPC_TOOLS, "keytool", "openssl"), (), report_tls, page.tls_section),
    "values": Section("Large values from .NET", "Values", ("c++", "dotnet"), (), report_values, page.values_section),
    "python": Section("A class in Python", "Python", (), (), report_python, page.python_section),
    "recovery": Section("Recovery in Python", "Recovery", (), (), report_recovery, page.recovery_section),
    "real": Section("Real libraries", "Libraries", (), (), report_real, page.real_section),
    "full": Section("Full pools", "Full pool", ("cc", "haproxy"), (), report_full, page.full_section),
    "jobs": Section("Jobs", "Jobs", (), (), report_jobs, page.jobs_section),
    "starts": Section("New processes", "Starts", ("cat", "cc"), (), report_starts, page.starts_section),
    "programs": Section("Unchanged programs", "Programs", ("exiftool",), (), report_programs, page.programs_section),
    "shell": Section(
        "Shell commands", "Shell", ("bash", "cat", "gearman", "gearmand", "openssl", "pdsh", "socat"), (), report_shell, page.shell_section
    ),
    "roundtrip": Section(
        "Round trips", "Round trip", ("cc", "nats-server", "pkg-config"), ("libzmq",), report_roundtrip, page.roundtrip_section
    ),
    "forwarded": Section(
        "Forwarded bytes",
        "Forwarded",
        ("cc", "haproxy", "openssl", "pkg-config", "redis-benchmark", "redis-server"),
        ("openssl",),
        report_forwarded,
        page.forwarded_section,
    ),
}
