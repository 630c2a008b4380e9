"""Kept arguments, temporaries, the rows of cursors and shared objects of zhit.hpp never dangle, and never change silently."""
# needs: c++ -fsanitize=address,undefined

import contextlib
import functools
import itertools
import json
import random
import sys

import fixtures
from common import Page
from support import ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

dice = random.Random(1)


class Model:
    """A page's documents and loops, each with the text that direct calls would give."""

    def __init__(self, page):
        self.page, self.docs, self.loops = page, [], []

    def create(self, text):
        doc = self.page.from_text(text) if dice.random() < 0.5 else self.page.from_record({"text": text})
        self.docs.append([doc, text])

    def load(self, text):
        self.docs[0][0].load(text)
        self.docs[0][1] = text

    def load_string(self, text):
        with contextlib.suppress(zhit.Raised):
            self.docs[0][0].load_string(b"", text, dice.random() < 0.5)
        self.docs[0][1] = text

    def open(self, text):
        self.docs.append([self.docs[0][0].open(text.decode()), text])

    def walk(self, _):
        doc = self.page.from_text(b"first")
        self.docs.append([doc.next().next(), b"first"])

    def adopt(self, text):
        self.docs[0][0].adopt(self.page.from_text(text))
        self.docs[0][1] = text

    def begin_loop(self, _):
        self.loops.append((self.docs[0][0].rows(), iter(self.docs[0][1][:5])))

    def step(self, _):
        for rows, letters in self.loops:
            row = next(rows, None)
            equal(row and row.letter(), next(letters, None))

    def close(self, _):
        for rows, _ in self.loops[:1]:
            rows.close()
        del self.docs[:2], self.loops[:1]


def check_generated_orders(page):
    with pool.open() as other:
        models = Model(page), Model(other)
        for _ in range(600):
            model = dice.choice(models)
            dice.shuffle(model.docs)
            dice.shuffle(model.loops)
            text = dice.randbytes(dice.choice([0, 3, 3, 3000, 70_000])).hex().encode()
            names = "create", "load", "load_string", "open", "walk", "adopt", "begin_loop", "step", "close", "close"
            getattr(model, dice.choice(names) if model.docs else "create")(text)
            assert all(doc.text() == wanted for doc, wanted in model.docs[:3])
        models[0].docs.clear()
        models[0].loops.clear()
        equal(page.alive(), 0)


def check_temporaries(page):
    table = page.table()
    for size in 10, 100_000:
        assert table.render(size)[1] == table.quote("x" * size)[1] == b"x" * size
    equal(table.first().number(), 0)
    with raises(zhit.Raised, "a part of a temporary"):
        table.boxed()


def check_cursors(page):
    def numbers(loop, *order):
        return [row.number() for row in loop(order)]

    table = page.table()
    equal(numbers(table.counted, *[0] * 40), list(range(40)))
    equal([(row.number(), row.letter()) for row in table.held()], [(0, 0), (1, 0), (2, 0)])
    with raises(zhit.Raised, "add zhit::one_by_one"):
        numbers(table.counted, 0, 1, 0, 1)
    for row, *_ in table.held(), table.counted([0, 0]), table.counted([0, 1, 0]):
        equal((row.columns(), row.table()), (7, "users"))
        for use in row.number, row.letter, functools.partial(row.set_columns, 1), functools.partial(page.number_of, row):
            with raises(zhit.Raised, "add zhit::one_by_one"):
                use()
    equal(numbers(table.singly, 0, 0, 0), [0, 1, 2])
    equal((numbers(table.input, 1, 1, 0), numbers(table.forward, 1, 1, 2), len(list(table.twice()))), ([1, 1, 0], [1, 1, 2], 2))
    equal(numbers(table.untagged, 2, 2, 2), [2, 2, 2])
    first, second = itertools.islice(page.from_text("ab").rows(), 2)
    equal(second.letter(), ord("b"))
    with raises(ValueError, "released"):
        first.letter()


def check_changed_rows(page):
    """If the page changes a row between two steps, the row does not count as reused."""
    for order in [1, 1], [1, 2, 1]:
        rows = page.table().forward(order)
        (first := next(rows)).set_columns(9)
        equal([row.number() for row in (first, *rows)], order)


def check_batches(_):
    def ask(**request):
        return json.loads(raw.ask(json.dumps(request).encode() + b"\n"))["value"]

    with contextlib.closing(Page(address)) as raw:
        table = ask(method="table")["v"]
        for name, order, sizes in (
            ("counted", [0, 1, 2], [1, 2]),
            ("counted", [0, 0, 0, 1, 0, 0], [1, 1, 1, 3]),
            ("singly", [0, 1, 2], [1, 1, 1]),
            ("indexed", [0, 1, 2], [3]),  # As a vector: the page has the whole batch before its loop can change the container.
        ):
            loop = ask(method=name, object=table, args=[order])["v"]
            equal([len(ask(do="next", object=loop, batch=10)) for _ in sizes], sizes)
        held = ask(method="held", object=table)["v"]
        equal([ask(method="number", object=ask(do="next", object=held)["v"]) for _ in range(3)], [0, 1, 2])


def check_shares(page):
    config = page.defaults()
    config.set_dpi(300)
    config.other().set_top(2)
    equal([(config.margin().peek(), page.dpi_of(config), page.read_dpi(config)) for _ in range(2)], [(1, 300, 300)] * 2)
    page.editable().set_dpi(72)
    config.margin().set_top(3)
    equal((config.dpi(), page.defaults().margin().top()), (72, 3))
    with raises(zhit.Raised, "needs a factory with std::make_shared"):
        page.node().share()
    page.adopt_node(page.node()).share()
    page.far_leaf()  # `around` runs this constructor on another thread.


with Site() as site:
    site.worker("--slots", "2", "--server", "--", fixtures.c(fixtures.TESTS / "c/lifetimes.cpp", *fixtures.WARNINGS, "-fsanitize=address"))
    pool = zhit.Pool(address=(address := site.listener("--wait", "30s")))
    for check in check_generated_orders, check_temporaries, check_cursors, check_changed_rows, check_batches, check_shares:
        with pool.open() as opened:
            check(opened)
    eventually("the server has warned", lambda: "returns std::make_shared" in site.log("worker"))
    warned = [line.split("zhit: warning: ")[1].split("(")[0] for line in site.log("worker").splitlines() if "zhit: warning" in line]
    assert "Sanitizer" not in site.log("worker")
    equal(warned, ["Row.table", "Table.input", "Table.untagged", "Config.set_dpi", "Margin.peek", "dpi_of", "node"])
