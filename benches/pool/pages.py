"""The web application of one peer: pages.py PEER PROCESSES TIMEOUT.

Each line of stdin names a function of this file, and stdout gets its result.
"""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from statistics import median
from typing import Any

from processes import Peaks
from rounds import LEAST_PAGES, SMALL_BYTES, rate

from . import CALLS, THREADS
from .faults import fault
from .library import document, job, result, visit, work
from .peers import PEERS, Peer

SMALL = "x" * SMALL_BYTES
SMALL_CALLS = [("echo", SMALL)] * CALLS
RENDER_CALLS = [("render", 1.0)] * CALLS


def check(got: object, expected: object) -> None:
    if got != expected:
        raise SystemExit("cannot measure: the peer has returned a wrong result")


def time_of(work: Callable[[], object], expected: object, seconds: float) -> float:
    """Repeats the work for so long, and returns its median time."""
    times: list[float] = []
    end = time.perf_counter() + seconds
    while not times or time.perf_counter() < end:
        start = time.perf_counter()
        got = work()
        times.append(time.perf_counter() - start)
        check(got, expected)
        del got
    return median(times)


def call(peer: Peer, seconds: float, value: object = SMALL) -> float:
    with peer.open(b"") as library:
        echo = library.echo
        return time_of(lambda: echo(value), value, seconds)


def page(peer: Peer, seconds: float) -> float:
    return time_of(lambda: peer.page(b"", SMALL_CALLS), [SMALL] * len(SMALL_CALLS), seconds)


def reply(peer: Peer, seconds: float, size: int) -> float:
    with peer.open(b"") as library:
        image = library.image
        return time_of(lambda: image(size), b"x" * size, seconds)


def large(peer: Peer, seconds: float, size: int) -> float:
    return call(peer, seconds, os.urandom(size))


def memory(peer: Peer, size: int) -> dict[str, int]:
    """Returns by how many bytes one large call raises the peak of each process. The page's peak includes its argument."""
    with peer.open(b"") as library:
        library.echo(SMALL)
        peaks = Peaks()
        value = os.urandom(size)
        check(library.echo(value), value)
        return peaks.growth()


def rate_of(work: Callable[[], object], expected: object, seconds: float, threads: int) -> float:
    """Repeats the work in several threads for so long, and returns its pages a second."""
    ends: list[float] = []
    ready = threading.Barrier(threads)

    def repeat(_: int) -> None:
        ready.wait()
        while len(ends) < LEAST_PAGES or time.perf_counter() < end:
            check(work(), expected)
            ends.append(time.perf_counter())

    end = time.perf_counter() + seconds
    with ThreadPoolExecutor(threads) as executor:
        list(executor.map(repeat, range(threads)))
    return rate(ends)


def pdfium(peer: Peer, seconds: float, lines: int, curves: int) -> float:
    data = document(lines, curves)
    return rate_of(lambda: peer.page(data, RENDER_CALLS), job(data, RENDER_CALLS), seconds, THREADS)


def full(peer: Peer, seconds: float, threads: int, milliseconds: float, calls: int) -> float:
    """With 0 `calls`, it runs single jobs instead of pages."""
    if not calls:
        return rate_of(lambda: peer.job("work", milliseconds), milliseconds, seconds, threads)
    return rate_of(lambda: peer.page(b"", [("work", milliseconds)] * calls), [milliseconds] * calls, seconds, threads)


def batch(peer: Peer, function: str, milliseconds: float, chunksize: int, jobs: int, returns_dataclasses: bool) -> float:
    """Returns the jobs a second, from the first submission to the last result."""
    items, start = [milliseconds] * jobs, time.perf_counter()
    if function == "map":
        results = list(peer.map(visit if returns_dataclasses else work, items, chunksize))
    elif function == "submit":
        results = [future.result() for future in list(map(peer.submit, items))]
    else:
        results = [peer.submit(item).result() for item in items]
    seconds = time.perf_counter() - start
    check(results, [visit(milliseconds)] * jobs if returns_dataclasses else items)
    return jobs / seconds


def fetch(peer: Peer, seconds: float, kind: str, size: int) -> float:
    """Returns the time of a page that gets a large result. With 0 `seconds`, it lets all processes build the result."""
    length = len(result(kind, size))  # This also imports the package of the result, as zhit requires.

    def work() -> int:
        return len(peer.page(b"", [("result", (kind, size))])[0])

    return time_of(work, length, seconds) if seconds else 1 / rate_of(work, length, 0, THREADS)


def tuples(peer: Peer, seconds: float, count: int) -> float:
    """Returns the time of a call whose result consists of many small values."""
    with peer.open(b"") as library:
        library.result(("tuples", count))  # The server builds the result only once.
        return time_of(lambda: library.result(("tuples", count)), result("tuples", count), seconds)


def main() -> None:
    results = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)
    peer = PEERS[sys.argv[1]](int(sys.argv[2]), json.loads(sys.argv[3]))
    peer.page(b"", SMALL_CALLS)
    functions: dict[str, Callable[..., Any]] = {
        "call": call,
        "web request": page,
        "reply": reply,
        "large": large,
        "memory": memory,
        "pdfium": pdfium,
        "full": full,
        "batch": batch,
        "fetch": fetch,
        "tuples": tuples,
        "fault": fault,
    }
    print("null", file=results, flush=True)
    # A fork of multiprocessing closes sys.stdin, and would wait for the lock of a thread that reads it.
    for line in os.fdopen(os.dup(0)):
        name, *arguments = json.loads(line)
        print(json.dumps(functions[name](peer, *arguments)), file=results, flush=True)


if __name__ == "__main__":
    main()
