"""zhit.hpp binds hierarchies, enums, times, exceptions and ranges as they are, and changes no value silently."""

import enum
import json
import random
from datetime import datetime, timedelta, timezone
from pathlib import Path

import fixtures
import pytest
import zhit
from support import raises

pytestmark = pytest.mark.needs("c++", "-fsanitize=address,undefined")

Op, Mode, Size = enum.Enum("Op", "AND OR"), enum.IntFlag("Mode", {"READ": 1, "WRITE": 4}), enum.IntEnum("Size", {"FIVE": 5})


@pytest.fixture(scope="module")
def program():
    return fixtures.c(fixtures.TESTS / "c/classes.cpp", *fixtures.WARNINGS, "-fsanitize=address")


@pytest.fixture(scope="module")
def address(shared_site, program):
    shared_site.worker("--server", "--", program)
    return shared_site.listener("--wait", "30s")


def test_an_object_has_the_methods_of_all_its_bases(page):
    both = page.both(5)
    both.set_name("new")
    assert (both.name(), both.left(), both.get(), both.peek(), both.times(3), both.kind()) == ("new", 1, 5, -5, 15, "right")
    assert (page.right_of(both), page.right_of(), page.right_of(None), page.both().get(), page.version()) == (5, 0, 0, 2, 7)
    assert (page.hidden().get(), page.shared_right(page.shared())) == (8, 9)


def test_unsafe_conversions_to_a_base_are_refused(page):
    with raises(TypeError, "right must be Right, not Box"):
        page.right_of(page.box())
    with raises(TypeError, "Line has the base Point twice"):
        page.line().x()
    with raises(ValueError, "no virtual destructor"):
        page.drop(page.start())


def test_constness_and_ownership_hold_through_bases(page):
    both, other = page.both(), page.both()
    part = both.part()
    assert part.peek() == -3
    for change in part.get, lambda: part.set_name(""), lambda: page.right_of(part):
        with raises(zhit.Raised, "returned it as const"):
            change()
    both.adopt(other)
    both.load(b"")
    for invalid in part, other:
        with raises(ValueError, "released"):
            invalid.peek()
    assert page.alive() == 1


def test_fields_have_getters_and_only_mutable_ones_have_setters(page):
    box = page.box()
    box.corner().set_x(4)
    box.set_label("abc")
    assert (box.corner().x(), box.label(), box.sides(), page.box().corner().x()) == (4, "abc", 4, 0)
    with raises(ValueError, "at most 3 bytes"):
        box.set_label("abcd")
    for constant in box.set_sides, page.both().set_left:
        with raises(AttributeError):
            constant(1)


def test_enums_accept_only_their_members_by_name_or_value(page):
    assert [page.op(), page.op("and"), page.op(5), page.op(Op.AND), page.op(Op.OR)] == ["or", "and", "or", "and", "or"]
    assert [page.mode(), page.mode("write"), page.mode([]), page.mode({"read", 4}), page.mode(Mode.READ | Mode.WRITE)] == [5, 4, 0, 5, 5]
    assert (page.both(Size.FIVE).get(), page.report()) == (5, {"state": 3})
    for wrong in 1, "xor", Size.FIVE, True, None, 5.0, ["or"]:
        with raises(ValueError, "op must be a member of Op: and, or"):
            page.op(wrong)
    with raises(ValueError, "members of Mode"):
        page.mode(2)


def test_tuples_sets_paths_and_wide_strings_keep_their_values(page):
    got = page.entry(sent := {"op": "or", "code": "äb", "sizes": [1, -2], "key": b"\xff\0"})
    assert {**got, "sizes": list(got["sizes"])} == sent
    assert (page.pair(), page.pair((2, "b"))) == ((1, "a, b)"), (2, "b"))
    assert page.tuples(rows := [("and", None, "ä😀"), ("or", 0.5, "")]) == rows
    assert (page.ordered({3, 1}), page.ordered([2, 2]), page.unordered(frozenset("a")), page.letters().size()) == ([1, 3], [2], ["a"], 0)
    assert (page.units("a😀"), page.parent(Path("/ä/b")), page.text(Path("a"))) == (("a😀", 3), "/ä", "a")
    assert page.degrees({"a": [1.5, -2]}) == {"a": [1.5, -2.0]}


def test_a_tuple_of_the_wrong_shape_is_refused(page):
    with raises(ValueError, "pair must have the length 2, not 3"):
        page.pair((1, "", 2))
    with raises(TypeError, "rows[0][1] must be double, not text"):
        page.tuples([("or", "", "")])


def test_dates_and_durations_are_exact(page):
    dice, epoch, tick = random.Random(1), datetime(1970, 1, 1, tzinfo=timezone.utc), timedelta(microseconds=1)
    times = [epoch + tick * dice.randrange(-62 * 10**15, 253 * 10**15) for _ in range(200)]
    for time in *times, epoch - tick, epoch.replace(2000, 2, 29), epoch.replace(2024, 12, 31), epoch.replace(2100, 3, 1):
        assert page.date(time.astimezone(timezone(timedelta(minutes=dice.randint(-900, 900))))) == (time, (time - epoch) // tick)
        assert page.nanos(span := (time - epoch) // 100) == span
    assert (page.seconds(-3), page.hours(0.25)) == (timedelta(seconds=-3), timedelta(seconds=0.25))


def test_a_time_that_would_change_is_refused(page):
    epoch = datetime(1970, 1, 1, tzinfo=timezone.utc)
    for method, wrong, problem in (
        (page.seconds, 1.5, "a multiple of 1000000 microseconds"),
        (page.nanos, timedelta(days=200_000), "within the range"),
        (page.seconds, timedelta.max, "292,000 years"),
        (page.date, epoch.replace(tzinfo=None), "with its zone"),
        (page.date, "2023-02-29T00:00Z", "a datetime"),
    ):
        with raises(ValueError, problem):
            method(wrong)


def test_text_that_is_not_utf8_fails_the_call_unless_the_binding_says_what_to_send(page):
    assert [page.raw(b"\xb9\0"), page.lossy(b"a\xffb\xed\xa0\x80\xc3")] == [b"\xb9\0", "a\ufffdb" + "\ufffd" * 4]
    for method, text in (page.text, b"\xb9"), (page.text, b"\xb9" * 5000), (page.keyed, b"\xb9"):
        with raises(ValueError, "not UTF-8; to send the bytes, add zhit::as_bytes"):
            method(text)
    assert page.text("\ufffd") == "\ufffd"


def test_a_generator_yields_the_items_before_one_that_is_not_utf8(page):
    items = page.each(["a"] * 20 + [b"\xb9", "b"])
    assert [next(items) for _ in range(20)] == ["a"] * 20
    with raises(ValueError, "not UTF-8"):
        next(items)


def test_a_stream_has_a_position_only_if_its_binding_says_which(page):
    assert [page.count(bytes(80_000)).strip(), page.probe(bytes(80_000)).strip()] == [b"70000 70006", b"-1 -1"]
    with raises(zhit.Raised, "add zhit::counts_position") as caught:
        page.tell(bytes(80_000))
    assert caught[0].name == "NoPosition"


def test_exceptions_keep_their_registered_names(page):
    named = [("Problem", "general"), ("NotFound", "Missing"), ("Logic", "too far"), ("Translated", "by around")]
    for kind, (name, text) in enumerate(named + [("CppException", text) for text in ("old::Odd", "plain text", "a string")]):
        with raises(zhit.Raised, text) as caught:
            page.fail(kind)
        assert caught[0].name.endswith(name), caught[0].name


def test_a_range_yields_all_its_items(page):
    assert (list(page.numbers(0).values()), list(page.numbers(3000).values())) == ([], list(range(3000)))
    assert list(page.entries({"a": "x", "b": "y"})) == [(b"a", b"x"), (b"b", b"y")]


def test_a_long_walk_keeps_few_objects_alive(page):
    counts = [page.alive() for number, _ in enumerate(page.numbers(25_000).cursors()) if number % 1000 == 0]
    assert len(counts) == 25 and max(counts) <= 1001, counts
    cursor = page.numbers(100).first()
    for _ in range(99):
        cursor = cursor.next()
    assert (cursor.value(), page.alive()) == (99, 1)


def test_a_walk_that_throws_cannot_continue(page):
    numbers, seen = page.numbers(5000), []
    cursors = numbers.cursors("21")
    with raises(zhit.Raised, "Missing"):
        seen.extend(cursor.value() for cursor in cursors)
    with raises(ValueError, "items may be missing"):
        next(cursors)
    assert seen == list(range(21))


def test_a_walk_ends_with_an_error_if_a_method_destroys_its_range(page):
    numbers = page.numbers(5000)
    next(values := numbers.values())
    numbers.clear()
    with raises(ValueError, "a method has destroyed it"):
        list(values)


def test_fields_and_arguments_never_dangle(page):
    shelf = page.shelf()
    shelf.set_cursor(page.numbers(2).first().next())
    first = shelf.numbers().first()
    shelf.set_numbers(page.numbers(0))
    with raises(ValueError, "released"):
        first.value()
    assert (shelf.cursor().value(), page.length("x" * 50), page.is_start(page.as_point(page.start()))) == (1, 50, True)
    assert page.smallest([{"size": 3}, {"size": 2}]) == 2


def ask(raw, **request):
    return json.loads(raw.ask(json.dumps(request).encode() + b"\n"))


def test_the_list_describes_methods_classes_and_errors(raw):
    listed, types = ask(raw, do="list"), ask(raw, do="list", accept=["types"])["types"]
    assert set(listed) == {"value", "records"}
    for line in "Both.name() -> text", "Both.kind() -> text?", "both(int number=...) -> Both", "pair(pair=...)", "tell(stream body)":
        assert listed["value"].count(line) == 1
    assert {"name": "Both", "bases": ["Left", "Right"]} in types["classes"] and {"name": "NotFound"} in types["errors"]
    parameters = [{"name": "pair", "type": "tuple<int, text|bytes>", "default": [1, "a, b)"]}]
    assert {"name": "pair", "parameters": parameters, "result": "tuple<int, text>"} in types["methods"]


def test_the_last_batch_says_that_the_range_is_done(raw):
    values = ask(raw, method="values", object=ask(raw, method="numbers", args=[4])["value"]["v"])["value"]["v"]
    replies = [ask(raw, do="next", object=values, batch=batch) for batch in (None, 2, 2, None)]
    assert replies == [{"value": 0}, {"value": [1, 2]}, {"value": [3], "done": True}, {"value": None, "done": True}]


def test_every_wrong_binding_is_explained_at_startup(site, program):
    site.run(program, "all", "wrong", code=1)
    site.run(program, "f(op = xor)", code=1)
    for problem in (
        '"a(first, odd)": parameter odd: old::Odd is an unknown class; register it',
        "parameter report: field state: a caller could pass any number as the enum Unlisted; list its values with server.enumeration",
        "the function has 2",
        "wchar_t",
        "the field Pointing.text points to memory that ends with the call",
        "its base Missing is an unknown class",
        "parameter point (Point): zhit::destroys_children",
        "the default of op must be a member of Op: and, or",
    ):
        assert problem in site.log("run"), problem
