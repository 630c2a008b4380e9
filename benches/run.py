#!/usr/bin/env python3
"""Measures zhit beside its peers, writes the pages with the results, and compares the figures with the aims.

benches/results.md gets every row. docs/benchmarks.md, its chart and the README's table get the main rows, which questions.py lists. These
are measured until their margins can tell a difference of 20%; --row-seconds gives the other rows more time.

Build PROGRAM from this checkout, because the pages name the checkout's commit. All sections take about 40 minutes, and need two cores
without other work.

The figures of every round are saved in benches/results.json after each section; commit that file with the pages. To resume an interrupted
run, start it again without --restart: it measures the sections that are missing, or that found the machine busy. After a change to the
wording, --render rewrites the pages from the saved figures.

A page describes one build, on one machine, with one set of options. To replace the figures of another, pass --restart. To try a few
sections, pass --page.

The sections python, recovery, real, full, jobs and starts install pool/requirements.txt into ~/.cache/zhit/benches-python. The sections rpc
and tls keep their builds in ~/.cache/zhit/benches-rpc, and need the SDK of .NET. All but python, recovery, real and jobs need some of the
Debian packages in benches/packages.txt. .ci/install installs these packages and the SDK. The section programs installs two peers from PyPI
and npm into ~/.cache/zhit/benches-programs, and omits a peer that it cannot install.

--smoke only tests that the sections work. It also accepts a debug build and a busy machine, and keeps the pages only if you pass --page.
"""

from __future__ import annotations

import argparse
import compileall
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import conditions
import page
import readme
import records
import summary
from c_server.measure import cores
from conditions import ROOT, Conditions
from pool.measure import Exited
from questions import MAIN_ROWS
from records import Record
from rounds import CACHE, MOST_ROUNDS, ROW_SECONDS, TINY, Plan
from rpc import chart
from sections import SECTIONS, Section
from tally import Comparison

SUMMARY, CHART, README = ROOT / "docs/benchmarks.md", ROOT / "docs" / chart.FILE, ROOT / "README.md"
PAGE = ROOT / "benches/results.md"
QUICK_SCALE, SMOKE_SCALE = 0.25, 0.02
IDLE_SECONDS = 1  # How long to watch the machine before a section.
LEAST_IDLE_SHARE = 0.8  # With less idle time, the page says that the machine was busy.


def idle_seconds() -> float:
    """Returns how long our cores have been idle since the boot, on average."""
    names = {f"cpu{core}" for core in cores()}
    lines = [line.split() for line in Path("/proc/stat").read_text().splitlines()]
    ticks = sum(int(words[4]) for words in lines if words[0] in names)
    return ticks / os.sysconf("SC_CLK_TCK") / len(names)


def is_machine_busy() -> bool:
    before = idle_seconds()
    time.sleep(IDLE_SECONDS)
    return idle_seconds() - before < LEAST_IDLE_SHARE * IDLE_SECONDS


def missing(zhit: str, sections: list[Section]) -> Iterator[str]:
    for program in (zhit, "git", *(program for section in sections for program in section.programs)):
        if not shutil.which(program):
            yield f"the program {program}"
    for library in (library for section in sections for library in section.libraries):
        if subprocess.run(["pkg-config", "--exists", library], check=False).returncode:
            yield f"the headers of {library}"


def results_of(file: Path) -> Path:
    return file.with_suffix(".json")


def write_page(saved: dict[str, Record]) -> tuple[str, list[Comparison]]:
    return page.write([page.Part(section.heading, section.write, saved[name]) for name, section in SECTIONS.items() if name in saved])


def texts(saved: dict[str, Record], file: Path) -> Iterator[tuple[Path, str]]:
    """Yields each generated file with its text. For another page than the repository's, the other files go beside it."""
    is_ours = file.resolve() == PAGE
    text, comparisons = write_page(saved)
    yield file, text
    if "rpc" in saved:
        yield CHART if is_ours else file.with_name(chart.FILE), chart.draw(saved["rpc"].results)
    if summary.is_complete(comparisons):
        yield SUMMARY if is_ours else file.with_suffix(".summary.md"), summary.write(comparisons, list(saved.values()))
        costs = readme.costs(comparisons)
        yield (README, readme.with_costs(README.read_text(), costs)) if is_ours else (file.with_suffix(".costs.md"), f"{costs}\n")


def stale_files() -> list[str]:
    saved = records.load(results_of(PAGE))
    return [path.name for path, text in texts(saved, PAGE) if path.read_text() != text] if saved else []


def render(file: Path) -> None:
    if not (saved := records.load(results_of(file))):
        sys.exit(f"cannot write {file}: {results_of(file)} has no results; measure first")
    if len(found := {record.conditions for record in saved.values()}) > 1:
        sys.exit(f"cannot write {file}: {results_of(file)} mixes {' with '.join(sorted(map(str, found)))}; measure again with --restart")
    if file.resolve() == PAGE and (absent := [name for name in SECTIONS if name not in saved]):
        sys.exit(f"cannot write {file}: the sections {' '.join(absent)} are missing; run benches/run.py PROGRAM to measure them")
    for path, text in texts(saved, file):
        path.write_text(text)
        print(f"wrote {path}")
    for doubt in summary.doubts(write_page(saved)[1]):
        print(f"warning: {doubt}", file=sys.stderr)


def measure(plan: Plan, section: Section, current: Conditions) -> Record:
    was_busy = plan.sizes is not TINY and is_machine_busy()
    start = time.monotonic()
    report = section.measure(plan)
    lines = [*([] if plan.sizes is TINY else report.aims), f"finished in {time.monotonic() - start:.0f} s"]
    if was_busy:
        lines.append("the machine was busy, and the page says so")
    print(*(f"{section.label}: {line}" for line in lines), sep="\n", flush=True)
    return Record(current, time.strftime("%Y-%m-%d", time.gmtime()), tuple(report.peers), was_busy, plan.sizes, report.results)


def resumable(file: Path, current: Conditions) -> dict[str, Record]:
    """Returns the saved sections, or exits if this run's figures would not be comparable with them."""
    saved = records.load(results_of(file))
    if other := next((record.conditions for record in saved.values() if record.conditions != current), None):
        sys.exit(
            f"cannot add to {results_of(file)}: a page describes one build on one machine; "
            f"pass --restart to discard its figures, or --page FILE to write another page\n  saved: {other}\n  now:   {current}"
        )
    return saved


def run(plan: Plan, names: Sequence[str], file: Path, restarts: bool = False) -> None:
    """Measures the named sections, or else all that are due. It continues after a failure, so that only that section is left."""
    current, failed = conditions.of(plan), []
    saved = {} if restarts else resumable(file, current)
    if not names:
        names = [name for name in SECTIONS if name not in saved or saved[name].was_busy]
        print(f"{len(SECTIONS) - len(names)} of {len(SECTIONS)} sections have already been measured", flush=True)
    for name in names:
        try:
            saved[name] = measure(plan, SECTIONS[name], current)
        except (Exited, subprocess.SubprocessError, OSError, SystemExit) as error:
            if isinstance(error, SystemExit) and isinstance(error.code, int):
                raise  # SIGTERM.
            print(f"{SECTIONS[name].label}: {error}", file=sys.stderr)
            failed.append(name)
        else:
            if conditions.of(plan) != current:
                sys.exit(f"cannot save the section {name}: the build changed while it was measured; restore the build, or pass --restart")
            records.save(results_of(file), saved)
    if failed:
        sys.exit(f"cannot measure these sections: {' '.join(failed)}; see the errors above")
    render(file)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", nargs="?", metavar="PROGRAM", help="a release build of zhit, such as target/release/zhit")
    parser.add_argument("names", nargs="*", metavar="SECTION", help=f"measure these, even again: {', '.join(SECTIONS)}")
    parser.add_argument("--restart", action="store_true", help="discard the saved figures, once the first section has been measured")
    parser.add_argument(
        "--page", type=Path, metavar="FILE", help="write the page here, and the other files beside it [default: benches/results.md]"
    )
    parser.add_argument(
        "--row-seconds", type=int, default=ROW_SECONDS, metavar="N", help="add rounds to every row for up to N s [default: %(default)s]"
    )
    parser.add_argument("--turn-scale", type=float, default=1, metavar="F", help="multiply the length of each turn by F [default: 1]")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--quick", action="store_true", help="one short round, for rough figures")
    length.add_argument("--smoke", action="store_true", help="run each section once with tiny sizes, and fail if one fails")
    length.add_argument("--render", action="store_true", help="measure nothing, and write the files from the saved results")
    options = parser.parse_intermixed_args()
    if options.render:
        if options.program:
            parser.error("--render takes no PROGRAM")
        render(options.page or PAGE)
        return
    if not options.program:
        parser.error("name the PROGRAM to measure")
    if not options.turn_scale >= SMOKE_SCALE:
        parser.error(f"cannot measure turns this short; pass a --turn-scale of at least {SMOKE_SCALE}")
    if options.page and not options.page.parent.is_dir():
        parser.error(f"cannot find the folder {options.page.parent}; create it first")
    if options.smoke and (stale := stale_files()):
        sys.exit(f"cannot confirm the figures in {', '.join(stale)}: they differ from {results_of(PAGE).name}; run benches/run.py --render")
    if unknown := [name for name in options.names if name not in SECTIONS]:
        parser.error(f"cannot find the section {unknown[0]}; choose from {', '.join(SECTIONS)}")
    os.environ["PATH"] += f":/usr/sbin:{CACHE}/dotnet/lib/dotnet"
    if what := next(missing(options.program, [SECTIONS[name] for name in options.names or SECTIONS]), None):
        parser.error(f"cannot find {what}; see --help")
    if len(cores()) < 2 and not options.smoke:
        parser.error("cannot measure with one core; use a machine with two")
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # So the subjects are killed, too.
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # Otherwise the time of a recovery would depend on the disk.
    # pip has compiled the peers, so zhit's package and the benchmarks' own modules get their bytecode too.
    for folder in ROOT / "python/zhit", ROOT / "benches":
        compileall.compile_dir(folder, quiet=1, force=True)
    program = os.path.abspath(shutil.which(options.program) or "")
    if options.smoke:
        with tempfile.TemporaryDirectory(prefix="zhit") as scratch:
            run(Plan(program, 1, SMOKE_SCALE, TINY), options.names, options.page or Path(scratch, PAGE.name), options.restart)
        return
    full = Plan(program, MOST_ROUNDS, options.turn_scale, row_seconds=options.row_seconds, main_rows=MAIN_ROWS)
    run(Plan(program, 1, QUICK_SCALE) if options.quick else full, options.names, options.page or PAGE, options.restart)


if __name__ == "__main__":
    main()
