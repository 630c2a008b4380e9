#!/usr/bin/env python3
"""Compares zhit with other programs on this machine. In each round, all programs take turns.

    benches/compare/run.py                      runs all comparisons, and prints a table of each; takes a quarter of an hour
    benches/compare/run.py --gib 8 --write      also writes the tables of README.md, and the charts and figures in results/
    benches/compare/run.py roundtrip oneshot    runs two comparisons; --write keeps the figures of the others
    benches/compare/run.py --quick              runs everything twice, with small sizes, to test whether it works here
    benches/compare/run.py --from benches/compare/results/figures.json --write    writes tables and charts again, and measures nothing

It needs a Rust toolchain, a C and a C++ compiler. The other programs are NATS, gearman, HAProxy, and C programs (raw/) that use the same
static libzmq as zhit. For them, install Debian's gearman-job-server, gearman-tools, libgearman-dev, nats-server, haproxy, redis-server,
redis-tools, apache2-utils and hyperfine. If one is missing, the output names it, and the comparison runs without it.

Everything runs on this host in a temporary directory, over Unix sockets and loopback. The comparison `slots` needs 11,000 threads, as many
open files, and 2 GiB of memory.
"""

import argparse
import os
import sys
import tempfile
from pathlib import Path

from cases import CASES
from harness.bench import Bench
from harness.build import build, build_loads, has_tools, missing
from harness.processes import leave_at_sigterm
from harness.rows import Results
from harness.servers import Raw, raise_descriptor_limit
from harness.table import print_case, print_goals
from harness.written import describe, merged, read_back, save, write_docs

QUICK = {"rounds": 2, "requests": 1000, "pipelined": 50_000, "lines": 50_000, "runs": 5, "gib": 0.25, "flow_gib": 0.125,
         "slots": 50, "idle_seconds": 2.0, "counted": 4000}


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    names = [case.name for case in CASES]
    parser.add_argument("what", nargs="*", metavar="CASE", help=f"{', '.join(names)}; default: all")
    parser.add_argument("--write", action="store_true", help="write README.md and results/ beside this script")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write all figures to this file after each comparison")
    parser.add_argument("--from", type=Path, metavar="FILE", dest="source", help="read the figures of an earlier run")
    parser.add_argument("--quick", action="store_true", help="use small sizes and two rounds by default")
    parser.add_argument("--profile", default="release", choices=["release", "dev"])
    sizes = parser.add_argument_group("sizes")
    sizes.add_argument("--rounds", type=int, default=5)
    sizes.add_argument("--requests", type=int, default=10_000, help="requests in each round of roundtrip, remote and forwarded")
    sizes.add_argument("--pipelined", type=int, default=500_000, help="requests in each round of pipelined")
    sizes.add_argument("--lines", type=int, default=1_000_000)
    sizes.add_argument("--runs", type=int, default=50, help="runs of each command in a round of oneshot")
    sizes.add_argument("--gib", type=float, default=2, help="size of the large body")
    sizes.add_argument("--flow-gib", type=float, default=1, help="size of each of the four bodies in beside")
    sizes.add_argument("--slots", type=int, default=1000, help="slots of each of ten workers")
    sizes.add_argument("--idle-seconds", type=float, default=20)
    sizes.add_argument("--counted", type=int, default=40_000, help="requests for which the broker's processor time is measured")
    first, _ = parser.parse_known_args()
    if first.quick:
        parser.set_defaults(**QUICK)
    args = parser.parse_args()
    unknown = set(args.what) - set(names)
    if unknown:
        parser.error(f"unknown comparison {', '.join(sorted(unknown))}; choose from {', '.join(names)}")
    if min(args.rounds, args.requests, args.pipelined, args.lines, args.runs, args.slots, args.counted) < 1:
        parser.error("a size is less than 1; use at least 1")
    return args


def measure(args):
    """Runs the comparisons. Returns a description of the run (machine, programs, sizes), and the results by name."""
    results = {}
    with tempfile.TemporaryDirectory(prefix="zb-") as scratch:
        scratch = Path(scratch)
        programs = scratch / "bin"
        programs.mkdir()
        zhit = build(args.profile, programs)
        chosen = [case for case in CASES if not args.what or case.name in args.what]
        needs_loads = any(case.needs_loads for case in chosen)
        loads = build_loads(args.profile) if needs_loads else {}
        if not zhit:
            missing("zhit", "cargo has not built the program")
            return None
        raw = Raw(programs, scratch / "raw")
        bench = Bench(args, scratch, zhit, loads.get("zhit-load"), loads.get("nats-load"), raw)
        for name, path in (("async-nats", bench.nats_load), ("zhit-load", bench.zhit_load)):
            if needs_loads and not path:
                bench.missing.append(f"{name}; cargo could not build it")
        description = describe(args, bench, chosen)
        for case in chosen:
            results[case.name] = bench.run(case)
            print_case(case, results[case.name])
            if args.json:
                save(args.json, description, results)
    return description, results


def main():
    args = arguments()
    if args.source:
        description, results = read_back(args.source)
        results = {name: Results(values) for name, values in results.items()}
        for case in CASES:
            if case.name in results:
                print_case(case, results[case.name])
    else:
        if not has_tools():
            return 1
        leave_at_sigterm()
        raise_descriptor_limit()
        print(f"{os.cpu_count()} processors, load {os.getloadavg()[0]:.1f}, {args.profile} build\n")
        measured = measure(args)
        if measured is None:
            return 1
        description, results = measured
        if args.write and args.what:
            description, results = merged(description, results)
            results = {name: Results(values) if isinstance(values, dict) else values for name, values in results.items()}
    print_goals(CASES, results)
    if args.write:
        for path in write_docs(description, results):
            print(f"wrote {path}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
