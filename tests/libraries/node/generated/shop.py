"""A class with each type that Python can declare. Each method that echoes a value also keeps its `repr`."""

from __future__ import annotations

import enum
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from functools import cached_property
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple, Optional, TypedDict, Union
from uuid import UUID


class Size(enum.Enum):
    SMALL = "s"
    LARGE = "l"


class Right(enum.Flag):
    READ = 1
    WRITE = 2
    ALL = 3


class Point(NamedTuple):
    x: float
    y: float


class Label(TypedDict):
    text: str


@dataclass
class Item:
    price: Decimal
    size: Size
    rights: Right
    place: Optional[Point]  # noqa: UP045 (the server evaluates this, even on Python 3.9)
    label: Label
    parts: list[Item]


@dataclass
class Offer(Item):
    discount: int


class Sticker(Label):
    color: str


@dataclass
class Misc:
    day: date
    hour: time
    aware: datetime
    naive: datetime
    span: timedelta
    key: UUID
    file: Path
    raw: Union[str, bytes]  # noqa: UP007
    pairs: set[tuple[int, float]]
    by_number: dict[int, float]
    by_name: dict[str, Decimal]


@dataclass
class Order:
    count: int
    prices: list[int]
    notes: dict[str, Any]

    @cached_property
    def total(self) -> float:
        return float(self.count * sum(self.prices))


@dataclass
class Parcel(Order):
    extra: object


class Rush(Order):
    pass


class Cart:
    def total(self) -> int:
        return 3


class Basket(Cart):
    def total(self, currency: str) -> str:  # type: ignore[override]
        return f"3 {currency}"


class Shop:
    handles = (Cart, Basket)
    _seen = ""

    def _echo(self, value: Any) -> Any:
        self._seen = repr(value)
        return value

    def seen(self) -> str:
        return self._seen

    def item(self, value: Item) -> Item:
        return self._echo(value)

    def offer(self, item: Item) -> Item:
        return Offer(**{**vars(item), "label": Sticker(text="sale", color="red")}, discount=30)

    def order(self) -> Order:
        order = Order(1, [10], {"scan": b"a", "due": datetime(2027, 1, 1, tzinfo=timezone.utc)})
        assert order.total
        return order

    def cached(self, order: Order) -> str:
        return repr(vars(order).get("total"))

    def parcel(self) -> Order:
        due = datetime(2027, 1, 1, 9, 0, 0, 123456, timezone(timedelta(hours=2)))
        extra = [2.0, 2, 1e22, ("a", 1.0), due, {(1, 2)}, frozenset([3.0]), bytearray(b"a"), {"$": 1.0}, {1.0: ()}, {"7": 1.0, "1": 2}]
        return self._echo(Parcel(1, [], {}, [*extra, float("inf"), Point(1.0, 2.0), Decimal("1.0")]))

    def rush(self) -> Order:
        return Rush(1, [], {})

    def parcels(self) -> Iterator[Order]:
        yield self.parcel()

    def parcel_with_cart(self) -> Order:
        return Parcel(1, [], {}, (Basket(), Cart()))

    def total_in(self, order: Order) -> int:
        return vars(order)["extra"][1].total()

    def sticker(self) -> Label:
        return self._echo({"text": "sale", "size": (2.0, 1)})

    def show(self, order: Optional[Order] = None, label: Optional[Label] = None) -> str:  # noqa: UP045
        return repr(order or label)

    def span(self) -> timedelta:
        return timedelta(seconds=2)

    def size(self) -> Size:
        return Size.SMALL

    def text(self, value: str) -> str:
        return value

    def prices(self, value: list[Decimal]) -> list[Decimal]:
        return value

    def words(self) -> list[str]:
        return ["1.10"]

    def counts(self) -> list[int]:
        return [1]

    def rates(self) -> dict[str, float]:
        return {"a": 0.5}

    def bits(self) -> Bits:
        return Bits.READ

    def numbered(self) -> dict[str, Any]:
        return {"7": 1, "1": 2}

    def keys(self, value: dict[str, Any]) -> list[str]:
        return list(value)

    def pair(self, value: tuple[int, float]) -> tuple[int, float]:
        return value

    def integers(self, value: set[int]) -> None:
        pass

    def misc(self, value: Misc) -> Misc:
        return self._echo(value)

    def by_number(self, value: dict[int, str]) -> dict[int, str]:
        return self._echo(value)

    def by_name(self, value: dict[str, int]) -> dict[str, int]:
        return self._echo(value)

    def integer(self, value: int) -> int:
        return self._echo(value)

    def real(self, value: float) -> float:
        return self._echo(value)

    def untyped(self, value):  # type: ignore[no-untyped-def]
        return self._echo(value)

    def as_float(self, value: object) -> float:
        return self._echo(value)

    def as_basket(self, value: object) -> Basket:
        return self._echo(value)

    def as_items(self, value: list[object]) -> Iterator[Size]:
        yield from self._echo(value)

    def mixed(self, a: int = 1, b: int = 2, /, c: int = 3, *rest: object, d: Optional[int] = 4, key: str = "hunter2") -> str:  # noqa: UP045
        return repr((a, b, c, rest, d))

    def cart(self) -> Cart:
        return Cart()

    def basket(self) -> Basket:
        return Basket()

    def total_of(self, cart: Cart) -> int:
        return cart.total()

    def upper(self, source: BinaryIO) -> Generator[bytes, None, int]:
        yield source.read().upper()
        return 7

    def chunks(self) -> Iterator[bytes]:
        yield from (b"a", b"b")


Bits = enum.Flag("Bits", ["READ", "WRITE"])
Grown = enum.Flag("Grown", {"READ": 1, "WRITE": 2, "ALL": 3})
Moved = enum.Flag("Moved", ["READ"])


class Before:
    def bits(self, value: Bits) -> None:
        pass

    def all_bits(self) -> Iterator[Bits]:
        yield Bits.READ

    def grown(self, value: Grown) -> list[Grown]:
        return [value]

    def move(self, a: int, b: int) -> int:
        return a - b

    def move_positional(self, a: int, b: int, /) -> int:
        return a - b

    def rename_parameter(self, old: int = 0) -> int:
        return old

    def old_name(self) -> None:
        pass

    def tidy(self) -> None:
        pass

    def reset(self) -> None:
        pass

    def moved(self) -> Moved:
        return Moved(1)

    def mistyped(self, value: object) -> tuple[str, int]:
        return "a", 1


class After:
    def __init__(self) -> None:
        globals()["Bits"] = enum.Flag("Bits", ["WRITE", "READ"])
        globals()["Grown"] = enum.Flag("Grown", {"READ": 1, "WRITE": 2, "DELETE": 4, "ALL": 7})
        globals()["Moved"] = enum.Flag("Moved", ["LIST", "READ"])

    def bits(self, value: Bits) -> None:
        pass

    def all_bits(self) -> Iterator[Bits]:
        yield Bits.READ

    def grown(self, value: Grown) -> list[Grown]:
        return [value, Grown(0), Grown(4), Grown(7)]

    def move(self, b: int, a: int) -> int:
        return a - b

    def move_positional(self, b: int, a: int, /) -> int:
        return a - b

    def rename_parameter(self, new: int = 0) -> int:
        return new

    def new_name(self) -> None:
        pass

    def tidy(self) -> Iterator[int]:
        yield 1

    def reset(self) -> int:
        return 1

    def moved(self) -> Moved:
        return Moved(1)

    def mistyped(self, value: object) -> object:
        return value
