"""Runs program.py once for each turn, on a host without a broker. All times are seconds. To add a row, add it to `rows`."""

from __future__ import annotations

import compileall
import contextlib
import math
import os
import select
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import processes
import servers
from pool import PROCESSES
from pool.measure import Exited
from rounds import LEAST_PAGES, PATIENCE_SECONDS, SMALL_BYTES, Figures, Plan, Sizes, rate

from .program import PRELOADED

HERE = Path(__file__).resolve().parent
OURS = ("zhit", PRELOADED)
THEIRS = ("spawn", "forkserver", "loky", "pebble")
PEERS = OURS + THEIRS
BASELINES = {"zhit": "spawn", PRELOADED: "forkserver"}  # Each pair starts its processes in the same way.
FIRST, NEW_PROCESS, PDF_JOB = "first result", "a new process for each job", "PDF job in a new process"
RENEWING = tuple(peer for peer in PEERS if peer != "loky")  # These can replace a process after each job.
SHORT_JOBS = 100  # Of a short program.
TURN_SECONDS = 0.5  # Of the server in C.
FORKING, WITHOUT = ("zhit", "forkserver", "fork"), "without"  # The peers of preload, and zhit without it.
ALONE, BESIDE = "alone", "beside"


class Row(NamedTuple):
    title: str
    measure: str  # See the end of program.py.
    jobs: int
    rival: str  # The aim compares zhit with this peer.
    aim: float | None = None  # The largest ratio.
    peers: tuple[str, ...] = PEERS
    modules: tuple[str, ...] = ()  # Each job imports these.
    is_whole: bool = False  # Whether the time lasts from the start of Python until its exit.
    program: str = "program.py"


class Preloaded(NamedTuple):
    job: Figures
    crash: Figures
    memory: dict[str, float]  # In bytes.


def rows(sizes: Sizes) -> list[Row]:
    new = Row(NEW_PROCESS, "new process", 20, "spawn", peers=RENEWING)
    first = Row(FIRST, "results", 1, "loky", aim=2)
    every = [
        Row("import", "import", 0, "pebble", aim=1, peers=("zhit", *THEIRS)),
        first,
        Row(f"a whole program with {SHORT_JOBS} jobs", "results", SHORT_JOBS, "loky", is_whole=True),
        new,
        new._replace(title="a new process for each job that imports numpy and pypdfium2", jobs=8, modules=sizes.heavy_modules),
    ]
    if sizes.has_all_starts:
        return every
    return [row if row in (first, new) else row._replace(peers=("zhit", *sorted({BASELINES["zhit"], row.rival}))) for row in every]


@contextlib.contextmanager
def installed(program: str) -> Iterator[Path]:
    """Returns a folder with the program, the package and the jobs. As after `pip install`, they have their bytecode."""
    with tempfile.TemporaryDirectory(prefix="zhit") as top:
        folder = Path(top, "site-packages")
        for package in (HERE.parents[1] / "python/zhit", HERE, HERE.parent / "pool"):
            shutil.copytree(package, folder / package.name, ignore=shutil.ignore_patterns("__pycache__"))
        compileall.compile_dir(folder, quiet=1)
        (folder / "bin").mkdir()
        (folder / "bin/zhit").symlink_to(program)
        yield folder


@contextlib.contextmanager
def sleeping(count: int) -> Iterator[None]:
    """They wait for the end of a pipe, so they also exit if this process is killed."""
    reader, writer = os.pipe()
    with contextlib.ExitStack() as stack:
        try:
            for _ in range(count):
                stack.enter_context(subprocess.Popen(["cat"], stdin=reader))
            yield
        finally:
            os.close(reader)
            os.close(writer)


def turn(plan: Plan, python: Path, packages: Path, row: Row, peer: str) -> float:
    jobs = math.ceil(row.jobs * plan.scale) if row.measure in ("new process", "job", "crash") else row.jobs
    command = [str(python), str(packages / "starts" / row.program), peer, row.measure, str(jobs), *row.modules]
    with tempfile.TemporaryDirectory(prefix="zhit") as folder:
        env = {**processes.environment(folder), "PATH": f"{packages / 'bin'}:{os.environ['PATH']}", "PYTHONPATH": str(packages)}
        result, log = Path(folder, "result"), Path(folder, "log")
        with result.open("w") as stdout, log.open("w") as stderr:
            start = time.perf_counter()
            with subprocess.Popen(command, cwd=folder, env=env, stdout=stdout, stderr=stderr) as process:
                try:
                    with open(os.pidfd_open(process.pid), "rb", buffering=0) as end:  # `wait` with a timeout would poll.
                        select.select([end], [], [], PATIENCE_SECONDS)
                    seconds = time.perf_counter() - start
                finally:
                    processes.kill(folder)
        if process.returncode:
            raise Exited(f"cannot measure {row.title}: the program of {peer} has failed or hangs\n{log.read_text()}")
        return seconds if row.is_whole else float(result.read_text())


def measure(plan: Plan, python: Path) -> dict[Row, Figures]:
    results = {}
    with installed(plan.program) as packages:
        for row in rows(plan.sizes):
            pairs = [pair for pair in (*BASELINES.items(), ("zhit", "pebble")) if set(pair) <= set(row.peers)]
            results[row] = plan.medians(row.title, row.peers, partial(turn, plan, python, packages, row), pairs)
    return results


def measure_preload(plan: Plan, python: Path) -> Preloaded:
    sizes = plan.sizes
    job = Row(PDF_JOB, "job", 50, "fork", peers=FORKING, modules=sizes.heavy_modules, program="preloaded.py")
    crash = job._replace(
        title="the first web request after a crash", measure="crash", jobs=2, peers=("zhit", WITHOUT), modules=sizes.slow_modules
    )
    memory = crash._replace(title="servers with an array", measure="memory", jobs=sizes.model_bytes)
    with installed(plan.program) as packages:
        play = partial(turn, plan, python, packages)
        return Preloaded(
            plan.medians(job.title, job.peers, partial(play, job), [("zhit", "forkserver"), ("zhit", "fork")]),
            plan.medians(crash.title, crash.peers, partial(play, crash), []),
            {peer: play(memory, peer) for peer in memory.peers if peer == "zhit" or sizes.has_all_starts},
        )


def measure_c(plan: Plan) -> Figures:
    """Returns the pages a second with `--max-hits 1`, without and beside the sleeping processes."""
    with servers.temporary() as site:
        server, socket = site.compile(HERE.parent / "c_server/server.c"), site.folder / "pages.sock"
        site.compile(HERE.parent / "full/pages.c")
        flags = ["--wait", f"{PATIENCE_SECONDS}s", "--processes", PROCESSES, "--max-hits", 1]
        site.start(plan.program, "serve", "--listen", socket, *flags, "--", server, at=socket)

        def play(subject: str) -> float:
            with sleeping(plan.sizes.sleepers if subject == BESIDE else 0):
                ends = site.output("./pages", socket, TURN_SECONDS * plan.scale * 1000, LEAST_PAGES, PROCESSES, "0".ljust(SMALL_BYTES))
            return rate(float(end) / 1e6 for end in ends.split())

        return plan.medians("a new process for each web request in C", (ALONE, BESIDE), play, [(BESIDE, ALONE)])
