"""The turns of a client in Python. measure.py describes the commands."""

from __future__ import annotations

import io
import itertools
import json
import sys
import time
from array import array
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Protocol

CALLS = 5
PIECE_BYTES, PERIOD = 1_000_000, 250
PATTERN = memoryview(bytes(range(PERIOD)) * (PIECE_BYTES // PERIOD + 1))

Articles = list[tuple[int, str, float, bool]]  # Each client reads all fields, because protobuf converts a field only then.
Operation = Callable[[], bool]  # Returns whether its result is right.


class Pattern(io.RawIOBase):
    """A read copies each byte once, as a file does. A write counts only if its first and last byte are right."""

    def __init__(self, size: int) -> None:
        self.size, self.position = size, 0

    def take(self, room: int) -> memoryview:
        piece = PATTERN[self.position % PERIOD :][: min(room, PIECE_BYTES, self.size - self.position)]
        self.position += len(piece)
        return piece

    def read(self, size: int = PIECE_BYTES) -> bytes:
        return bytes(self.take(size))

    def readinto(self, buffer: Any) -> int:
        piece = self.take(len(buffer))
        memoryview(buffer)[: len(piece)] = piece
        return len(piece)

    def write(self, piece: Any) -> int:
        if piece and piece[0] == self.position % PERIOD and piece[-1] == (self.position + len(piece) - 1) % PERIOD:
            self.position += len(piece)
        return len(piece)


class Cart(Protocol):
    def put(self, title: str, amount: int, price: float) -> object: ...
    def catalog(self) -> Articles: ...
    def halve(self, values: array[float]) -> Any: ...
    def echo(self, body: bytes) -> Any: ...
    def upload(self, source: Pattern) -> object: ...
    def download(self, size: int, target: Pattern) -> None: ...
    def close(self) -> None: ...


@dataclass(frozen=True)
class Server:
    open_cart: Callable[[], Cart]
    together: Callable[[], object] | None = None  # Runs a web request whose calls don't wait for each other, and returns the last result.


@dataclass(frozen=True)
class Turn:
    server: Server
    load: str
    size: int
    seconds: float
    checks_all: bool

    def measure(self) -> float:
        if self.load == "pages":
            return self.time(self.page, self.size)
        if self.load == "together" and (together := self.server.together):
            return self.time(lambda: together() == CALLS, self.size)
        with closing(self.server.open_cart()) as cart:
            return self.time(self.operation(cart), 1)

    def page(self) -> bool:
        with closing(self.server.open_cart()) as cart:
            return [cart.put("tea", 4, 0.25) for _ in range(CALLS)][-1] == CALLS

    def download(self, cart: Cart) -> bool:
        cart.download(self.size, target := Pattern(self.size))
        return target.position == self.size

    def operation(self, cart: Cart) -> Operation:
        if self.load == "records":
            articles = [(n, f"article {n}", n / 7, n % 3 == 0) for n in range(self.size)]
            return lambda: self.matches(cart.catalog(), articles)
        if self.load == "doubles":
            values = array("d", (n / 7 for n in range(self.size)))
            halves = [value / 2 for value in values]
            return lambda: self.matches(cart.halve(values), halves)
        if self.load == "echo":
            body = bytes(range(PERIOD)) * (self.size // PERIOD)
            return lambda: self.matches(cart.echo(body), body)
        count = itertools.count(1)
        return {
            "call": lambda: cart.put("tea", 4, 0.25) == next(count),
            "upload": lambda: cart.upload(Pattern(self.size)) == next(count) * self.size,
            "download": lambda: self.download(cart),
        }[self.load]

    def matches(self, result: Sequence[Any], expected: bytes | list[Any]) -> bool:
        return type(expected)(result) == expected if self.checks_all else len(result) == len(expected)

    def time(self, operation: Operation, threads: int) -> float:
        def repeat(start: float) -> int:
            count = 0
            while operation():
                count += 1
                if time.perf_counter() - start >= self.seconds:
                    return count
            raise SystemExit(f"cannot measure {self.load}: a result is wrong")

        with ThreadPoolExecutor(threads) as executor:
            start = time.perf_counter()
            total = sum(executor.map(repeat, [start] * threads))
            return (time.perf_counter() - start) / total


def serve(*servers: Server) -> None:
    print("null", flush=True)
    for line in sys.stdin:
        *turn, index = json.loads(line)
        print(Turn(servers[index], *turn).measure(), flush=True)
