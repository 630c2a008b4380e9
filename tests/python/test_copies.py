"""Servers get a copy of a class that they cannot import. Results have the page's own classes, and the servers end with their Pool."""

import subprocess
import sys
import textwrap

import pytest
from support import equal

DEFINITIONS = """
import dataclasses, enum, functools, os, typing, zhit

class Colour(enum.Enum):
    RED = 1

@dataclasses.dataclass
class Point:
    x: int
    def label(self):
        return LABEL

class Pair(typing.NamedTuple):
    colour: Colour
    point: Point

class Refused(Exception):
    pass

class Part:
    def pid(self):
        return os.getpid()

@functools.lru_cache(maxsize=None)
def total(n):
    return n and n + total(n - 1)

class Engine:
    handles = (Part,)
    step = 0
    @classmethod
    def setup(cls):
        cls.step = total(4)
    @functools.cached_property
    def colour(self):
        return Colour.RED
    def shift(self, point):
        return Pair(self.colour, Point(point.x + self.step))
    def refuse(self):
        raise Refused("no")
    def part(self):
        return Part()
    def echo(self, value):
        return value

LABEL = "old"
"""
USES = """
pool = zhit.Pool(Engine)
with pool.open() as engine:
    method, LABEL = Point.label, "new"
    pair = engine.shift(Point(1))
    assert type(pair) is Pair and pair == (Colour.RED, Point(11)), pair
    assert Point.label is method and pair.point.label() == "new"
    pid = engine.part().pid()
    assert pid != os.getpid()
    try:
        engine.refuse()
    except Refused as error:
        assert type(error) is Refused

    # The copy lacks this class. Its own copy must not reset `Engine.step`.
    @dataclasses.dataclass
    class Later:
        point: Point
        def engine(self):
            return Engine
    assert engine.echo(Later(Point(2))) == Later(Point(2)) and engine.shift(Point(1)).point.x == 11
with zhit.Pool(Engine, pickle=False) as plain, plain.open() as other:
    assert other.shift(Point(1)) == Pair(Colour.RED, Point(11))
del pool, engine
__import__("pools").wait_for_end(pid)
print("ok")
"""
BODY = textwrap.indent(DEFINITIONS + USES, "    ")
SPAWN = """
import multiprocessing, zhit
def helper():
    return "ok"
def main():
    class Local:
        def run(self):
            return helper()
    with zhit.Pool(Local).open() as local:
        print(local.run())
if __name__ == "__main__":
    multiprocessing.get_context("spawn").Process(target=main).start()
"""
REDEFINES = """
import os, pools, zhit
pids = []
for version in range(3):
    class Engine:
        def run(self, version=version):
            return version, os.getpid()
    pool = zhit.Pool(Engine)
    with pool.open() as engine:
        got, pid = engine.run()
    assert got == version
    pids.append(pid)
for pid in pids[:2]:
    pools.wait_for_end(pid)
print("ok")
"""
LOCKED = "import threading, zhit\nLOCK = threading.Lock()\nclass Locked:\n    def run(self): return LOCK\nzhit.Pool(Locked).start()"
SCRIPTS = {
    "local": f"def main():\n{BODY}\nmain()",
    "guarded": f"if __name__ == '__main__':\n{BODY}",
    "reloaded": "main = __import__('sys').modules.pop('__main__')" + DEFINITIONS + USES,
    "spawn": SPAWN,
}


def test_a_class_without_a_file_is_copied(site):
    equal(site.run(sys.executable, "-c", DEFINITIONS + USES), "ok\n")


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_class_of_a_script_is_copied(site, name):
    site.write(f"{name}.py", SCRIPTS[name])
    equal(site.run(sys.executable, f"{name}.py"), "ok\n")


def test_a_redefined_class_gets_new_servers(site):
    equal(site.run(sys.executable, "-c", REDEFINES), "ok\n")


def test_a_copy_finds_a_module_of_the_callers_former_path(site):
    site.write("lib/factory.py", SPAWN)
    equal(site.run(sys.executable, "-c", "import sys; sys.path.append('lib'); import factory; sys.path.pop(); factory.main()"), "ok\n")


def test_the_error_names_what_cannot_be_copied(site):
    error = site.run(sys.executable, "-c", LOCKED, code=1, stderr=subprocess.STDOUT).splitlines()[-1]
    assert "Locked" in error and "_thread.lock" in error and "module" in error, error
