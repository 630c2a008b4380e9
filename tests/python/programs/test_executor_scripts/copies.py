"""Copied classes keep their slots, and the hidden generators of random and numpy are not copied."""

import dataclasses
import typing
from random import randint
from random import random as draw

import zhit
from numpy.random import rand

DATA = {"a": 1}
look_up = DATA.get


@dataclasses.dataclass(frozen=True)
class Box:
    __slots__ = ("width",)
    width: int


class Shape(typing.Protocol):
    __slots__ = ()


class Point(Shape):
    __slots__ = ("__y", "x")

    def __init__(self):
        self.x, self.__y = 1, 2

    def sum(self):
        return self.x + self.__y


def draws():
    return randint(0, 1 << 60), draw(), rand()


with zhit.Executor(1) as executor:
    run = lambda *job: executor.submit(*job).result()
    assert not set(run(draws)) & set(draws()) and run(draw) != run(draw)
    assert run(lambda: look_up("a")) == 1
    assert (run(Box, 7), run(Point).sum(), run(Point.sum, Point())) == (Box(7), 3, 3)
