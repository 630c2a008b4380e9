"""The local object judges the proxy: each operation has the same outcome through each kind of proxy, or an error gives advice."""

import array
import asyncio
import collections
import contextlib
import dataclasses
import gc
import inspect
import io
import math
import operator
import os
import sys
import threading
from fractions import Fraction
from types import GeneratorType
from typing import Any

import pytest
import zhit
from pools import IN_PROCESS
from support import equal, raises
from zhit._caller.remotes import Remote

# Most cases change the classes, or need calls that never wait.
pytestmark = pytest.mark.modes("in_process", "python39", "python314")
both_formats = pytest.mark.parametrize("kind", ["pickle", "JSON"])

ARITHMETIC = ["add", "sub", "mul", "matmul", "truediv", "floordiv", "mod", "pow", "lshift", "rshift", "and", "xor", "or"]
COMPARISONS = ["eq", "ne", "lt", "le", "gt", "ge"]


class Term:
    """As the variable of a solver, it answers each operator with something that is not a truth."""


class SubTerm(Term):
    """Python asks a subclass first."""

    def __radd__(self, other):
        return "SubTerm.radd"


for each in *COMPARISONS, "neg", "pos", "abs", "invert", *(side + name for name in [*ARITHMETIC, "divmod"] for side in ("", "r")):
    setattr(Term, f"__{each}__", lambda self, *others, name=each: f"{name} {[type(other).__name__ for other in others]}")


class Vector:
    """It has no reflected methods, and checks the class of the other operand."""

    def __init__(self, x):
        self.x = x

    def __add__(self, other):
        return self.x + other.x if isinstance(other, Vector) else NotImplemented

    def __lt__(self, other):
        return self.x < other.x if isinstance(other, Vector) else NotImplemented

    def __eq__(self, other):
        return self.x == other.x if isinstance(other, Vector) else NotImplemented

    def __isub__(self, other):
        self.x -= 1
        return self

    def __imul__(self, other):
        return "another object"


class Number(Fraction):
    def __index__(self):
        return 1


class Rows(list):
    pass


class Table(collections.UserDict):
    """It forbids `reversed`, although it has a length and items."""


class Tags(set):
    pass


class Samples(array.array):
    pass


@dataclasses.dataclass(frozen=True, order=True)
class Version:
    x: int


class File:
    def __str__(self):
        return "report"

    def __format__(self, spec):
        return f"report as {spec}"

    def __bytes__(self):
        return b"%PDF"

    def __fspath__(self):
        return "report.pdf"


class Plain:
    @property
    def fixed(self):
        return 1


SAMPLES = {
    "term": Term,
    "subterm": SubTerm,
    "vector": lambda: Vector(3),
    "number": lambda: Number(7, 2),
    "rows": lambda: Rows([3, 1]),
    "table": lambda: Table({0: "a", 1: "b"}),
    "tags": lambda: Tags({1, 2}),
    "samples": lambda: Samples("i", [1, 2]),
    "version": lambda: Version(1),
    "file": File,
    "plain": Plain,
}


def state(value):
    """Returns the class and the content as plain data."""
    if isinstance(value, Fraction):
        return str(value)
    if isinstance(value, (list, tuple, set, array.array, GeneratorType)):
        return [type(value).__name__, *map(state, value)]
    return [type(value).__name__, repr(vars(value)) if hasattr(value, "__dict__") else repr(value)]


class Shelf:
    handles = tuple(type(make()) for make in SAMPLES.values())

    def __init__(self):
        self.title, self.hook, self.kept = "shelf", len, Plain()

    def make(self, name):
        return SAMPLES[name]()

    def state(self, value):
        return state(value)

    def take(self):
        return self.kept

    def count(self, text):
        return len(text)

    def work(self):
        zhit.progress(1, 2)

    def __str__(self):
        return self.title


def statement(source):
    return compile(source, source, "exec")


# In each statement, `a` is the sample. `b` is a second sample or a value of the page.
UNARY = ["-a", "+a", "~a", "2 in a", "a[0]", "a[:1]", "round(a, 1)", "pow(a, 2, 5)", "f'{a:>30}'", "list(reversed(a))", "[5, 6][a]"]
FUNCTIONS = "abs bool len list int float complex bytes round str format math.trunc math.floor math.ceil os.fspath"
UNARY += [f"{function}(a)" for function in FUNCTIONS.split()]
CHANGES = ["a.x = 9", "a.fixed = 9", "del a.x", "a[0] = 9", "del a[0]", "items = result = [0]; items += a"]
SIGNS = ["+", "-", "*", "@", "/", "//", "%", "**", "<<", ">>", "&", "^", "|"]
BINARY = [f"result = {{0}} {sign} {{1}}" for sign in [*SIGNS, "==", "!=", "<", "<=", ">", ">="]] + ["result = divmod({0}, {1})"]
IN_PLACE = [f"result = a; result {sign}= b; result = result is a or result" for sign in SIGNS]
WITH_TWO = [statement(source) for source in [*(form.format(*order) for form in BINARY for order in ("ab", "ba")), *IN_PLACE]]
WITH_ONE = [statement(source) for source in [*(f"result = {source}" for source in UNARY), *CHANGES]]
VALUES = [2, Fraction(1, 2), Vector(4), None]

TRIALS = [(code, name, None) for name in SAMPLES for code in WITH_ONE]
TRIALS += [(code, name, other) for name in SAMPLES for other in [name, "subterm", *VALUES] for code in WITH_TWO]
ADVICE = ("add a method", "the Hit has ended", "cannot send")


def finish(value):
    """With `in_process`, nothing waits, so a call needs no event loop."""
    if not inspect.iscoroutine(value):
        return value
    try:
        value.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("the call waits")


def outcome(shelf, code, a, b):
    """Returns the result or the exception. Without a shelf, it runs locally."""
    names = {"a": a, "b": b, "math": math, "os": os, "result": None}
    try:
        exec(code, names)  # noqa: S102
        result = finish(names["result"])
    except Exception as error:  # noqa: BLE001 - it is an outcome
        return error
    return finish(shelf.state(result)) if isinstance(result, Remote) else state(result)


def judge(kind, shelf, end=None):
    """Only a blocking proxy with pickle must give each result. `end` closes the page first."""
    prepared = []
    for code, name, other in TRIALS:
        pair = [finish(shelf.make(sample)) if isinstance(sample, str) else sample for sample in (name, other)]
        prepared.append((code, name, other, *pair))
    if end:
        end()
    for code, name, other, proxy, operand in prepared:
        local, source = SAMPLES[name](), code.co_filename
        expected = outcome(None, code, local, SAMPLES[other]() if isinstance(other, str) else other)
        got = outcome(shelf, code, proxy, operand)
        where = f"{kind}: {source} with {name} and {other!r}: expected {expected!r}, got {got!r}"
        if source.endswith(("a == b", "a != b", "b == a", "b != a")) and kind != "pickle":
            if isinstance(got, TypeError):
                defines_eq = any(isinstance(each, Remote) and type(each).__eq__ is not Remote.__eq__ for each in (proxy, operand))
                assert other is not None and defines_eq and "cannot use __eq__" in str(got), where
            else:
                assert got == (state("!=" in source) if other is None else expected), where
            assert end or finish(shelf.state(proxy)) == state(local), f"{where}; the objects differ"
        elif isinstance(got, Exception):
            is_advised = kind != "pickle" and any(advice in str(got) for advice in ADVICE)
            is_alike = kind != "pickle" or type(got) in (type(expected), TypeError)  # Python refuses what the class does not define.
            assert is_advised or (isinstance(expected, Exception) and is_alike), where
        elif source in ("result = str(a)", "result = format(a)") and got == state(repr(proxy)):
            has_text = type(local).__str__ is not object.__str__ or (kind == "pickle" and type(local).__repr__ is not object.__repr__)
            assert end or "asyncio" in kind or not has_text, where
        else:
            assert got == expected, where
            assert end or finish(shelf.state(proxy)) == state(local), f"{where}; the objects differ"


@pytest.fixture(scope="module")
def pools(shared_here, mode):
    with zhit.Pool(Shelf, in_process=mode in IN_PROCESS) as default, zhit.Pool(Shelf, in_process=mode in IN_PROCESS, pickle=False) as plain:
        yield {"pickle": default, "JSON": plain}


@pytest.fixture
def shelf(pools):
    with pools["pickle"].open() as shelf:
        yield shelf


@both_formats
def test_operations_have_the_local_outcome(pools, kind):
    with pools[kind].open() as shelf:
        judge(kind, shelf)


@pytest.mark.modes("program", "children")
@both_formats
@pytest.mark.parametrize("is_late", [False, True], ids=["in_the_block", "after_the_block"])
def test_operations_through_servers_have_the_local_outcome(pools, kind, is_late):
    (test_operations_after_the_block if is_late else test_operations_have_the_local_outcome)(pools, kind)


@both_formats
def test_operations_after_the_block(pools, kind):
    page = pools[kind].open()
    judge(f"{kind} after the block", page.__enter__(), lambda page=page: page.__exit__(None, None, None))


@both_formats
def test_operations_with_asyncio(pools, kind):
    async def page():
        async with pools[kind].open() as shelf:
            judge(f"{kind} with asyncio", shelf)

    asyncio.run(page())


def check_unread(shelf):
    """An attribute that the page has not read has no value."""
    sources = ["str(a)", "f'{a}.pdf'", "'%s' % a", "'x' + a", "a + 'x'", "len(a)", "int(a)", "a[0]", "'s' in a", "list(a)", "os.fspath(a)"]
    for source in [*sources, "a == 'shelf'", "a.x = 1"]:
        error = outcome(shelf, statement(source), shelf.title, None)
        assert isinstance(error, (TypeError, AttributeError)) and "title" in str(error), f"{source}: {error!r}"
    equal(str(shelf.count), f"<method count of {shelf!r}>")


def check_method(shelf):
    """A method binds no further object, also as the attribute of a class."""
    equal(finish(type("Report", (), {"count": shelf.count})().count("abc")), 3)
    assert finish(shelf.take()) == finish(shelf.take()) != finish(shelf.make("plain"))


@both_formats
def test_unread_attributes_and_methods_with_asyncio(pools, kind):
    async def page():
        async with pools[kind].open() as shelf:
            check_unread(shelf)
            check_method(shelf)

    asyncio.run(page())


def test_unread_attributes_and_methods_with_json(pools):
    with pools["JSON"].open() as shelf:
        check_unread(shelf)
        check_method(shelf)


def test_a_method_belongs_to_its_page(pools):
    with pools["pickle"].open() as shelf, pools["pickle"].open() as second:
        check_method(shelf)
        assert shelf.count == shelf.count != second.count and len({shelf.count, shelf.count}) == 1


def test_a_page_sets_attributes(shelf):
    shelf.title += " 2"
    shelf.kept = shelf.make("vector")
    equal((f"{shelf}", shelf.kept.x, bool(shelf.hook), shelf.hook("abc")), ("shelf 2", 3, True, 3))
    with raises(TypeError, "`handles`"):
        str(shelf.hook)


def test_handles_of_two_pages_cannot_be_compared(pools):
    with pools["pickle"].open() as shelf, pools["pickle"].open() as second:
        shelf.kept = shelf.make("vector")
        with raises(TypeError, "another Hit"):
            operator.eq(shelf.kept, second.make("vector"))


@pytest.mark.parametrize(
    ("name", "reason"), [("count", "it is a method"), ("_caller", "private"), ("_id", "private"), ("close", "zhit calls it")]
)
def test_methods_and_private_names_cannot_be_set(shelf, name, reason):
    with raises(AttributeError, reason):
        setattr(shelf, name, 1)


def test_a_comparison_does_not_turn_its_error_into_false(shelf, monkeypatch):
    shelf.kept = shelf.make("vector")
    monkeypatch.setattr(Term, "__eq__", lambda self, other: map(str, []))
    with raises(TypeError, "cannot send"):
        operator.eq(shelf.make("term"), 1)
    locked = Vector(3)
    locked.lazy = map(str, [])
    with raises(TypeError, "cannot send"):
        operator.eq(shelf.kept, locked)
    assert shelf.kept != locked.lazy


def test_str_in_a_callback_gives_the_placeholder(pools):
    texts = []
    with pools["pickle"].options(progress=lambda *_: texts.append(str(shelf))).open() as shelf:
        shelf.work()
        equal(texts, [repr(shelf)])  # The server is busy with the call.


def test_str_on_another_thread_does_not_wait_for_the_call(pools):
    texts = []

    def log_from_thread(*_):
        """If this thread waited for the call with the lock of a log handler, a callback that logs would never return."""
        thread = threading.Thread(target=lambda: texts.append(str(shelf)))
        thread.start()
        thread.join()

    with pools["pickle"].options(progress=log_from_thread).open() as shelf:
        shelf.work()
        equal((texts, str(shelf)), ([repr(shelf)], "shelf"))


def test_str_and_format_with_json_use_only_the_classes_own_methods(pools, monkeypatch):
    with pools["JSON"].open() as shelf:
        file, version = shelf.make("file"), shelf.make("version")
        equal((f"{shelf}", str(file), f"{file:pdf}", str(version)), ("shelf", "report", "report as pdf", repr(version)))
        for name in "__str__", "__format__", "__repr__":
            with raises(AttributeError, "private"):
                shelf._caller.call(version, name)
        monkeypatch.setattr(File, "__str__", lambda _: type("Markup", (str,), {})("<b>"))
        equal(str(file), "<b>")


def check_list(first, second):
    """An application may list its open pages, also if their class is a dataclass."""
    opened = [first, second]
    opened.remove(second)
    assert opened[0] is first and first != second


async def check_list_with_asyncio(pool):
    async with pool.open(1) as first, pool.open(2) as second:
        check_list(first, second)


def test_an_application_lists_its_open_pages():
    printed = io.StringIO()
    with contextlib.redirect_stderr(printed):
        for uses_pickle in True, False:
            versions = zhit.Pool(Version, in_process=True, pickle=uses_pickle)
            with versions.open(1) as first, versions.open(2) as second:
                check_list(first, second)
            check_list(first, second)
            asyncio.run(check_list_with_asyncio(versions))
    equal(printed.getvalue(), "")


def interrupt_at(step):
    """Returns a tracer that raises KeyboardInterrupt at this line of those that run."""
    lines = iter(range(step, -1, -1))

    def trace(frame, event, _):
        if event == "line" and "_caller" in frame.f_code.co_filename and not next(lines, 1):
            raise KeyboardInterrupt
        return trace

    return trace


def test_ctrl_c_reaches_the_page_while_a_proxy_is_made_or_dropped(pools, monkeypatch):
    gc.collect()  # The garbage of other cases must not reach the hook.
    unraisable = []
    monkeypatch.setattr(sys, "unraisablehook", unraisable.append)
    with pools["pickle"].open() as shelf:
        for step in range(1000):
            try:
                sys.settrace(interrupt_at(step))
                shelf.take()
                break
            except KeyboardInterrupt:
                pass
            finally:
                sys.settrace(None)
        gc.collect()
        assert 10 < step < 999, step
    equal([each.exc_value for each in unraisable], [])


class Edges(list):
    def __call__(self):
        return list(self)


def test_an_attribute_that_can_be_called_has_its_own_truth(shelf):
    for items in [], [1]:
        shelf.hook = Edges(items)
        equal((bool(shelf.hook), shelf.hook()), (bool(items), items))


def test_the_truth_of_such_an_attribute_is_refused_after_the_block(pools: dict[str, Any]) -> None:
    with pools["pickle"].open() as shelf:
        shelf.hook = Edges()
        hook = shelf.hook
    with raises(TypeError, "cannot test hook"):
        bool(hook)
