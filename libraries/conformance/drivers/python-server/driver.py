"""The driver of `zhit.serve`. ../../README.md describes the requests."""

from __future__ import annotations

import itertools
import time
from collections.abc import Iterator

import zhit
from commands import Sum, pieces
from zhit.server import CANCELLED, PIECE, Reply

echoes: list[None] = []  # Appending is atomic.
open_hits: set[Iterator[int]] = set()


def begin() -> Iterator[int]:
    numbers = itertools.count(1)
    open_hits.add(numbers)
    return numbers


def call(numbers: Iterator[int], request: Iterator[bytes]) -> Reply:
    first = next(filter(None, request), b"")
    command, rest = first[:1], itertools.chain([first[1:]], request)
    if command == b"a":
        return b"early"
    if command == b"m":
        return rest
    if command == b"s":
        total = Sum()
        for piece in rest:
            total.add(piece)
        return str(total)
    body = b"".join(rest)
    if command == b"e":
        echoes.append(None)
        return body
    if command == b"n":
        return str(next(numbers))
    if command == b"c":
        return f"{len(echoes)} {len(open_hits)}"
    if command == b"g":
        return pieces(int(body), PIECE)
    return {b"": lambda _: b"", b"f": fail, b"p": report, b"w": wait}[command](body)


def fail(body: bytes) -> Iterator[bytes]:
    code, _, text = body.decode().partition(" ")
    yield b"partial"
    raise zhit.Failed(int(code), text)


def report(_: bytes) -> Iterator[bytes]:
    yield b"a"
    zhit.progress(1, 2, "half")
    yield b"b"


def wait(_: bytes) -> Reply:
    zhit.progress(0, 0, "waiting")
    while not zhit.cancelled():
        time.sleep(0.01)
    raise zhit.Failed(CANCELLED, "cancelled")


zhit.serve(begin, call, open_hits.remove, stream=True)
