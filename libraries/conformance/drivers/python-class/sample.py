"""The class of the conformance tests for calls. libraries/conformance/README.md describes its methods."""

from __future__ import annotations

import contextlib
import enum
import locale
import math
import zlib
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import BinaryIO

with contextlib.suppress(locale.Error):
    locale.setlocale(locale.LC_ALL, "")  # Both drivers in Python run in the locale of their environment.

PIECE = 251 * 256  # Each piece of the pattern begins with the byte 0.

SAMPLES: dict[str, object] = {
    "plain": [None, True, False, 0, -7, 1.5, "", [], {"a": [{"b": 1}]}],
    "text": 'ä€😀 "\\\n\0',
    "integers": [2**53 - 1, 2**53, -(2**53) - 1, -(2**63)],
    "floats": [0.1, 1e20, -0.0, math.inf, -math.inf],
    "bytes": [b"\0\xff\n", b"", b"{}\n"],
    "forged": {"$": "handle", "v": 1},
    "keys": {5: "a", "b": 6},
    "time": datetime(2026, 12, 24, 18, 0, 0, 250_000, timezone.utc),
}


class Colour(enum.Enum):
    RED = 1


@dataclass
class Point:
    x: object
    y: object


class Thing:
    def __init__(self, name: str) -> None:
        self._name = name

    def name(self) -> str:
        return self._name


class Sample:
    handles = (Thing,)

    def __init__(self, text: str = "", *, size: int = 0) -> None:
        self._arguments = f"{text} {size}"

    def describe(self, text: str, *, size: int) -> str:
        return f"{self._arguments} {text} {size}"

    def fail(self, text: str, *, size: int) -> None:
        raise IndexError(f"no {text}")

    def echo(self, value: object) -> object:
        return value

    def sample(self, name: str) -> object:
        return SAMPLES[name]

    def is_sample(self, name: str, *, value: object) -> bool:
        return repr(value) == repr(SAMPLES[name])

    def make(self, name: str) -> Thing:
        return Thing(name)

    def name_of(self, thing: Thing) -> str:
        return thing.name()

    def count(self, end: int) -> Iterator[int]:
        yield from range(end)

    def digest(self, stream: BinaryIO) -> str:
        length, adler = 0, 1
        while piece := stream.read(PIECE):
            length, adler = length + len(piece), zlib.adler32(piece, adler)
        return f"{length} {adler}"

    def pattern(self, length: int) -> Iterator[bytes]:
        piece = bytes(range(251)) * (PIECE // 251)
        for start in range(0, length, PIECE):
            yield piece[: length - start]

    def upper(self, stream: BinaryIO) -> Generator[bytes, None, int]:
        length = 0
        while piece := stream.read(PIECE):
            length += len(piece)
            yield piece.upper()
        return length

    def ignore(self, *values: object) -> str:
        return "ignored"

    def break_off(self) -> Iterator[bytes]:
        yield b"partial"
        raise IndexError("no more")

    def _secret(self) -> None:
        pass


HISTORY: list[str] = []  # What has run in this process.


class Transaction(Sample):
    def __init__(self) -> None:
        super().__init__()
        HISTORY.append("open")

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        HISTORY.append("rollback" if error else "commit")

    def write(self) -> None:
        HISTORY.append("write")

    def history(self) -> str:
        return " ".join(HISTORY)


class File(Transaction):
    def close(self) -> None:
        raise OSError("the disk is full")
