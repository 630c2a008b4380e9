"""Sends its functions and classes to an `Executor` or, with the argument `pool`, to a `Pool`. It has no main guard."""

import _thread
import dataclasses
import enum
import functools
import pickle
import sys

import engine
import zhit
from support import equal, raises

print("begins", flush=True)
MODEL, SCALE, SEEN, LOCK = None, 2, [], _thread.RLock()  # The locks of eventlet can be copied.


@dataclasses.dataclass
class Point:
    x: int


class Color(enum.Enum):
    RED = 1


class Odd(Exception):
    pass


def load(name):
    global MODEL
    MODEL = name


def scaled(point):
    return Point(point.x * SCALE) if isinstance(point, Point) else None


@functools.lru_cache
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)


def see(item):
    SEEN.append(item)
    return SEEN


def fail():
    raise Odd(7)


def locked():
    return LOCK.acquire()


def late():
    return LATE


def closures(run):
    items = []
    count = lambda: len(items)
    equal(run(count), 0)
    items.append(1)
    equal(run(count), 1)


def check(run):
    global SCALE, LATE
    SCALE = 2
    equal(run(scaled, Point(3)), Point(6))
    SCALE = 5
    equal(run(scaled, Point(3)), Point(15))
    equal(run(lambda color: (color, scaled(Point(1)), scaled), Color.RED), (Color.RED, Point(5), scaled))
    equal(run(functools.partial(fibonacci, 30)), 832040)
    equal([run(see, 1), run(see, 2)], [[1], [1, 2]])
    equal([run(engine.counter()), run(engine.counter())], [1, 2])
    equal(pickle.loads(run(pickle.dumps, Point(4))), Point(4))
    equal(run(lambda: pickle.loads(pickle.dumps((scaled, Color.RED)))), (scaled, Color.RED))
    closures(run)
    with raises(Odd, "7") as caught:
        run(fail)
    assert "raise Odd(7)" in str(caught[0].__cause__)
    with raises(TypeError, "cannot copy the global LOCK"):
        run(locked)
    with raises(NameError):
        run(late)
    LATE = 1
    equal(run(late), 1)
    del LATE


if sys.argv[1:] == ["pool"]:
    with zhit.Pool(engine.Solver) as pool:
        check(functools.partial(pool.call, "apply"))
else:
    with zhit.Executor(1, initializer=load, initargs=["german"]) as executor:
        check(lambda *arguments: executor.submit(*arguments).result())
        equal(executor.submit(lambda: MODEL).result(), "german")
        executor.submit(print, "from a job").result()
        equal(list(executor.map(lambda n: -n, range(5), chunksize=2)), [0, -1, -2, -3, -4])
