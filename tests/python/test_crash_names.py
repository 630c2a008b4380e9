"""`ps` shows the class of a pool's server, and a crash names the constructor, property, generator or function that has run."""

import sys

ENGINE = """
import os

def convert(item):
    os._exit(1)

class Engine:
    def __init__(self, crashes=False):
        if crashes: os._exit(1)
    def command(self):
        return open("/proc/self/cmdline").read().split("\\0")
    @property
    def size(self):
        os._exit(1)
    def rows(self):
        yield os._exit(1)
"""
PAGE = """
import zhit
from engine import Engine, convert

def check(name, function):
    try:
        function()
    except zhit.Lost as error:
        assert f"during {name}, the server" in str(error), error
    else:
        raise AssertionError(name)

def page(use, *args):
    with pool.open(*args) as engine:
        use(engine)

with zhit.Pool(Engine, processes=1) as pool:
    assert pool.call("command")[2] == "zhit=engine:Engine"
    check("__init__", lambda: page(id, True))
    check("size", lambda: page(lambda engine: engine.size))
    check("next(rows)", lambda: page(lambda engine: list(engine.rows())))
with zhit.Executor(1) as executor:
    check("convert", executor.submit(convert, 1).result)
    check("convert", lambda: list(executor.map(convert, range(4), chunksize=4)))
"""


def test_a_crash_names_what_has_run(site):
    site.write("engine.py", ENGINE)
    site.run(sys.executable, site.write("page.py", PAGE), seconds=150)
