"""Writes the results: figures as JSON, charts, and the generated part of README.md."""

import json
import os
import platform
import re
import shutil
import subprocess
import textwrap
import time
from pathlib import Path

from cases import CASES

from .build import HERE
from .charts import chart
from .table import markdown_case

BEGIN = "<!-- written by benches/compare/run.py --write: begin -->"
END = "<!-- written by benches/compare/run.py --write: end -->"
PAGE, RESULTS = HERE / "README.md", HERE / "results"
FIGURES = RESULTS / "figures.json"
SIZES = ("rounds", "requests", "pipelined", "lines", "runs", "gib", "flow_gib", "slots", "idle_seconds", "counted")


def version(*command):
    """Returns the first number with dots in the output of a program, or None."""
    program = shutil.which(command[0]) or shutil.which(command[0], path="/usr/sbin:/sbin")
    if not program:
        return None
    try:
        done = subprocess.run([program, *command[1:]], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=10)
    except (OSError, subprocess.SubprocessError):
        return None
    found = re.search(r"\d+(\.\d+)+", done.stdout + done.stderr)
    return found and found[0]


def processor():
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return " ".join(line.partition(":")[2].split())
    return platform.machine()


def describe(args, bench, cases):
    """Describes a run: date, machine, versions of the programs, and sizes."""
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    date, system = time.strftime("%Y-%m-%d", time.gmtime()), f"{platform.system()} {platform.release().split('-')[0]}"
    commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], cwd=HERE, capture_output=True, text=True).stdout.strip()
    zhit = version(bench.zhit, "--version")
    return {
        "date": date,
        "machine": {"processor": processor(), "processors": os.cpu_count(), "memory_gib": round(memory / (1 << 30)),
                    "system": system, "load_before": round(os.getloadavg()[0], 2)},
        "programs": {"zhit": zhit, "libzmq": "4.3.5",
                     "rustc": version("rustc", "--version"), "cc": version("cc", "--version"),
                     "nats-server": version("nats-server", "--version"),
                     "gearmand": version("gearmand", "--version"), "hyperfine": version("hyperfine", "--version")},
        "profile": args.profile,
        "sizes": {name: getattr(args, name) for name in SIZES},
        "missing": bench.missing,
        "left_out": bench.left_out,
        "runs": {case.name: {"date": date, "zhit": f"{zhit}, commit {commit or 'unknown'}", "system": system} for case in cases},
    }


def merged(description, results):
    """Replaces some comparisons of the published run by new results. Each comparison keeps the date, version and kernel of its run."""
    if not FIGURES.exists():
        return description, results
    before, figures = read_back(FIGURES)
    return {**before, "runs": {**before["runs"], **description["runs"]}}, {**figures, **results}


def rounded(value):
    return None if value is None else float(f"{value:.6g}")


def save(path, description, results):
    """Writes the figures of all rounds as JSON."""
    cases = {}
    for case in CASES:
        if case.name not in results:
            continue
        found = results[case.name]
        values = {subject: {metric: [rounded(value) for value in found.series((subject, metric))] for metric in metrics}
                  for subject, metrics in found.values.items()}
        cases[case.name] = {"values": values}
    path.write_text(json.dumps({**description, "cases": cases}, indent=1, ensure_ascii=False) + "\n")


def read_back(path):
    description = json.loads(path.read_text())
    cases = description.pop("cases")
    return description, {name: case["values"] for name, case in cases.items()}


def wrapped(text):
    """Breaks a paragraph into lines of at most 140 characters, only between words."""
    return textwrap.fill(text, 140, break_long_words=False, break_on_hyphens=False)


def page(description, results, charts):
    machine, programs, sizes = description["machine"], description["programs"], description["sizes"]
    others = ", ".join(f"{name} {number}" for name, number in programs.items() if number and name != "zhit")
    yield f"The last complete run, on {description['date']}, had this setting. Each comparison below names its own run.\n"
    yield f"- Machine: {machine['processor']} with {machine['processors']} processors, {machine['memory_gib']} GiB of memory"
    yield f"- Programs: {others}; {description['profile']} build"
    yield (f"- Sizes: a body of {sizes['gib']:g} GiB, or four of {sizes['flow_gib']:g} GiB; ten workers with "
           f"{sizes['slots']:,} slots each, idle for {sizes['idle_seconds']:g} s")
    for text in description["missing"]:
        yield f"- Missing: {text}"
    for text in description["left_out"]:
        yield f"- Left out: {text}"
    for case in CASES:
        if case.name not in results:
            continue
        run = description["runs"][case.name]
        source = (f"Measured by `benches/compare/run.py {case.name}` on {run['date']}, in {results[case.name].rounds} rounds: "
                  f"zhit {run['zhit']}; {run['system'] or 'kernel not recorded'}.")
        yield f"\n## {case.title}\n\n{wrapped(case.how)}\n\n{wrapped(source)}\n"
        yield from markdown_case(case, results[case.name])
        for spec in case.charts:
            if spec.name in charts:
                yield f"\n![{spec.title}](results/{spec.name}.svg)"


def write_docs(description, results):
    """Writes JSON, charts, and the part of the page between the two marks. Returns the paths of the files."""
    RESULTS.mkdir(exist_ok=True)
    save(FIGURES, description, results)
    written, charts = [FIGURES], set()
    for case in CASES:
        for spec in case.charts if case.name in results else ():
            text = chart(spec, case, results[case.name])
            if text:
                path = RESULTS / f"{spec.name}.svg"
                path.write_text(text)
                written.append(path)
                charts.add(spec.name)
    head, begin, rest = PAGE.read_text().partition(BEGIN)
    _, end, tail = rest.partition(END)
    if not begin or not end:
        raise SystemExit(f"error: cannot write the figures into {PAGE}: it needs a line {BEGIN} and a line {END}")
    PAGE.write_text(f"{head}{BEGIN}\n\n" + "\n".join(page(description, results, charts)) + f"\n\n{END}{tail}")
    return [PAGE, *written]
