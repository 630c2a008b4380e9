"""Kept arguments, temporaries, the rows of cursors and shared objects of zhit.hpp never dangle, and never change silently."""

import contextlib
import functools
import itertools
import json
import random
import re

import fixtures
import pytest
import zhit
from support import eventually, raises

pytestmark = pytest.mark.needs("c++", "-fsanitize=address,undefined")


@pytest.fixture(scope="module")
def address(shared_site):
    program = fixtures.c(fixtures.TESTS / "c/lifetimes.cpp", *fixtures.WARNINGS, "-fsanitize=address")
    shared_site.worker("--slots", "2", "--server", "--", program)
    return shared_site.listener("--wait", "30s")


class Model:
    """A page's documents and loops, each with the text that direct calls would give."""

    def __init__(self, page, dice):
        self.page, self.dice, self.docs, self.loops = page, dice, [], []

    def create(self, text):
        doc = self.page.from_text(text) if self.dice.random() < 0.5 else self.page.from_record({"text": text})
        self.docs.append([doc, text])

    def load(self, text):
        self.docs[0][0].load(text)
        self.docs[0][1] = text

    def load_string(self, text):
        with contextlib.suppress(zhit.Raised):
            self.docs[0][0].load_string(b"", text, self.dice.random() < 0.5)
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
            assert (row and row.letter()) == next(letters, None)

    def close(self, _):
        for rows, _ in self.loops[:1]:
            rows.close()
        del self.docs[:2], self.loops[:1]


def warned(log, count):
    """Waits for this many warnings, and returns the methods that they name."""
    eventually("the server has warned", lambda: log().count("zhit: warning") >= count)
    return re.findall(r"zhit: warning: ([^(]*)", log())


def ask(raw, **request):
    return json.loads(raw.ask(json.dumps(request).encode() + b"\n"))["value"]


def test_kept_arguments_stay_valid_in_generated_orders(pool, page):
    dice = random.Random(1)
    with pool.open() as other:
        models = Model(page, dice), Model(other, dice)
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
        assert page.alive() == 0


def test_results_that_point_into_a_temporary_are_copied_or_refused(page):
    table = page.table()
    for size in 10, 100_000:
        assert table.render(size)[1] == table.quote("x" * size)[1] == b"x" * size
    assert table.first().number() == 0
    with raises(zhit.Raised, "a part of a temporary"):
        table.boxed()


def test_a_stale_row_of_a_cursor_is_refused_or_causes_a_warning(pool, log):
    def numbers(loop, *order):
        return [row.number() for row in loop(order)]

    with pool.open() as page:
        table = page.table()
        assert numbers(table.counted, *[0] * 40) == list(range(40))
        assert [(row.number(), row.letter()) for row in table.held()] == [(0, 0), (1, 0), (2, 0)]
        with raises(zhit.Raised, "add zhit::one_by_one"):
            numbers(table.counted, 0, 1, 0, 1)
        for row, *_ in table.held(), table.counted([0, 0]), table.counted([0, 1, 0]):
            assert (row.columns(), row.table()) == (7, "users")
            for use in row.number, row.letter, functools.partial(row.set_columns, 1), functools.partial(page.number_of, row):
                with raises(zhit.Raised, "add zhit::one_by_one"):
                    use()
        assert numbers(table.singly, 0, 0, 0) == [0, 1, 2]
        assert (numbers(table.input, 1, 1, 0), numbers(table.forward, 1, 1, 2), len(list(table.twice()))) == ([1, 1, 0], [1, 1, 2], 2)
        assert numbers(table.untagged, 2, 2, 2) == [2, 2, 2]
    assert warned(log, 3) == ["Row.table", "Table.input", "Table.untagged"]


def test_a_caller_that_keeps_all_rows_of_a_cursor_can_read_their_shared_fields_and_the_last_row(page):
    table = page.table()
    rows = list(table.counted([0] * 40))
    assert ([row.columns() for row in rows], rows[-1].number()) == ([7] * 40, 39)
    assert [row.columns() for row in list(table.held())] == [7] * 3


def test_one_by_one_releases_the_previous_row(page):
    first, second = itertools.islice(page.from_text("ab").rows(), 2)
    assert second.letter() == ord("b")
    with raises(ValueError, "released"):
        first.letter()


@pytest.mark.parametrize("order", [[1, 1], [1, 2, 1]])
def test_a_row_that_the_caller_changes_between_steps_does_not_count_as_reused(page, order):
    rows = page.table().forward(order)
    (first := next(rows)).set_columns(9)
    assert [row.number() for row in (first, *rows)] == order


@pytest.mark.parametrize(
    ("name", "order", "sizes"),
    [
        ("counted", [0, 1, 2], [1, 2]),
        ("counted", [0, 0, 0, 1, 0, 0], [1, 1, 1, 3]),
        ("singly", [0, 1, 2], [1, 1, 1]),
        ("indexed", [0, 1, 2], [3]),  # As a vector: the page has the whole batch before its loop can change the container.
    ],
)
def test_a_batch_ends_before_the_iterator_reuses_a_row(raw, name, order, sizes):
    table = ask(raw, method="table")["v"]
    loop = ask(raw, method=name, object=table, args=[order])["v"]
    assert [len(ask(raw, do="next", object=loop, batch=10)) for _ in sizes] == sizes


def test_a_reused_row_is_valid_until_the_next_step(raw):
    table = ask(raw, method="table")["v"]
    held = ask(raw, method="held", object=table)["v"]
    assert [ask(raw, method="number", object=ask(raw, do="next", object=held)["v"]) for _ in range(3)] == [0, 1, 2]


def test_a_shared_const_object_refuses_changes_that_other_hits_could_see(page):
    config = page.defaults()
    for change in (lambda: config.set_dpi(72), lambda: config.margin().set_top(3), config.margin().peek, lambda: page.dpi_of(config)):
        with raises(zhit.Raised, "the server has returned it as const"):
            change()
    config.other().set_top(2)
    assert (config.margin().top(), config.other().top(), page.read_dpi(config)) == (1, 2, 300)
    page.editable().set_dpi(72)
    config.margin().set_top(3)
    assert (config.dpi(), page.defaults().margin().top()) == (72, 3)


def test_a_constructor_warns_if_its_object_needs_a_shared_pointer(pool, log):
    with pool.open() as page:
        with raises(zhit.Raised, "needs a factory with std::make_shared"):
            page.node().share()
        page.adopt_node(page.node()).share()
        page.far_leaf()  # `around` runs this constructor on another thread.
    assert warned(log, 1) == ["node"]
    assert "returns std::make_shared" in log()
