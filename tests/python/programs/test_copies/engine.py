"""Defines classes and uses them in a pool. The cases also run this text inside a function and behind a main guard."""

import dataclasses
import enum
import functools
import os
import typing

import zhit


class Colour(enum.Enum):
    RED = 1


@dataclasses.dataclass
class Point:
    x: int

    def label(self):
        return LABEL


class Pair(typing.NamedTuple):
    colour: Colour
    point: Point


class Refused(Exception):
    pass


class Part:
    def pid(self):
        return os.getpid()


@functools.cache
def total(n):
    return n and n + total(n - 1)


class Engine:
    handles = (Part,)
    step = 0

    @classmethod
    def setup(cls):
        cls.step = total(4)

    @functools.cached_property
    def colour(self):
        return Colour.RED

    def shift(self, point):
        return Pair(self.colour, Point(point.x + self.step))

    def refuse(self):
        raise Refused("no")

    def part(self):
        return Part()

    def echo(self, value):
        return value


LABEL = "old"
pool = zhit.Pool(Engine)
with pool.open() as engine:
    method, LABEL = Point.label, "new"
    pair = engine.shift(Point(1))
    assert type(pair) is Pair and pair == (Colour.RED, Point(11)), pair
    assert Point.label is method and pair.point.label() == "new"
    pid = engine.part().pid()
    assert pid != os.getpid()
    try:
        engine.refuse()
    except Refused as error:
        assert type(error) is Refused

    # The copy lacks this class. Its own copy must not reset `Engine.step`.
    @dataclasses.dataclass
    class Later:
        point: Point

        def engine(self):
            return Engine

    assert engine.echo(Later(Point(2))) == Later(Point(2)) and engine.shift(Point(1)).point.x == 11
with zhit.Pool(Engine, pickle=False) as plain, plain.open() as other:
    assert other.shift(Point(1)) == Pair(Colour.RED, Point(11))
del pool, engine
__import__("pools").wait_for_end(pid)
print("ok")
