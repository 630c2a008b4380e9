"""A server frees reference cycles on the thread of their Hit, and freezes its heap while that would take much of its time."""

import contextlib
import importlib
import random
import sys
import sysconfig
from collections import Counter
from pathlib import Path

import pytest
import zhit
import zhit.server
from support import ROOT, equal, eventually

everywhere = pytest.mark.modes("program", "children", "python39", "python314")

BOOKS = """
import gc, itertools, threading, time, zhit.server

LOADED, alive, cache, deaths, died_at = [], set(), {}, {}, {}
WORDS = ['word'] * 2000
hit, on_teardown = 0, bool

class Thing:
    def __init__(self, name, *parts):
        self.name, self.parts, self.thread = name, list(parts), threading.get_ident()
        alive.add(name)
    def __del__(self):
        alive.discard(self.name)
        deaths[self.name] = hit, self.thread == threading.get_ident()
        died_at[self.name] = time.monotonic()

class Cycle(Thing):
    def __init__(self, name, *parts):
        super().__init__(name, self, *parts)

class Handle:
    __slots__ = ["parts"]
    def __init__(self, name):
        self.parts = [self, Thing(name)]

def ring(name, *parts):
    links = [None, Thing(name), *parts]
    links[0] = links
    return links

def is_frozen():  # It runs no bytecode while the list of objects exists.
    return id(LOADED) not in set(map(id, itertools.chain.from_iterable(map(gc.get_objects, [None]))))

def spend(seconds):
    end = time.process_time() + seconds
    while time.process_time() < end:
        pass

class Book:
    handles = [Handle]
    @classmethod
    def setup(cls, source):
        exec(source, globals())
    @classmethod
    def teardown(cls):
        on_teardown()
    @classmethod
    def ask(cls, source):
        return eval(source)
    def run(self, source):
        exec(source, globals(), {"self": self})
    def get(self, source):
        return eval(source)
"""

REFERENCE_COMMIT = "cb570006"  # Release 0.8.0.
USE_REFERENCE = "import reference_server; zhit.server._free = reference_server._free"
CYCLE = "self.sheet = Cycle('sheet', self)"
LARGE_CYCLE = "self.sheet = Thing('sheet', *map(list, [[self]] * 2000))"
HIDDEN_CYCLE = f"{LARGE_CYCLE}; self.sheet.parts[0] = 'heading'"
MANY_ROWS = "self.rows = [[] for _ in range(2000)]"
PICTURE = "self.rows.append(Cycle('picture', bytearray(b'x') * 40_000_000))"
GROWTH = "cache[len(cache)] = [[] for _ in range(3000)]"
RARE_COLLECTIONS = "gc.set_threshold(100_000)"
SLOW_SEARCH = """
searches, graph = [], zhit.server._graph
zhit.server._graph = lambda *arguments: searches.append(spend(0.2)) or graph(*arguments)
"""
SLOW_COUNT = """
import sys
counts, count = [], sys.getallocatedblocks
sys.getallocatedblocks = lambda: counts.append(spend(2 * zhit.server._costs.collection_seconds + 0.01)) or count()
"""


@pytest.fixture
def books(here):
    """Returns a function that creates a pool whose `setup` runs some statements."""
    here.write("cyclic_books.py", BOOKS)
    importlib.invalidate_caches()
    return lambda *setup, **options: zhit.Pool("cyclic_books:Book", wait=60, setup_args=("\n".join(setup),), **options)


def run(pool, *sources):
    for source in sources:
        with pool.open() as book:
            book.run(source)


def get(pool, source):
    with pool.open() as book:
        return book.get(source)


def random_hit(rng, number):
    """Returns statements that create, cache, link and drop objects. Each object's name is unique."""
    statements = [f"global hit; hit = {number}"]
    for step in range(rng.randrange(5)):
        new = f"{rng.choice(['Thing', 'Cycle', 'Cycle'])}('{number}.{step}')"
        key = rng.randrange(4)
        choices = [
            f"self.part{step} = {new}",
            f"self.part{step} = Thing('{number}.{step}', self)",
            f"cache[{key}] = {new}",
            f"cache[{key}] = self.part{step} = {new}",
            f"cache[{key}] = Cycle('{number}.{step}', cache.get({rng.randrange(4)}))",
            f"self.part{step} = cache.get({key})",
            f"self.part{step} = cache.pop({key}, None)",
            f"cache.pop({key}, None)",
            new,
        ]
        statements.append(rng.choice(choices))
    return "\n".join(statements)


def deaths_in(pool, seed):
    """Maps the name of each freed object to the Hit that freed it, and to whether it died on the thread that created it."""
    rng = random.Random(seed)
    with pool:
        for number in range(120):
            run(pool, random_hit(rng, number))
            if rng.random() < 0.1:  # Another thread collects whatever the end of this Hit has left behind.
                get(pool, "None")
                pool.ask_all("ask", "gc.collect()")
        return get(pool, "deaths")


def write_server_of(here, commit):
    if not here.run("git", "-C", ROOT, "cat-file", "-t", commit, code=None):
        pytest.skip("needs the history of the repository")
    here.write("reference_server.py", here.run("git", "-C", ROOT, "show", f"{commit}:libraries/python/server.py"))


@pytest.fixture
def reference(here):
    write_server_of(here, REFERENCE_COMMIT)


@everywhere
@pytest.mark.needs("git")
@pytest.mark.usefixtures("reference")
@pytest.mark.parametrize("seed", range(3))
def test_objects_die_on_the_same_thread_and_no_later_than_in_release_0_8(books, seed):
    manual = "gc.disable()"  # Automatic collections would make the two runs differ.
    expected = deaths_in(books(manual, USE_REFERENCE), seed)
    actual = deaths_in(books(manual), seed)
    assert len(expected) > 100
    for name, (hit, is_on_own_thread) in expected.items():
        assert name in actual, f"{name} was never freed"
        assert actual[name][0] <= hit, f"{name} was freed late"
        assert actual[name][1] or not is_on_own_thread, f"{name} was freed on another thread"


@everywhere
@pytest.mark.parametrize(
    "sources",
    [
        pytest.param([f"{LARGE_CYCLE}; gc.collect()"], id="every row is part of it"),
        pytest.param([HIDDEN_CYCLE, f"{HIDDEN_CYCLE}; gc.collect()"], id="the first row is not"),
        pytest.param([CYCLE, f"{HIDDEN_CYCLE}; gc.collect()"], id="a smaller instance had a cycle"),
        pytest.param([CYCLE, *[MANY_ROWS] * 40, f"{HIDDEN_CYCLE}; gc.collect()"], id="that was long ago"),
        pytest.param([CYCLE, f"{CYCLE}; self.words = WORDS + [self.sheet]; del self.sheet; gc.collect()"], id="it owns few blocks"),
        pytest.param([CYCLE, *[f"{MANY_ROWS}; {PICTURE}; gc.collect()"] * 3], id="its few blocks are large"),
    ],
)
def test_a_cycle_that_is_too_large_to_search_is_freed_before_the_next_hit(books, sources):
    """After `gc.collect()`, the cycle is old, and only a full collection frees it."""
    with books(RARE_COLLECTIONS) as pool:
        for source in sources:
            run(pool, source)
            equal(get(pool, "alive"), set())


@pytest.mark.parametrize(
    ("first", "later", "collections"),
    [
        pytest.param("pass", MANY_ROWS, 0, id="without any cycle"),
        pytest.param(CYCLE, MANY_ROWS, 0, id="after a small cycle"),
        pytest.param(LARGE_CYCLE, MANY_ROWS, 0, id="after a large cycle"),
        pytest.param(CYCLE, f"{MANY_ROWS}; {GROWTH}", 3, id="beside a growing cache"),
        pytest.param(f"import sys; sys.getallocatedblocks = int; {CYCLE}", MANY_ROWS, 3, id="without a count of blocks"),
        pytest.param(f"zhit.server._resident_bytes = lambda: None; {CYCLE}", MANY_ROWS, 0, id="without /proc"),
        pytest.param(f"gc.disable(); {CYCLE}", MANY_ROWS, 3, id="without young collections"),
        pytest.param(f"zhit.server._costs.count_seconds = 60; {CYCLE}", MANY_ROWS, 3, id="when counting is slower than collecting"),
        pytest.param("LOADED.extend([LOADED] for _ in range(2000)); gc.collect()", "self.model = LOADED", 1, id="a shared cycle"),
    ],
)
def test_large_instances_without_garbage_cause_few_full_collections(books, first, later, collections):
    full_collections = "gc.get_stats()[-1]['collections']"
    with books("zhit.server.SPECULATIVE_COLLECTIONS = 3", RARE_COLLECTIONS) as pool:
        run(pool, first)
        before = get(pool, full_collections)
        run(pool, *[later] * 10)
        equal(get(pool, full_collections), before + collections)


def test_blocks_are_not_counted_again_after_one_slow_count(books):
    with books(RARE_COLLECTIONS, SLOW_COUNT) as pool:
        run(pool, CYCLE, *[MANY_ROWS] * 3)
        equal(get(pool, "len(counts)"), 1)


# Each kind of Hit creates one `Thing`, which is garbage once the Hit has ended.
KINDS = {
    "plain": "self.sheet = Thing(name); self.rows = [[] for _ in range(2000)]",
    "small": "self.sheet = Cycle(name, self)",
    "large": "self.sheet = Thing(name, *map(list, [[self]] * 2000))",
    "hidden": "self.sheet = Thing(name, 'heading', *map(list, [[self]] * 2000))",
    "shared": "self.sheet = Thing(name); self.model = LOADED",
    "temporary": "Cycle(name); self.rows = [[] for _ in range(2000)]",
}
COUNT_COLLECTIONS = """
LOADED.extend([LOADED] for _ in range(2000))
needless = []
def counting(states):
    found = collect_all(states)
    needless.append(found == 0 and not zhit.server._frost.is_frozen)  # Only full collections count.
    return found
"""


def fates_in(pool, seed, cache_changes):
    """Runs Hits of random kinds. Returns the number of late deaths by kind, and the numbers of foreign deaths and needless collections."""
    rng = random.Random(seed)
    kinds = rng.choices(list(KINDS), [20, 1, 1, 1, 4, 1], k=150)
    with pool:
        for number, kind in enumerate(kinds):
            statements = [f"global hit; hit = name = {number}", KINDS[kind]]
            if rng.random() < cache_changes:
                statements.append(f"cache[{rng.randrange(4)}] = [[] for _ in range({rng.randrange(6000)})]")
            if rng.random() < 0.5:  # A long request makes its objects old.
                statements.append("gc.collect(1)")
            run(pool, "\n".join(statements))
        deaths, needless = get(pool, "deaths, sum(needless)")
    late = Counter(kind for number, kind in enumerate(kinds) if deaths.get(number, (None,))[0] != number)
    return late, sum(not is_on_own_thread for _, is_on_own_thread in deaths.values()), needless


@pytest.mark.modes("program", "python314")
@pytest.mark.needs("git")
@pytest.mark.parametrize(("seed", "cache_changes"), [(0, 0), (0, 0.3), (1, 0.3)])
def test_the_veto_saves_collections_and_frees_instances_as_early_as_release_0_10(books, here, seed, cache_changes):
    write_server_of(here, "2a2b32f3")
    counted = "; {0}._collect_all, collect_all = counting, {0}._collect_all"
    earlier = f"{USE_REFERENCE}; reference_server._large_states.has_one_slot = True" + counted.format("reference_server")
    old_late, old_foreign, old_needless = fates_in(books(COUNT_COLLECTIONS, earlier), seed, cache_changes)
    late, foreign, needless = fates_in(books(COUNT_COLLECTIONS, "pass" + counted.format("zhit.server")), seed, cache_changes)
    print(f"0.10.0: {dict(old_late)} late, {old_foreign} foreign, {old_needless} needless; now: {dict(late)}, {foreign}, {needless}")
    del late["temporary"], old_late["temporary"]  # No rule covers garbage that the instance does not refer to.
    assert not late - old_late
    assert foreign <= old_foreign
    # The free-threaded build saves nothing: there, 0.10.0 made hardly any needless collections, and today's servers make more.
    assert needless < old_needless * 0.6 or sysconfig.get_config_var("Py_GIL_DISABLED")


@pytest.mark.parametrize(("slots", "searches"), [(1, 1), (2, 5)])
def test_only_a_server_with_one_slot_skips_a_search_that_is_slower_than_a_collection(books, slots, searches):
    with books("gc.freeze()", slots=slots) as pool:
        pool.ask_all("ask", f"exec({SLOW_SEARCH!r}, globals())")
        run(pool, *[CYCLE] * 5)
        eventually(f"{searches} searches", lambda: [*pool.ask_all("ask", "len(searches)").results.values()] == [searches])


def test_one_slow_search_does_not_cause_collections_forever(books):
    full_collections = "gc.get_stats()[-1]['collections']"
    with books(RARE_COLLECTIONS) as pool:
        run(pool, CYCLE, "zhit.server._costs.search_seconds = 4 * zhit.server._costs.collection_seconds; Cycle('temporary')")
        run(pool, *["Cycle('temporary')"] * 50)
        before = get(pool, f"Cycle('temporary') and {full_collections}")
        equal(get(pool, full_collections), before)


@everywhere
def test_a_resting_server_leaves_the_collector_as_it_is(books):
    with books() as pool:
        run(pool, *[CYCLE] * 6)
        eventually("a thaw", lambda: ask(pool, "alive, is_frozen(), len(gc.callbacks), gc.isenabled()") == (set(), False, 0, True))


@everywhere
def test_freezing_in_setup_keeps_only_the_cycles_of_that_moment(books):
    with books("cache[0] = Cycle('early')", "gc.freeze()") as pool:
        run(pool, "cache[1] = Cycle('late')", CYCLE, f"{CYCLE}; cache.clear()")
        equal(get(pool, "alive, is_frozen()"), ({"early"}, True))


def test_a_preloaded_heap_is_not_scanned(books):
    with books(preload=True) as pool:
        run(pool, *[CYCLE] * 4, "gc.collect()")
        equal(get(pool, "alive, is_frozen(), len(gc.callbacks)"), (set(), True, 0))


# A frozen heap

needs_the_gil = pytest.mark.skipif(bool(sysconfig.get_config_var("Py_GIL_DISABLED")), reason="such a server never freezes its heap")
LONG_FREEZE = "zhit.server.FREEZE_SECONDS = 600"
RING = "cache[0] = ring('ring')"


def freeze(pool):
    eventually("a frozen heap", lambda: run(pool, CYCLE, CYCLE) or get(pool, "is_frozen()"))


def ask(pool, source):
    """Evaluates `source` outside any Hit, on another thread."""
    [result] = pool.ask_all("ask", source).results.values()
    return result


@everywhere
@needs_the_gil
@pytest.mark.parametrize("route", ["blocks", "later", "jobs"])
def test_a_busy_server_frees_instances_without_scanning_its_heap(books, route):
    source = f"cache[len(cache)] = is_frozen(), set(alive), zhit.server._frost._frozen_at; {CYCLE}"
    with books(LONG_FREEZE) as pool:
        freeze(pool)
        for _ in range(10):
            if route == "jobs":
                pool.submit("run", source).result()
            else:
                with pool.later() if route == "later" else pool.open() as book:
                    book.run(source)
        seen = get(pool, "list(cache.values())")
        equal(seen, [(True, set(), seen[0][2])] * 10)


@everywhere
@needs_the_gil
def test_frozen_garbage_cannot_keep_an_instance_or_a_handle(books):
    """The watch notices none of these rings, so only the check of the Hit's own objects can."""
    sources = {
        "instance": f"cache.pop('instance').append(self) or exec({CYCLE!r})",
        "young handle": "cache.pop('young handle').append(handle := Handle('handle')) or handle",
        "frozen handle": "cache.pop('frozen handle')",
    }
    setup = "cache.update({'instance': ring('a'), 'young handle': ring('b'), 'frozen handle': Handle('c')})"
    with books(LONG_FREEZE, setup) as pool:
        for (name, source), left in zip(sources.items(), [{"b", "c"}, {"c"}, set()]):
            freeze(pool)
            with pool.open() as book:
                book.run("self.itself = self")
                result = book.get(source)
            equal((name, get(pool, "alive")), (name, left))
            del result


@everywhere
@needs_the_gil
def test_an_engine_from_setup_is_freed_before_the_next_hit(books):
    setup = "cache.update(dropped=Cycle('dropped'), listened=Cycle('listened'), plain=Thing('plain'))"
    listen = "(lambda engine: setattr(engine, 'listener', lambda: engine))(cache.pop({!r}))"
    sources = {"dropped": "del cache['dropped']", "listened": listen.format("listened"), "plain": listen.format("plain")}
    with books(LONG_FREEZE, setup) as pool:
        for name, source in sources.items():
            freeze(pool)
            run(pool, CYCLE, CYCLE, f"{source}; {CYCLE}")
            equal((name, name in get(pool, "alive")), (name, False))


@pytest.mark.modes("program", "children")
@needs_the_gil
@pytest.mark.parametrize("traffic", ["none", "rare Hits", "an idle Hit", "calls in one Hit"])
def test_frozen_garbage_is_freed_on_the_slots_thread_within_a_second(books, traffic):
    """The server sleeps nearly all of that time, so counting CPU time would not do."""
    with books(LONG_FREEZE, RING) as pool, contextlib.ExitStack() as stack:
        freeze(pool)
        run(pool, f"cache.clear(); {CYCLE}")
        equal(get(pool, "alive"), {"ring"})
        book = stack.enter_context(pool.open()) if traffic.endswith(" Hit") else None
        source = f"zhit.server.FREEZE_SECONDS = {zhit.server.FREEZE_SECONDS}; cache['at'] = time.monotonic()"
        book.run(source) if book else run(pool, source)

        def is_freed():
            if traffic == "rare Hits":
                run(pool, f"time.sleep(0.2); {CYCLE}")
            elif traffic == "calls in one Hit":
                book.run("time.sleep(0.2)")
            return ask(pool, "'ring' in deaths")

        eventually("the ring's end", is_freed)
        seconds, full_seconds, (_, is_on_own_thread) = ask(
            pool, "died_at['ring'] - cache['at'], zhit.server._frost._full_seconds, deaths['ring']"
        )
        assert is_on_own_thread
        assert seconds < max(1, 33 * full_seconds) + 1, "even a busy machine cannot explain this"


@needs_the_gil
@pytest.mark.parametrize(
    ("heap", "link", "most"),
    [
        pytest.param("gc.disable(); LOADED += [[] for _ in range(2_000_000)]; gc.enable()", "", 9, id="beside two million objects"),
        pytest.param("", "cache and cache[hit - 1].append(entry)", 30, id="whose entries lead to the next"),
    ],
)
def test_a_cache_that_evicts_large_cycles_stays_bounded(books, heap, link, most):
    """It holds four entries of 1 MB."""
    source = f"global hit; hit += 1; entry = ring(hit, bytearray(b'x') * 1_000_000); {link or 'pass'}; cache[hit] = entry"
    source += f"; cache.pop(hit - 4, None); sizes.append(len(alive)); {CYCLE}"
    with books(LONG_FREEZE, "sizes = []", heap) as pool:
        run(pool, *[source] * 5)
        freeze(pool)
        run(pool, *[source] * 60)
        assert get(pool, "max(sizes)") <= most


@everywhere
@needs_the_gil
def test_the_programs_own_collection_frees_everything(books):
    with books(LONG_FREEZE, "cache.update(a=ring('a'), b=ring('b'))", "from gc import collect as sweep") as pool:
        freeze(pool)
        equal(get(pool, "is_frozen(), cache.pop('a') and None, sweep() and alive"), (True, None, {"b"}))
        freeze(pool)
        equal(ask(pool, "is_frozen(), cache.pop('b') and None, gc.collect() and alive"), (True, None, set()))


@everywhere
@needs_the_gil
def test_an_automatic_collection_does_not_thaw_the_heap(books):
    with books(LONG_FREEZE, "gc.set_threshold(100, 1, 1)") as pool:
        freeze(pool)
        before = ask(pool, "gc.get_stats()[2]['collections']")
        assert ask(pool, "[[] for _ in range(20_000)] and is_frozen()")
        assert ask(pool, "gc.get_stats()[2]['collections']") > before or (3, 14) <= sys.version_info < (3, 14, 5)


@everywhere
@needs_the_gil
def test_collections_do_not_swallow_the_exception_of_a_signal_handler(books):
    """`interrupt_main` only marks the signal, and `map` then starts a collection without running any bytecode in between."""
    steps = "_thread.interrupt_main, functools.partial(gc.collect, 0)"
    source = f"try: list(map(operator.methodcaller('__call__'), [{steps}])); time.sleep(0)\nexcept KeyError: cache['caught'] = is_frozen()"
    with books(LONG_FREEZE, "import _thread, functools, operator, signal") as pool:
        freeze(pool)
        run(pool, "signal.signal(signal.SIGINT, lambda *_: {}['signal'])", source)
        equal(get(pool, "cache"), {"caught": True})


TUPLES = """
import sys
sys.setswitchinterval(1e-6)
errors, made = [], []
def build():
    while True:
        try:
            made[:] = tuple(time.sleep(0.0002) for _ in range(3))
        except SystemError as error:
            errors.append(str(error))
threading.Thread(target=build, daemon=True).start()
"""
OWN_HASH = "LOADED.append(type('Meta', (type,), {'__hash__': lambda _: time.sleep(0) or 0})('Odd', (), {})())"


@everywhere
@needs_the_gil
@pytest.mark.parametrize("setup", ["", OWN_HASH], ids=["plain", "a class with its own hash"])
def test_scanning_the_heap_does_not_break_a_tuple_that_another_thread_is_building(books, setup):
    """Python can resize such a tuple only while nothing else refers to it."""
    with books(LONG_FREEZE, TUPLES, setup) as pool:
        for _ in range(3):
            freeze(pool)
            run(pool, *[CYCLE] * 10, f"gc.collect(); {CYCLE}")
        equal(get(pool, "errors[:1], bool(made)"), ([], True))


@needs_the_gil
def test_a_due_collection_first_waits_for_the_end_of_a_hit(books):
    """No deadline runs there, whereas a request may arrive while an idle server collects."""
    with books(LONG_FREEZE, RING) as pool:
        freeze(pool)
        run(pool, "cache.clear(); zhit.server._frost._frozen_at -= 601")
        equal(get(pool, "alive"), {"ring"})
        run(pool, CYCLE)
        equal(get(pool, "alive"), set())


# Each full collection seems to take ten seconds, without any waiting.
SLOW_COLLECTIONS = """
spent, collect = [0], zhit.server._collect
zhit.server._thread_time = lambda: spent[0]
zhit.server._collect = lambda: (spent.__setitem__(0, spent[0] + 10), collect())[1]
"""


@pytest.mark.modes("program", "children")
@needs_the_gil
@pytest.mark.parametrize("options", [{}, {"access_log": "access.log"}], ids=["lent", "relayed"])
def test_a_server_freezes_only_while_its_callers_can_wait_for_a_full_collection(books, options):
    with books(LONG_FREEZE, SLOW_COLLECTIONS, timeout=101, **options) as pool:
        freeze(pool)
        run(pool.options(timeout=99), f"gc.collect(); {CYCLE}")
        for _ in range(8):
            run(pool, CYCLE)
            assert not get(pool, "is_frozen()")


@everywhere
@needs_the_gil
def test_a_server_leaves_what_the_program_freezes_later(books):
    with books(LONG_FREEZE, RING) as pool:
        freeze(pool)
        run(pool, f"gc.freeze(); {CYCLE}", "cache.clear(); gc.collect()", *[CYCLE] * 4, "gc.collect()")
        equal(get(pool, "'ring' in alive, is_frozen(), len(gc.callbacks)"), (True, True, 0))


@everywhere
@needs_the_gil
def test_teardown_and_the_exit_see_frozen_objects(books, here):
    setup = f"{RING}; cache[1] = ring('log', open('log', 'w')); cache[1][2].write('flushed'); LOADED.append(cache[1].pop())"
    farewell = (
        "class Farewell(Cycle):\n    def __del__(self, mkdir=__import__('os').mkdir): mkdir('farewell')\nLOADED.append(Farewell('end'))"
    )
    teardown = "on_teardown = lambda: open('teardown', 'w').write(str((is_frozen(), 'ring' in alive)))"
    with books(LONG_FREEZE, setup, farewell, teardown) as pool:
        freeze(pool)
        run(pool, f"del cache[0]; {CYCLE}")
    equal([Path(name).read_text() for name in ("teardown", "log")], ["(False, False)", "flushed"])
    assert Path("farewell").exists()


def test_a_server_with_several_slots_does_not_freeze(books):
    with books(slots=2) as pool:
        run(pool, *[CYCLE] * 8)
        assert not get(pool, "is_frozen()")
