"""With pickle, a page reads attributes and uses special methods. Without it, a page gets errors instead of wrong answers."""

import asyncio
import operator
import threading
from unittest import mock

import pytest
import zhit
from pools import IN_PROCESS
from support import equal, raises

pytestmark = pytest.mark.modes("in_process", "python39", "python314", "program")
with_children_too = pytest.mark.modes("in_process", "python39", "python314", "program", "children")
without_servers = pytest.mark.modes("in_process", "python39", "python314")


class Sheet:
    def __init__(self, cells):
        self.cells = cells

    def __len__(self):
        return len(self.cells)

    def __getitem__(self, index):
        return self.cells[index]

    def __setitem__(self, index, value):
        self.cells[index] = value

    def __eq__(self, other):
        return self.cells == other.cells if isinstance(other, Sheet) else NotImplemented


class Pen:
    pass


class Book:
    reads = 0

    def __init__(self):
        self.is_locked, self.total, self.pen, self.hook = False, 0, Pen(), lambda: self.total
        self.sheets = [Sheet([]), Sheet([1, 2]), Sheet([1, 2])]

    def __getattribute__(self, name):
        Book.reads += name == "add"
        return object.__getattribute__(self, name)

    @property
    def size(self):
        return 3

    def add(self, number):
        self.total += number
        return self

    def is_me(self, other):
        return other is self

    def __iter__(self):
        return iter(self.sheets)

    def __contains__(self, item):
        return item == "title"


class PlainBook(Book):
    handles = (Sheet, Pen)

    def sheet(self, number):
        return self.sheets[number]

    def take_pen(self):
        return self.pen


class Writer:
    events = []  # noqa: RUF012

    def __enter__(self):
        self.events.append("enter")

    def __exit__(self, kind, error, traceback):
        self.events.append(error and (kind, str(error)))
        if error:
            raise error

    def write(self):
        self.events.append("write")


class Shelf:
    def __init__(self):
        self.hidden = 7

    def count(self):
        return 1

    @classmethod
    def kind(cls):
        return "shelf"

    def load(self):
        self.title = "loaded"

    def title(self):
        raise AssertionError

    def hidden(self):
        raise AssertionError

    @property
    def width(self):
        return 80

    def close(self):
        pass


class Novel:
    def load(self):
        self.title = "loaded"

    def title(self):
        return "method"


@pytest.fixture(scope="module")
def books(shared_here, mode):
    with zhit.Pool(Book, in_process=mode in IN_PROCESS, handles=[Sheet, f"{__name__}:Pen"]) as pool:
        yield pool


@pytest.fixture
def book(books):
    with books.open() as book:
        yield book


@with_children_too
def test_a_page_reads_public_attributes(book):
    equal((book.is_locked, book.size, hasattr(book, "missing")), (False, 3, False))
    equal((book.add(20).add(22).total, book.hook(), book.is_me(book)), (42, 42, True))
    with raises(AttributeError, "private"):
        book._secret  # noqa: B018


def test_special_methods_reach_the_server(book):
    empty, full, same = book
    equal((bool(empty), bool(full), len(full), full[1], list(full), 2 in full), (False, True, 2, 2, [1, 2], True))
    equal((full == same, full != same, full == empty, full == threading.Lock(), len({full, same})), (True, False, False, False, 2))
    full[0] = 7
    equal(full.cells, [7, 2])
    equal(("title" in book, "other" in book, bool(book)), (True, False, True))


def test_a_handle_without_special_methods_is_a_plain_object(book):
    assert book.pen and book.pen == book.pen and book.pen in [1, book.pen]
    with raises(TypeError, "has no len"):
        len(book.pen)


@with_children_too
def test_a_comparison_after_the_block_is_refused(books):
    with books.open() as book:
        _, full, same = book
    check_comparisons(full, same, "the Hit has ended")


def check_comparisons(first: object, second: object, cause: str) -> None:
    """Only the comparisons that need no server work."""
    assert first == first and first not in [None]  # noqa: PLR0124
    for compare in operator.eq, operator.ne:
        for other in second, 1:
            with raises(TypeError, cause):
                compare(first, other)


@without_servers
def test_a_comparison_with_asyncio_is_refused() -> None:
    async def compare() -> None:
        async with zhit.Pool(PlainBook, in_process=True).open() as book:
            check_comparisons(await book.sheet(1), await book.sheet(2), "with asyncio")

    asyncio.run(compare())


@without_servers
def test_a_comparison_without_pickle_is_refused() -> None:
    with zhit.Pool(PlainBook, in_process=True, pickle=False).open() as book:
        check_comparisons(book.sheet(1), book.sheet(2), "without pickle")


@without_servers
def test_the_pool_remembers_its_methods():
    here = zhit.Pool(Book, in_process=True)
    with here.open() as book:
        book.add(1)
    with here.open() as book:
        Book.reads = 0
        book.add(1)
        equal(Book.reads, 1)  # The pool knows that it is a method.


def test_an_attribute_hides_a_method(shared_here, mode):
    with zhit.Pool(Shelf, in_process=mode in IN_PROCESS) as pool, pool.open() as shelf:
        equal((shelf.count(), shelf.kind()), (1, "shelf"))
        shelf.load()
        equal(shelf.title, "loaded")  # The class has a method of this name.
        equal((shelf.hidden, shelf.width), (7, 80))
        with raises(AttributeError, "zhit calls it"):
            shelf.close  # noqa: B018


@with_children_too
def test_asyncio_must_await_attributes(books):
    async def page():
        async with books.open() as book:
            sheet = (await book.sheets)[1]
            equal((await book.size, await sheet[0], await (await book.add(5)).total, await book.hook()), (3, 1, 5, 5))
            for wrong in lambda: bool(book.is_locked), lambda: book.size == 3, lambda: book.size > 0:
                with raises(TypeError, "write await"):
                    wrong()
            for wrong in bool, len, list:
                with raises(TypeError, "it would block"):
                    wrong(sheet)
            with raises(TypeError, "await add()"):
                await book.add

    asyncio.run(page())


@without_servers
def test_json_gives_errors_instead_of_wrong_answers():
    with zhit.Pool(PlainBook, in_process=True, pickle=False) as pool, pool.open() as book:
        for wrong in lambda: bool(book.is_locked), lambda: book.size == 3, lambda: book.size != 3, lambda: book.size < 3:
            with raises(TypeError, "pickle=True"):
                wrong()
        assert book.sheet, "a method is true"
        equal((bool(book.sheet(0)), bool(book.sheet(1)), bool(book.take_pen())), (False, True, True))


@without_servers
def test_wrong_handles_are_refused():
    with raises(ValueError, "without pickle"):
        zhit.Pool(Book, address="books.sock", handles=[Sheet])
    with raises(TypeError, "a list of classes"):
        zhit.Pool(Book, handles=Sheet)


@without_servers
@pytest.mark.parametrize("may_pickle", [True, False])
def test_a_context_manager_learns_how_the_block_has_ended(may_pickle):
    writers = zhit.Pool(Writer, in_process=True, pickle=may_pickle)
    Writer.events.clear()
    with writers.open() as writer:
        writer.write()
    mine = LookupError("mine")
    with raises(LookupError) as caught, writers.open():
        raise mine
    assert caught[0] is mine
    writers.open().__enter__()._caller.link.close()  # The page vanishes.
    vanished = (zhit.Lost, "the caller disconnected before the end of its block")
    equal(Writer.events, ["enter", "write", None, "enter", (LookupError, "mine"), "enter", vanished])


@without_servers
def test_a_call_is_a_single_request():
    books = zhit.Pool(Novel, in_process=True)
    for _ in range(2):
        with books.open() as book:
            link = book._caller.link
            with mock.patch.object(link, "exchange", wraps=link.exchange) as exchange:
                equal((book.title(), exchange.call_count), ("method", 1))  # Even the first use is a single request.
            book.load()
            equal(book.title, "loaded")
