"""The classes that the tests serve. `Library` has the methods of library.c, followed by some that only Python can offer."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import os
import threading
import uuid
from array import array
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import BinaryIO


class Broken(Exception):
    pass


class Color(enum.Enum):
    RED = 1


@dataclasses.dataclass
class Point:
    y: int
    x: bytes


class Counter:
    total = 0

    def add(self, number: int) -> int:
        self.total += number
        return self.total


class Library:
    handles = (Counter,)

    def subtract(self, a: int, b: int) -> int:
        return a - b

    def say(self, to: str) -> str:
        return to

    def raw(self, data: bytes) -> bytes:
        return data

    def nothing(self) -> None:
        pass

    def fail(self, why: str) -> None:
        raise Broken(why)

    def hang(self) -> None:
        threading.Event().wait()

    def create(self) -> Counter:
        return Counter()

    def copy(self, source: BinaryIO) -> Generator[bytes, None, int]:
        size = 0
        while piece := source.read(65536):
            size += len(piece)
            yield piece
        return size

    def unwritten(self, result: object) -> Generator[bytes, None, object]:
        yield from ()
        return result

    def half(self) -> Iterator[bytes]:
        yield b"half"
        raise Broken("no second half")

    def countdown(self, start: int) -> Iterator[int]:
        yield from range(start, 0, -1)

    def echo(self, value: object, data: bytes) -> list[object]:
        return [value, data]

    def show(self, *args: object, **kwargs: object) -> str:
        return ascii((args, kwargs))

    def words(self, text: str) -> Iterator[str]:
        yield from text.split()

    def version(self) -> str:
        return os.environ["VERSION"]

    def markers(self) -> list[object]:
        texts = [decimal.Decimal("1.50"), datetime.date(2026, 12, 24), uuid.UUID(int=1), Path("/a"), Color.RED]
        return [texts, (1, {2}), Point(3, b"tea"), array("h", [-4, 5])]


class Transaction:
    """Writes the exception that `__exit__` sees to a file."""

    def __init__(self, path: str, data: bytes = b"", commits: bool = True) -> None:
        self._path, self._data, self._commits = Path(path), data, commits

    def __enter__(self) -> object:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._path.write_text(kind.__name__ if kind else "no error")
        if not self._commits:
            raise Broken("cannot commit")

    def read(self) -> bytes:
        return self._data

    def large(self) -> bytes:
        """Returns more than a pipe holds, but less than the client buffers."""
        return bytes(200_000)

    def fail(self) -> None:
        raise Broken("as you asked")


class Unsaved:
    def edit(self) -> None:
        pass

    def close(self) -> None:
        raise Broken("cannot save")
