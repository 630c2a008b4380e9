"""Prints some rows of the section full, for profiling. Run it in benches/."""

from __future__ import annotations

import argparse
import os
import signal
import sys

from pool import measure as pool
from rounds import Plan

from . import measure as full


def main() -> None:
    parser = argparse.ArgumentParser("python3 -m full", description=__doc__)
    parser.add_argument("program", metavar="PROGRAM", help="the path of zhit")
    parser.add_argument("language", choices=("c", "python"))
    parser.add_argument("rows", nargs="*", metavar="ROW", help="a part of a row's title, such as 'of 0 ms, 8' [default: all]")
    parser.add_argument("--rounds", type=int, default=1, help="the most rounds of a row")
    parser.add_argument("--seconds", type=float, default=full.TURN_SECONDS, help="the length of a turn")
    parser.add_argument("--alone", action="store_true", help="measure only zhit")
    options = parser.parse_intermixed_args()
    os.environ["PATH"] += ":/usr/sbin"
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # So the subjects are killed, too.
    plan = Plan(os.path.abspath(options.program), options.rounds, options.seconds / full.TURN_SECONDS)
    known = full.C_LOADS if options.language == "c" else full.PYTHON_LOADS
    loads = [load for load in known if any(part in str(load) for part in options.rows or [""])]
    if not loads:
        parser.error(f"cannot find these rows; choose from: {'; '.join(map(str, known))}")
    count = 1 if options.alone else None
    if options.language == "c":
        for load, turns in full.measure_c(plan, loads, full.SUBJECTS[:count]).items():
            cells = (
                f"{name} {one.rate:6.0f}/s {one.cpu_seconds * 1e6:5.0f} µs {one.switches:4.1f} switches" for name, one in turns.items()
            )
            print(f"{load!s:34}", *cells, sep="   ")
    else:
        for load, rates in full.measure_python(plan, pool.install(), loads, pool.FULL[:count]).items():
            print(f"{load!s:34}", *(f"{name} {rate:7.1f}/s" for name, rate in rates.items()), sep="   ")


if __name__ == "__main__":
    main()
