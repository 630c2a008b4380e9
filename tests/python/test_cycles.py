"""A server with one slot frees reference cycles without visiting its whole heap, and programs notice nothing but the time."""

import importlib

import pytest
import zhit
from support import equal

everywhere = pytest.mark.modes("program", "children", "python39", "python314")

BOOKS = """
import ctypes, functools, gc, os, signal, zhit.server

LOADED, alive, cache, visits = [], set(), [], []

class Cycle:
    def __init__(self, name, *parts):
        self.name, self.me, self.parts = name, self, list(parts)
        alive.add(name)
    def __del__(self):
        alive.discard(self.name)

class Farewell(Cycle):
    def __del__(self, mkdir=os.mkdir):
        mkdir(self.name)

def is_frozen():
    return not any(each is LOADED for each in gc.get_objects())

def count_visit(phase, info):
    if phase == "stop" and info["generation"] == 2 and not is_frozen():
        visits.append(1)

def nested(depth, item):
    return [nested(depth - 1, item)] if depth else item

class Alarm:
    # The signal arrives during the collection, because this destructor runs no bytecode and does not check for signals.
    __del__ = staticmethod(functools.partial(ctypes.CDLL(None)["raise"], int(signal.SIGALRM)))
    def __init__(self):
        self.me = self

def is_interrupted(generation):
    signal.signal(signal.SIGALRM, lambda *_: 1 / 0)
    try:
        Alarm()
        gc.collect(generation)
        is_frozen()
    except ZeroDivisionError:
        return True

class Book:
    @classmethod
    def ask(cls, source):
        eval(source)
    def run(self, source):
        exec(source, globals(), {"self": self})
    def get(self, source):
        return eval(source)
"""

CYCLE = "self.sheet = Cycle('sheet', self)"


class Books:
    def __init__(self, pool):
        self.pool = pool

    def run(self, *sources):
        for source in sources:
            with self.pool.open() as book:
                book.run(source)

    def get(self, source):
        with self.pool.open() as book:
            return book.get(source)


@pytest.fixture
def books(here, request):
    here.write("cyclic_books.py", BOOKS)
    importlib.invalidate_caches()
    with zhit.Pool("cyclic_books:Book", wait=60, **getattr(request, "param", {})) as pool:
        yield Books(pool)


@everywhere
def test_a_dropped_cycle_is_freed_with_the_next_state(books):
    books.run("gc.disable(); cache.append(Cycle('old'))", CYCLE, CYCLE)
    equal(books.get("alive, is_frozen(), gc.callbacks"), ({"old"}, False, []))
    books.run(f"{CYCLE}; cache.clear()")
    equal(books.get("alive"), set())
