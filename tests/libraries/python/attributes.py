"""With pickle, a page reads attributes and uses special methods. Without it, a page gets errors instead of wrong answers."""

# needs: python3

import asyncio
import sys
import threading
from unittest import mock

from pools import IN_PROCESS
from support import ROOT, equal, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit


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


books = zhit.Pool(Book, in_process=IN_PROCESS, handles=[Sheet, "__main__:Pen"])
with books.open() as book:
    equal((book.is_locked, book.size, hasattr(book, "missing")), (False, 3, False))
    equal((book.add(20).add(22).total, book.hook(), book.is_me(book)), (42, 42, True))
    empty, full, same = book
    equal((bool(empty), bool(full), len(full), full[1], list(full), 2 in full), (False, True, 2, 2, [1, 2], True))
    equal((full == same, full != same, full == empty, full == threading.Lock(), len({full, same})), (True, False, False, False, 2))
    full[0] = 7
    equal(full.cells, [7, 2])
    equal(("title" in book, "other" in book, bool(book)), (True, False, True))
    assert book.pen and book.pen == book.pen and book.pen in [1, book.pen]
    with raises(TypeError, "has no len"):
        len(book.pen)
    with raises(AttributeError, "private"):
        book._secret  # noqa: B018
assert full == full  # noqa: PLR0124
with raises(zhit.Lost, "the page has ended"):
    assert full != same
here = zhit.Pool(Book, in_process=True)
with here.open() as book:
    book.add(1)
with here.open() as book:
    Book.reads = 0
    book.add(1)
    equal(Book.reads, 1)  # The pool knows that it is a method.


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


with zhit.Pool(Shelf, in_process=IN_PROCESS).open() as shelf:
    equal((shelf.count(), shelf.kind()), (1, "shelf"))
    shelf.load()
    equal(shelf.title, "loaded")  # The class has a method of this name.
    equal((shelf.hidden, shelf.width), (7, 80))
    with raises(AttributeError, "zhit calls it"):
        shelf.close  # noqa: B018


async def check_asyncio():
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


asyncio.run(check_asyncio())

with zhit.Pool(PlainBook, in_process=IN_PROCESS, pickle=False).open() as book:
    for wrong in lambda: bool(book.is_locked), lambda: book.size == 3, lambda: book.size != 3, lambda: book.size < 3:
        with raises(TypeError, "pickle=True"):
            wrong()
    assert book.sheet, "a method is true"
    equal((bool(book.sheet(0)), bool(book.sheet(1)), bool(book.take_pen())), (False, True, True))
with raises(ValueError, "without pickle"):
    zhit.Pool(Book, address="books.sock", handles=[Sheet])
with raises(TypeError, "a list of classes"):
    zhit.Pool(Book, handles=Sheet)

for may_pickle in True, False:
    writers = zhit.Pool(Writer, in_process=True, pickle=may_pickle)
    Writer.events.clear()
    with writers.open() as writer:
        writer.write()
    mine = LookupError("mine")
    with raises(LookupError) as caught, writers.open():
        raise mine
    assert caught[0] is mine
    writers.open().__enter__()._caller.link.close()  # The page vanishes.
    vanished = (zhit.Lost, "the page has disconnected before the end of its block")
    equal(Writer.events, ["enter", "write", None, "enter", (LookupError, "mine"), "enter", vanished])


class Book:
    def load(self):
        self.title = "loaded"

    def title(self):
        return "method"


books = zhit.Pool(Book, in_process=True)
for _ in range(2):
    with books.open() as book:
        link = book._caller.link
        with mock.patch.object(link, "exchange", wraps=link.exchange) as exchange:
            equal((book.title(), exchange.call_count), ("method", 1))  # Even the first use is a single request.
        book.load()
        equal(book.title, "loaded")
