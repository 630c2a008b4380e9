"""Local logging judges: generated loggers, filters and records give the same lines through a pool. The Python notes list the rest."""

import copy
import importlib
import json
import logging
import logging.handlers
import pickle
import queue
import random
import sys
import threading
from typing import Any

import pytest
import zhit
from support import PATIENCE, equal, raises
from zhit._caller import log_arguments, observers

SEEDS = 300

SOURCE = """
import collections, contextvars, copy, dataclasses, decimal, enum, fractions, logging, random, types, uuid
from collections.abc import Mapping

SECRET, request = "hunter2", contextvars.ContextVar("request")
Pair, Color = collections.namedtuple("Pair", "left right"), enum.IntEnum("Color", "RED")
Box = dataclasses.make_dataclass("Box", ["size"])

class Html(str):
    def __repr__(self):
        return f"Html({super().__repr__()})"

def masking(base, method="__repr__", text="<masked>"):
    return type("Masking", (base,), {method: lambda _: text})

NUMBERS = [0, -7, 2.5, True, 1 << 70, decimal.Decimal("12345678901234567890.5"), fractions.Fraction(7, 2), Color.RED]
LEAVES = [*NUMBERS, None, "", "it's 100%s", "é\\n", b"\\xff", uuid.UUID(int=1), Box(1), {3}, KeyError("k"), float("nan"), 1 << 2000]

def value(dice, depth):
    if not depth or dice.random() < 0.3:
        return dice.choice(LEAVES if dice.random() < 0.7 else [f"a {SECRET}", Html(SECRET), SECRET.encode()])
    items = [value(dice, depth - 1) for _ in range(dice.randrange(4))]
    pairs = {**dict(zip(["user", 7, (1, uuid.UUID(int=2))], items)), "password": SECRET}
    return dice.choice([items, tuple(items), Pair(items, 1), pairs, pairs, collections.OrderedDict(pairs), collections.UserDict(pairs)])

def message(dice):
    forms = [dice.choice(["s", "r", "a", "-12s", ".9s", "d", "08.2f"]) for _ in range(dice.randint(1, 3))]
    args = [dice.choice(NUMBERS) if form[-1] in "df" else value(dice, 3) for form in forms]
    if dice.random() < 0.7:
        return " ".join(f"%{form}" for form in forms), *args
    named = {"password": SECRET, **{f"k{number}": arg for number, arg in enumerate(args)}}
    return "%(password)s " + " ".join(f"%(k{number}){form}" for number, form in enumerate(forms)), named

def masked(item):
    if isinstance(item, Mapping):
        return {key: "***" if key == "password" else masked(part) for key, part in item.items()}
    if isinstance(item, (list, tuple)):
        return (list if isinstance(item, list) else tuple)(map(masked, item))
    if isinstance(item, bytes):
        return item.replace(SECRET.encode(), b"***")
    return item.replace(SECRET, "***") if isinstance(item, str) else item

def rebuild(record):
    record.args = masked(record.args)
    return True

def in_place(record):
    def walk(item):
        if type(item) is dict and "password" in item:
            item["password"] = "---"
        for part in item.values() if type(item) is dict else item if type(item) in (list, tuple) else ():
            walk(part)
    walk(record.args)
    return True

def deep_copy(record):
    record.args = copy.deepcopy(record.args)
    return True

def drop(record):
    return not (isinstance(record.args, Mapping) and "user" in record.args)

def add_request(record):
    record.request = request.get()
    return True

class Flatten(logging.Filter):
    def filter(self, record):
        record.msg, record.args = "> " + record.getMessage().replace(SECRET, "###"), ()
        return True

class Lines(logging.Handler):
    def __init__(self, logger):
        super().__init__()
        self.lines = []
        logger.addHandler(self)
    def emit(self, record):
        self.lines.append(f"{record.levelname} {self.format(record)}")

class Audit(Lines):
    pass

FILTERS = {each.__name__: each for each in (rebuild, in_place, deep_copy, drop, add_request)} | {"flatten": Flatten()}

def prepare(top, names):
    logging.getLogger(top).propagate = False
    logging.getLogger(top).setLevel("INFO")
    logger = logging.getLogger(f"{top}.part")
    logger.filters[:] = [FILTERS[name] for name in names]
    return logger

class Lib:
    def log(self, top, names, seed):
        logger, audit, dice = prepare(top, names), Audit(logging.getLogger(top)), random.Random(seed)
        for _ in range(4):
            logger.log(dice.choice([10, 20, 30]), *message(dice))
        logging.getLogger(top).removeHandler(audit)
        return audit.lines
    def run(self, code):
        exec(code, globals(), names := {})
        return names.get("result")
"""


@pytest.fixture(scope="module")
def lib(shared_here):
    shared_here.write("filters.py", SOURCE)
    return importlib.import_module("filters")


@pytest.fixture(scope="module")
def page(lib):
    with zhit.Pool(lib.Lib, logging=True, timeout=PATIENCE) as pool, pool.open() as page:
        yield page


@pytest.fixture
def logged(lib, page, request):
    """Runs code in the server, where `log` has the same filters as here. Returns the page's lines, and the variable `result`."""

    def run(code, *names):
        lines = lib.Lines(lib.prepare(request.node.name, names)).lines
        return lines, page.run(f"log = prepare({request.node.name!r}, {names})\n{code}")

    return run


@pytest.mark.modes("program", "children", "python39", "python314")
def test_a_pool_logs_the_same_lines(lib, page):
    lib.request.set("r1")
    for seed in range(SEEDS):
        dice = random.Random(seed)
        places = {name: dice.choice(["server", "both", "both", "page"]) for name in dice.sample(list(lib.FILTERS), dice.randrange(4))}
        if places.get("add_request") == "server":  # It needs the page's context.
            places["add_request"] = "both"
        names = sorted(places, key=lambda name: places[name] != "server")  # The filters that only the server has run first.
        expected = lib.Lib().log(f"local{seed}", names, seed)
        lib.prepare(top := f"pool{seed}", [name for name in names if places[name] != "server"])
        handler = lib.Lines(logging.getLogger(top))
        audit = page.log(top, [name for name in names if places[name] != "page"], seed)
        equal((seed, places, handler.lines), (seed, places, expected))
        if "page" not in places.values() and places.get("drop") != "both":
            equal((seed, places, audit), (seed, places, expected))
        logging.getLogger(top).handlers.clear()
        logging.getLogger(f"{top}.part").filters.clear()


@pytest.mark.parametrize(
    "call",
    [
        "'%s', {'password': SECRET, 'file': 'x' * 100_000}",
        "'%s', collections.OrderedDict(password=SECRET, rows=list(range(100_000)))",
        "'%s %s', SECRET, 'x' * 100_000",
        "'%(password)s', {**dict.fromkeys(range(100_000)), 'password': SECRET}",
        "'%s', eval('[' * 90 + '{\"password\": SECRET}' + ']' * 90)",
        "'%s', (form := {'password': SECRET}).setdefault('self', form)",
        "'%s %s', {'password': SECRET}, type('Clock', (), {'__str__': lambda _: str(random.random())})()",
        "'%s %f', {'password': SECRET}, type('Tensor', (), {'__float__': lambda _: 0.5})()",
    ],
    ids=["long", "wide", "scalars", "named", "deep", "cycle", "clock", "tensor"],
)
def test_odd_arguments_hide_their_secret(lib, logged, call):
    [line], _ = logged(f"log.warning({call})", "in_place" if "self" in call else "rebuild")
    assert lib.SECRET not in line and len(line) < 70_000, line[:200]


def test_a_message_that_fits_is_whole(logged):
    lines, texts = logged("cycle = [1]; cycle += [cycle]; result = [[7] * 21_000, cycle]\nfor each in result: log.warning('%s', each)")
    equal(lines, [f"WARNING {each}" for each in texts])


def test_a_subclass_shows_the_change_of_a_filter(lib, page):
    records = []

    def hide(record):
        record.args["password"] = "***"
        records.append(pickle.loads(pickle.dumps(record)))
        return True

    (logger := lib.prepare("subclass", [])).addFilter(hide)
    page.run("logging.getLogger('subclass.part').warning('%s', collections.OrderedDict(password=SECRET, box=Box(1)))")
    equal([record.getMessage() for record in records], ["{'password': '***', 'box': Box(size=1)}"])
    logger.filters.clear()


def test_a_filter_of_the_page_changes_no_value_of_the_class(lib, logged):
    code = "audit = Audit(log); log.warning('%s', form := {'password': SECRET}); result = form, audit.lines"
    lines, (form, audit) = logged(code, "in_place")
    equal((lines, audit, form), (["WARNING {'password': '---'}"], lines, {"password": lib.SECRET}))


def test_the_report_of_a_wrong_format_hides_the_secret(lib, logged):
    code = "import contextlib, io\nwith contextlib.redirect_stderr(io.StringIO()) as text: log.warning('%d', {'password': SECRET})"
    _, report = logged(code + "\nresult = text.getvalue()", "rebuild")
    assert "Arguments: {'password': '***'}" in report and lib.SECRET not in report, report


@pytest.mark.parametrize(
    ("call", "count"), [("'%s', ['x' * 60_000]", 200), ("'%.9r', b'\\xff' * 60_000", 60), ("'%.9s', 'x' * 70_000", 300)]
)
def test_shapes_take_no_room_from_messages(logged, call, count):
    lines, _ = logged(f"for _ in range({count}): log.warning({call})")
    equal((len(lines), len(set(lines))), (count, 1))


def test_shapes_have_a_limit(logged, caplog):
    logged("import zhit._wire.notes as notes; notes.SHAPED_BYTES >>= 16")
    lines, _ = logged("import zhit._wire.notes as notes; notes.SHAPED_BYTES <<= 16\nfor _ in range(3): log.warning('%s', ['x' * 1000])")
    equal((len(lines), "(SHAPED_BYTES)" in caplog.text), (1, True))


def test_filters_edit_the_text_and_the_arguments_in_any_order(lib, page):
    def prefix(record):
        record.msg = f"5% {record.msg}"
        return True

    def template(record):
        record.args = (record.args["user"],)
        record.msg = "only %s"
        return True

    def text(record):
        record.args = record.args
        record.msg = record.msg.replace(lib.SECRET, "###")
        return True

    def on_copy(record):
        copy.copy(record).args = {"password": "other"}
        return True

    lines = lib.Lines(logger := lib.prepare("orders", [])).lines
    for logger.filters[:] in [prefix, on_copy, lib.rebuild], [template], [text]:
        page.run("logging.getLogger('orders.part').warning('%s', {'user': '%s', 'password': SECRET})")
    equal(lines, ["WARNING 5% {'user': '%s', 'password': '***'}", "WARNING only %s", "WARNING {'user': '%s', 'password': '###'}"])
    logger.filters.clear()


def test_a_filter_of_a_handler_hides_a_secret(lib, page):
    handler = lib.Lines(lib.prepare("of_handler", []))
    handler.addFilter(lib.rebuild)
    page.run("logging.getLogger('of_handler.part').warning('%s', {'password': 'other'})")
    equal(handler.lines, ["WARNING {'password': '***'}"])


def test_an_older_page_gets_the_text(logged, monkeypatch):
    def ask_as_before(self, observer, message, *more, ask=observers.Observed.__init__):
        ask(self, observer, message, *more)
        del message["shapes"]

    monkeypatch.setattr(observers.Observed, "__init__", ask_as_before)
    lines, _ = logged("log.warning('%s', [SECRET]); log.warning('%s', SECRET)", "rebuild")
    equal(lines, ["WARNING ['hunter2']", "WARNING ***"])


def test_a_large_subclass_keeps_a_text_that_hides_its_items(logged):
    lines, _ = logged("log.warning('%s', type('Config', (dict,), {'__repr__': lambda _: '<Config>'})(key=SECRET, file='x' * 70_000))")
    equal(lines, ["WARNING <Config>"])


@pytest.mark.parametrize(
    ("user", "password", "items"),
    [
        ("ann", "hunter2", "'ann', '[hidden]', 'db', 5432, 'passports'"),
        ("ann", "pass", "'ann', '[hidden]', 'db', 5432, 'passports'"),
        ("ann", "db-secret", "'ann', '[hidden]', 'db', 5432, 'passports'"),
        ("root", "root", "'[hidden]', '[hidden]', 'db', 5432, 'passports'"),
    ],
)
def test_a_filter_reveals_no_password_of_a_url(logged, user, password, items):
    pytest.importorskip("sqlalchemy")
    code = f"import sqlalchemy; url = sqlalchemy.make_url('mysql://{user}:{password}@db:5432/passports')\n"
    lines, _ = logged(code + "log.warning('%s', url); log.warning('%r', [url])", "rebuild")
    equal(lines, [f"WARNING ('mysql', {items}, {{}})", f"WARNING [('mysql', {items}, {{}})]"])
    lines, _ = logged(code + "log.warning('%s', url)", "in_place")
    equal(lines, [f"WARNING mysql://{user}:***@db:5432/passports"])


def test_a_filter_sees_the_items_of_a_query_dict(logged):
    pytest.importorskip("django")
    code = "import django.conf, django.http; django.conf.settings.configure()\n"
    lines, _ = logged(code + "log.warning('%s', django.http.QueryDict('user=ann&note=a%0Ab&password=x&tag=1&tag=2'))", "rebuild")
    equal(lines, ["WARNING {'user': 'ann', 'note': 'a\\nb', 'password': '***', 'tag': '2'}"])


@pytest.mark.parametrize(
    ("call", "line"),
    [
        ("'%s', collections.OrderedDict(a='1', b=1, c=[1, b'1'], password='1')", "{'a': '1', 'b': 1, 'c': [1, b'1'], 'password': '***'}"),
        ("'%s', collections.Counter(['a', 'ab', 'ab'])", "{'a': 1, 'ab': 2}"),
        ("'%s', masking(dict)(pin=4711, key=b'k1', box=Box(1), no=None)", "{'pin': H, 'key': H, 'box': H, 'no': None}"),
        ("'%s', masking(list, text='<ann>')([Pair('ann', {'key': 'k1'})])", "[('ann', {'key': H})]"),
        ("'%s %*d%% %r', *[both := masking(list, '__str__')(['k1']), 2, 7, both]", "[H]  7% ['k1']"),
        ("'%(user)s %(list)r', masking(dict)(user='ann', list=masking(list, '__str__')(['k1']))", "ann ['k1']"),
        ("'%s', [masking(str)('k1'), masking(bytes)(b'k1')]", "['<masked>', bH]"),
        ("'%.20s', masking(list, text='x' * 70_000)(['k1', 'x' * 70_000])", "[H, 'xxxxxx"),
    ],
    ids=["ordered", "counter", "values", "nested", "conversions", "named", "text", "long"],
)
def test_a_filter_sees_the_values_that_a_text_shows(logged, call, line):
    lines, _ = logged(f"log.warning({call})", "rebuild")
    equal(lines, ["WARNING " + line.replace("H", "'[hidden]'")])


def test_a_filter_sees_the_value_of_an_enum(lib, page):
    lines = lib.Lines(logger := lib.prepare("enums", [])).lines
    logger.addFilter(lambda record: record.args != ("ping",))
    code = "import enum; State = enum.Enum('State', {'PING': 'ping', 'PAID': 'paid'}, type=str)\n"
    page.run(code + "for state in State: logging.getLogger('enums.part').warning('%s', state)")
    logger.filters.clear()
    equal(lines, ["WARNING State.PAID"])


def test_a_filter_sees_the_end_of_a_long_ordered_dict(logged):
    [line], _ = logged("log.warning('%s', collections.OrderedDict.fromkeys(range(6000), 'x'))", "rebuild")
    assert line.endswith("5999: 'x'}") and "[hidden]" not in line, line[-200:]


@pytest.mark.parametrize("read", [str, lambda msg: msg], ids=["str", "plain"])
def test_a_filter_fills_in_the_arguments_itself(lib, page, capsys, read):
    def flatten(record):
        assert b"zhit" not in pickle.dumps(read(record.msg))
        record.msg, record.args = read(record.msg) % lib.masked(record.args), ()
        return True

    lines = lib.Lines(logger := lib.prepare("fills", [])).lines
    logger.addFilter(flatten)
    page.run("logging.getLogger('fills.part').warning('%s at 5%% of %s', Box(1), {'password': SECRET})")
    equal((lines, capsys.readouterr().err), (["WARNING Box(size=1) at 5% of {'password': '***'}"], ""))
    logger.filters.clear()


def test_a_queue_listener_reads_a_record_while_the_call_ends(lib, page):
    is_reading, has_ended, lines = threading.Event(), threading.Event(), []

    def pause(frame, event, _):
        if event == "call" and frame.f_code.co_filename == log_arguments.__file__ and frame.f_code.co_name == "args":
            is_reading.set()
            has_ended.wait(PATIENCE)

    class Sender(logging.handlers.QueueHandler):
        def enqueue(self, record):
            super().enqueue(record)
            assert is_reading.wait(PATIENCE)

    class Writer(logging.Handler):
        def emit(self, record):
            sys.setprofile(pause)
            lines.append((record.args, record.getMessage()))

    logger = lib.prepare("queued", ["drop"])
    logger.addHandler(sender := Sender(queue.SimpleQueue()))
    listener = logging.handlers.QueueListener(sender.queue, Writer())
    listener.start()
    try:
        page.run("logging.getLogger('queued.part').warning('got %s', Box(1))")
    finally:
        has_ended.set()
        listener.stop()
    equal(lines, [(None, "got Box(size=1)")])


def test_a_filter_that_needs_an_object_loses_the_message_but_fails_no_call(lib, page, capsys):
    lines = lib.Lines(logger := lib.prepare("objects", [])).lines
    logger.addFilter(lambda record: not record.args or record.args[0].size)
    page.run("logging.getLogger('objects.part').warning('got %s', Box(SECRET))")
    equal((lines, capsys.readouterr().err), ([f"WARNING {log_arguments._FAILED}"], ""))
    logger.filters.clear()


@pytest.fixture
def log(lib):
    """The caller's logger `plain.part`, without filters or handlers."""
    yield (logger := lib.prepare("plain", []))
    logger.filters.clear()
    logger.handlers.clear()


def warn(page, arguments):
    page.run(f"import pathlib; logging.getLogger('plain.part').warning({arguments})")


@pytest.mark.parametrize(
    ("code", "cause"),
    [
        ("record.args[0].size", "raised an exception"),
        ("record.args = ('***', '***')", "do not fit"),
        ("record.msg, record.args = record.msg % ('***', '***'), ()", "do not fit"),
        ("record.msg = record.msg.upper(); record.args = masked(record.args)", "had been edited"),
    ],
)
def test_a_record_that_a_filter_cannot_handle_keeps_all_but_its_message(lib: Any, page: Any, log: Any, code: str, cause: str) -> None:
    def hide(record: logging.LogRecord) -> bool:
        if record.args:
            exec(code, {"record": record, "masked": lib.masked})  # noqa: S102
        return True

    log.addHandler(handler := logging.handlers.BufferingHandler(9))
    log.addFilter(hide)
    warn(page, "'got %s', Box(SECRET)")
    [record] = handler.buffer
    equal((record.name, record.levelname, record.pathname, record.lineno), ("plain.part", "WARNING", "<string>", 1))
    assert cause in record.getMessage() and "in setup" in record.getMessage() and lib.SECRET not in repr(vars(record)).lower()


def test_a_filter_hides_a_secret_in_the_formatted_message(lib, page, log):
    def hide(record):
        record.msg = record.msg.replace(lib.SECRET, "***")
        return True

    lines = lib.Lines(log).lines
    log.addFilter(hide)
    warn(page, "'login %s', {'password': SECRET}")
    equal(lines, ["WARNING login {'password': '***'}"])


def test_a_filter_hides_a_secret_in_an_object_that_became_text(lib, page, log):
    def hide(record):
        record.args = tuple(each.replace(lib.SECRET, "***") if isinstance(each, str) else each for each in record.args)
        record.msg = record.msg.replace(lib.SECRET, "***")
        return True

    lines = lib.Lines(log).lines
    log.addFilter(hide)
    warn(page, "'read %s', pathlib.PurePosixPath(SECRET)")
    equal(lines, ["WARNING read ***"])


def test_a_handler_gets_the_formatted_message_and_no_arguments(page, log):
    seen, handler = [], logging.Handler()
    handler.emit = lambda record: seen.append(json.dumps([record.msg, record.args]))
    log.addHandler(handler)
    warn(page, "'read %s', pathlib.PurePosixPath('a.pdf')")
    equal(seen, ['["read a.pdf", []]'])


@pytest.mark.parametrize("owner", ["logger", "handler"])
@pytest.mark.parametrize(
    "read",
    [
        pytest.param(lambda record: record.args, id="args"),
        pytest.param(lambda record: copy.deepcopy(record).args, id="copy"),
        pytest.param(lambda record: type(record.msg), id="msg"),
        pytest.param(lambda record: pickle.dumps(vars(record)["args"]), id="dict"),
    ],
)
def test_a_handler_behind_a_filter_gets_no_arguments(page, log, owner, read):
    seen, handler = [], logging.Handler()
    handler.emit = lambda record: seen.append(read(record))
    log.addHandler(handler)
    (log if owner == "logger" else handler).addFilter(lambda record: True)
    warn(page, "'hello %(user)s', {'user': 'ann', 'password': SECRET}")
    equal(seen, [read(logging.makeLogRecord({"msg": "hello ann"}))])


def test_a_filter_of_a_later_handler_repeats_no_line(page, log):
    lines = []
    for name in "abc":
        log.addHandler(handler := logging.Handler())
        handler.emit = lambda record, name=name: lines.append(f"{name}: {record.getMessage()}")
    log.handlers[1].addFilter(lambda record: not record.args or record.args[0].suffix)
    warn(page, "'read %s', pathlib.PurePosixPath('a.pdf')")
    equal(lines, ["a: read a.pdf", f"b: {log_arguments._FAILED}", f"c: {log_arguments._FAILED}"])


@pytest.mark.parametrize(("owner", "first"), [(None, log_arguments._FAILED), (1, "read a.pdf")], ids=["logger", "handler"])
def test_a_filter_that_always_needs_arguments_fails_no_call(page: Any, log: Any, owner: Any, first: str) -> None:
    handlers = [logging.handlers.BufferingHandler(9) for _ in range(3)]
    log.handlers += handlers
    (log if owner is None else handlers[owner]).addFilter(lambda record: record.args[0].suffix)
    warn(page, "'read %s', pathlib.PurePosixPath('a.pdf'), extra={'card': 1}")
    [before], [record], [after] = (handler.buffer for handler in handlers)
    equal([each.getMessage() for each in (before, record, after)], [first, log_arguments._FAILED, log_arguments._FAILED])
    equal((record.name, record.levelname, record.lineno, hasattr(record, "card")), ("plain.part", "WARNING", 1, False))


def test_a_handler_that_raises_runs_once(page, log):
    def emit(record):
        lines.append(record.getMessage())
        raise OverflowError("too many warnings")

    lines, handler = [], logging.Handler()
    handler.emit = emit
    log.addHandler(handler)
    log.addFilter(lambda record: True)
    with raises(OverflowError):
        warn(page, "'read %s', 'a.pdf'")
    equal(lines, ["read a.pdf"])
