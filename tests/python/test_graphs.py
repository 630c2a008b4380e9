"""Plain pickle judges zhit's pickler: random classes and graphs arrive as pickle copies them, and with no more than a multiple of its work."""

import collections
import dataclasses
import functools
import itertools
import pickle
import random
import threading
import types

import pytest
from support import equal, raises
from zhit._wire import failures, messages, pickles, values

pytestmark = pytest.mark.modes("in_process", "python39", "python314")

SEEDS = 600
ATOMS = [None, True, 0, -7, 2**70, 1.5, 2j, "", "ä", b"b", (), range(3)]
Pair = collections.namedtuple("Pair", "left right")
VALUES = {int: 7, float: 0.5, complex: 1j, str: "text", bytes: b"bytes", bytearray: b"array", set: [1], frozenset: [2]}
SEQUENCES = (tuple, list, collections.deque)
MAPPINGS = (dict, collections.OrderedDict)
BASES = [object] * 6 + [*VALUES, *SEQUENCES, *MAPPINGS, Pair, types.SimpleNamespace, Exception, OSError]
NAMES = itertools.count()


def sent(value):
    packed = pickles.pack_result({}, [value], lambda _: None, True)
    return messages.unpack(packed if isinstance(packed, bytes) else b"".join(packed), load=pickles.load)["value"][0]


def random_class(rng):
    """Returns a class with one or two levels above a built-in type."""
    cls = base = rng.choice(BASES)
    for level in range(rng.randint(1, 2)):
        members = {"__module__": __name__, "base": base, "cached": functools.cached_property(lambda _: "computed again")}
        if rng.random() < 0.5 and not issubclass(base, (int, bytes, tuple, Exception)):
            has_dict = not cls.__dictoffset__ and rng.random() < 0.5
            members["__slots__"] = (f"slot{level}", f"__private{level}", *["__dict__"] * has_dict)
        is_dataclass = base is object and rng.random() < 0.7
        if is_dataclass:
            members["__annotations__"] = {f"slot{level}": object}
        cls = type(f"Class{next(NAMES)}", (cls,), members)
        globals()[cls.__name__] = dataclasses.dataclass(cls, eq=False) if is_dataclass else cls
    return cls


def slots(value):
    members = [item for base in type(value).__mro__ if "__slots__" in vars(base) for item in vars(base).items()]
    return [name for name, member in members if isinstance(member, types.MemberDescriptorType)]


def random_graph(rng):
    """Creates the objects first and links them afterwards, so that they share parts and form cycles."""
    classes, nodes = [random_class(rng) for _ in range(3)], [[], {}]

    def pick():
        return rng.choice(nodes if rng.random() < 0.7 else ATOMS)

    for cls in rng.choices(classes, k=rng.randint(1, 8)):
        if cls.base in VALUES:
            nodes.append(cls(VALUES[cls.base]))
        elif cls.base in SEQUENCES:
            nodes.append(cls([pick(), pick()]))
        elif cls.base in (Pair, Exception):
            nodes.append(cls(pick(), pick()))
        else:
            nodes.append(object.__new__(cls) if cls.base is object else cls(2, "missing", "file") if cls.base is OSError else cls())
    for node in nodes:
        if isinstance(node, (list, collections.deque)):
            node.append(pick())
        if isinstance(node, dict):
            node.update(b=pick(), a=pick())
        for name in slots(node):
            if rng.random() < 0.8:
                setattr(node, name, pick())
        if type(node).__dictoffset__:
            vars(node).update({name: pick() for name in ("plain", "cached", "__odd__", "no name") if rng.random() < 0.5})
    return rng.sample(nodes, 3)


def shape(value, seen):
    """Describes the types, the contents and the shared parts."""
    if type(value) in map(type, ATOMS):
        return repr(value)
    if id(value) in seen:
        return seen[id(value)]
    seen[id(value)] = len(seen)
    parts = {name: getattr(value, name) for name in slots(value) if hasattr(value, name)}
    parts.update(sorted(getattr(value, "__dict__", {}).items()))
    if isinstance(value, (*SEQUENCES, dict)):
        parts.update(value.items() if isinstance(value, dict) else enumerate(value))
    if isinstance(value, Exception):
        parts.update(enumerate([*value.args, getattr(value, "filename", None)]))
    content = [repr(base(value)) for base in VALUES if isinstance(value, base)]
    return type(value), content, [(name, shape(part, seen)) for name, part in parts.items()]


def test_random_graphs_arrive_as_pickle_copies_them():
    judged = 0
    for seed in range(SEEDS):
        graph = random_graph(random.Random(seed))
        expected = shape(graph, {})
        if shape(pickle.loads(pickle.dumps(graph, pickles.PROTOCOL)), {}) == expected:  # Before Python 3.11, pickle loses some slots.
            judged += 1
            assert shape(sent(graph), {}) == expected, f"seed {seed}"
    assert judged > SEEDS / 2, judged


TABLE = {1: "a", 2: "b", 3: "c"}
ORDERED = [[1, 2, 3], (1, 2, 3), "abc", "äöü", b"abc", bytearray(b"abc"), range(3), range(2**70, 2**70 + 3)]
ORDERED += [TABLE, TABLE.values(), TABLE.items(), collections.OrderedDict(TABLE)]


@pytest.mark.parametrize(
    ("walk", "container"), [*itertools.product((iter, reversed), ORDERED), (iter, {1, 2, 3}), (iter, collections.deque("abc"))]
)
def test_an_iterator_goes_on_where_it_stood(walk, container):
    for steps in 0, 1, 4:
        iterator = walk(container)
        list(itertools.islice(iterator, steps))
        equal(list(sent(iterator)), list(pickle.loads(pickle.dumps(iterator))))


def test_lazy_iterators_are_refused():
    for lazy in map(abs, [1]), filter(None, [1]), iter(int, 1), itertools.count(), reversed(collections.UserList([1])):
        with raises(TypeError, "convert it to a list"):
            sent(lazy)


class Counted:
    """Counts how often a pickler visits it."""

    visits = 0

    def __reduce__(self):
        Counted.visits += 1
        return Counted, ()


@dataclasses.dataclass(eq=False)
class Row:
    number: int
    rows: list
    counted: Counted

    previous = functools.cached_property(lambda self: self.rows[self.number - 1] if self.number else None)
    summary = functools.cached_property(lambda self: [self.rows, self.previous, Counted()])
    guard = functools.cached_property(lambda self: [self.rows, threading.Lock()])


@pytest.mark.parametrize("count", [5, 500])
def test_cached_properties_cost_linear_work(count):
    rows = []
    rows += [Row(number, rows, Counted()) for number in range(count)]
    assert all(row.summary and row.guard for row in rows)
    Counted.visits = 0
    copy = sent(rows)
    assert Counted.visits <= 2 * (2 * count), Counted.visits
    assert all(vars(row)["summary"][1] is before and "guard" not in vars(row) for before, row in zip(copy, copy[1:]))


@dataclasses.dataclass
class Price:
    cents: int
    euros: float = dataclasses.field(init=False)


Price.cents = property(lambda self: self.stored, lambda self, euros: vars(self).update(stored=100 * euros))
Price.euros = property(lambda self: self.stored / 100)


def test_a_field_that_is_a_property_is_not_set_again():
    equal((sent(Price(3)).cents, sent(Price(3)).euros), (300, 3))


class Slotted(Exception):
    __slots__ = ("code",)

    def __init__(self):
        self.code = None


def test_an_exception_keeps_its_slots():
    equal((sent(Slotted()).code, sent(BlockingIOError(11, "later", 5)).characters_written), (None, 5))


class Unnamed:
    __module__ = None

    def __reduce__(self):
        return str, ("rebuilt",)


def test_a_class_needs_no_module():
    equal(sent(Unnamed()), "rebuilt")


@pytest.mark.parametrize("base", [LookupError, KeyError, OSError])
@pytest.mark.parametrize("args", [(), ("one",), (1062, "duplicate entry")])
def test_the_receiver_lacks_the_class_of_an_exception(base, args):
    hidden = type("Hidden", (base,), {"__str__": lambda _: "its own text"})(*args)
    error = failures.rebuild(failures.describe(hidden, values.Encoder(), True))
    equal((isinstance(error, base), error.args, str(error)), (True, args, "its own text"))
    equal([type(pickle.loads(pickle.dumps(error))), type(sent(error))], [base, base])
