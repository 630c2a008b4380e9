"""A function can be the target of a pool, and an ordinary method `setup` belongs to the pages."""

import contextlib
import functools
import importlib
import operator
import os
import sqlite3
import sys

import pytest
import zhit
from support import equal, raises

LIB = """
import os

class Part:
    pass

class Text:
    handles = (Part,)

    def __init__(self, words=""): self.words = words
    def setup(self, words): self.words = words
    def size(self): return len(self.words)
    def part(self): return Part()
    def pid(self): return os.getpid()
    def close(self): open("closed", "w").close()

    @classmethod
    def blank(cls): return cls(cls.__name__)

class Letter(Text):
    pass

class Table:
    size = 7

def load(words="abc"):
    return Table() if words == "table" else Text(words) if words else None
"""

PAGE = """
import os, zhit, lib
from support import equal

def of_script(words):
    return lib.Text(words * 2)

if __name__ == "__main__":
    with zhit.Pool(of_script) as pool, pool.open("ab") as text:
        equal([text.size(), text.pid() == os.getpid()], [4, False])
        text.setup("")
        equal(text.size(), 0)
"""


@pytest.fixture(autouse=True)
def lib(here):
    here.write("lib.py", LIB)
    return importlib.import_module("lib")


@pytest.fixture(params=["servers", "no_servers", "address"])
def pool(request, site, lib):
    if request.param == "address":
        site.worker("--server", "--", sys.executable, "-m", "zhit.host", "lib:load")
        return zhit.Pool(lib.load, address=site.listener("--wait", "60s"))
    return zhit.Pool(lib.load) if request.param == "servers" else zhit.Pool("lib:load", in_process=True)


def test_a_function_makes_the_instance_of_each_page(pool, lib):
    with pool:
        with pool.open("ab") as text:
            equal(text.size(), 2)
            text.setup("four")
            equal([text.size(), repr(text.part())], [4, "<lib:Part in a server>"])
        os.remove("closed")
        equal(pool.call(lib.Text.size), 3)
        os.remove("closed")
        with raises(TypeError, "load has returned None"), pool.open(""):
            pass


def test_a_function_may_return_several_classes(lib):
    pool = zhit.Pool(lib.load, in_process=True)
    with pool.open("ab") as text, pool.open("table") as table:
        equal([text.size(), table.size], [2, 7])


def test_ask_all_refuses_a_function(lib):
    pool = zhit.Pool(lib.load, in_process=True)
    assert "load is a function" in str(pool.ask_all("blank").failed)


def test_a_function_of_the_script_is_a_target(site):
    site.run(sys.executable, site.write("page.py", PAGE))


@pytest.mark.parametrize(("name", "arguments", "size"), [("Letter.blank", [], 6), ("Text", ["a"], 1)])
def test_an_ordinary_setup_belongs_to_the_pages(lib, name, arguments, size):
    target = operator.attrgetter(name)(lib)
    with zhit.Pool(target) as pool, pool.open(*arguments) as text:
        equal([text.size(), text.pid() == os.getpid()], [size, False])
        text.setup("")
        equal(text.size(), 0)


def test_a_builtin_function_is_a_target():
    with zhit.Pool(sqlite3.connect, handles=[sqlite3.Cursor]) as pool, pool.open(":memory:") as database:
        equal(database.execute("select 42").fetchall(), [(42,)])


def test_a_module_is_an_instance(lib):
    with zhit.Pool(importlib.import_module, handles=[lib.Text]) as pool, pool.open("lib") as module:
        equal([module.load("ab").size(), module.Text().pid() == os.getpid()], [2, False])


def test_coroutines_and_context_managers_are_refused():
    async def later(): ...

    for wrong, text in (later, "no event loop"), (contextlib.contextmanager(lambda: (yield)), "it yields"):
        with raises(TypeError, text):
            zhit.Pool(wrong)


def test_partials_and_bound_methods_are_refused(lib):
    for wrong in functools.partial(lib.load, "a"), lib.Text().part:
        with raises(TypeError, "a function that calls it"):
            zhit.Pool(wrong)


def test_setup_args_need_a_class_method(lib):
    for wrong, text in (lib.load, "a function has none"), (lib.Text, "add @classmethod"):
        with raises(TypeError, text):
            zhit.Pool(wrong, in_process=True, setup_args=[1]).start()
