"""The class that the cases call, with its handles, values and exceptions."""

import ctypes
import dataclasses
import os
import pathlib
import resource
import sys  # noqa: F401  `Book.run` executes code that uses it.
import threading
import time


class Refused(Exception):
    def __init__(self, *, status, socket=None):
        super().__init__(f"status {status}")
        self.status, self.socket = status, socket


class Unprintable(Exception):
    def __str__(self):
        return f"lock is {self.lock.locked()}"


@dataclasses.dataclass
class Size:
    width: int


class Tab:
    def __init__(self, name):
        self.name = name

    def title(self):
        return self.name

    def close(self):
        return "closed"


class Book:
    handles = (Tab,)
    threads = []  # noqa: RUF012

    @classmethod
    def setup(cls):
        cls.threads.append(threading.get_ident())

    def __init__(self, name=""):
        if name == "invalid":
            raise Refused(status=400)
        self.name, self.events, self.thread = name, [], threading.get_ident()

    def close(self):
        assert self.thread == threading.get_ident()
        if self.name == "fatal":
            os._exit(1)
        if self.name == "dirty":
            raise OSError(28, "disk full")
        if self.name.startswith("/"):
            pathlib.Path(self.name).write_text(" ".join(self.events))

    def echo(self, value=None, **more):
        return more or value

    def where(self):
        return (
            threading.current_thread() is threading.main_thread(),
            self.thread == threading.get_ident(),
            sorted(self.threads),
            self.thread,
        )

    def run(self, code):
        exec(code)  # noqa: S102

    def tab(self, name):
        return {"tab": Tab(name)}

    def title_of(self, tab):
        return tab.name

    def log(self):
        return self.events

    def count(self, end):
        try:
            for number in range(end):
                self.events.append(str(number))
                yield Size(number)
            raise KeyError(end)
        finally:
            self.events.append("finally")

    def letters(self):
        yield from "ab"

    def hold(self, path):
        pathlib.Path(path + ".held").touch()
        while not os.path.exists(path):
            time.sleep(0.01)
        return "late"

    def crash(self):
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        ctypes.string_at(0)

    def lock(self):
        return threading.Lock()

    async def later(self):
        pass

    @classmethod
    def double(cls, value):
        return 2 * value
