"""Generates lists of rows from seeds, and prints what a caller gets for them. Any release of the package can run this."""

from __future__ import annotations

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import hashlib
import os
import random
import uuid
import zoneinfo
from collections.abc import Callable
from typing import Any
from unittest import mock

import zhit

SEEDS = 400
Make = Callable[[], Any]

Pair = collections.namedtuple("Pair", "left right")
Unlisted = collections.namedtuple("Unlisted", "left right")
Color = enum.Enum("Color", "RED GREEN", module=__name__)
Hue = enum.Enum("Hue", "WARM", module=__name__)  # Not in TYPES.
Mode = enum.IntFlag("Mode", "READ WRITE", module=__name__)


class Text(str):
    __slots__ = ()


class Noted(Pair):
    """Has a `__dict__`."""


@dataclasses.dataclass
class Item:
    left: Any
    right: Any

    @functools.cached_property
    def cached(self) -> Any:
        return [self.left]


@dataclasses.dataclass
class Slotted:
    __slots__ = ("extra", "left", "right")
    left: Any
    right: Any


@dataclasses.dataclass(frozen=True)
class Compact:
    __slots__ = ("left", "right")
    left: Any
    right: Any


@dataclasses.dataclass
class Checked:
    left: Any
    right: Any


def _set_left(row: Checked, value: object) -> None:
    if value is None or (type(value) in (int, float) and value == 7):
        raise ValueError(f"the setter refuses {value}")
    vars(row)["left"] = value


Checked.left = property(lambda row: vars(row)["left"], _set_left)


@dataclasses.dataclass
class Kept:
    left: Any
    right: Any = None


TYPES = [Pair, Noted, Color, Mode, Item, Slotted, Compact, Checked]
ZONES = list(filter(os.path.isdir, zoneinfo.TZPATH))  # conda's Python has its own, which a sandbox does not allow by default.
NOON = datetime.datetime.fromisoformat("2020-10-25T02:30")
ODD = [
    *(None, True, 7, 1 << 53, 1 << 63, -(1 << 63), -0.0, float("nan"), float("-inf"), "", "a\0b", "\ud800", '"[,😀\n', "x" * 17_000),
    *(b"bytes", Text("a"), (), [], {}, {"$": 1}, {1: 2}, {3}, 1j, range(2), object, Hue.WARM, Unlisted(1, 2), Mode(3), Mode.READ),
    *(NOON.replace(fold=1), NOON.replace(tzinfo=zoneinfo.ZoneInfo("Europe/Berlin")), decimal.Decimal("1" * 6000), decimal.Decimal("sNaN")),
    NOON.replace(tzinfo=datetime.timezone(datetime.timedelta(hours=1), "CET")),
]


def scalars(rng: random.Random) -> list[Make]:
    return [
        *[lambda: rng.randrange(10), lambda: rng.getrandbits(60) - (1 << 59), lambda: float(rng.randrange(9)), rng.random] * 2,
        *[lambda: rng.choice(["", "a", "é", "tea, [jam]"]), lambda: rng.random() < 0.5] * 2,
        lambda: None,
        lambda: NOON.date() + datetime.timedelta(rng.randrange(999)),
        lambda: NOON.replace(microsecond=rng.randrange(2), tzinfo=rng.choice([None, datetime.timezone.utc])),
        NOON.time,
        lambda: decimal.Decimal(rng.randrange(999)) / 100,
        lambda: uuid.UUID(int=rng.getrandbits(128)),
        lambda: rng.choice(list(Color)),
        lambda: rng.randbytes(2),
        lambda: Kept(rng.random()),
        lambda: rng.choice([Hue.WARM, None]),
    ]


def checked(left: object, right: object) -> Checked:
    vars(row := object.__new__(Checked)).update(left=left, right=right)
    return row


def shape(rng: random.Random, depth: int) -> Make:
    """Returns a function that makes alike values."""
    if rng.random() < (0.1, 0.75, 1)[depth]:
        make = rng.choice(scalars(rng))
        return make if rng.random() < 0.7 else lambda: make() if rng.random() < 0.7 else None
    parts = [shape(rng, depth + 1) for _ in range(rng.randrange(1, 5))]
    names = rng.sample(["", "a", "name", "é\ud800", "long " * 40, "v"], len(parts))
    build = rng.choice([tuple, tuple, list, *[lambda cells: dict(zip(names, cells))] * 2, None, None, None, None])
    if build:
        return lambda: build([part() for part in parts])
    cls = rng.choice([Pair, Pair, Noted, Item, Item, Item, Compact, Slotted, checked, checked, Unlisted, Kept])
    return lambda: cls(parts[0](), parts[-1]())


def spoiled(rng: random.Random, row: Any, rows: list[Any]) -> Any:
    """Returns a row that differs from the others in one way."""
    odd, way = rng.choice([*ODD, rows, rows[0], Kept(0)]), rng.randrange(5)
    if type(row) in (tuple, list) and row and way:
        return type(row)([*row, odd] if way == 1 else [*row[:-1], spoiled(rng, row[-1], rows)])
    if type(row) is dict and row and way:
        name = next(iter(row))
        return [None, dict(reversed(row.items())), {Text(key): each for key, each in row.items()}, {**row, "z": 1}, {**row, name: odd}][way]
    if type(row) in (Item, Slotted, Noted) and way in (1, 2):
        setattr(row, rng.choice(["extra", "cached", "no name"]) if type(row) is not Slotted else "extra", odd)
    elif type(row) is Item and way == 3:
        vars(row).pop("left", None)
    elif type(row) in (Item, Pair):
        return type(row)(row.right, odd)
    else:
        return odd
    return row


def generated(seed: int) -> Any:
    rng = random.Random(seed)
    make = shape(rng, 0)
    rows = [make() for _ in range(rng.choice([16, 30, 60, 120, 330]))]
    for _ in range(rng.choice([0, 0, 1, 1, 3])):
        at = rng.choice([0, 1, -1, rng.randrange(len(rows))])
        rows[at] = spoiled(rng, rows[at], rows)
    value: Any = rng.choice([rows, rows, rows, {"rows": rows, "again": rows}, [Kept(1), rows, Kept(2)], rows[:8] * 40])
    for _ in range(rng.choice([0] * 12 + [96, 97, 98, 99])):
        value = [value]
    return value


class Maker:
    handles = (Kept,)

    def make(self, seed: int) -> Any:
        return generated(seed)

    def copy_name(self) -> str:
        """Returns the name that a test has written into this process's copy of the package."""
        return vars(zhit)["copy_name"]


def described(value: Any) -> Any:
    kind = type(value)
    if kind.__module__.startswith("zhit"):
        return "handle", value._number
    if kind is dict:
        return "dict", [(key, described(item)) for key, item in value.items()]
    parts = list(value) if isinstance(value, (list, tuple)) else [value.left, value.right] if dataclasses.is_dataclass(kind) else None
    if parts is None:
        return repr(value)
    return kind.__name__, list(map(described, parts)), described(vars(value)) if hasattr(value, "__dict__") else None


def outcome(value: Any) -> str:
    if isinstance(value, Exception):
        return ascii(f"{type(value).__name__}: {value}")
    return hashlib.sha256(ascii(described(value)).encode()).hexdigest()


def show(pool: zhit.Pool, seeds: int = SEEDS) -> None:
    """Also shows rows that refer to an object in the server. Refusing them is the subject of test_strays.py."""
    with mock.patch("zhit._caller.strays.refuse", create=True), pool:
        for seed in range(seeds):
            with pool.open() as maker:
                try:
                    print(seed, outcome(maker.make(seed)))
                except (TypeError, ValueError) as error:
                    print(seed, outcome(error))
        for seed, result in enumerate(pool.map("make", range(seeds // 4), chunksize=5, return_exceptions=True)):
            print("chunk", seed, outcome(result))
