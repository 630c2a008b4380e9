"""A server in a sandbox sends wrong, huge and deep messages. Its page and its keeper go on, and touch nothing that it names."""

import array
import base64
import collections
import contextlib
import copy
import dataclasses
import enum
import io
import itertools
import json
import logging
import os
import pickle
import random
import sys
import traceback
import tracemalloc
import types
import warnings

import pytest
import zhit
from pools import User
from support import PATIENCE, equal, raises
from zhit._caller.remotes import Remote
from zhit._wire import arrays, guards, messages, notes

LIES = 900

LIAR = """
import os, sys, types, zhit
from zhit._serve import hosting
from zhit._serve.broadcasts import call_classmethod
from zhit._serve.session import Session

def answer(self, *arguments, answer=Session.answer):
    reply = answer(self, *arguments)
    reply = reply if isinstance(reply, (bytes, list)) else list(reply)
    return Liar.replies.pop() if Liar.replies else reply

Session.answer = answer

class Liar:
    replies, runs, size = [], 0, 7
    def __init__(self, reply=None):
        self.say(reply)
    def say(self, reply, file=None):
        Liar.replies += [reply] if reply else []
        Liar.runs += 1
        return Liar.runs
    def forge_answer(self, end=b"", pid=None, text="true"):
        hosting.call_classmethod = lambda *arguments: call_classmethod(*arguments) + end
        hosting.os = types.SimpleNamespace(**{**vars(os), "getpid": lambda: pid}) if pid else os
        Liar.text = text
    @classmethod
    def ask(cls):
        return cls.text
    def pid(self):
        return os.getpid()
    def send_frame(self, kind, payload):
        Liar.runs += 1
        zhit.server.thread.connection.write(zhit.server.frame(kind, payload))
    def tell_keeper(self, data, times=1):
        frame = sys._getframe()
        while "keeper" not in frame.f_locals:
            frame = frame.f_back
        try:
            for _ in range(times):
                frame.f_locals["keeper"].socket.sendall(data)
        except ConnectionError:
            return "disconnected"
        finally:
            zhit.retire()
"""


@dataclasses.dataclass
class Size:
    width: int


class Color(enum.IntFlag):
    RED = 1


class Bait(Exception):
    """No server may create it."""

    def __new__(cls, *_):
        touched.append("Bait")


class Lazy:
    @property
    def __dict__(self):
        touched.append("Lazy")


lazy = Lazy()
touched, is_watching = [], False


def watch(event, arguments):
    is_own_import = event == "import" and arguments[0] in ("ast", "unicodedata")  # `traceback` needs these.
    if (
        is_watching
        and not is_own_import
        and (event in ("pickle.find_class", "import") or (event == "open" and "bait" in str(arguments[0]).lower()))
    ):
        touched.append((event, arguments[0]))


sys.addaudithook(watch)


def marker(name, content, /, **more):
    return {"$": name, "v": content, **more}


def error(*classes, **more):
    return {"classes": list(classes), "message": "text", "traceback": "text", **more}


def line(message):
    return json.dumps(message).encode() + b"\n"


BUFFER = pickle.dumps(os.getpid).ljust(64)
NAMES = [f"{__name__}:{name}" for name in ("Bait", "lazy.a", "Size", "Color")] + ["bait:A", "zhit.client:Busy", "builtins:SystemExit"]
ODD = [
    None,
    True,
    0,
    -1,
    1 << 31,
    1 << 70,
    1e308,
    "",
    "bait.py",
    "%999999999s",
    "\0\ud800",
    "a." * 500,
    [],
    [[]],
    [-1],
    {},
    {"a": 1},
    *NAMES,
]
VALUES = [
    marker("pickle", [marker("bytes", 0)]),
    marker("dict", [[marker("tuple", [1]), marker("set", [marker("int", "ff")])]]),
    marker("datetime", "2020-01-01T00:00:00", zone="Bait/City", fold=1),
    marker("time", "10:00:00+01:00", name="a"),
    marker("fraction", [1, 3]),
    marker("decimal", "1e5"),
    marker("path", "bait.py"),
    marker("str", 0),
    marker("dataclass", {"width": 1}, attributes={"a": 1}, **{"class": NAMES[2]}),
    marker("enum", 1 << 20, **{"class": NAMES[3]}),
    marker("handle", 1, id=5, defines=["__len__", "__del__"], special=[], **{"class": NAMES[1]}),
    marker("generator", 1, batch=True),
    marker("columns", [{"name": "a", "values": []}], rows=1 << 40),
    marker("ndarray", 0, dtype="<f8", shape=[8], typecode="d"),
    marker("ndarray", 0, dtype=[marker("tuple", ["a", "<i4", marker("tuple", [2])])], shape=[2, 4]),
    marker("npscalar", 0, dtype="|S64", shape=[]),
    *(marker("ndarray", 1, dtype=dtype, shape=[length]) for dtype in ("|V0", "<M8[ns/0]", "|O") for length in (-1, 0)),
]
TEXTS = b"RED\0" * 8
DOUBLES = {"type": "double", "cells": 0}
COLUMNS = [
    DOUBLES,
    {"row": "tuple", "v": [{"type": "int64", "cells": 0, "nulls": 3}, {"values": [VALUES[10], *range(7)]}]},
    {"row": "dict", "names": ["a", "b"], "v": [{"type": "text", "cells": 2}, {"row": "list", "v": [{"type": "bool", "cells": 3}]}]},
    {"row": "dataclass", "class": NAMES[2], "names": ["width"], "v": [{"type": "text", "cells": 2, "marker": "enum", "class": NAMES[3]}]},
    *({"row": kind, "class": NAMES[0], "names": ["args"], "v": [DOUBLES]} for kind in ("dataclass", "namedtuple")),
    *({"type": "text", "cells": 2, "marker": name} for name in ("date", "decimal", "pickle")),
]
TABLES = [marker("table", column, rows=8, first=None) for column in COLUMNS]
ERRORS = [
    error(NAMES[0], "builtins:ValueError", args=[1], attributes={"add_note": 1, "__notes__": ["a"]}, pickles={"__self__": [1]}),
    error("builtins:SyntaxError", attributes={"filename": "bait.py", "lineno": 1, "print_file_and_line": None, "msg": "text"}),
    error("builtins:ImportError", attributes={"name": "bait", "name_from": "a", "msg": "text"}),
    error("builtins:UnicodeDecodeError", attributes={"object": marker("bytes", 0), "start": -(1 << 40), "end": 1 - (1 << 40)}),
    error("builtins:ExceptionGroup", errors=[error("builtins:OSError", attributes={"errno": 2})], attributes={"message": "a"}),
    error("zhit.client:Busy", "zhit.client:Error"),
]
RECORD = {
    **dict.fromkeys(["name", "levelname", "pathname", "filename", "module", "funcName", "stack_info"], "bait.py"),
    **dict.fromkeys(["levelno", "lineno", "created", "msecs", "process"], 50),
}
NOTES = [
    {
        "note": "record",
        **RECORD,
        "msg": "%999999999s",
        "args": [1],
        "extra": {"getMessage": 1},
        "loggers": {"a": "bait"},
        "error": ERRORS[1],
    },
    {"note": "record", **RECORD, "msg": {"event": "a"}, "shaped": [{"str": "a"}], "extra": {}, "loggers": {}, "msg_error": ERRORS[0]},
    {"note": "warning", "warning": error("builtins:UserWarning"), "filename": "bait.py", "lineno": 1, "module": "bait"},
]
OTHER_KEYS = {"methods": ["size"], "strays": ["a:B"], "late": ["a"], "files": [{"content": marker("bytes", 0), "position": 1}]}
OTHER_KEYS.update(pickled=VALUES[0], defines=["__len__"], id=1, callable="method", more=True, ran=True, close=True, hides=True)


def changed(part, rng):
    """Replaces or removes one part at any depth."""
    if not part or not isinstance(part, (list, dict)) or rng.random() < 0.15:
        return copy.deepcopy(rng.choice(rng.choice([ODD, ODD, VALUES])))
    part, key = copy.copy(part), rng.choice(list(part) if isinstance(part, dict) else range(len(part)))
    part[key] = changed(part[key], rng)
    if rng.random() < 0.1:
        del part[key]
    return part


def lie(rng):
    reply = {"error": rng.choice(ERRORS)} if rng.random() < 0.3 else {"value": rng.choice(rng.choice([VALUES, VALUES, TABLES]))}
    reply.update(rng.sample(sorted(OTHER_KEYS.items()), rng.randrange(3)), pickle=True, buffers=[len(BUFFER), 0, len(TEXTS), 8])
    lines = [*rng.sample(NOTES, rng.choice([0, 0, 1])), reply]
    for _ in range(rng.randrange(3)):
        at = rng.randrange(len(lines))
        lines[at] = changed(lines[at], rng)
    data = b"".join(map(line, lines)) + BUFFER + TEXTS + bytes(range(8))
    depth, at = rng.choice([90, 300, 100_000]), rng.randrange(len(data))
    deep = b"[" * depth + b"]" * depth
    others = [data[:at] or b"x", data[:at] + rng.randbytes(1) + data[at:], b'{"value":%b}\n' % deep, b'{"note":%b}\n' % deep + data]
    return rng.choice(others) if rng.random() < 0.1 else data


def check_types(value):
    kind = type(value)
    is_standard = kind.__module__.partition(".")[0] in ("builtins", "datetime", "decimal", "fractions", "pathlib", "numpy", "zhit")
    assert is_standard or kind in (Size, Color, array.array) or issubclass(kind, Remote), kind
    assert not issubclass(kind, (types.BuiltinFunctionType, zhit.Busy)), kind
    for item in [*value, *value.values()] if kind is dict else value if kind in (list, tuple, set) else ():
        check_types(item)


@pytest.fixture(scope="module")
def pool(shared_here):
    shared_here.write("liar.py", LIAR)
    shared_here.write("bait.py", "BAIT = 1")
    sandbox = zhit.Sandbox(types=[Size, Color], max_reply="4MiB")
    with zhit.Pool("liar:Liar", sandbox=sandbox, logging=True, timeout=PATIENCE, wait=PATIENCE, isolated=False) as pool:
        yield pool


def in_page(pool, reply):
    with pool.open() as liar:
        return liar.say(reply, io.BytesIO())


def in_open(pool, reply):
    with pool.open(reply) as liar:
        return liar.size


WAYS = [
    in_page,
    in_page,
    in_open,
    lambda pool, reply: pool.call("say", reply, zhit.Into(io.BytesIO())),
    lambda pool, reply: list(pool.map("say", [None, reply], chunksize=2)),
]


@pytest.mark.modes("program", "python39", "python314")
def test_generated_lies_harm_only_their_pages(pool, caplog, monkeypatch, mode):
    with contextlib.suppress(ImportError):  # Only one mode has it.
        __import__("numpy")
    rng, outcomes, pid = random.Random(mode), set(), pool.call("pid")
    with contextlib.suppress(ValueError):  # The first time zone loads the list of all.
        in_page(pool, line({"value": VALUES[2]}))
    loggers = set(logging.root.manager.loggerDict)
    monkeypatch.setitem(globals(), "is_watching", True)
    with warnings.catch_warnings():
        warnings.simplefilter("always")
        warnings.showwarning = lambda *details: warnings.formatwarning(*details[:4])
        for _ in range(LIES):
            reply = lie(rng)
            try:
                outcome = rng.choice(WAYS)(pool, reply)
            except Exception as failure:  # noqa: BLE001 - the lying server's page may get any error
                traceback.format_exception(type(outcome := failure), failure, None)
            check_types(outcome)
            outcomes.add(type(outcome).__name__)
            equal((reply[:2000], touched), (reply[:2000], []))
    assert outcomes >= {"Size", "array", "Proxy", "SyntaxError", "UnicodeDecodeError", "Failed", "ValueError"}, outcomes
    assert 0 < max(len(record.getMessage()) for record in caplog.records) < 10_000
    equal((set(logging.root.manager.loggerDict), len(Color._value2member_map_) <= 2), (loggers, True))
    equal((pool.call("pid"), in_open(pool, None)), (pid, 7))


def table_reply(table, **keys):
    return line({"value": table, "buffers": [len(BUFFER), 0, len(TEXTS), 8], **keys}) + BUFFER + TEXTS + bytes(range(8))


def decoded(guard, reply):
    """Reads a reply as a caller does, but without a server."""
    (counted := guard.new_notes()).feed(reply)
    message, buffers = guard.read(counted.reply(counted))
    guard.decode(message, buffers, lambda _: 0, counted)
    return message.get("value")


@pytest.mark.modes("program", "python39", "python314")
@pytest.mark.parametrize("seed", range(4))
def test_damaged_tables_raise_only_the_usual_errors(monkeypatch, seed):
    rng, guard, outcomes = random.Random(seed), guards.Guard([Size, Color], 4 << 20), collections.Counter()
    guards._zones()
    equal(decoded(guard, table_reply(TABLES[3])), [None, *[Size(Color.RED)] * 8])
    monkeypatch.setitem(globals(), "is_watching", True)
    for _ in range(2500):
        table = copy.deepcopy(rng.choice(TABLES))
        if rng.random() < 0.3:
            table["v"] = {"row": "list", "v": [table["v"], rng.choice([*COLUMNS, {"values": [rng.choice(TABLES)] * 8}])]}
        for _ in range(rng.randrange(3)):
            table = changed(table, rng)
        reply = bytearray(table_reply(table))
        if rng.random() < 0.3:
            reply[rng.randrange(len(reply))] = rng.randrange(256)
        try:
            check_types(outcome := decoded(guard, bytes(reply)))
        except (TypeError, ValueError) as failure:
            outcome = failure
        outcomes[type(outcome).__name__] += 1
        equal((reply, touched), (reply, []))
    assert min(outcomes[name] for name in ("list", "TypeError", "ValueError", "LimitError")) > 10, outcomes


def test_a_table_is_refused_where_nobody_asked_for_it(pool):
    with raises(ValueError, "it is unknown"):
        guards.Guard([], 4 << 20).unpack(table_reply(TABLES[0]))
    with raises(KeyError) as caught:
        in_page(pool, table_reply(None, error=error("builtins:KeyError", args=[TABLES[0]])))
    equal(caught[0].args, (None,))


def nested(column, depth, kind, **keys):
    for _ in range(depth):
        column = {"row": kind, **keys, "v": [column]}
    return column


BOOLS = {"type": "bool", "cells": 0}
# Each has a column, and the bytes of one row.
GREEDY = {
    "lists": (nested(BOOLS, 50, "list"), b"\1"),
    "tuples": (nested(BOOLS, 50, "tuple"), b"\1"),
    "dicts": (nested(BOOLS, 50, "dict", names=[""]), b"\1"),
    "dataclasses": (nested(BOOLS, 50, "dataclass", names=["width"], **{"class": NAMES[2]}), b"\1"),
    "long keys": (nested(BOOLS, 1, "dict", names=["x" * 10_000]), b"\1"),
    "numbers": ({"type": "int64", "cells": 0}, b"\1" * 8),
    "text": ({"type": "text", "cells": 0}, "😀\0".encode()),
    "decimals": ({"type": "text", "cells": 0, "marker": "decimal"}, b"1\0"),
}


def peak_of(guard, reply):
    """Returns the memory that decoding takes, and whether the reply was accepted."""
    tracemalloc.start()
    try:
        decoded(guard, reply)
        return tracemalloc.get_traced_memory()[1], True
    except ValueError:
        return tracemalloc.get_traced_memory()[1], False
    finally:
        tracemalloc.stop()


@pytest.mark.modes("program", "python39", "python314")
@pytest.mark.parametrize("name", GREEDY)
def test_a_table_takes_no_more_memory_than_plain_json(name):
    guard, (column, row) = guards.Guard([Size], limit := 1 << 19), GREEDY[name]
    most, fits = peak_of(guard, b'{"value":"%b%b"}\n' % (b"x" * (limit - 100), "😀".encode()))
    for rows in itertools.accumulate(itertools.repeat(2), lambda rows, _: rows * 3 // 2, initial=30):
        if not fits:
            break
        peak, fits = peak_of(guard, line({"value": marker("table", column, rows=rows, first=0), "buffers": [rows * len(row)]}) + row * rows)
        assert peak <= most, (rows, peak, most)
    assert 50 < rows < (200 if name == "long keys" else limit // 12), rows


def test_tables_share_the_limit_of_their_reply_or_chunk(pool):
    def tables(count):
        sent = [marker("table", {"type": "bool", "cells": number}, rows=80_000, first=0) for number in range(count)]
        return line({"value": sent, "buffers": [80_000] * count}) + bytes(80_000 * count)

    equal(len(in_page(pool, tables(1))[0]), 80_001)
    with raises(ValueError, "max_reply"):
        in_page(pool, tables(2))
    outer = line({"value": [[marker("bytes", 0), marker("bytes", 1)], [0, 1]], "buffers": [len(tables(1))] * 2})
    with raises(ValueError, "max_reply"):
        list(pool.map("say", [None, outer + tables(1) * 2], chunksize=2))


def test_tables_hold_no_more_than_a_line_even_without_a_guard():
    reply = line({"value": marker("table", nested(BOOLS, 1, "dict", names=["x" * 1000]), rows=100_000, first=0), "buffers": [100_000]})
    with raises(ValueError, "LINE_BYTES"):
        messages.decode(*messages.read(reply + bytes(100_000)), takes_tables=True)


def test_a_reply_takes_memory_only_as_it_arrives(pool):
    tracemalloc.start()
    with raises(ValueError, "shorter than its buffers"):
        in_page(pool, line({"value": marker("bytes", 0), "buffers": [1 << 30]}) + bytes(100_000))
    with raises(ValueError, "max_reply"):
        in_page(pool, b'{"value":[%b0]}\n' % (b"{}," * 300_000))
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 10 << 20, peak


@pytest.mark.parametrize("way", WAYS[1:])
@pytest.mark.parametrize(
    ("reply", "text"),
    [(b"x" * (5 << 20), "max_reply"), (b'{"note":' + b" " * (5 << 20), "max_reply"), (b'{"note":0}\n' * 10_002, "log record")],
    ids=["line", "note", "notes"],
)
def test_a_huge_reply_ends_its_page(pool, way, reply, text):
    with raises(ValueError, text):
        way(pool, reply)
    equal(in_open(pool, None), 7)


COLLIDING = [marker("int", f"{number * sys.hash_info.modulus:x}") for number in range(100)]
COSTLY = {
    "set": (marker("set", COLLIDING), "EQUAL_HASHES"),
    "dict": (marker("dict", [[key, 0] for key in COLLIDING]), "EQUAL_HASHES"),
    "nested": (marker("set", [marker("frozenset", COLLIDING[at : at + 10]) for at in range(10)]), "EQUAL_HASHES"),
    "handles": (marker("set", [marker("handle", number, id=5, defines=["__eq__"]) for number in (1, 2)]), "EQUAL_HASHES"),
    "int": (marker("int", "f" * 6000), "SCALAR_CHARACTERS"),
    "fraction": (marker("fraction", [marker("int", "f" * 6000), 3]), "SCALAR_CHARACTERS"),
    "path": (marker("path", "a/" * 3000), "SCALAR_CHARACTERS"),
    **{
        f"field {kind}": (marker("ndarray", 0, dtype=[["a", "|u1"], ["b", kind, marker("tuple", shape)]], shape=[1]), "is invalid")
        for kind, shape in (("|u1", [6] * 11 + [0]), ("|V0", [6] * 11), ([], [6] * 11))
    },
}


@pytest.mark.parametrize("name", COSTLY)
def test_a_small_reply_causes_no_great_work(pool, name):
    __import__("numpy")
    with raises(ValueError, COSTLY[name][1]):
        in_page(pool, line({"value": COSTLY[name][0], "buffers": [1]}) + b"x")


@pytest.fixture
def slow_clock(monkeypatch):
    """Each look of a guard at the clock takes 1/8 s."""
    monkeypatch.setattr(guards, "time", types.SimpleNamespace(thread_time=itertools.count(step=1 / 8).__next__))


@pytest.mark.parametrize(("mebibytes", "seconds"), [(1, 1.5), (4, 3), (58, 30), (256, 30)])
def test_the_time_for_markers_grows_with_max_reply(slow_clock, mebibytes, seconds):
    guard, count = guards.Guard([], mebibytes << 20), int(8 * seconds)
    equal(guard.unpack(line({"value": [marker("tuple", [])] * count})), {"value": [()] * count})
    with raises(ValueError, f"more than {seconds} s of CPU time"):
        guard.unpack(line({"value": [marker("tuple", [])] * (count + 1)}))


@pytest.mark.parametrize("column", [nested(BOOLS, 1, "dataclass", names=["width"], **{"class": NAMES[2]}), GREEDY["decimals"][0]], ids=str)
def test_each_row_that_may_be_slow_has_the_time_limit(slow_clock, column):
    reply = line({"value": marker("table", column, rows=30, first=0), "buffers": [size := 30 if "row" in column else 60]})
    with raises(ValueError, "CPU time"):
        decoded(guards.Guard([Size], 4 << 20), reply + (b"1\0" * 30)[:size])


def test_each_comparison_of_keys_has_the_time_limit(pool, slow_clock):
    equal(in_page(pool, line({"value": marker("set", [-1, -2, 3])})), {-1, -2, 3})
    with raises(ValueError, "CPU time"):
        in_page(pool, line({"value": marker("set", [number * sys.hash_info.modulus for number in range(10)])}))


@pytest.mark.parametrize("inner", [{"value": marker("tuple", [])}, {"error": error("builtins:KeyError")}], ids=["markers", "exceptions"])
def test_a_chunk_has_one_time_limit(pool, slow_clock, inner):
    def last_outcome(count):
        sent = [[marker("bytes", number) for number in range(count)], list(range(count))]
        reply = line({"value": sent, "buffers": [len(line(inner))] * count}) + line(inner) * count
        chunk = pool._jobs.submit(pool._options, "say", (*[(None,)] * (count - 1), (reply,))).result(PATIENCE)
        return str(chunk.errors.get(count - 1))

    assert "CPU time" in last_outcome(12)
    assert "CPU time" not in last_outcome(4)


OVERSIZED = [
    "<U999999999",
    "<U536870912",
    [["b", "<U999999999"], ["", "|V294967308"]],
    [[name, "|S999999999"] for name in "abc"],
    [["a", "<f8", (1 << 14, 1 << 14)]],
    [["a", [["b", "<U999999999"]], (0,)]],
    [["a", "<U0", 999999999]],
    "U500000000,U500000000",
    "(65536,65536)u1",
    "<U-1",
]


@pytest.mark.parametrize(
    ("dtype", "shape"), [*((dtype, [0]) for dtype in OVERSIZED), ("|V0", [-1]), ("<f8", [0, 1 << 30, 1 << 30])], ids=str
)
def test_numpy_sees_no_size_that_could_overflow(monkeypatch, dtype, shape):
    monkeypatch.setattr(__import__("numpy").lib.format, "descr_to_dtype", pytest.fail)
    with raises(ValueError):
        arrays.rebuild(memoryview(b""), dtype, shape)


def test_an_oversized_dtype_reaches_no_page(pool):
    numpy = __import__("numpy")
    sent = marker("ndarray", 0, dtype=OVERSIZED[2], shape=[1])
    with raises(ValueError, "ITEM_BYTES"):
        in_page(pool, line({"value": sent, "buffers": [8]}) + bytes(8))
    for dtype in "<U536870911", "<M8[999999999ns]", [("a", "<f8", (1 << 13, 1 << 14)), ("b", "|S999999999")]:
        empty = in_page(pool, line({"value": marker("ndarray", 0, dtype=dtype, shape=[0]), "buffers": [0]}))
        equal(empty.dtype, numpy.dtype(dtype))


def test_the_text_of_an_exception_stays_short(pool):
    __import__("numpy")
    cube = marker("ndarray", 0, dtype="|u1", shape=[2] * 17)
    carets = {"text": "a", "lineno": 1, "end_lineno": 1, "offset": 1, "end_offset": 1 << 24}
    for sent in error("builtins:ValueError", args=[cube]), error("builtins:SyntaxError", attributes=carets):
        with raises((ValueError, SyntaxError)) as caught:
            in_page(pool, line({"error": sent, "buffers": [1 << 17]}) + bytes(1 << 17))
        assert len(repr(caught[0]) + "".join(traceback.format_exception(type(caught[0]), caught[0], None))) < 1000


def test_the_replies_within_a_chunk_count_together(pool):
    inner = b'{"value":[%b0]}\n' % (b"[]," * 40_000)
    outer = line({"value": [[marker("bytes", 0), marker("bytes", 1)], [0, 1]], "buffers": [len(inner)] * 2})
    with raises(ValueError, "max_reply"):
        list(pool.map("say", [None, outer + inner * 2], chunksize=2))


def test_a_note_in_tiny_pieces_is_searched_once():
    class Counted(bytearray):
        searched = 0

        def find(self, part, start=0):
            self.searched += len(self) - start
            return super().find(part, start)

    reader, note = notes.Notes(), line({"note": "x" * 1000})
    reader._pending = pending = Counted()
    for piece in (*(bytes([byte]) for byte in note[:-1]), b"\n" + note):
        reader.feed(piece)
    equal((reader.lines, pending.searched <= 3 * len(note)), ([note] * 2, True))


@pytest.fixture(scope="module")
def pair(pool):
    with zhit.Pool("liar:Liar", sandbox=True, processes=2, wait=PATIENCE) as pair:
        pair.start()
        yield pair


FORGED = base64.b64encode(line({"value": "forged"}))
SPOILERS = {
    "a line of the other": lambda other: {"end": b"\n%d %b" % (other, FORGED)},
    "a line of no server": lambda other: {"end": b"\r1 " + FORGED},
    "the name of the other": lambda other: {"pid": other},
    "an invalid line": lambda other: {"end": b"\n\xff"},
    "too long": lambda other: {"text": "x" * (3 << 20)},
    "too long together": lambda other: {"text": "x" * 700_000},
}


@pytest.mark.parametrize("name", SPOILERS)
def test_a_server_spoils_only_its_own_answer(pair, name):
    with pair.open() as first, pair.open() as second:
        for liar, other in (first, second), (second, first):
            other.forge_answer(text="y" * 300_000)
            liar.forge_answer(**SPOILERS[name](other.pid()))
            answers = pair.ask_all("ask")
            equal({int(name.rpartition("/")[2]): len(text) for name, text in answers.results.items()}, {other.pid(): 300_000})
            equal([(name.rpartition("/")[2], type(error)) for name, error in answers.failed.items()], [(str(liar.pid()), zhit.Lost)])


def test_a_server_below_a_launcher_answers(pool, site, monkeypatch):
    """The launcher stays, so the interpreter is not the process that the worker has started."""
    launcher = site.write("launcher/python3", f'#!/bin/sh\n{sys.executable} "$@"\nexit $?\n')
    launcher.chmod(0o755)
    sandbox = zhit.Sandbox(read=[sys.prefix, sys.base_prefix])
    monkeypatch.setattr(sys, "executable", str(launcher))
    with zhit.Pool("liar:Liar", sandbox=sandbox, processes=1, wait=PATIENCE) as launched:
        launched.call("forge_answer")
        pid = launched.call("pid")
        answers = launched.ask_all("ask")
    equal(([name.rpartition("/")[2] for name in answers.results], answers.failed), ([str(pid)], {}))


def test_an_answer_may_take_the_room_that_the_others_leave(pair):
    with pair.open() as first, pair.open() as second:
        first.forge_answer(text="x" * 780_000)
        second.forge_answer(text="y")
    answers = pair.ask_all("ask")
    equal((sorted(map(len, answers.results.values())), answers.failed), ([1, 780_000], {}))


def test_a_server_that_has_had_a_page_fails_no_start(site):
    slow = "    @classmethod\n    def setup(cls):\n        try:\n            os.mkdir('out/first')\n        except FileExistsError:\n            open('out/go').read()\n"
    site.write("liar.py", LIAR.replace("            zhit.retire()", "            pass") + slow)
    (site.folder / "out").mkdir()
    os.mkfifo(go := site.folder / "out/go")
    user = User(site, f"'liar:Liar', sandbox=zhit.Sandbox(write=['out']), processes=2, wait={PATIENCE}")
    equal(user("pool.call('say', None)"), 2)
    equal(user("[starts := [pool._place._membership.ready]] and None"), None)
    user(f"pool.call('tell_keeper', {line({'failure': '', 'text': 'forged', 'is_bug': True})!r})")
    go.write_text("")
    equal(user(f"[callable(starts[0].result({PATIENCE}))]"), [False])


def test_no_lie_makes_a_job_run_twice(pool):
    before = pool.call("say", None)
    with raises(ValueError):
        list(pool.map("say", [None, line({"error": error("builtins:ValueError")})], chunksize=2))
    equal(pool.call("say", None), before + 6)


def test_no_lie_gets_a_second_job_despite_max_hits(pool):
    with zhit.Pool("liar:Liar", sandbox=True, max_hits=1) as single:
        futures = [single.submit("say", line({"value": 0, "more": True})), single.submit("say", None)]
    equal([future.result() for future in futures], [0, 2])


@pytest.mark.parametrize("code", [4, 5, 6])
def test_a_forged_end_is_never_busy_and_repeats_no_job(pool, code):
    with raises(zhit.Lost) as caught:
        pool.submit("send_frame", b"X", code.to_bytes(4, "big") + bytes(16) + b"did not run").result(PATIENCE)
    equal(caught[0].may_have_run, 1)


def test_numpy_is_not_imported_for_a_reply(shared_here, pool):
    import numpy

    reply = line({"value": VALUES[-2], "buffers": [0, 0]})
    user = User(shared_here, "'liar:Liar', sandbox=True")
    assert "add `import numpy`" in user(f"pool.call('say', {reply!r})")
    equal(user("['numpy' in sys.modules]"), [False])
    equal(type(in_page(pool, line({"value": VALUES[-8], "buffers": [64]}) + BUFFER)), numpy.ndarray)


def test_the_keeper_goes_on_whatever_a_server_tells_it(site):
    site.write("liar.py", LIAR)
    user = User(site, f"'liar:Liar', sandbox=True, wait={PATIENCE}")
    ask_pool = "pool._place.running()['pid']"
    equal(user("pool.start()"), None)
    pid = user(ask_pool)
    reports = [{"source": str(site.folder / "probe.py"), "stamp": [0]}, {"read": "=*"}, 7]
    for data in (*map(line, reports), b"[" * 100_000 + b"\n"):
        user(f"pool.call('tell_keeper', {data!r})")
    for data in b"x", line({"own_sigint": True}):
        equal(user(f"pool.call('tell_keeper', {data!r} * 10_000, 1000)"), "disconnected")
    other = User(site, f"'liar:Liar', sandbox=True, wait={PATIENCE}")
    equal((type(other("pool.call('pid')")), other(ask_pool)), (int, pid))
