"""The application of one peer: caller.py PEER LIBRARY.

For each line `[SIZE, REQUESTS, USES_POOL]` of stdin, it prints the wall time per request. Every result must equal that of a direct call.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import cache, partial
from importlib import import_module
from types import ModuleType

import zhit
from pool import PROCESSES, THREADS
from rounds import PATIENCE_SECONDS

from .job import job


def start(peer: str, library: ModuleType) -> Callable[[object], object]:
    """Returns a function that makes one request. The pool runs until the benchmark kills it."""
    if peer in ("zhit", "zhit with gc.freeze", "zhit with preload"):
        served = library.FrozenDocument if peer == "zhit with gc.freeze" else library.Document
        pool = zhit.Pool(served, processes=PROCESSES, wait=PATIENCE_SECONDS, preload=peer == "zhit with preload")
        pool.start()

        def request(source: object) -> object:
            with pool.open(source) as document:
                return library.request(document)

        return request
    executor = zhit.Executor(PROCESSES) if peer == "zhit.Executor" else ProcessPoolExecutor(PROCESSES)
    return lambda source: executor.submit(job, library.Document, library.request, source).result()


def time_per_request(request: Callable[[object], object], source: object, expected: object, requests: int, threads: int) -> float:
    remaining = iter(range(requests))

    def repeat(_: int) -> None:
        for _ in remaining:
            if request(source) != expected:
                raise SystemExit("cannot measure: the peer has returned a wrong result")

    with ThreadPoolExecutor(threads) as executor:
        begin = time.perf_counter()
        list(executor.map(repeat, range(threads)))
        return (time.perf_counter() - begin) / requests


def main() -> None:
    results = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    library = import_module(f"real.with_{sys.argv[2].lower()}")
    direct, pooled = partial(job, library.Document, library.request), start(sys.argv[1], library)
    pooled(library.source(2))  # The peers fork now, before the calling threads exist.

    @cache
    def example(size: int) -> tuple[object, object]:
        source = library.source(size)
        return source, direct(source)

    print("null", file=results, flush=True)
    for line in os.fdopen(os.dup(0)):
        size, requests, uses_pool = json.loads(line)
        seconds = time_per_request(pooled if uses_pool else direct, *example(size), requests, THREADS if uses_pool else 1)
        print(seconds, file=results, flush=True)


if __name__ == "__main__":
    main()
