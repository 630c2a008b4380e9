"""A server of zhit.hpp carries all types, refuses wrong arguments, and destroys objects in a safe order."""
# needs: c++ -fsanitize=address,undefined

from __future__ import annotations

import array
import contextlib
import json
import random
import sys
from typing import Any

import fixtures
from support import PATIENCE, ROOT, Site, equal, eventually

sys.path.insert(0, str(ROOT / "python"))
import zhit

LEAF = {"text": "ä", "box": [0.3, -0.3], "font_size": None, "parts": []}


def refused(problem: str, method: Any, *args: object) -> None:
    try:
        message = f"no error: {method(*args)}"
    except (TypeError, ValueError, zhit.Failed) as error:
        message = str(error)
    assert problem in message and not message.startswith("no error"), message


def check_values(page: Any) -> None:
    def word(value: object) -> object:
        return json.loads(json.dumps(page.word(value), default=list))

    equal(page.round_up(), False)
    equal(word({**LEAF, "font_size": 3, "parts": [LEAF]}), {**LEAF, "font_size": 3, "parts": [LEAF]})
    equal(page.round_up(), True)
    equal(word({"Text": "ä", "Box": (0.3, -0.3), "Parts": []}), LEAF)
    for table in {}, {"a": ["b", ""], "c": []}, {"$": ["handle"], "v": ["1"]}:
        equal(page.table(table), table)
    equal(list(page.floats(array.array("f", [1.5, float("inf")]))), [1.5, float("inf")])
    equal(list(page.samples([-32768, 32767])), [-32768, 32767])
    equal(list(page.pixels(b"\0\xff")), [0, 255])
    equal(list(page.sizes([2**63 - 1])), [2**63 - 1])
    equal([page.flags(), page.flags(None), page.flags(a=[True, False])], [None, None, [True, False]])
    equal(page.slurp(b"abc"), b"abc")
    equal(page.pipe(b"ab\xff" * 70_000), b"ab\xff" * 70_000)


def check_wrong_arguments(page: Any) -> None:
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


def check_ownership(page: Any) -> None:
    node, other = page.make(), page.make().copy()
    equal(page.alive(), 2)
    node.part().need(page.make())
    equal(page.alive(), 4)
    part, child = node.part(), node.child()
    refused("cycle", node.need, child)
    refused("borrowed or shared", other.adopt, part)
    refused("needed by other objects", other.adopt, node)
    refused("passed twice", other.adopt, other)
    refused("returned as std::shared_ptr", page.same, node)
    equal(page.same(page.shared()).check(), 1)
    node.adopt(other)
    node.clear()
    for invalid in other, part, child:
        refused("its handle is released", invalid.check)
    equal(page.alive(), 2)


def check_traps(page: Any) -> None:
    node = page.make()
    node.hold(page.make().shared_child())
    equal(page.alive(), 3)
    refused("returned it as const", node.constant().clear)
    equal(node.constant().check(), 1)
    refused("size must be between 0 and", page.drop, node, -1)
    equal(node.check(), 1)
    refused("cannot seek", page.rewind, b"abc")


def check_random_orders(page: Any) -> None:
    dice = random.Random(1)
    nodes = []
    for _ in range(300):
        nodes += [page.make(), page.shared()]
        nodes.append(dice.choice(nodes).child())
        with contextlib.suppress(ValueError):
            dice.choice(nodes).part().need(dice.choice(nodes))
        dice.shuffle(nodes)
        del nodes[12:]
        equal(nodes[0].check(), 1)
    nodes.clear()
    equal(page.alive(), 0)


with Site() as site:
    program = fixtures.c(fixtures.TESTS / "c/bindings.cpp", *fixtures.WARNINGS, "-fsanitize=address")
    equal(site.start(program, log="invalid", env={"BINDING": "f(word)"}).wait(PATIENCE), 1)
    equal(site.log("invalid"), 'cannot serve "f(word)": parameter word: the record Word is copied; pass it by value or as const &\n')
    site.worker("--server", "--", program)
    pool = zhit.Pool(address=site.listener("--wait", "30s"))
    for check in check_values, check_wrong_arguments, check_ownership, check_traps, check_random_orders:
        with pool.open() as opened:
            check(opened)
    assert "Sanitizer" not in site.log("worker")
    with contextlib.suppress(zhit.Lost), pool.open() as opened:
        opened.stale("first")
        opened.stale("second")
    eventually("the sanitizer notices an argument that outlives its call", lambda: "heap-use-after-free" in site.log("worker"))
