"""A function can be the target of a pool, and an ordinary method `setup` belongs to the pages."""

# needs: python3

import sys

from support import ROOT, Site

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
import contextlib, functools, importlib, os, sqlite3, sys
import zhit
import lib
from support import equal, raises

def of_script(words):
    return lib.Text(words * 2)

if __name__ == "__main__":
    for pool in zhit.Pool(lib.load), zhit.Pool("lib:load", in_process=True), zhit.Pool(lib.load, address=sys.argv[1]):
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

    pool = zhit.Pool(lib.load, in_process=True)
    with pool.open("ab") as text, pool.open("table") as table:
        equal([text.size(), table.size], [2, 7])
    assert "load is a function" in str(pool.ask_all("blank").failed)

    for target, arguments, size in (of_script, ["ab"], 4), (lib.Letter.blank, [], 6), (lib.Text, ["a"], 1):
        with zhit.Pool(target) as pool, pool.open(*arguments) as text:
            equal([text.size(), text.pid() == os.getpid()], [size, False])
            text.setup("")
            equal(text.size(), 0)
    with zhit.Pool(sqlite3.connect, handles=[sqlite3.Cursor]) as pool, pool.open(":memory:") as database:
        equal(database.execute("select 42").fetchall(), [(42,)])

    with zhit.Pool(importlib.import_module, handles=[lib.Text]) as pool, pool.open("lib") as module:
        equal([module.load("ab").size(), module.Text().pid() == os.getpid()], [2, False])

    async def later(): ...
    for wrong, text in (later, "no event loop"), (contextlib.contextmanager(lambda: (yield)), "it yields"):
        with raises(TypeError, text):
            zhit.Pool(wrong)
    for wrong in functools.partial(lib.load, "a"), lib.Text().part:
        with raises(TypeError, "a function that calls it"):
            zhit.Pool(wrong)
    for wrong, text in (lib.load, "a function has none"), (lib.Text, "add @classmethod"):
        with raises(TypeError, text):
            zhit.Pool(wrong, in_process=True, setup_args=[1]).start()
"""

with Site() as site:
    env = {"PYTHONPATH": f"{ROOT / 'python'}:{ROOT / 'tests/libraries'}"}
    site.write("lib.py", LIB)
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "lib:load", env=env)
    site.run(sys.executable, site.write("page.py", PAGE), site.listener("--wait", "60s"), env=env)
