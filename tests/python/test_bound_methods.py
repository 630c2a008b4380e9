"""Each job runs on a new instance, so a pool refuses a bound method whose instance differs from a new one."""

import importlib

import pytest
import zhit

BOOKS = """
import array, dataclasses, decimal, logging, math, re, threading

@dataclasses.dataclass
class Sheet:
    number: int
    title: str = dataclasses.field(default="", compare=False)

class Style:
    def __init__(self, book):
        self.book, self.size = book, 10

class Book:
    def __init__(self, factor=2):
        self.factor, self.style, self.cover, self.lock = factor, Style(self), Sheet(0), threading.Lock()
        self.others = [float("nan"), array.array("i", [1]), decimal.Decimal(1), re.compile("a"), logging.getLogger("a"), math, self.scale]
        self.rule = lambda value: value * factor
    def scale(self, value):
        return value * self.factor

class Tuned(Book):
    setup = classmethod(lambda cls: None)

def large_book():
    return Book(3)

class Rows(list):
    __slots__ = ("width",)
    closed = []
    def __init__(self):
        self.width = 2
        self.append(1)
    def area(self):
        return len(self) * self.width
    def close(self):
        self.closed.append(self)
"""
CHANGES = [
    "book.factor = 3",
    "book.factor = 2.0",
    "book.extra = None",
    "del book.lock",
    "book.style.size = 11",
    "book.cover.title = 'new'",
    "book.others.pop()",
    "book.others[1][0] = 2",
    "book.rule = lambda value: 0",
    "book.rule = type(book)(3).rule",
]


@pytest.fixture(scope="module")
def books(shared_here):
    shared_here.write("books.py", BOOKS)
    return importlib.import_module("books")


def refused():
    return pytest.raises(TypeError, match="without its attributes")


@pytest.mark.parametrize("change", CHANGES)
def test_method_of_changed_instance_is_refused(books, change):
    pool, book = zhit.Pool("books:Book", in_process=True), books.Book()
    assert pool.call(book.scale, 1) == 2
    exec(change, {"book": book})  # noqa: S102
    with refused():
        pool.submit(book.scale, 1)


def test_method_of_a_class_with_setup_is_accepted(books, capsys):
    book = books.Tuned()
    assert zhit.Pool(books.Tuned, in_process=True).call(book.scale, 1) == 2
    assert capsys.readouterr().err == ""


def test_instance_is_compared_with_result_of_factory(books):
    assert zhit.Pool(books.large_book, in_process=True).call(books.Book(3).scale, 1) == 3
    for target in books.large_book, "books:large_book":
        with refused():
            zhit.Pool(target, in_process=True).call(books.Book().scale, 1)


def test_method_is_refused_if_constructor_needs_arguments(books):
    with refused() as caught:
        zhit.Pool(books.Sheet, in_process=True).call(books.Sheet(1).__eq__, 1)
    assert "number" in str(caught.value.__cause__)


def test_slots_and_items_count_and_new_instance_is_closed(books):
    pool, wide, long = zhit.Pool(books.Rows, in_process=True), books.Rows(), books.Rows()
    wide.width = 3
    long.append(2)
    for rows in wide, long:
        with refused():
            pool.call(rows.area)
    assert [rows.area() for rows in books.Rows.closed] == [2, 2]
    assert pool.call(books.Rows().area) == 2
