"""A class that commits in `__exit__`, for the tests of the Node and Java clients."""

from __future__ import annotations

from typing import BinaryIO, ClassVar


class Orders:
    outcomes: ClassVar[list[str]] = []

    def __init__(self, name: str = "") -> None:
        self._name = name

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.outcomes.append(kind.__name__ if kind else "commit")
        if self._name == "unsaveable":
            raise OSError("the disk is full")

    def name(self) -> str:
        return self._name

    def last_outcome(self) -> str:
        return self.outcomes[-1]

    def size(self, stream: BinaryIO) -> int:
        return len(stream.read())
