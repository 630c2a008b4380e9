"""A class with each type that annotations can declare, and a later release of it."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import functools
import pathlib
import uuid
from collections.abc import Iterator
from typing import Any, NamedTuple, TypedDict

Color = enum.Enum("Color", {"DARK_RED": "r", "green": "g"})
Level = enum.IntEnum("Level", {"LOW": 1, "HIGH": 2, "TOP": 2})
Right = enum.IntFlag("Right", {"READ": 1, "WRITE": 2, "RUN": 4, "EDIT": 3})
Mode = enum.Flag("Mode", {"FAST": 1, "SAFE": 6, "ALL": 7})


class Span(NamedTuple):
    start: float
    page_count: int


class Label(TypedDict):
    text: str


@dataclasses.dataclass
class Task:
    color: Color
    spans: list[Span]
    label: Label
    rights: Right
    size: int | None


@dataclasses.dataclass
class Tree:
    branches: list[Tree] | None

    @functools.cached_property
    def size(self) -> int:
        return 1 + sum(branch.size for branch in self.branches or ())


@dataclasses.dataclass
class Forest(Tree):
    name: str


class Grove(Tree):
    pass


@dataclasses.dataclass(frozen=True)
class Tag:
    text: str


@dataclasses.dataclass(frozen=True)
class PriceTag(Tag):
    price: int


class Shape:
    def size(self, unit: str = "m") -> str:
        return unit

    def copy(self) -> Shape:
        return Shape()


class Colored:
    def copy(self) -> str:
        return "colored"

    def color(self) -> Color:
        return Color.green


class Circle(Shape, Colored):
    def size(self, factor: int) -> int:
        return 2 * factor

    def copy(self) -> Circle:
        return Circle()

    def close(self) -> str:
        return "closed"


class First:
    handles = (Circle, Shape, Colored)

    def __init__(self, name: str = "") -> None:
        self._name = name
        self._has_closed_spans = False

    def name(self) -> str:
        return self._name

    def show(self, value: Any) -> str:
        return repr(value)

    def task(self, task: Task) -> tuple[Task, str]:
        return task, repr(task)

    def trees(self, trees: list[Tree]) -> list[Tree]:
        return [Tree(trees)]

    def forest(self) -> Tree:
        return Forest([Forest(None, "inner")], "outer")

    def grove(self) -> Tree:
        return Grove(None)

    def label(self) -> Label:
        return {"text": "sale", "color": "red"}

    def tags(self) -> set[Tag]:
        return {PriceTag("tea", 1), PriceTag("tea", 2)}

    def stock(self) -> dict[Tag, int]:
        return dict.fromkeys(self.tags(), 1)

    def measured(self) -> Tree:
        tree = Tree([Tree([])])
        tree.size = -1  # Tells the cached value from a new one.
        return tree

    def bits(self, mode: Mode) -> int:
        return mode.value

    def measure(self, tree: Tree) -> int:
        return tree.size

    def mode(self, number: int) -> Mode:
        return Mode(number)

    def grants(self) -> Iterator[Right]:
        yield Right.WRITE

    def level(self, level: Level) -> Level:
        return Level(3 - level.value)

    def rights(self, number: int) -> Right:
        return Right(number)

    def times(self, day: datetime.date, at: datetime.time, span: datetime.timedelta) -> tuple[datetime.datetime, datetime.time]:
        return datetime.datetime.combine(day, at) + span, at

    def moment(self, moment: datetime.datetime) -> tuple[datetime.datetime, float]:
        return moment, moment.timestamp()

    def others(self, prices: dict[int, decimal.Decimal], ids: set[uuid.UUID], paths: list[pathlib.Path]) -> tuple[str, pathlib.Path]:
        return repr((prices, ids)), paths[0].parent

    def join(self, a: str, b: str = "b", /, c: str | None = "c", *more: str, end: str = ".") -> str:
        return f"{a} {b} {c} {more}{end}"

    def power(self, exponent: int) -> int:
        return 2**exponent

    def shapes(self) -> list[Shape]:
        return [Shape(), Circle()]

    def circle(self) -> Circle:
        return Circle()

    def kinds(self, shapes: list[Shape], last: Shape | None = None) -> list[str]:
        return [type(shape).__name__ for shape in (*shapes, last)]

    def spans(self, count: int) -> Iterator[Span]:
        try:
            yield from (Span(0.5, number) for number in range(count))
        except GeneratorExit:
            self._has_closed_spans = True

    def has_closed_spans(self) -> bool:
        return self._has_closed_spans

    def subtract(self, a: int, b: int) -> int:
        return a - b

    def divide(self, a: int, b: int, /) -> int:
        return a // b

    def negate(self, a: int) -> int:
        return -a

    def total(self) -> int:
        return 1

    def export(self) -> None:
        pass

    def tidy(self) -> None:
        pass

    def reset(self) -> None:
        pass


class Second:
    """Moves the parameters of two methods, renames a parameter and a method, changes results, and renumbers the flags."""

    def __init__(self) -> None:
        globals()["Right"] = enum.IntFlag("Right", {"READ": 1, "LIST": 2, "WRITE": 4})
        globals()["Mode"] = enum.Flag("Mode", {"FAST": 1, "SAFE": 7, "QUIET": 8, "ALL": 15})

    def bits(self, mode: Mode) -> int:
        return mode.value

    def mode(self, number: int) -> Mode:
        return Mode(number)

    def rights(self, number: int) -> Right:
        return Right(number)

    def grants(self) -> Iterator[Right]:
        yield Right.WRITE

    def show(self, value: Any) -> str:
        return repr(value)

    def subtract(self, b: int, a: int) -> int:
        return a - b

    def divide(self, b: int, a: int, /) -> int:
        return a // b

    def negate(self, number: int) -> int:
        return -number

    def grand_total(self) -> int:
        return 1

    def export(self) -> bytes:
        return b"report"

    def tidy(self) -> Iterator[int]:
        yield 1

    def reset(self) -> int:
        return 1

    def name(self) -> str | None:
        return None

    def power(self, exponent: int) -> int | None:
        return None

    def label(self) -> dict[str, str]:
        return {}

    def level(self, level: Level) -> Color:
        return Color.green

    def task(self, task: Any) -> tuple[None, str, str]:
        return None, "a", "b"
