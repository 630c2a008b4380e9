"""A server with one slot frees reference cycles without visiting its whole heap, and programs notice nothing but the time."""

import importlib

import pytest
import zhit
from support import equal, eventually

everywhere = pytest.mark.modes("program", "children", "python39", "python314")

BOOKS = """
import ctypes, functools, gc, os, signal, zhit.server

zhit.server.FULL_COLLECTION_SHARE, zhit.server.FULL_COLLECTION_GROWTH = 1e-9, 1000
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
def test_only_the_first_cycle_costs_a_full_collection(books):
    books.run("gc.callbacks.append(count_visit)", "self.rows = [[n] for n in range(900)], [[n] for n in range(900)]")
    assert not books.get("is_frozen()")
    books.run(CYCLE, "visits.clear()")
    for source in CYCLE, f"{CYCLE}; self.rows = [[n] for n in range(400_000)]", "self.rows = nested(100, Cycle('deep'))":
        books.run(source)
        equal(books.get("alive, visits"), (set(), []))
    equal(list(books.pool.map("get", ["len(alive), setattr(self, 'sheet', Cycle('sheet', self))"] * 20)), [(0, None)] * 20)
    books.run(f"{CYCLE}; cache.append(self)")
    equal(books.get("alive, visits"), ({"sheet"}, []))
    books.run(f"{CYCLE}; cache.clear()")
    equal(books.get("alive, visits"), (set(), []))


@everywhere
def test_a_cycle_with_an_old_object_is_freed_before_the_next_hit(books):
    for source in "self.old = cache.pop()", "cache[0].parts.append(self); self.old = nested(100, cache.pop())":
        books.run("cache.append(Cycle('old')); gc.collect()", CYCLE)
        equal(books.get("alive, is_frozen()"), ({"old"}, True))
        books.run(f"{CYCLE}; {source}")
        equal(books.get("alive"), set())


@everywhere
def test_the_program_can_collect_old_cycles(books):
    books.run("cache.append(Cycle('model'))", CYCLE)
    equal(books.get("is_frozen(), cache.clear(), len(alive), gc.collect() > 0, len(alive)"), (True, None, 1, True, 0))


def test_a_growing_process_collects_old_garbage(books):
    books.run("zhit.server.FULL_COLLECTION_GROWTH = 1.25; cache.append(Cycle('old'))", CYCLE, "cache[0] = Cycle('new', b'x' * 100_000_000)")
    equal(books.get("alive"), {"new"})


def test_a_broadcast_frees_old_garbage_only_if_it_collects(books):
    books.run("cache.append(Cycle('model'))", CYCLE, "cache.clear()")
    with books.pool.open() as book:
        book.run("zhit.server._collector._due_at = 0")
        for source, alive in ("[[n] for n in range(400_000)]", {"model"}), ("0", {"model"}), ("gc.collect()", set()):
            books.pool.ask_all("ask", source)
            equal(book.get("alive"), alive)


def test_old_garbage_does_not_pile_up(books):
    books.run("zhit.server.FULL_COLLECTION_SHARE = 0.1; gc.disable(); cache.append(Cycle('model'))", CYCLE, "cache.clear()")
    eventually("the old cycle is freed", lambda: not books.get("sum(range(1_000_000)) and alive"))


@everywhere
@pytest.mark.parametrize("before", ["pass", CYCLE])
def test_a_heap_that_the_program_froze_stays_frozen(books, before):
    books.run(before, "gc.freeze()", f"{CYCLE}; cache.extend([n] for n in range(5000))", "gc.collect()", CYCLE, "gc.collect()")
    equal(books.get("alive, is_frozen()"), (set(), True))


@pytest.mark.parametrize("books", [{"slots": 2}], indirect=True)
def test_several_slots_freeze_nothing(books):
    books.run(CYCLE)
    eventually("the cycle is freed", lambda: not books.get("alive"))
    assert not books.get("is_frozen()")


@everywhere
def test_a_collection_does_not_swallow_the_exception_of_a_signal(books):
    books.run(CYCLE)
    equal(books.get("(is_frozen(), *map(is_interrupted, range(3)))"), (True,) * 4)


def test_the_exit_runs_the_destructors_of_frozen_objects(books, here):
    books.run("gc.disable(); cache.append(Farewell('farewell'))", CYCLE, "cache.clear()")
    books.pool.close()
    assert (here.folder / "farewell").exists()
