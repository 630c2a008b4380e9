"""A result that arrives as a copy and refers to an object in the server is refused."""

import collections
import contextlib
import dataclasses
import io
import threading

import pytest
import zhit
from support import equal, raises

pytestmark = pytest.mark.modes("in_process", "python39", "python314")

Pair = collections.namedtuple("Pair", "style number")


class Style:
    pass


class Sheet:
    def __init__(self, parent):
        self.parent, self.rows = parent, []

    def append(self, row):
        self.rows.append(row)


class Cell:
    __slots__ = ("styles",)

    def __init__(self, *styles):
        self.styles = {"all": styles}


class Book:
    handles = (Style,)

    def __init__(self):
        self.active = Sheet(self)

    def harmless(self):
        return [self, Style(), {"a": (Style(),)}, Pair(Style(), 1), Cell(), Sheet(None), self.rows]

    def cells(self):
        yield {"row": [Cell(), Cell(Style()), Cell(Style())], "sheet": Sheet(None)}

    def locked(self):
        return Sheet(threading.Lock())

    def rows(self):
        return self.active.rows


class Tab(Sheet):
    pass


@dataclasses.dataclass
class Folder:
    name: str = ""

    def harmless(self):
        return [self, Tab(None)]

    def tab(self):
        return Tab(self)


def printed(use, cls=Book, **arguments):
    with contextlib.redirect_stderr(io.StringIO()) as stderr, zhit.Pool(cls, in_process=True, **arguments).open() as book:
        use(book)
    return stderr.getvalue().splitlines()


def fill(book):
    book.active.append(1)
    equal(book.rows(), [1])


def test_harmless_results_are_accepted():
    equal(printed(lambda book: book.harmless()), [])
    equal(printed(lambda folder: folder.harmless(), Folder), [])


def test_an_error_names_the_class_that_contains_the_lock():
    with raises(TypeError, "Sheet, which contains it, to `handles`"):
        printed(lambda book: book.locked())


def test_a_handle_is_accepted():
    equal(printed(fill, handles=[f"{__name__}:Sheet"]), [])


@pytest.mark.parametrize(
    ("name", "cls", "use"),
    [
        ("Sheet", Book, lambda book: book.active),
        ("Cell", Book, lambda book: list(book.cells())),
        ("Tab", Folder, lambda folder: folder.tab()),
    ],
)
def test_a_stray_copy_is_refused_each_time(name, cls, use):
    for _ in range(2):
        with raises(TypeError, f"add '{__name__}:{name}' to `handles` of the Pool, or return plain data. The method has run"):
            printed(use, cls)
