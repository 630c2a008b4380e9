"""In `later`, any result can be a later call's argument. Python and C++ servers behave as if the calls were made one by one."""

import contextlib
import dataclasses
import json
import random
import shutil
from pathlib import Path

import fixtures
import pytest
import zhit
from common import Page
from pools import host
from support import equal, raises

PROGRAMS = Path(__file__).parent / "programs/test_later_results"
LINE, MESSAGE = 200_000, 2_000_000  # The limits of the C++ server.
KINDS = "number real text blob numbers shorts words line lines colour rights maybe pair prices cart carts".split()  # noqa: SIM905
ITEMS = {"numbers": "number", "words": "text", "lines": "line", "carts": "cart"}
CPP = pytest.param("cpp", marks=pytest.mark.needs("c++", "-fsanitize=address"))
needs_cpp = pytest.mark.needs("c++", "-fsanitize=address")


@pytest.fixture(scope="module")
def store(shared_here):
    shutil.copy(PROGRAMS / "store.py", shared_here.folder)
    return __import__("store")


@pytest.fixture(scope="module")
def python(shared_here, store):
    return host(shared_here, "python", "--pickle", "store:Store", flags=["--processes", "1"])


@pytest.fixture(scope="module")
def cpp(shared_here):
    limits = f"-DZHIT_LINE_MAX={LINE}UL", f"-DZHIT_MESSAGE_MAX={MESSAGE}UL"
    program = fixtures.c(PROGRAMS / "store.cpp", *fixtures.WARNINGS, "-fsanitize=address", *limits)
    shared_here.worker("--slots", "1", "--server", "--", program)
    return shared_here.listener("--wait", "60s")


@dataclasses.dataclass
class Earlier:
    index: int


def generate(seed, make_line):
    """Returns calls as (target, method, args, kwargs), in which `Earlier` stands for a result."""
    draw, calls, kinds = random.Random(seed), [], []

    def call(kind, method, *args, target=None, **kwargs):
        calls.append((target, method, args, kwargs))
        kinds.append(kind)
        return Earlier(len(calls) - 1)

    def result(kind):
        known = [index for index, each in enumerate(kinds) if each == kind]
        return Earlier(draw.choice(known)) if known and draw.random() < 0.7 else call(kind, kind, draw.choice([0, 1, 2, 3, 7, 40, 301]))

    def value(kind):
        if draw.random() < 0.5:
            return result(kind)
        if kind in ITEMS:
            return [value(ITEMS[kind]) for _ in range(draw.randrange(4))]
        if kind == "line":
            return make_line(name=value("text"), count=value("number"), image=value("blob"))
        if kind == "prices":
            return {draw.choice("$a"): value("number")}
        return draw.randbytes(3) if kind == "blob" else result(kind)

    for _ in range(12):
        kind, choice = draw.choice(KINDS), draw.random()
        if choice < 0.01:
            call(None, "fail", result("number") if kind == "number" else 1)
        elif choice < 0.02:
            call(None, "take_line", result("words"))  # Only C++ refuses it.
        elif choice < 0.1:
            call("number", "add", result("number"), target=result("cart"))
        elif choice < 0.2:
            call(None, "take_both", value("blob"), second=value("blob"))
        elif choice < 0.4:
            call(kind, f"take_{kind}", value=value(kind))
        else:
            call(kind, f"take_{kind}", value(kind))
    return calls


def mapped(value, change):
    """Copies containers, and applies `change` to everything else."""
    kind = type(value)
    if kind in (list, tuple):
        return kind(mapped(item, change) for item in value)
    if kind is dict:
        return {key: mapped(item, change) for key, item in value.items()}
    return kind(**mapped(vars(value), change)) if kind.__name__ == "Line" else change(value)


def run(pool, is_later, calls):
    """Returns the results up to the first error, that error, and the server's ledger."""
    results, failure = [], None
    try:
        with pool.later() if is_later else pool.open() as instance:
            for call in calls:
                target, method, args, kwargs = mapped(call, lambda each: results[each.index] if type(each) is Earlier else each)
                results.append(getattr(instance if target is None else target, method)(*args, **kwargs))
    except (LookupError, TypeError, zhit.Raised) as error:
        failure = type(error), str(error)
    values = []
    with contextlib.suppress(RuntimeError):
        values.extend(map(zhit.result, results) if is_later else results)
    with pool.open() as instance:
        ledger = instance.ledger()
    shown = mapped(values, lambda each: "a handle" if type(each).__module__.startswith("zhit.") else (type(each), each))
    return shown, failure, ledger


@pytest.mark.parametrize("server", ["python", "pickle", CPP])
def test_generated_calls_have_the_same_effect_in_later_and_one_by_one(request, store, server):
    if server == "cpp":
        pool, make_line = zhit.Pool(address=request.getfixturevalue("cpp")), dict
    else:
        pool, make_line = zhit.Pool(store.Store, address=request.getfixturevalue("python"), pickle=server == "pickle", wait=60), store.Line
    run(pool, False, [])
    failures = 0
    for seed in range(60):
        calls = generate(seed, make_line)
        expected = run(pool, False, calls)
        assert run(pool, True, calls) == expected, f"seed {seed}"
        failures += expected[1] is not None
    assert 0 < failures < 30


def result(index):
    return {"$": "result", "v": index}


def ask_all(address, *calls, **keys):
    """Returns the line of each call's reply."""
    messages = [(call if type(call) is str else json.dumps(call)).encode() + b"\n" for call in calls]
    with contextlib.closing(Page(str(address))) as page:
        rest = page.ask(json.dumps({"do": "all", "buffers": list(map(len, messages)), **keys}).encode() + b"\n" + b"".join(messages))
    replies = []
    while rest.startswith(b'{"piece"'):
        line, _, rest = rest.partition(b"\n")
        size = json.loads(line)["piece"]
        replies.append(json.loads(rest[:size].partition(b"\n")[0]))
        rest = rest[size:]
    return replies


@pytest.mark.parametrize("server", ["python", CPP])
@pytest.mark.parametrize("kind", ["words", "lines", "shorts", "rights"])
def test_optional_forms_of_a_reply_do_not_change_the_argument(request, server, kind):
    address = request.getfixturevalue(server)
    ledgers = []
    for keys in {}, {"accept": ["ndarray", "columns", "compact"], "tables": 0}, {"accept": ["members"]}:
        calls = {"method": kind, "args": [403], **keys}, {"method": f"take_{kind}", "args": [result(0)]}, {"method": "ledger"}
        first, _, ledger = ask_all(address, *calls)
        ledgers.append(ledger["value"][-1])
        assert ('"table"' in json.dumps(first)) == (server == "python" and "tables" in keys and kind in ("words", "lines"))
    equal(ledgers, ledgers[:1] * 3)


@pytest.mark.parametrize("server", ["python", CPP])
def test_flags_have_their_members_only_on_request(request, server):
    calls = [{"method": "rights", "args": [size], "accept": ["members"]} for size in (0, 2, 5, 7)]
    *named, plain = [reply["value"] for reply in ask_all(request.getfixturevalue(server), *calls, {"method": "rights", "args": [5]})]
    equal([value["members"] for value in named], [[], ["WRITE", 2], ["READ", 1, "DELETE", 4], ["READ", 1, "WRITE", 2, "DELETE", 4]])
    equal((named[2]["v"], plain), (5, 5 if server == "cpp" else {"$": "enum", "v": 5, "class": "store:Rights"}))


@pytest.mark.parametrize("server", ["python", CPP])
@pytest.mark.parametrize(
    ("content", "members", "is_right"),
    [
        (3, ["READ", 1, "WRITE", 2], True),
        (3, ["READ", 1, "WRITE", 2, "ALL", 3], True),
        (3, ["Read", 1, "write", 2], True),
        (6, ["READ", 2, "WRITE", 4], False),
        (3, ["READ", 2, "WRITE", 1], False),
        (5, ["READ", 1, "APPEND", 4], False),
        ("READ", ["READ", 2], False),
    ],
)
def test_flags_with_other_numbers_are_refused_before_the_method_runs(request, server, content, members, is_right):
    address, flags = request.getfixturevalue(server), {"$": "enum", "v": content, "class": "store:Rights", "members": members}
    _, reply = ask_all(address, {"method": "ledger"}, {"method": "take_rights", "args": [flags], "accept": ["members"]})
    assert "value" in reply if is_right else "update the caller's interface" in reply["error"]["message"]
    equal(len(set(ask_all(address, {"method": "ledger"})[0]["value"]) - {"commit", "rollback"}), int(is_right))


@pytest.mark.parametrize("server", ["python", CPP])
def test_the_limit_of_handles_says_to_split_the_block(request, server):
    error = ask_all(request.getfixturevalue(server), *[{"method": "carts", "args": [3]}] * 3334)[-1]["error"]
    assert "split the block" in error["message"]


def test_two_uses_in_one_call_get_separate_copies(python):
    _, reply = ask_all(python, {"method": "numbers", "args": [3]}, {"method": "take_both", "args": [result(0)] * 2})
    equal(reply["value"]["v"], [[2, 1, 0]] * 2)  # The method reverses each in place.


@pytest.mark.parametrize(
    ("limit", "method", "uses", "calls"),
    [("LINE_BYTES", "text", 50, 1), ("LINE_BYTES", "words", 100, 1), ("BUFFERS", "lines", 50, 1), ("MESSAGE_BYTES", "blob", 1, 50)],
)
def test_a_python_server_limits_its_copies(store, monkeypatch, limit, method, uses, calls):
    monkeypatch.setattr(f"zhit._wire.values.{limit}", {"LINE_BYTES": 50_000, "BUFFERS": 1000, "MESSAGE_BYTES": 10_000}[limit])
    size = 1000 if method in ("blob", "words") else 100  # So many words travel as a table.
    with raises(ValueError, f"({limit}); keep the value"), zhit.Pool(store.Store, in_process=True, pickle=False).later() as instance:
        value = getattr(instance, method)(size)
        for _ in range(calls):
            instance.take([value] * uses)


@pytest.mark.parametrize(("limit", "most", "method"), [("LINE_BYTES", 50_000, "text"), ("BUFFERS", 1000, "lines")])
def test_a_python_server_limits_each_call_separately(store, monkeypatch, limit, most, method):
    monkeypatch.setattr(f"zhit._wire.values.{limit}", most)
    with zhit.Pool(store.Store, in_process=True, pickle=False).later() as instance:
        value = getattr(instance, method)(100)
        taken = [instance.take([value] * 5) for _ in range(5)]
    equal(zhit.result(taken[-1]), [zhit.result(value)] * 5)


@needs_cpp
def test_a_cpp_server_limits_its_copies(cpp):
    def problem(*calls):
        return ask_all(cpp, *calls)[-1].get("error", {}).get("message", "")

    text, blob = {"method": "text", "args": [100]}, {"method": "blob", "args": [MESSAGE // 4]}
    assert "(ZHIT_LINE_MAX), including the results" in problem(text, {"method": "take_words", "args": [[result(0)] * 100]})
    half = [result(0)] * 50
    equal(problem(text, *[{"method": "take_words", "args": [half]}] * 2), "")
    assert "(ZHIT_LINE_MAX), including the results" in problem(text, {"method": "take_both", "args": [half], "kwargs": {"second": half}})
    equal(problem(blob, *[{"method": "take_blob", "args": [result(0)]}] * 3), "")
    assert "(ZHIT_MESSAGE_MAX)" in problem(blob, *[{"method": "take_blob", "args": [result(0)]}] * 4)
    assert "(ZHIT_MESSAGE_MAX)" in problem(blob, blob, *[{"method": "take_blob", "args": [result(index)]} for index in (0, 0, 1, 1)])
    nested = '{"method":"take_tree","args":[' + '{"branches":[' * 120 + json.dumps(result(0)) + "]}" * 120 + "]}"
    equal(problem({"method": "tree", "args": [30]}, nested), "")
    assert "(ZHIT_DEPTH_MAX), including the results" in problem({"method": "tree", "args": [40]}, nested)


@needs_cpp
def test_a_cpp_server_refuses_to_return_a_generator(cpp):
    with raises(TypeError, "which would never run"), zhit.Pool(address=cpp).later() as instance:
        instance.cart(1).each()


@needs_cpp
def test_a_cpp_server_sends_long_text_back_from_its_buffer(cpp):
    with zhit.Pool(address=cpp).later() as instance:
        echo = instance.take_line({"image": b"first", "count": 1, "name": instance.text(10_000)})
    equal(zhit.result(echo), {"name": '{"$":"bytes","v":0}é\n' * 10_000, "count": 1, "image": b"first"})


@pytest.mark.needs("cc")
def test_a_c_server_refuses_a_doc_string_for_an_unknown_name(site):
    source = """
#include "zhit_methods.h"
int main(void) {
    static const zhit_method methods[] = {{"nothing()", zhit_return_null}, {0}};
    static const zhit_doc docs[] = {{"nothing", "Its name needs parentheses."}, {0}};
    zhit_methods server = {.size = sizeof server, .methods = methods, .docs = docs};
    return zhit_serve_methods(&server, NULL);
}
"""
    assert '"nothing": the table `docs`' in site.run("sh", "-c", '! "$0" 2>&1', fixtures.c(source, name="server.c"))


@needs_cpp
def test_a_cpp_server_lists_its_doc_strings_only_on_request(cpp):
    with contextlib.closing(Page(cpp)) as page:
        assert b'"doc"' not in page.ask(b'{"do":"list","accept":["types"]}\n')
        types = json.loads(page.ask(b'{"do":"list","accept":["types","docs"]}\n'))["types"]
    docs = {key: {item["name"]: item["doc"] for item in types[key] if "doc" in item} for key in ("classes", "records", "enums", "methods")}
    methods = {"Cart": "Makes a cart.", "count": "Its count.", "each": "Walks.", "add": "Adds.", "ledger": "Empties the ledger."}
    equal(docs, {"classes": {"Cart": "A cart."}, "records": {"Line": "A line."}, "enums": {"Colour": "A colour."}, "methods": methods})
    equal(types["doc"], 'A "store".\nIt sells tea.')
