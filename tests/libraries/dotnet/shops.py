"""Starts the servers of test_later.py, and of the tests of sessions and commits in .NET and PHP. They record in the file "log" what has run."""

import fixtures
import pytest
from common import class_worker

LANGUAGES = ["python", pytest.param("c++", marks=pytest.mark.needs("c++"))]

CLASSES = """
import os, time

def note(line):
    with open("log", "a") as log:
        print(line, file=log)

class Cart:
    total = 0.0
    def put(self, count, price):
        self.total += count * price
        return self.total
    def pack(self, size): return size

class Shop:
    handles = (Cart,)
    def __init__(self, fault=""):
        if fault == "open": raise KeyError("closed today")
        self.fault = fault
    def __enter__(self): return self
    def __exit__(self, kind, *_):
        note("rolled back" if kind else "committed")
        if self.fault == "exit": raise OSError("disk full")
    def cart(self): return Cart()
    def total(self, cart): return cart.total
    def sum(self, numbers): return float(sum(numbers))
    def twice(self, numbers): return [2 * float(number) for number in numbers]
    def note(self, text): note(text)
    def fail(self): raise RuntimeError("sold out")
    def size(self, stream): return len(stream.read())
    def receipt(self): yield b"more than one byte"
    def crash(self): os._exit(1)
    def stall(self):
        while not os.path.exists("go"): time.sleep(0.01)

class Journal(Shop):
    def spoil(self): self.fault = "close"
    def close(self):
        if self.fault: raise OSError("disk full")

def factory():
    note("factory")
    return Shop()

def locked(key): return Shop()
"""

PROGRAM = """
while read -r line; do last=$line; echo noted; done
[ "$last" != hang ] || exec sleep 600
exit "$last"
"""


def serve(site, language, name="Shop"):
    """Starts a worker with one slot."""
    site.write("log", "")
    if language == "python":
        site.write("shop.py", CLASSES)
        class_worker(site, f"shop:{name}", "--slots", "1")
    else:
        site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/shop.cpp"))


def serve_program(site):
    """Starts a program that exits with the number in its last request, or hangs."""
    site.worker("--slots", "1", "--framing", "lines", "--exit-wait", "60s", "--", "sh", "-c", PROGRAM)


def assert_begin(lines, *beginnings):
    assert [line[: len(start)] if line.startswith(start) else line for line, start in zip(lines, beginnings)] == list(beginnings)
    assert len(lines) == len(beginnings)


def log(site):
    return (site.folder / "log").read_text().splitlines()
