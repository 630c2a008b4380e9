#!/usr/bin/env python3
"""Prints the time of a call of `zhit.Pool` with and without `logging=True` and traces. It needs zhit and opentelemetry-sdk."""

from __future__ import annotations

import logging
import statistics
import subprocess
import sys
import time

import zhit

ROUNDS, CALLS = 40, 200
CASES = ("plain", "logging", "logging record", "traces", "logging traces")  # With "record", each call logs one.


class Echo:
    def echo(self, logs: bool) -> None:
        if logs:
            logging.getLogger("echo").warning("call %d", 1)


def measure(case: list[str]) -> None:
    """Prints the median of one round for each line of stdin."""
    logging.root.addHandler(logging.NullHandler())
    if "traces" in case:
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider

        trace.set_tracer_provider(TracerProvider())
    logs = "record" in case
    with zhit.Pool(Echo, isolated=True, logging="logging" in case) as pool, pool.open() as echo:
        for _ in sys.stdin:
            times = []
            for _ in range(CALLS):
                start = time.perf_counter()
                echo.echo(logs)
                times.append(time.perf_counter() - start)
            print(statistics.median(times), flush=True)


def compare() -> None:
    """The cases take turns, so that other load affects all alike."""
    pages = {
        case: subprocess.Popen([sys.executable, __file__, *case.split()], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        for case in CASES
    }
    medians: dict[str, list[float]] = {case: [] for case in CASES}
    for _ in range(ROUNDS):
        for case, page in pages.items():
            assert page.stdin and page.stdout
            page.stdin.write(b"\n")
            medians[case].append(float(page.stdout.readline()))
    for case, page in pages.items():
        page.communicate()
        print(f"{case:16} {statistics.median(medians[case]) * 1e6:4.0f} µs")


if __name__ == "__main__":
    if len(sys.argv) > 1:
        measure(sys.argv[1:])
    else:
        compare()
