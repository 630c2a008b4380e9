"""Waiting jobs share a Hit, `map` takes chunks, and no job gets lost or runs on the wrong object."""

# needs: python3

import asyncio
import contextlib
import gc
import importlib
import io
import logging
import math
import os
import sys
import threading
import weakref
from pathlib import Path

from pools import prepare
from support import PATIENCE, ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit
from zhit._page import jobs

ENGINE = """
import logging, os, threading, time, zhit, zhit.server

class Document:
    pass

class Base:
    def echo(self, value):
        return value

class Engine(Base):
    session, hits = None, 0

    def hit(self, _=None):
        frame = __import__("sys")._getframe()
        while frame.f_code.co_name != "answer":
            frame = frame.f_back
        if Engine.session is not (session := frame.f_locals["self"]):  # Each Hit has one.
            Engine.session, Engine.hits = session, Engine.hits + 1
        self.calls = getattr(self, "calls", 0) + 1
        return os.getpid(), Engine.hits, self.calls

    def work(self, name):
        with open("events", "a") as file:
            print(name, file=file)
        if name == "crash":
            os._exit(1)
        if name == "retire":
            zhit.retire()
        while name == "hold" and not os.path.exists("free"):
            time.sleep(0.01)
        if name == "raise" or isinstance(name, Document):
            raise KeyError("no such item")
        return threading.Lock() if name == "lock" else [name] if name == "list" else name

    def write(self, file, text):
        logging.getLogger("engine").warning(text)
        file.write(text.encode())
        return zhit.label()

class Other(Engine):
    def echo(self, value):
        return None

class Closing(Engine):
    def close(self):
        self.work("close")

def make():
    return Engine()
"""
UNREAD = "import engine, zhit; zhit.Pool(engine.Engine).map('work', range(50))"


def events():
    lines = Path("events").read_text().splitlines()
    Path("events").write_text("")
    return lines


def queued(pool, calls):
    """Returns the results of jobs that have all waited at the same time. The pool has one slot."""
    Path("free").unlink(missing_ok=True)
    futures = [pool.submit("work", "hold"), *(call() for call in calls)]
    Path("free").touch()
    results = [future.result(PATIENCE) for future in futures][1:]
    events()
    return results


def hits(pool):
    results = queued(pool, [lambda: pool.submit("hit")] * 5)
    equal({calls for _, _, calls in results}, {1})
    return len({(pid, hit) for pid, hit, _ in results})


def check_sharing(pool):
    equal(hits(pool), 1)
    before, _, after = queued(pool, [lambda: pool.submit("hit"), lambda: pool.submit("work", "retire"), lambda: pool.submit("hit")])
    assert before[0] != after[0]

    def with_callback():
        future = pool.submit("hit")
        future.add_done_callback(lambda _: nested.append(pool.call("echo", "nested")))
        return future

    nested = []
    queued(pool, [with_callback, lambda: pool.submit("hit")])
    equal(nested, ["nested"])

    class Collect(logging.Handler):
        def emit(self, record):
            records.append(record.getMessage())

    records, labels, files = [], list("aabb"), [io.BytesIO() for _ in range(4)]
    logging.getLogger("engine").addHandler(Collect())
    calls = [lambda n=n: pool.options(label=labels[n]).submit("write", files[n], str(n)) for n in range(4)]
    equal((queued(pool, calls), [file.getvalue() for file in files], records), (labels, [b"0", b"1", b"2", b"3"], list("0123")))
    list(pool.map("write", files, "wxyz", chunksize=3))
    equal(([file.getvalue() for file in files], records[4:]), ([b"0w", b"1x", b"2y", b"3z"], list("wxyz")))


def check_chunks(pool):
    equal(list(pool.map("echo", range(100), chunksize=7)), list(range(100)))
    equal([calls for _, _, calls in pool.map("hit", range(5), chunksize=5)], [1] * 5)
    results = pool.map("work", ["a", "raise", "lock", "list", "b", threading.Lock()], chunksize=4, return_exceptions=True)
    equal([type(result) for result in results], [str, KeyError, TypeError, list, str, TypeError])
    equal(sorted(events()), ["a", "b", "list", "lock", "raise"])
    results = pool.map("work", ["a", "raise", "b"], chunksize=3)
    equal(next(results), "a")
    with raises(KeyError):
        next(results)
    events()
    with raises(ValueError, "chunksize=0"):
        pool.map("echo", [1], chunksize=0)


def check_unread(pool):
    pool.map("work", range(100))
    kept = pool.map("echo", range(100), chunksize=3)
    pool.map("echo", range(10**12)).close()
    pool.map("echo", iter(range(100)))
    with contextlib.redirect_stderr(io.StringIO()) as stderr:
        pool.close()
    equal((len(events()), list(kept), stderr.getvalue().count("only its first 8 items")), (100, list(range(100)), 1))
    site.run(sys.executable, "-c", UNREAD)
    equal(len(events()), 50)


def check_errors(pool):
    used = Engine()
    used.rate = 10
    for method, text in (used.echo, "without its attributes"), (engine.Other.echo, "another class"), (engine.Other().hit, "another class"):
        for use in pool.call, pool.submit, pool.map:
            with raises(TypeError, text):
                use(method, [1])
    equal([pool.call(method, 1) for method in (Engine().echo, engine.Base.echo)], [1, 1])

    for chunksize in 1, 2:
        documents = [engine.Document() for _ in range(4)]
        alive, errors = weakref.WeakSet(documents), list(pool.map("work", documents, chunksize=chunksize, return_exceptions=True))
        errors.append(pool.submit("work", documents[0]).exception())
        del documents
        eventually("the arguments are freed", lambda alive=alive: (gc.collect(), not alive)[1])
        equal({type(error) for error in errors}, {KeyError})

    with pool.open(), raises(zhit.Busy, "pool.submit") as caught:
        asyncio.run(pool.options(wait=0.1).call_async("echo", 1))
    assert "--" not in str(caught[0]) and "`wait`" in str(caught[0]), caught[0]
    events()


with Site() as site:
    prepare(site)
    site.write("engine.py", ENGINE)
    site.write("events", "")
    os.environ.update(site.env)
    os.chdir(site.folder)
    sys.path.insert(0, str(site.folder))
    engine = importlib.import_module("engine")
    Engine, jobs.SHARE_SECONDS = engine.Engine, math.inf

    with zhit.Pool(Engine, wait=PATIENCE, logging=True) as pool:
        check_sharing(pool)
        check_chunks(pool)
        results = pool.map("work", ["a", "crash", "b", "c"], chunksize=3, return_exceptions=True)
        equal(([type(result) for result in results], events()), ([zhit.Lost] * 3 + [str], ["a", "crash", "c"]))
        check_errors(pool)
        jobs.SHARE_SECONDS = 0
        equal(hits(pool), 5)
        jobs.SHARE_SECONDS = math.inf
        check_unread(pool)
    with zhit.Pool(Engine, wait=PATIENCE, max_hits=100) as pool:
        equal(hits(pool), 5)
    with zhit.Pool(engine.make, wait=PATIENCE) as pool:
        equal(hits(pool), 1)
        check_chunks(pool)
    check_chunks(zhit.Pool(Engine, in_process=True))
    list(zhit.Pool(engine.Closing, in_process=True).map("work", "ab", chunksize=2))
    equal(events(), ["a", "close", "b", "close"])

    for flags, count in ((), 5), (("--share-hits",), 1):
        address = f"engine{count}.sock"
        site.start("zhit", "serve", "--listen", address, "--", sys.executable, "-m", "zhit.host", *flags, "engine:Engine", log="serve")
        eventually("the socket exists", Path(address).exists)
        with zhit.Pool(Engine, address=address, slots=1, wait=PATIENCE) as pool:
            equal(hits(pool), count)
            check_chunks(pool)
