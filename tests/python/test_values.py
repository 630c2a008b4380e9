"""Values arrive as they left, in both formats. JSON refuses other values and hostile messages with a clear error, and imports nothing."""

import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import gc
import json
import math
import pathlib
import random
import sys
import sysconfig
import threading
import tracemalloc
import types
import uuid
import zoneinfo
from typing import NamedTuple

import pytest
import zhit
from pools import IN_PROCESS
from support import equal
from zhit._serve import handles, session
from zhit._wire import failures, messages, pickles, values

SEEDS = 400
pytestmark = pytest.mark.modes("in_process", "python39", "python314", "program")
with_children_too = pytest.mark.modes("in_process", "python39", "python314", "program", "children")
without_servers = pytest.mark.modes("in_process", "python39", "python314")


class Colour(enum.IntEnum):
    RED = 1


class Right(enum.Flag):
    READ, WRITE = 1, 2


class Point(NamedTuple):
    x: object


@dataclasses.dataclass(frozen=True)
class Box:
    content: object
    made = []  # noqa: RUF012

    def __post_init__(self):
        self.made.append(None)
        vars(self)["serial"] = len(self.made)


@dataclasses.dataclass
class Temporary:
    def __del__(self):
        pass


@dataclasses.dataclass
class Output(dict):
    pass


class Length(collections.namedtuple("Length", "metres")):
    def __new__(cls, kilometres):
        self = super().__new__(cls, 1000 * kilometres)
        self.unit = "km"
        return self


class Status(enum.IntEnum):
    UNKNOWN = -1

    @classmethod
    def _missing_(cls, code):
        member = int.__new__(cls, code)
        member._name_, member._value_ = "UNKNOWN", code
        return member


class Planet(enum.Enum):
    EARTH = object()


@dataclasses.dataclass
class Order:
    options: dict

    number = functools.cached_property(lambda _: uuid.uuid4().hex)
    lock = functools.cached_property(lambda _: threading.Lock())


@dataclasses.dataclass
class Settings:
    entries: dict

    def __getattr__(self, name):
        if name not in self.entries:
            raise AttributeError(name)
        return self.entries[name]


@dataclasses.dataclass(frozen=True)
class Slim:
    __slots__ = ("size",)
    size: int


@dataclasses.dataclass(frozen=True)
class Spy:
    def __iter__(self):
        raise SystemError("a method has run")

    __bool__ = __repr__ = __index__ = __iter__


class Metres(float):
    def __new__(cls, kilometres):
        return super().__new__(cls, 1000 * kilometres)


class Votes(collections.Counter):
    pass


class Refused(Exception):
    def __init__(self, status, reason):
        super().__init__(f"status {status}")
        self.reason = reason


class Elsewhere:
    stored = {}  # noqa: RUF012

    def __get__(self, instance, owner):
        return self.stored.get(id(instance), 0)

    def __set__(self, instance, value):
        self.stored[id(instance)] = value


@dataclasses.dataclass
class Stock:
    count: int = Elsewhere()


class Echo:
    handles = (collections.deque,)
    limit = 3

    def echo(self, value):
        return value

    def queues(self, count):
        return [collections.deque() for _ in range(count)]

    def evaluate(self, code):
        return eval(code)

    def rows(self):
        yield 1

    def _secret(self):
        raise SystemError("a private method has run")

    @property
    def size(self):
        raise SystemError("a property has run")

    @classmethod
    def setup(cls):
        pass

    def close(self):
        pass


MOMENT = datetime.datetime(2026, 10, 25, 2, 30, 0, 17)
ZONES = [None, datetime.timezone.utc, datetime.timezone(datetime.timedelta(hours=-3, seconds=1), "odd")]
ZONES += [zoneinfo.ZoneInfo(key) for key in {"Europe/Berlin"} & zoneinfo.available_timezones()]
KEYS = [
    *(None, True, False, 0, -1, 2**53, -(2**200), 1.0, -0.0, 1e300, math.inf, math.nan, 1 - 2j, fractions.Fraction(2**70, 3)),
    *(
        "",
        "$",
        "v",
        "buffers",
        "error",
        '"$"',
        "\\u0024",
        "\\",
        "[{" * 400,
        "\n\0ä😀",
        "\ud83d" + chr(0xDE00),
        "ä\udc80" * values.LONG_TEXT,
    ),
    *(b"", b"\n", bytes(range(256)) * 200, decimal.Decimal("1.50"), decimal.Decimal("-Infinity"), Colour.RED, Right.READ | Right.WRITE),
    *(Right(0), MOMENT.date(), MOMENT.time(), datetime.timedelta(-1, 2, 3), pathlib.Path("/a/b"), pathlib.PureWindowsPath("c:/a")),
    *(MOMENT.replace(tzinfo=zone, fold=fold) for zone in ZONES for fold in (0, 1)),
]
KEYS += [uuid.UUID(int=7), "x" * 65_536, bytes(65_535), bytes(65_536)]  # pickle treats values from this size on in another way.
FORGED = [{"$": "bytes", "v": 0}, {"$": "handle", "v": 1}, {"$": "dict", "v": [["$", 1]]}, {"error": {}, "buffers": [1]}, bytearray(b"a")]
FORGED += [bytearray(70_000)]


def random_value(rng, depth, is_key=False):
    if not depth or rng.random() < 0.2:
        return rng.choice(KEYS if is_key else KEYS + FORGED)
    kind = rng.choice([tuple, frozenset, Box, Point] + ([] if is_key else [list, set, dict, dict]))
    items = [random_value(rng, depth - 1, is_key or kind in (set, frozenset)) for _ in range(rng.randrange(4))]
    if kind is dict:
        return {random_value(rng, rng.randrange(2), True): item for item in items}
    return kind(tuple(items)) if kind in (Box, Point) else kind(items)


def shape(value):
    """Unlike ==, this tells 1 from 1.0 and True, and accepts NaN."""
    if isinstance(value, (set, frozenset)):
        return type(value), sorted(repr(shape(item)) for item in value)
    if isinstance(value, (list, tuple, dict)):
        return type(value), [shape(item) for item in (value.items() if isinstance(value, dict) else value)]
    return (Box, value.serial, shape(value.content)) if isinstance(value, Box) else (type(value), repr(value))


def wire(value, may_pickle):
    packed = pickles.pack_result({}, value, lambda _: None, may_pickle)
    return packed if isinstance(packed, bytes) else b"".join(packed)


def fails(kind, text, function, *arguments):
    try:
        function(*arguments)
    except kind as error:
        assert text in str(error), f"expected {text!r} in {error!r}"
    else:
        raise AssertionError(f"expected {kind.__name__}: {text}")


def nested(depth, wrap):
    value = None
    for _ in range(depth):
        value = wrap(value)
    return value


@pytest.fixture(scope="module")
def pools(shared_here, mode):
    """The key says whether the pool may pickle."""
    with zhit.Pool(Echo, in_process=mode in IN_PROCESS) as default, zhit.Pool(Echo, in_process=mode in IN_PROCESS, pickle=False) as plain:
        yield {True: default, False: plain}


@pytest.fixture
def page(pools, may_pickle):
    with pools[may_pickle].open() as page:
        yield page


@pytest.fixture(autouse=True)
def stop_tracing():
    yield
    tracemalloc.stop()


both_formats = pytest.mark.parametrize("may_pickle", [False, True], ids=["json", "pickle"])
with_pickle = pytest.mark.parametrize("may_pickle", [True], ids=["pickle"])
with_json = pytest.mark.parametrize("may_pickle", [False], ids=["json"])


@without_servers
@both_formats
def test_random_values_survive_any_split(may_pickle):
    for seed in range(SEEDS):
        rng = random.Random(seed)
        value = KEYS + FORGED if seed == 0 else random_value(rng, 4)
        data, made = wire(value, may_pickle), len(Box.made)
        cuts = sorted([0, len(data), *(rng.randrange(len(data)) for _ in range(rng.randrange(6)))])
        for source in data, messages.collect(data[start:end] for start, end in zip(cuts, cuts[1:])):
            assert shape(messages.unpack(source, load=pickles.load if may_pickle else None)["value"]) == shape(value), f"seed {seed}"
        equal(len(Box.made), made)
        if len(data) < 5000:  # A damaged message is another message, or an error that says so.
            damaged = bytearray(data)
            damaged[rng.randrange(len(data))] = rng.choice(b'"$[]{},:0-9ae\\\n')
            try:
                messages.unpack(bytes(damaged))
            except (ValueError, TypeError) as error:
                assert str(error).startswith("cannot "), f"seed {seed}: {error!r}"


@both_formats
@with_children_too
def test_plain_data_arrives_as_a_copy(page):
    mine = [[1]]
    assert page.echo(mine) == mine and page.echo(mine)[0] is not mine[0]
    assert page.echo(10**5000) == 10**5000
    for wrap in (lambda item: [item]), (lambda item: {1: item}):
        equal(page.echo(value=nested(values.DEPTH, wrap)), nested(values.DEPTH, wrap))


@both_formats
def test_objects_keep_their_state(page):
    length = page.echo(Length(5))
    equal((type(length), length.metres, length.unit), (Length, 5000, "km"))
    order = Order({})
    number, lock, copy = order.number, order.lock, page.echo(order)
    assert copy.number == number and copy.lock is not lock
    equal((page.echo(Settings({"a": 1})).a, page.echo(Slim(3)), page.echo(Planet.EARTH)), (1, Slim(3), Planet.EARTH))
    equal(page.echo(Stock(5)).count, 5)


@both_formats
@with_children_too
def test_a_value_that_cannot_travel_is_refused(page):
    fails(TypeError, "type generator: convert it to a list", page.echo, (item for item in ()))
    fails(TypeError, "__del__", page.echo, Temporary())
    fails(TypeError, "The method has run", page.evaluate, "threading.Lock()")


@both_formats
@without_servers
def test_a_message_has_a_largest_size(page):
    fails(ValueError, "(MESSAGE_BYTES)", page.echo, [bytes((1 << 26) + size) for size in range(33)])


@both_formats
@pytest.mark.modes("in_process", "python39", "python314", "children")
def test_only_living_handles_count_for_the_limit(page, mode):
    fails(ValueError, "(HANDLES)", page.queues, handles.HANDLES + 1)
    for _ in range(2):  # Neither a failed call nor dropped handles keep their places, also if the next request is refused.
        equal(len(page.queues(handles.HANDLES)), handles.HANDLES)
        if mode == "children" and sysconfig.get_config_var("Py_GIL_DISABLED"):
            gc.collect()  # The pool's thread parsed this reply, and the free-threaded build leaves it to that thread to free it.
        fails(TypeError, "cannot send", page.echo, threading.Lock())


@without_servers
@both_formats
def test_large_bytes_are_copied_once(may_pickle):
    large = {"picture": bytes(20_000_000)}
    tracemalloc.start()
    arrived = messages.unpack(messages.collect(pickles.pack_result({}, large, lambda _: None, may_pickle)), load=pickles.load)
    assert arrived["value"] == large and tracemalloc.get_traced_memory()[1] < 22_000_000


@with_pickle
def test_pickle_keeps_subclasses_of_builtin_types(page):
    for value in collections.Counter("aab"), collections.OrderedDict(b=1, a=2), range(3), Output(), types.SimpleNamespace(a=1):
        equal(shape(page.echo(value)), shape(value))
    equal((page.echo(Status(7)).value, page.echo(Metres(5))), (7, 5000))
    (votes := Votes("aab")).year = 2026
    equal((page.echo(votes), page.echo(votes).year), (votes, 2026))
    equal([(type(error), str(error), error.reason) for error in page.echo([Refused(404, "gone")])], [(Refused, "status 404", "gone")])


@with_pickle
def test_pickle_refuses_lazy_and_very_deep_values(page):
    fails(TypeError, "type map: convert it to a list", page.evaluate, "map(abs, [1])")
    fails(TypeError, "cannot send", page.echo, nested(100_000, lambda item: [item]))


@with_pickle
def test_pickle_keeps_a_cycle(page):
    mine = [[1]]
    mine.append(mine)
    assert (copy := page.echo(mine))[1] is copy


@with_json
def test_json_refuses_deep_values(page):
    for wrap in (lambda item: [item]), (lambda item: {1: item}):
        fails(ValueError, "(DEPTH)", page.echo, nested(values.DEPTH + 1, wrap))
    shared = nested(values.DEPTH - 1, lambda item: [item])
    fails(ValueError, "(DEPTH)", page.echo, [shared, [shared]])


@with_json
def test_json_refuses_a_cycle(page):
    mine = [[1]]
    mine.append(mine)
    fails(ValueError, "contains itself", page.echo, mine)


@with_json
def test_json_refuses_other_types_with_advice(page):
    fails(TypeError, "type object: convert it to plain data", page.echo, {"a": [object()]})
    fails(TypeError, "collections.OrderedDict: convert it to a plain dict", page.echo, collections.OrderedDict())
    fails(TypeError, "Output: convert it to a plain dict", page.echo, Output())
    fails(TypeError, "top of a module", page.echo, dataclasses.make_dataclass("Local", [])())
    fails(TypeError, "does not list this member", page.echo, Status(7))
    fails(TypeError, "pass pickle=True", page.evaluate, "collections.Counter()")


@with_json
@without_servers
def test_json_refuses_huge_values_in_little_memory(page):
    fails(ValueError, "(FRACTION_BITS)", page.echo, fractions.Fraction(2**140_000, 3**90_000))
    fails(ValueError, "(MESSAGE_BYTES)", page.echo, [bytes(1 << 20)] * 2049)
    tracemalloc.start()
    for huge in ["😀" * 10_000] * 200_000, ["\0" * 10_000] * 2_000, nested(60, lambda item: [item, item]):
        fails(ValueError, "(LINE_BYTES)", page.echo, huge)
    assert tracemalloc.get_traced_memory()[1] < 10_000_000


def call(*arguments, **keys):
    return json.dumps({"method": "echo", "args": arguments, **keys}).encode() + b"\n"


def lazy_attribute(name):
    raise SystemError("a module has been asked to import something")


PICKLE = b"cthis\ns\n."  # It would import a module.
SPY = {"$": "dataclass", "class": f"{__name__}:Spy", "v": {}}
HOSTILE = [
    (b"", "no line feed"),
    (b"hello\n", "one line of JSON"),
    (b"\xff\n", "one line of JSON"),
    (b"{}{}\n", "goes on"),
    (b"[]\n", "JSON object"),
    (b"{}\n", "needs the key method"),
    (b'{"args":[NaN]}\n', "not JSON"),
    (b'{"args":' + b'["]\\"]",' * 100_000 + b"\n", "(LINE_DEPTH)"),
    (call(buffers=[1 << 40]), "(MESSAGE_BYTES)"),
    (call(buffers=[0] * (values.BUFFERS + 1)), "(BUFFERS)"),
    (call(buffers=[-1]), "array of sizes"),
    (call(buffers=[2]) + b"a", "shorter"),
    (call(1) + b"a", "longer"),
    (call([{"$": "bytes", "v": 0}] * 2, buffers=[1]) + b"a", "another marker has used it"),
    (call({"$": "pickle", "v": [{"$": "bytes", "v": 0}]}, buffers=[len(PICKLE)]) + PICKLE, "not allowed"),
    (call(key=""), "--pickle"),
    (call({"$": "other", "v": ""}), "unknown"),
    (call({"$": SPY, "v": 0}), "expected str"),
    (call({"$": "timedelta", "v": SPY}), "expected list"),
    (call({"$": "complex", "v": [SPY, 1]}), "expected an array of float"),
    (call({"$": "dict", "v": [SPY]}), "expected list"),
    (call({"$": "fraction", "v": [{"$": "int", "v": "f" * 40_000}] * 2}), "(FRACTION_BITS)"),
    (call(do="get", name="limit"), "pickle=True"),
    (call(method="__getitem__"), "private"),
    (call({"$": "pickle", "v": ""}, error=1), "only a reply"),
    (call({"$": "pickle", "v": ""}).replace(b"$", b"\\u0024"), "not allowed"),
    (call({"$": "set", "v": [[]]}), "unhashable"),
    (call({"$": "handle", "v": 7}), "no such handle"),
    (call({"$": "datetime", "v": "2026-01-01T00:00:00", "zone": "../x"}), "time zone"),
    (call({"$": "dataclass", "v": {}, "class": "this:Zen"}), "has not imported it"),
    (call({"$": "dataclass", "v": {}, "class": "lazy:Thing"}), "has not imported it"),
    (call({"$": "dataclass", "v": {}, "class": "subprocess:Popen"}), "is not a dataclass"),
    (call({"$": "enum", "v": "true", "class": "os:system"}), "has not imported it"),
    (call({"$": "dataclass", "v": {"content": 1, "__class__": 1}, "class": f"{__name__}:Box"}), "only one side has the field"),
    (call({"$": "dataclass", "v": {"content": 1}, "attributes": {"__class__": 1}, "class": f"{__name__}:Box"}), "may not set"),
    (call({"$": "dataclass", "v": {}, "class": f"{__name__}:Temporary"}), "has __del__"),
    (call(release=[[]]), "array of numbers"),
    (call(kwargs=[]), "kwargs must be dict"),
    (call(do="eval"), "write open, call"),
    (call(do="open"), "already has one"),
    (call(method="throw", object=1), "use next or close"),
    *((call(method=name), "private") for name in ("_secret", "__init__", "__class__")),
    *((call(method=name), "zhit calls it") for name in ("setup", "close")),
    *((call(method=name), "not a method") for name in ("size", "limit", "handles")),
    *((call(method=name), "no such method") for name in ("mro", "echo.__globals__", "")),
]


@pytest.fixture
def server(monkeypatch):
    """A session with one handle. No case may make it import a module."""
    monkeypatch.setitem(sys.modules, "lazy", types.ModuleType("lazy"))
    sys.modules["lazy"].__getattr__ = lazy_attribute
    server, modules = session.Session(Echo), set(sys.modules)
    server.answer(call(method="rows"))
    yield server
    assert "this" not in set(sys.modules) - modules


def check_refusal(server, message, text):
    reply = server.answer(message)
    error = failures.rebuild(messages.unpack(reply if isinstance(reply, bytes) else b"".join(reply))["error"])
    assert type(error) in (ValueError, TypeError, AttributeError) and text in str(error), f"{message[:80]}: {error!r}"
    equal(server.answer(call(1)), b'{"value":1}\n')


@without_servers
@pytest.mark.parametrize(("message", "text"), HOSTILE, ids=[text for _, text in HOSTILE])
def test_a_hostile_message_is_refused(server, message, text):
    check_refusal(server, message, text)


@without_servers
def test_an_endless_line_is_refused(server):
    check_refusal(server, b" " * (values.LINE_BYTES + 1), "(LINE_BYTES)")


@without_servers
def test_a_refused_request_releases_its_handles(server):
    server.answer(call({"$": "other", "v": 0}, release=[1]))
    assert b"no such handle" in server.answer(call(do="next", object=1))


@without_servers
@pytest.mark.usefixtures("server")
def test_a_hostile_failure_becomes_a_plain_one():
    for names in ["os:system"], ["this:Zen"], ["lazy:Error"], ["builtins:SystemExit"], ["subprocess:Popen"], ["zhit.client:Busy"], []:
        equal(type(failures.rebuild({"classes": names, "message": "true", "traceback": "", "args": ["true"]})), zhit.Failed)
