"""A server of zhit.hpp carries all types, refuses wrong arguments, and destroys objects in a safe order."""

import array
import contextlib
import json
import random
from typing import Any

import fixtures
import pytest
import zhit
from support import PATIENCE, equal_bytes, eventually

pytestmark = pytest.mark.needs("c++", "-fsanitize=address,undefined")

LEAF = {"text": "ä", "box": [0.3, -0.3], "font_size": None, "parts": []}


@pytest.fixture(scope="module")
def program():
    return fixtures.c(fixtures.TESTS / "c/bindings.cpp", *fixtures.WARNINGS, "-fsanitize=address")


@pytest.fixture(scope="module")
def address(shared_site, program):
    shared_site.worker("--server", "--", program)
    return shared_site.listener("--wait", "30s")


def refused(problem: str, method: Any, *args: object) -> None:
    try:
        message = f"no error: {method(*args)}"
    except (TypeError, ValueError, zhit.Failed) as error:
        message = str(error)
    assert problem in message and not message.startswith("no error"), message


def test_records_arrive_exactly_in_any_rounding_mode(site, program):
    """This changes the server's rounding mode, so it needs its own server."""

    def word(value: object) -> object:
        return json.loads(json.dumps(page.word(value), default=list))

    site.worker("--server", "--", program)
    with zhit.Pool(address=site.listener("--wait", "30s")).open() as page:
        assert page.round_up() is False
        assert word({**LEAF, "font_size": 3, "parts": [LEAF]}) == {**LEAF, "font_size": 3, "parts": [LEAF]}
        assert page.round_up() is True
        assert word({"Text": "ä", "Box": (0.3, -0.3), "Parts": []}) == LEAF
    assert "Sanitizer" not in site.log("worker")


def test_maps_arrays_and_optionals_arrive_exactly(page):
    for table in {}, {"a": ["b", ""], "c": []}, {"$": ["handle"], "v": ["1"]}:
        assert page.table(table) == table
    assert list(page.floats(array.array("f", [1.5, float("inf")]))) == [1.5, float("inf")]
    assert list(page.samples([-32768, 32767])) == [-32768, 32767]
    assert list(page.pixels(b"\0\xff")) == [0, 255]
    assert list(page.sizes([2**63 - 1])) == [2**63 - 1]
    assert [page.flags(), page.flags(None), page.flags(a=[True, False])] == [None, None, [True, False]]


def test_streams_arrive_exactly(page):
    assert page.slurp(b"abc") == b"abc"
    equal_bytes(page.pipe(b"ab\xff" * 70_000), b"ab\xff" * 70_000)


def test_the_error_for_a_wrong_argument_names_its_path(page):
    refused("word.parts[0].box[1] must be double, not text", page.word, {**LEAF, "parts": [{**LEAF, "box": [1, ""]}]})
    refused("word.box must have the length 2, not 3", page.word, {**LEAF, "box": [1, 2, 3]})
    refused("word(Word word) -> Word: word.text is missing", page.word, {})
    refused("word has no field colour", page.word, {"colour": 1})
    refused("word.font_size is given twice", page.word, {**LEAF, "FontSize": 1})
    refused('rows["a"][0] must be text, not null', page.table, {"a": [None]})
    refused("keys are text", page.table, {1: []})
    refused("a[0] must be within the range of float", page.floats, [3.5e38])
    refused("a[0] must be within 16 bits", page.samples, [32768])
    refused("a[0] must be between 0 and 255", page.pixels, [-1])
    refused("a must be between 0 and", page.sizes, [-1])
    refused("more than 10 bytes", page.slurp, bytes(11))


def test_objects_live_while_others_need_them_and_unsafe_transfers_are_refused(page):
    node, other = page.make(), page.make().copy()
    assert page.alive() == 2
    node.part().need(page.make())
    assert page.alive() == 4
    part, child = node.part(), node.child()
    refused("cycle", node.need, child)
    refused("borrowed or shared", other.adopt, part)
    refused("needed by other objects", other.adopt, node)
    refused("passed twice", other.adopt, other)
    refused("returned as std::shared_ptr", page.same, node)
    assert page.same(page.shared()).check() == 1
    node.adopt(other)
    node.clear()
    for invalid in other, part, child:
        refused("its handle is released", invalid.check)
    assert page.alive() == 2


def test_a_held_child_keeps_its_parent_alive(page):
    node = page.make()
    node.hold(page.make().shared_child())
    assert page.alive() == 3


def test_a_const_result_refuses_methods_that_change_it(page):
    node = page.make()
    refused("returned it as const", node.constant().clear)
    assert node.constant().check() == 1


def test_a_refused_call_does_not_take_over_its_argument(page):
    node = page.make()
    refused("size must be between 0 and", page.drop, node, -1)
    assert node.check() == 1


def test_a_plain_stream_cannot_seek(page):
    refused("cannot seek", page.rewind, b"abc")


def test_objects_are_destroyed_safely_in_random_orders(page):
    dice = random.Random(1)
    nodes = []
    for _ in range(300):
        nodes += [page.make(), page.shared()]
        nodes.append(dice.choice(nodes).child())
        with contextlib.suppress(ValueError):
            dice.choice(nodes).part().need(dice.choice(nodes))
        dice.shuffle(nodes)
        del nodes[12:]
        assert nodes[0].check() == 1
    nodes.clear()
    assert page.alive() == 0


def test_a_record_passed_by_mutable_reference_is_refused_at_startup(site, program):
    assert site.start(program, log="invalid", env={"BINDING": "f(word)"}).wait(PATIENCE) == 1
    assert site.log("invalid") == 'cannot serve "f(word)": parameter word: the record Word is copied; pass it by value or as const &\n'


def test_the_sanitizer_notices_an_argument_that_outlives_its_call(site, program):
    site.worker("--server", "--", program)
    pool = zhit.Pool(address=site.listener("--wait", "30s"))
    with contextlib.suppress(zhit.Lost), pool.open() as opened:
        opened.stale("first")
        opened.stale("second")
    eventually("the sanitizer notices an argument that outlives its call", lambda: "heap-use-after-free" in site.log("worker"))


def test_a_field_gets_its_default_unless_the_caller_sets_it(page):
    usual = {"dpi": 300, "mode": "exact", "note": None, "parts": []}
    assert page.scan() == usual
    assert page.scan({"dpi": 72, "note": "a", "parts": [{"note": None}]}) == {**usual, "dpi": 72, "note": "a", "parts": [usual]}
    refused("scan.dpi must be int, not null", page.scan, {"dpi": None})


@pytest.mark.parametrize(
    ("field", "problem"),
    [
        ("parts = 7", "the default of parts must be a list"),
        ("parts = [{}, {}]", "contains itself without end"),
        ("parts = {{", "write JSON"),
    ],
)
def test_a_wrong_default_of_a_field_is_refused_at_startup(site, program, field, problem):
    assert site.start(program, log="invalid", env={"FIELD": field}).wait(PATIENCE) == 1
    assert problem in site.log("invalid")
