"""The class that the tests of the PHP, Node and Java clients call."""

import os
import time
import weakref

import zhit
from sample import Sample


class SoldOut(LookupError):
    def __init__(self, item):
        super().__init__(f"no {item}")
        self.item = item


class Shop(Sample):
    def __init__(self, *, hit="", close_fails=False):
        self.close_fails, self.things, self.generators = close_fails, weakref.WeakSet(), weakref.WeakSet()

    def show(self, *args, **kwargs):
        return repr((args, kwargs))

    def make(self, name):
        self.things.add(thing := super().make(name))
        return thing

    def count(self, end):
        self.generators.add(generator := super().count(end))
        return generator

    def alive(self):
        return [len(self.things), len(self.generators)]

    def collections(self):
        return (1, {2}), bytearray(b"a")

    def buy(self, item):
        raise SoldOut(item)

    def work(self):
        while not zhit.cancelled():
            zhit.progress(1)
            time.sleep(0.01)

    def crash(self):
        os.kill(os.getpid(), 9)

    def close(self):
        if self.close_fails:
            raise OSError("cannot flush")
