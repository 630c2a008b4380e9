#!/usr/bin/env python3
"""Measures zhit beside HAProxy and the Python peers, writes docs/benchmarks.md, and prints how the figures compare with the aims.

Build PROGRAM from this checkout, because the page names the checkout's commit. The run takes about five minutes, and needs two cores
without other work, cc, taskset and haproxy. The first run installs pool/requirements.txt into ~/.cache/zhit/benches-python.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import resource
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import page
from c_server import measure as c
from pool import measure as pool
from rounds import LARGE_BYTES, TIMEOUT_SECONDS, Plan

ROOT = Path(__file__).resolve().parent.parent
ROUNDS = 5


def output(*words: str | Path) -> str:
    return subprocess.run(words, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False).stdout.strip()


def version(*words: str | Path) -> str:
    found = re.search(r"\d+(\.\d+)+", output(*words))
    return found[0] if found else "of an unknown version"


def describe(plan: Plan, python: Path, is_quick: bool) -> page.Run:
    commit = output("git", "rev-parse", "--short", "HEAD") or "unknown"
    if output("git", "status", "--porcelain", "--untracked-files=no", "--", ".", ":!*.md"):
        commit += " with changes"
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    peers = [line.replace("==", " ") for line in pool.REQUIREMENTS.read_text().split() if not line.startswith(("plumbum", "serpent"))]
    return page.Run(
        date=time.strftime("%Y-%m-%d", time.gmtime()),
        zhit=f"zhit {version(plan.program, '--version')}, commit {commit}",
        machine=f"{model[1] if model else platform.machine()} with {len(c.cores())} cores and {memory:.0f} GiB",
        kernel=f"Linux {platform.release().split('-')[0]}",
        peers=[f"HAProxy {version('haproxy', '-v')}", f"Python {version(python, '--version')}", *peers],
        rounds=plan.rounds,
        is_quick=is_quick,
    )


def aims(in_c: c.Results, in_python: pool.Results) -> Iterator[tuple[str, float, str, float]]:
    """Yields for each aim its name, the result, and the relation to its limit."""
    for row in ("page", "page on one core"):
        yield f"C: {row}, processes / threads", in_c.times[row][c.PROCESSES] / in_c.times[row][c.THREADS], "at most", 1.1
    yield (
        "C: seconds from a hang's deadline to the next reply",
        in_c.recoveries["hang"][c.PROCESSES].seconds - TIMEOUT_SECONDS,
        "at most",
        1,
    )
    yield "C: page beside a hang / without", in_c.beside_hang["beside"] / in_c.beside_hang["without"], "at most", 1.1
    speed = in_python.speed
    for row, peer, relation, limit in [
        ("page", "Pyro5", "below", 1),
        ("call", "Pyro5", "at most", 1.2),
        ("large", min(page.rivals(speed["large"]), key=speed["large"].__getitem__), "at most", 0.5),
        ("pdfium", "pebble", "at least", 1),
        ("pdfium", "lock", "at least", 1.6),
    ]:
        yield f"Python: {row}, zhit / {peer}", speed[row]["zhit"] / speed[row][peer], relation, limit
    # In whole MB, because the kernel counts memory only roughly.
    yield "Python: largest peak of a process / body", round(max(in_python.memory["zhit"].values()), -6) / LARGE_BYTES, "at most", 2


def print_aims(in_c: c.Results, in_python: pool.Results) -> None:
    for name, result, relation, limit in aims(in_c, in_python):
        is_met = {"below": result < limit, "at most": result <= limit, "at least": result >= limit}[relation]
        print(f"{name:52} {result:5.2f}  {'met' if is_met else 'missed':6}  (aim: {relation} {limit:g})")
    longest = in_c.longest_beside_hang
    print(f"C: the longest page took {page.duration(longest['beside'])} beside a hang, and {page.duration(longest['without'])} without")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", metavar="PROGRAM", help="a release build of zhit, such as target/release/zhit")
    parser.add_argument("--page", type=Path, default=ROOT / "docs/benchmarks.md", metavar="FILE", help="write the page to this file")
    parser.add_argument("--quick", action="store_true", help=f"one short round instead of {ROUNDS}, to see whether the script works")
    options = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin"
    for program in (options.program, "cc", "git", "haproxy", "taskset"):
        if not shutil.which(program):
            parser.error(f"cannot find the program {program}")
    if len(c.cores()) < 2:
        parser.error("cannot measure with one core; use a machine with two")
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # So the subjects are killed, too.
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # Otherwise the time of a recovery would depend on the disk.
    plan = Plan(os.path.abspath(shutil.which(options.program) or ""), *((1, 0.25) if options.quick else (ROUNDS, 1)))
    python = pool.install()
    run, start = describe(plan, python, options.quick), time.monotonic()
    try:
        in_c, in_python = c.measure(plan), pool.measure(plan, python)
    except (pool.Exited, subprocess.SubprocessError) as error:
        sys.exit(str(error))
    options.page.write_text(page.text(run, in_c, in_python))
    print_aims(in_c, in_python)
    print(f"wrote {options.page} after {time.monotonic() - start:.0f} s")


if __name__ == "__main__":
    main()
