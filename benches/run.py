#!/usr/bin/env python3
"""Measures zhit beside its peers, writes docs/benchmarks.md, docs/rpc.svg and the README's table, and compares the figures with the aims.

Build PROGRAM from this checkout, because the page names the checkout's commit. All sections take 20 to 35 minutes, and need two cores
without other work. If you name sections, the others keep their figures, dates and versions.

The sections python, recovery, real, full, jobs and starts install pool/requirements.txt into ~/.cache/zhit/benches-python. The section rpc
keeps its builds in ~/.cache/zhit/benches-rpc, and needs the SDK of .NET. All but python, recovery, real and jobs need some of the Debian
packages in benches/packages.txt. .ci/install installs these packages and the SDK. The section programs installs two peers from PyPI and npm
into ~/.cache/zhit/benches-programs, and omits a peer that it cannot install.

--smoke only tests that the sections work. It also accepts a debug build and a busy machine, and writes the page only if you pass --page.
"""

from __future__ import annotations

import argparse
import compileall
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
import readme
from c_server.measure import cores
from pool.measure import Exited
from rounds import CACHE, MOST_ROUNDS, ROW_SECONDS, TINY, Plan
from sections import SECTIONS, Section, version

ROOT = Path(__file__).resolve().parent.parent
PAGE, README = ROOT / "docs/benchmarks.md", ROOT / "README.md"
QUICK_SCALE, SMOKE_SCALE = 0.25, 0.02
IDLE_SECONDS = 1  # How long to watch the machine before a section.
LEAST_IDLE_SHARE = 0.8  # With less idle time, the page says that the machine was busy.


def git(*words: str) -> str:
    return subprocess.run(["git", *words], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False).stdout.strip()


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


def release(program: str) -> str:
    """Between releases, the program still reports the number of the last one."""
    number = version(program, "--version")
    if "\n## Unreleased" in (ROOT / "CHANGELOG.md").read_text():
        return f"{number} with unreleased changes"
    return number


def conditions_of(plan: Plan) -> list[str]:
    """Returns the date and the method, zhit's version, and the machine."""
    commit = git("rev-parse", "--short", "HEAD") or "unknown commit"
    if git("status", "--porcelain", "--untracked-files=no", "--", ".", ":!*.md", ":!*.svg"):
        commit += " with changes"
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    rounds = "" if plan.rounds > 1 else ", **a single short round, whose figures are not reliable**"
    if plan.row_seconds != ROW_SECONDS:
        rounds += f", with `--row-seconds {plan.row_seconds}`"
    machine = (
        f"{model[1] if model else platform.machine()}, {len(cores())} cores, {memory:.0f} GiB, Linux {platform.release().split('-')[0]}"
    )
    return [f"{time.strftime('%Y-%m-%d', time.gmtime())}{rounds}", f"zhit {release(plan.program)} ({commit})", machine]


def describe(differences: list[str], peers: list[str], was_busy: bool) -> str:
    """Returns the first paragraph of a section."""
    text = f"Versions: {', '.join(peers)}."
    if differences:
        text += f" This section was measured separately: {'; '.join(differences)}."
    if was_busy:
        text += " **The machine was busy, so the times are inflated and noisy.**"
    return page.paragraph(text)


def missing(zhit: str, sections: list[Section]) -> Iterator[str]:
    for program in (zhit, "git", *(program for section in sections for program in section.programs)):
        if not shutil.which(program):
            yield f"the program {program}"
    for library in (library for section in sections for library in section.libraries):
        if subprocess.run(["pkg-config", "--exists", library], check=False).returncode:
            yield f"the headers of {library}"


def current_readme() -> str:
    return readme.with_costs(README.read_text(), PAGE.read_text())


def run(plan: Plan, sections: list[Section], file: Path | None) -> None:
    """Renders the page after each section, so that a failure keeps the earlier figures."""
    headings = [section.heading for section in SECTIONS.values()]
    result, start = page.Page(file.read_text() if file and file.is_file() else "", headings, plan.sizes), time.monotonic()
    conditions = conditions_of(plan)
    if len(sections) == len(SECTIONS) or not result.conditions:
        result.conditions = conditions
    differences = [condition for condition in conditions if condition not in result.conditions]
    for section in sections:
        was_busy = plan.sizes is not TINY and is_machine_busy()
        section_start = time.monotonic()
        try:
            report = section.measure(plan)
        except (Exited, subprocess.SubprocessError) as error:
            sys.exit(str(error))
        result.replace(section.heading, [describe(differences, report.peers, was_busy), *report.blocks])
        text = result.text()
        if file:
            file.write_text(text)
            for name, picture in report.pictures.items():
                file.with_name(name).write_text(picture)
        lines = [f"passed in {time.monotonic() - section_start:.1f} s"] if plan.sizes is TINY else report.aims
        print(*(f"{section.label}: {line}" for line in lines), sep="\n", flush=True)
    if file and file.resolve() == PAGE:
        README.write_text(current_readme())
    print(f"wrote {file}" if file else "rendered the page", f"after {time.monotonic() - start:.0f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", nargs="?", metavar="PROGRAM", help="a release build of zhit, such as target/release/zhit")
    parser.add_argument("names", nargs="*", metavar="SECTION", help=f"measure and rewrite only these: {', '.join(SECTIONS)} [default: all]")
    parser.add_argument(
        "--page", type=Path, metavar="FILE", help="write the page here, and its picture beside it [default: docs/benchmarks.md]"
    )
    parser.add_argument(
        "--row-seconds", type=int, default=ROW_SECONDS, metavar="N", help="stop adding rounds to a row after N s [default: %(default)s]"
    )
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--quick", action="store_true", help="one short round, for rough figures")
    length.add_argument("--smoke", action="store_true", help="run each section once with tiny sizes, and fail if one fails")
    length.add_argument("--readme", action="store_true", help="measure nothing, and write the README's table from docs/benchmarks.md")
    options = parser.parse_intermixed_args()
    if options.readme:
        if options.program or options.page:
            parser.error("--readme takes no other arguments")
        README.write_text(current_readme())
        return
    if not options.program:
        parser.error("name the PROGRAM to measure")
    if options.smoke and README.read_text() != current_readme():
        sys.exit("the table of the README differs from docs/benchmarks.md; run benches/run.py --readme")
    if unknown := [name for name in options.names if name not in SECTIONS]:
        parser.error(f"cannot find the section {unknown[0]}; choose from {', '.join(SECTIONS)}")
    sections = [section for name, section in SECTIONS.items() if name in (options.names or SECTIONS)]
    os.environ["PATH"] += f":/usr/sbin:{CACHE}/dotnet/lib/dotnet"
    if what := next(missing(options.program, sections), None):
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
        run(Plan(program, 1, SMOKE_SCALE, TINY), sections, options.page)
    else:
        plan = Plan(program, 1, QUICK_SCALE) if options.quick else Plan(program, MOST_ROUNDS, 1, row_seconds=options.row_seconds)
        run(plan, sections, options.page or PAGE)


if __name__ == "__main__":
    main()
