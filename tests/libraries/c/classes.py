"""zhit.hpp binds hierarchies, enums, times, exceptions and ranges as they are, and changes no value silently."""
# needs: c++ -fsanitize=address,undefined

import contextlib
import enum
import json
import random
import sys
from datetime import datetime, timedelta, timezone
from pathlib import Path

import fixtures
from common import Page
from support import ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

Op, Mode, Size = enum.Enum("Op", "AND OR"), enum.IntFlag("Mode", {"READ": 1, "WRITE": 4}), enum.IntEnum("Size", {"FIVE": 5})


def check_hierarchy(page):
    both = page.both(5)
    both.set_name("new")
    equal((both.name(), both.left(), both.get(), both.peek(), both.times(3), both.kind()), ("new", 1, 5, -5, 15, "right"))
    equal((page.right_of(both), page.right_of(), page.right_of(None), page.both().get(), page.version()), (5, 0, 0, 2, 7))
    equal((page.hidden().get(), page.shared_right(page.shared())), (8, 9))
    with raises(TypeError, "right must be Right, not Box"):
        page.right_of(page.box())
    with raises(TypeError, "Line has the base Point twice"):
        page.line().x()
    with raises(ValueError, "no virtual destructor"):
        page.drop(page.start())


def check_ownership_through_bases(page):
    both, other = page.both(), page.both()
    part = both.part()
    equal(part.peek(), -3)
    for change in part.get, lambda: part.set_name(""), lambda: page.right_of(part):
        with raises(zhit.Raised, "returned it as const"):
            change()
    both.adopt(other)
    both.load(b"")
    for invalid in part, other:
        with raises(ValueError, "released"):
            invalid.peek()
    equal(page.alive(), 1)


def check_fields(page):
    box = page.box()
    box.corner().set_x(4)
    box.set_label("abc")
    equal((box.corner().x(), box.label(), box.sides(), page.box().corner().x()), (4, "abc", 4, 0))
    with raises(ValueError, "at most 3 bytes"):
        box.set_label("abcd")
    for constant in box.set_sides, page.both().set_left:
        with raises(AttributeError):
            constant(1)


def check_enums(page):
    equal([page.op(), page.op("and"), page.op(5), page.op(Op.AND), page.op(Op.OR)], ["or", "and", "or", "and", "or"])
    equal([page.mode(), page.mode("write"), page.mode([]), page.mode({"read", 4}), page.mode(Mode.READ | Mode.WRITE)], [5, 4, 0, 5, 5])
    equal((page.both(Size.FIVE).get(), page.report()), (5, {"state": 3}))
    for wrong in 1, "xor", Size.FIVE, True, None, 5.0, ["or"]:
        with raises(ValueError, "op must be a member of Op: and, or"):
            page.op(wrong)
    with raises(ValueError, "members of Mode"):
        page.mode(2)


def check_values(page):
    got = page.entry(sent := {"op": "or", "code": "äb", "sizes": [1, -2], "key": b"\xff\0"})
    equal({**got, "sizes": list(got["sizes"])}, sent)
    equal((page.pair(), page.pair((2, "b"))), ((1, "a, b)"), (2, "b")))
    equal(page.tuples(rows := [("and", None, "ä😀"), ("or", 0.5, "")]), rows)
    equal((page.ordered({3, 1}), page.ordered([2, 2]), page.unordered(frozenset("a")), page.letters().size()), ([1, 3], [2], ["a"], 0))
    equal((page.units("a😀"), page.parent(Path("/ä/b")), page.text(Path("a"))), (("a😀", 3), "/ä", "a"))
    equal(page.degrees({"a": [1.5, -2]}), {"a": [1.5, -2.0]})
    with raises(ValueError, "pair must have the length 2, not 3"):
        page.pair((1, "", 2))
    with raises(TypeError, "rows[0][1] must be double, not text"):
        page.tuples([("or", "", "")])


def check_times(page):
    dice, epoch, tick = random.Random(1), datetime(1970, 1, 1, tzinfo=timezone.utc), timedelta(microseconds=1)
    times = [epoch + tick * dice.randrange(-62 * 10**15, 253 * 10**15) for _ in range(200)]
    for time in *times, epoch - tick, epoch.replace(2000, 2, 29), epoch.replace(2024, 12, 31), epoch.replace(2100, 3, 1):
        equal(page.date(time.astimezone(timezone(timedelta(minutes=dice.randint(-900, 900))))), (time, (time - epoch) // tick))
        equal(page.nanos(span := (time - epoch) // 100), span)
    equal((page.seconds(-3), page.hours(0.25)), (timedelta(seconds=-3), timedelta(seconds=0.25)))
    for method, wrong, problem in (
        (page.seconds, 1.5, "a multiple of 1000000 microseconds"),
        (page.nanos, timedelta(days=200_000), "within the range"),
        (page.seconds, timedelta.max, "292,000 years"),
        (page.date, epoch.replace(tzinfo=None), "with its zone"),
        (page.date, "2023-02-29T00:00Z", "a datetime"),
    ):
        with raises(ValueError, problem):
            method(wrong)


def check_warnings(page):
    for _ in range(2):
        equal([page.raw(b"\xb9\0"), page.lossy(b"\xb9"), page.text(b"\xb9")], [b"\xb9\0", "\ufffd", "\ufffd"])
    equal([page.count(bytes(80_000)).strip(), page.tell(bytes(80_000)).strip()], [b"70000 70006", b"-1 -1"])
    eventually("the server has warned", lambda: "zhit::counts_position" in site.log("worker"))
    text, position = (line for line in site.log("worker").splitlines() if "zhit: warning" in line)
    assert "text(text text)" in text and "zhit::as_bytes" in text and "zhit::lossy" in text and "tell(stream body)" in position


def check_exceptions(page):
    named = [("Problem", "general"), ("NotFound", "Missing"), ("Logic", "too far"), ("Translated", "by around")]
    for kind, (name, text) in enumerate(named + [("CppException", text) for text in ("old::Odd", "plain text", "a string")]):
        with raises(zhit.Raised, text) as caught:
            page.fail(kind)
        assert caught[0].name.endswith(name), caught[0].name


def check_walks(page):
    equal((list(page.numbers(0).values()), list(page.numbers(3000).values())), ([], list(range(3000))))
    equal(list(page.entries({"a": "x", "b": "y"})), [(b"a", b"x"), (b"b", b"y")])
    counts = [page.alive() for number, _ in enumerate(page.numbers(25_000).cursors()) if number % 1000 == 0]
    assert len(counts) == 25 and max(counts) <= 1001, counts
    cursor = page.numbers(100).first()
    for _ in range(99):
        cursor = cursor.next()
    equal((cursor.value(), page.alive()), (99, 1))


def check_ends_of_walks(page):
    numbers, seen = page.numbers(5000), []
    cursors = numbers.cursors("21")
    with raises(zhit.Raised, "Missing"):
        seen.extend(cursor.value() for cursor in cursors)
    with raises(ValueError, "items may be missing"):
        next(cursors)
    equal(seen, list(range(21)))
    next(values := numbers.values())
    numbers.clear()
    with raises(ValueError, "a method has destroyed it"):
        list(values)


def check_traps(page):
    shelf = page.shelf()
    shelf.set_cursor(page.numbers(2).first().next())
    first = shelf.numbers().first()
    shelf.set_numbers(page.numbers(0))
    with raises(ValueError, "released"):
        first.value()
    equal((shelf.cursor().value(), page.length("x" * 50), page.is_start(page.as_point(page.start()))), (1, 50, True))
    equal(page.smallest([{"size": 3}, {"size": 2}]), 2)


def check_messages(raw):
    def ask(**request):
        return json.loads(raw.ask(json.dumps(request).encode() + b"\n"))

    listed, types = ask(do="list"), ask(do="list", accept=["types"])["types"]
    equal(set(listed), {"value", "records"})
    for line in "Both.name() -> text", "Both.kind() -> text?", "both(int number=...) -> Both", "pair(pair=...)", "tell(stream body)":
        equal(listed["value"].count(line), 1)
    assert {"name": "Both", "bases": ["Left", "Right"]} in types["classes"] and {"name": "NotFound"} in types["errors"]
    parameters = [{"name": "pair", "type": "tuple<int, text|bytes>", "default": [1, "a, b)"]}]
    assert {"name": "pair", "parameters": parameters, "result": "tuple<int, text>"} in types["methods"]
    values = ask(method="values", object=ask(method="numbers", args=[4])["value"]["v"])["value"]["v"]
    replies = [ask(do="next", object=values, batch=batch) for batch in (None, 2, 2, None)]
    equal(replies, [{"value": 0}, {"value": [1, 2]}, {"value": [3], "done": True}, {"value": None, "done": True}])


def check_refusals():
    site.run(program, "all", "wrong", code=1)
    site.run(program, "f(op = xor)", code=1)
    for problem in (
        '"a(first, odd)": parameter odd: old::Odd is an unknown class; register it',
        "parameter report: field state: a page could pass any number as the enum Unlisted; list its values with server.enumeration",
        "the function has 2",
        "wchar_t",
        "the field Pointing.text points to memory that ends with the call",
        "its base Missing is an unknown class",
        "parameter point (Point): zhit::destroys_children",
        "the default of op must be a member of Op: and, or",
    ):
        assert problem in site.log("run"), problem


with Site() as site:
    program = fixtures.c(fixtures.TESTS / "c/classes.cpp", *fixtures.WARNINGS, "-fsanitize=address")
    check_refusals()
    site.worker("--server", "--", program)
    address = site.listener("--wait", "30s")
    for check in (
        check_hierarchy,
        check_ownership_through_bases,
        check_fields,
        check_enums,
        check_values,
        check_times,
        check_warnings,
        check_exceptions,
        check_walks,
        check_traps,
        check_ends_of_walks,
    ):
        with zhit.Pool(address=address).open() as opened:
            check(opened)
    with contextlib.closing(Page(address)) as plain:
        check_messages(plain)
    assert "Sanitizer" not in site.log("worker")
