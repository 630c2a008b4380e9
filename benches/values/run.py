#!/usr/bin/env python3
"""Prints what each language's ordinary containers cost a caller, sent to a C++ server (up) and received from it (down).

A cell shows the caller's CPU time as a multiple of the first row's, which is that language's plain bytes, and then its memory as a multiple
of the value's size. It needs c++, dotnet, javac, node and PHP 8.2, and must run in a Python with numpy. All languages take about 6 minutes.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
import servers
from markup import duration, table
from rounds import CACHE
from rpc.build import ROOT
from values import clients
from values.clients import Client, Cost

ROUNDS = 3
WARM_UPS = 4  # Together they exceed the 30 calls after which .NET optimises a method.
SLOW_SECONDS = 0.3  # After this much CPU time, a cell gets no further round, and needs none to warm up.
MEGABYTES = (5, 50)
DIRECTIONS = ("up", "down")
# A C++ server's arrays arrive in one form in these languages, whichever container was sent.
ONLY_UP = ("bytearray", "array.array of doubles", "list of int", "list of float")


def item_bytes(item: str) -> int:
    return int(item[1:]) // 8 if item[1:].isdigit() else 1


def costs_of(versions: list[Client], container: str, direction: str, size: int) -> list[Cost | None]:
    """Returns the median for each version. They take turns."""
    rounds: list[list[Cost | None]] = [[] for _ in versions]
    for client in versions:
        client.prepare(container, direction, size // item_bytes(client.items[container]))
    for _ in range(1 + ROUNDS):
        for client, costs in zip(versions, rounds):
            if None not in costs and sum(cost.cpu_seconds for cost in costs if cost) < SLOW_SECONDS:
                costs.append(client.call())
    return [middle([cost for cost in costs[1:] or costs if cost]) for costs in rounds]


def middle(costs: list[Cost]) -> Cost | None:
    if not costs:
        return None
    return Cost(0, median(cost.cpu_seconds for cost in costs), int(median(cost.memory for cost in costs)))


def cell(cost: Cost | None, plain: Cost | None, size: int) -> str:
    if not cost or not plain:
        return "refused"
    ratio = cost.cpu_seconds / plain.cpu_seconds
    time = duration(cost.cpu_seconds) if cost is plain else f"{ratio:.{1 if ratio < 10 else 0}f}"
    return f"{time} / {max(0, cost.memory) / size:.1f}"


def rows(versions: list[Client], sizes: list[int]) -> Iterator[list[str]]:
    plain: dict[tuple[str, int], list[Cost | None]] = {}
    # All ratios depend on the first row, so the runtime and its heap must be warm by then.
    for _, direction, size in product(range(WARM_UPS), DIRECTIONS, sizes):
        costs_of(versions, next(iter(versions[0].items)), direction, size)
    for container in versions[0].items:
        print(f"measuring {container}", file=sys.stderr)
        cells = [f"`{container}`"]
        for direction in DIRECTIONS:
            for size in sizes:
                if direction == "down" and container in ONLY_UP:
                    cells.append("–")
                    continue
                costs = costs_of(versions, container, direction, size)
                bases = plain.setdefault((direction, size), costs)
                cells.append(" → ".join(cell(cost, base, size) for cost, base in zip(costs, bases)))
        yield cells


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath, metavar="PROGRAM", help="a build of zhit")
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"measure only these: {', '.join(clients.LANGUAGES)}")
    parser.add_argument("--before", type=Path, metavar="CHECKOUT", help="also measure the clients in this checkout, in turns")
    parser.add_argument("--megabytes", type=int, nargs="+", default=MEGABYTES, metavar="N", help="the sizes [default: 5 50]")
    options = parser.parse_intermixed_args()
    if unknown := [language for language in options.languages if language not in clients.LANGUAGES]:
        parser.error(f"cannot find the language {unknown[0]}; choose from {', '.join(clients.LANGUAGES)}")
    os.environ["PATH"] += f":{CACHE}/dotnet/lib/dotnet"
    checkouts = [*([options.before.resolve()] if options.before else []), ROOT]
    head = [f"{direction}, {size} MB" for direction in DIRECTIONS for size in options.megabytes]
    for language in options.languages or clients.LANGUAGES:
        with servers.temporary() as site:
            address = site.folder / "values.sock"
            site.start(options.program, "serve", "--listen", address, "--slots", 4, "--idle", "1h", "--", clients.server(), at=address)
            versions = [Client(site, *clients.command(language, checkout, address)) for checkout in checkouts]
            print(table(head, rows(versions, [size * 1_000_000 for size in options.megabytes]), corner=language), end="\n\n", flush=True)


if __name__ == "__main__":
    main()
