"""Generates results for test_chunks.py, and prints what a chunked map makes of them. It must also run with zhit 0.12.0."""

from __future__ import annotations

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import hashlib
import importlib.util
import itertools
import pickle
import random
import re
import sys
import threading
import types
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import zhit
from zhit._wire import values

numpy = importlib.import_module("numpy") if importlib.util.find_spec("numpy") else None

SEEDS = range(300)
CHUNKSIZE = 25
LARGE = 70_000  # Values of this size travel outside their pickle.
values.MESSAGE_BYTES = 4_000_000  # A result that is too large then needs little memory.

shared: list[int] = []  # Every item and every `close` changes these two.
buffer = bytearray(LARGE)
tickets = itertools.count()


class Pair(NamedTuple):
    left: Any
    right: Any


class Doubled(Pair):
    """Would change if the receiver ran its constructor."""

    __slots__ = ()

    def __new__(cls, number: int) -> Any:
        return super().__new__(cls, 2 * number, None)


class Tagged(Pair):
    def __init__(self, left: Any, right: Any) -> None:
        self.tag = right


class Color(enum.Enum):
    RED = 1


class Part:
    pass


@dataclasses.dataclass
class Visit:
    content: Any


@dataclasses.dataclass
class Cached:
    def __init__(self, content: Any) -> None:
        self.content = content

    @functools.cached_property
    def content(self) -> Any:
        return None


class Box:
    def __init__(self, content: Any) -> None:
        self.content = content


class Finalized:
    def __del__(self) -> None:
        pass


class Reduced:
    """Calls the function when it is unpickled."""

    def __init__(self, function: Callable[..., Any], *args: Any) -> None:
        self.call = function, args

    def __reduce__(self) -> Any:
        return self.call


def ticket(padding: bytes) -> int:
    return next(tickets)


def unknown_to_caller() -> object:
    module: Any = sys.modules.setdefault("only_in_server", types.ModuleType("only_in_server"))
    module.Row = collections.namedtuple("Row", "cell", module=module.__name__)
    return module.Row(1)


def cycle(content: Any) -> Pair:
    pair = Pair([], content)
    pair.left.append(pair)
    return pair


async def coroutine() -> None:
    pass


def leaf(chance: random.Random) -> Any:
    number = chance.randrange(1, 1000)
    if chance.random() < 0.1:
        refused = [threading.Lock(), Finalized(), map(str, []), (each for each in ()), Part(), (bytes(values.MESSAGE_BYTES + 1),)]
        local = collections.namedtuple("local", "cell")
        return chance.choice([*refused, local(1), unknown_to_caller(), Reduced(int, "x"), Reduced(int, "x" * LARGE)])
    leaves = [None, True, number, number << 70, number / 7, float("nan"), "\udcff€", b'{"value":1}\n', pickle.dumps(number), (), {number}]
    leaves += [datetime.date.fromordinal(number), decimal.Decimal(number), Color.RED, Doubled(number), KeyError(number), Pair, len]
    leaves += [shared, buffer, "x" * LARGE, [None] * LARGE if number < 200 else [], Reduced(ticket, b""), Reduced(ticket, bytes(LARGE))]
    if numpy:
        columns = numpy.arange(6).reshape(2, 3).T
        leaves += [columns, Box(columns), numpy.frombuffer(buffer, "u1"), numpy.float32(number)]
    return chance.choice(leaves)


def generate(chance: random.Random, depth: int) -> Any:
    if not depth:
        return leaf(chance)
    one, other = generate(chance, depth - 1), generate(chance, chance.randrange(depth))
    builtin = [(one, other), [one, one], {"$": one, 2: other}, collections.OrderedDict(key=one)]
    return chance.choice([*builtin, Pair(one, other), Tagged(one, other), Visit(one), Cached(one), Box(one), cycle(one)])


def result(seed: int) -> Any:
    shared[:], buffer[0] = [seed], seed % 255 + 1
    if seed % 97 == 5:
        raise LookupError(seed)
    return coroutine() if seed % 97 == 6 else generate(random.Random(seed), seed % 3)


class Maker:
    handles = (Part,)

    def result(self, seed: int) -> Any:
        self.seed = seed
        return [self] if seed % 97 == 7 else result(seed)


class Closing(Maker):
    handles = ()

    def close(self) -> None:
        shared[:], buffer[0] = [], 0
        if self.seed % 97 == 8:
            raise OSError("cannot close")


def factory(kinds: Iterator[type[Maker]] = itertools.cycle([Maker, Closing])) -> Maker:  # noqa: B008 - the kinds alternate between calls
    return next(kinds)()


def describe(value: Any, seen: dict[int, Any]) -> Any:
    """Includes the types, the causes of errors, and which mutable objects appeared before. `seen` keeps those alive."""
    if isinstance(value, (list, dict, set, bytearray, Visit, Cached, Box)):
        if id(value) in seen:
            return "seen before"
        seen[id(value)] = value
    if isinstance(value, zhit.errors.ServerTraceback):
        return str(value).splitlines()[-1]
    if isinstance(value, BaseException):
        content = [str(value), bool(value.__traceback__), describe(value.__cause__, seen), describe(value.__context__, seen)]
    elif numpy and isinstance(value, numpy.ndarray):
        content = [value.dtype.str, value.strides, value.flags.writeable, describe(value.tobytes(), seen)]
    elif isinstance(value, (list, tuple, dict)) and len(value) < LARGE:
        content = [describe(item, seen) for item in (value.items() if isinstance(value, dict) else value)]
    else:
        text = "" if isinstance(value, (Visit, Cached, Box)) else ascii(value)
        content = [text if len(text) < LARGE else hashlib.sha256(text.encode()).hexdigest()]
    if isinstance(value, (Visit, Cached, Box, Tagged)):
        content.append(describe(vars(value), seen))
    return type(value).__name__, content


def of_executor() -> Iterator[Any]:
    """An executor's map ends at its first error, so the next map resumes after that item."""
    with zhit.Executor(1) as executor:
        done = 0
        while done < len(SEEDS):
            try:
                for value in executor.map(result, SEEDS[done : done + CHUNKSIZE], chunksize=CHUNKSIZE):
                    done += 1
                    yield value
            except (LookupError, TypeError, ValueError) as error:
                done += 1
                yield error


def of_pool(target: Any, **arguments: Any) -> Iterator[Any]:
    with zhit.Pool(target, slots=1, wait=60, **arguments) as pool:
        yield from pool.map("result", SEEDS, chunksize=CHUNKSIZE, return_exceptions=True)


def show(outcomes: Iterator[Any]) -> None:
    seen: dict[int, Any] = {}
    for seed, outcome in enumerate(outcomes):
        print(seed, re.sub("0x[0-9a-f]+", "", ascii(describe(outcome, seen))))
