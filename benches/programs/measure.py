"""Measures the CPU time of reading a photo's tags with exiftool, and what a long run does to the memory and the processes."""

from __future__ import annotations

import contextlib
import ctypes
import math
import os
import resource
import shlex
import shutil
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import processes
import servers
from ratios import Figure
from rounds import PATIENCE_SECONDS, Figures, Plan
from starts.measure import installed

from . import peers

HERE = Path(__file__).resolve().parent
PROCESS, FRESH, CLIENT, SERVE, PIPE = "a process per call", "zhit client", "zhit client with reuse", "zhit serve", "a direct pipe"
SLOW = (PROCESS, FRESH)  # These start exiftool for each call, so they get only one round.
TITLE = "calls of an exiftool that keeps running"
ENDS = ("--request-end", "-q\n-echo3\n{mark} ${status}\n-execute", "--reply-end", "{mark} {status}")
RECIPE = ("--interrupt", "--exit-wait", "0", *ENDS)  # From docs/programs.md.
EXIFTOOL = ("exiftool", "-stay_open", "True", "-@", "-")
SLOTS = 4  # Of the long run.
SOCKET = "exiftool.sock"  # caller.py connects to it.
PR_SET_CHILD_SUBREAPER = 36

MODEL = "Benchmark-100"
# A JPEG with one pixel: the start, a quantisation table, the frame, a Huffman table, the scan and the end.
PIXEL = bytes.fromhex(f"ffd8 ffdb004300{'01' * 64} ffc2000b080001000101011100 ffc400140001{'00' * 16} ffda00080101000000007f ffd9")
TAGS = {
    "Make": "Example",
    "Model": MODEL,
    "LensModel": "24-70mm F2.8",
    "DateTimeOriginal": "2020:06:01 12:00:00",
    "CreateDate": "2020:06:01 12:00:00",
    "ExposureTime": "1/250",
    "FNumber": "5.6",
    "ISO": "200",
    "FocalLength": "50",
    "Orientation#": "1",
    "Flash#": "0",
    "GPSLatitude": "48.1",
    "GPSLatitudeRef": "N",
    "GPSLongitude": "11.6",
    "GPSLongitudeRef": "E",
    "IPTC:Keywords": "harbour",
    "XMP:Title": "Boats at noon",
    "XMP:Rating": "4",
}


class Snapshot(NamedTuple):
    """The processes of `zhit serve` between two Hits. Sizes are resident bytes."""

    zhit_processes: int
    zhit_bytes: int
    zhit_files: int
    program_bytes: int


class Results(NamedTuple):
    seconds: Figures  # CPU time.
    snapshots: dict[int, Snapshot]  # After this many Hits.
    peers: dict[str, str]  # The versions of those that could be installed.


@contextlib.contextmanager
def adopting_orphans() -> Iterator[None]:
    """The kernel adds a process's CPU time to the one that waits for it. Without this, that would be init for zhit's broker."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise SystemExit(f"cannot count the CPU time of orphans: {os.strerror(ctypes.get_errno())}")
    try:
        yield
    finally:
        libc.prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


def seconds_of_children() -> float:
    """Waits until all children have exited, and returns the CPU time that they and their descendants have used."""
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def write_photo(photo: Path) -> None:
    photo.write_bytes(PIXEL)
    with servers.temporary() as site:
        site.output("exiftool", "-overwrite_original", *(f"-{tag}={value}" for tag, value in TAGS.items()), photo)


@dataclass(frozen=True)
class Subjects:
    zhit: str
    packages: Path  # Has the Python package, with its bytecode.
    photo: Path

    def start_serve(self, site: servers.Servers, slots: int) -> None:
        flags = ["--listen", SOCKET, "--slots", slots, "--wait", f"{PATIENCE_SECONDS}s", "--reuse", *RECIPE]
        site.start(self.zhit, "serve", *flags, "--", *EXIFTOOL, at=site.folder / SOCKET)

    def python(self, how: str, calls: int) -> list[object]:
        path = f"PYTHONPATH={self.packages}:{peers.PYTHON_FOLDER}"
        return ["env", path, sys.executable, HERE / "caller.py", how, self.photo, calls]

    def prepare(self, site: servers.Servers, subject: str, calls: int) -> list[object]:
        """Starts what the subject needs, and returns the command that makes the calls."""
        if subject == PROCESS:
            return shell_loop(calls, "exiftool", "-j", str(self.photo))
        if subject in (FRESH, CLIENT):
            reuse = ["--reuse"] if subject == CLIENT else []
            site.start(self.zhit, "worker", *reuse, *RECIPE, "--", *EXIFTOOL)
            site.output(self.zhit, "ping", "--wait-ready", f"{PATIENCE_SECONDS}s")
            return shell_loop(calls, self.zhit, "client", "--", f"-j\n{self.photo}")
        if subject == SERVE:
            self.start_serve(site, 1)
            return self.python("zhit", calls)
        if subject == peers.VENDORED:
            return ["node", peers.NODE_FOLDER / "vendored.mjs", shutil.which("exiftool"), self.photo, calls]
        return self.python({PIPE: "pipe", peers.PYEXIFTOOL: "pyexiftool"}[subject], calls)

    def cpu_seconds(self, subject: str, calls: int) -> float:
        before = seconds_of_children()
        with servers.temporary() as site:
            call(site, self.prepare(site, subject, calls), calls)
        return seconds_of_children() - before

    def long_run(self, stops: tuple[int, ...]) -> dict[int, Snapshot]:
        """Runs a caller for each slot, and takes a snapshot after each of these numbers of Hits."""
        snapshots: dict[int, Snapshot] = {}
        with servers.temporary() as site, ThreadPoolExecutor(SLOTS) as threads:
            self.start_serve(site, SLOTS)
            for hits in stops:
                calls = (hits - max(snapshots, default=0)) // SLOTS
                for caller in [threads.submit(call, site, self.python("zhit", calls), calls) for _ in range(SLOTS)]:
                    caller.result()
                snapshots[hits] = snapshot(site)
        return snapshots


def shell_loop(calls: int, *command: str) -> list[object]:
    return ["sh", "-ec", f"for call in $(seq {calls}); do {shlex.join(command)}; done"]


def call(site: servers.Servers, command: list[object], calls: int) -> None:
    """Runs a caller, and checks that each call has read the photo."""
    replies = site.output(*command, seconds=PATIENCE_SECONDS + calls).count(MODEL)
    if replies != calls:
        raise SystemExit(f"cannot measure: {replies} of {calls} replies have the photo's tags: {' '.join(map(str, command))}")


def snapshot(site: servers.Servers) -> Snapshot:
    everyone = processes.marked(str(site.folder))
    programs = frozenset(process for process in everyone if processes.program(process).startswith("perl"))
    ours = [process for process in everyone if process not in programs]
    return Snapshot(
        zhit_processes=len(ours),
        zhit_bytes=sum(processes.memory(process, "VmRSS") for process in ours),
        zhit_files=sum(len(os.listdir(process / "fd")) for process in ours),
        program_bytes=sum(processes.memory(process, "VmRSS") for process in programs),
    )


def measure(plan: Plan) -> Results:
    sizes = plan.sizes
    others = peers.install() if sizes.has_exiftool_peers else {}
    with installed(plan.program) as packages, adopting_orphans():
        subjects = Subjects(plan.program, packages, packages / "photo.jpg")
        write_photo(subjects.photo)

        def turn(subject: str) -> float:
            return subjects.cpu_seconds(subject, sizes.exiftool_calls)

        print("measuring a new exiftool for each call", file=sys.stderr)
        seconds = {subject: Figure.of([turn(subject)]) for subject in SLOW}
        pairs = [(subject, PIPE) for subject in (CLIENT, SERVE)]
        seconds.update(plan.medians(TITLE, (CLIENT, SERVE, PIPE, *others), turn, pairs))
        stops = tuple(SLOTS * math.ceil(hits * plan.scale / SLOTS) for hits in sizes.exiftool_hits)
        print(f"measuring {stops[-1]:,} Hits", file=sys.stderr)
        snapshots = subjects.long_run(stops)
        seconds_of_children()  # Reaps the adopted processes.
    return Results(seconds, snapshots, others)
