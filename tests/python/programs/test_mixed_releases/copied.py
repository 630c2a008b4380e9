"""Sends a function that refers to several kinds of class, which the server receives as copies."""

import dataclasses
import enum
import sys
import typing

import zhit

T, MISSING = typing.TypeVar("T"), object()


class Planet(enum.Enum):
    EARTH = HOME = 6

    def __init__(self, mass):
        self.mass = mass


class Row(typing.TypedDict):
    planet: Planet


@dataclasses.dataclass
class Box(typing.Generic[T]):
    item: T


def job(box: Box[Row], other=MISSING):
    return box.item, other is MISSING, Planet.HOME.mass, typing.get_type_hints(Row)


with zhit.Pool("apply:Apply", address=sys.argv[1], pickle=True) as pool:
    assert pool.call("apply", job, Box(1)) == (1, True, 6, {"planet": Planet})
