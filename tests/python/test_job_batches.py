"""Waiting jobs share a Hit, `map` takes chunks, and no job gets lost or runs on the wrong object."""

import asyncio
import gc
import importlib
import io
import itertools
import logging
import math
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import zhit
from pools import host
from support import PATIENCE, Site, equal, eventually, raises
from zhit._caller import jobs

both = pytest.mark.modes("program", "children")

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


@pytest.fixture(scope="module")
def engine(shared_here):
    shared_here.write("engine.py", ENGINE)
    return importlib.import_module("engine")


@pytest.fixture(autouse=True)
def no_events_and_endless_sharing(shared_here, monkeypatch):
    shared_here.write("events", "")
    monkeypatch.setattr(jobs, "SHARE_SECONDS", math.inf)


@pytest.fixture(scope="module")
def pool(engine):
    with zhit.Pool(engine.Engine, wait=PATIENCE, logging=True) as pool:
        yield pool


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


@both
def test_waiting_jobs_share_a_hit(pool):
    equal(hits(pool), 1)


@both
def test_retire_ends_the_sharing(pool):
    before, _, after = queued(pool, [lambda: pool.submit("hit"), lambda: pool.submit("work", "retire"), lambda: pool.submit("hit")])
    assert before[0] != after[0]


@both
def test_a_callback_can_use_the_slot(pool):
    def with_callback():
        future = pool.submit("hit")
        future.add_done_callback(lambda _: nested.append(pool.call("echo", "nested")))
        return future

    nested = []
    queued(pool, [with_callback, lambda: pool.submit("hit")])
    equal(nested, ["nested"])


@both
def test_each_job_has_its_own_label_files_and_records(pool, monkeypatch):
    class Collect(logging.Handler):
        def emit(self, record):
            records.append(record.getMessage())

    records, labels, files = [], list("aabb"), [io.BytesIO() for _ in range(4)]
    monkeypatch.setattr(logging.getLogger("engine"), "handlers", [Collect()])
    calls = [lambda n=n: pool.options(label=labels[n]).submit("write", files[n], str(n)) for n in range(4)]
    equal((queued(pool, calls), [file.getvalue() for file in files], records), (labels, [b"0", b"1", b"2", b"3"], list("0123")))
    list(pool.map("write", files, "wxyz", chunksize=3))
    equal(([file.getvalue() for file in files], records[4:]), ([b"0w", b"1x", b"2y", b"3z"], list("wxyz")))


@both
def test_map_takes_chunks(pool):
    check_chunks(pool)


@both
def test_a_crash_fails_only_its_chunk(pool):
    results = pool.map("work", ["a", "crash", "b", "c"], chunksize=3, return_exceptions=True)
    equal(([type(result) for result in results], events()), ([zhit.Lost] * 3 + [str], ["a", "crash", "c"]))


def test_a_method_of_a_changed_instance_or_of_another_class_is_refused(pool, engine):
    used = engine.Engine()
    used.rate = 10
    for method, text in (used.echo, "without its attributes"), (engine.Other.echo, "another class"), (engine.Other().hit, "another class"):
        for use in pool.call, pool.submit, pool.map:
            with raises(TypeError, text):
                use(method, [1])
    equal([pool.call(method, 1) for method in (engine.Engine().echo, engine.Base.echo)], [1, 1])


@both
def test_errors_do_not_keep_the_arguments_alive(pool, engine):
    for chunksize in 1, 2:
        documents = [engine.Document() for _ in range(4)]
        alive, errors = weakref.WeakSet(documents), list(pool.map("work", documents, chunksize=chunksize, return_exceptions=True))
        errors.append(pool.submit("work", documents[0]).exception())
        del documents
        eventually("the arguments are freed", lambda alive=alive: (gc.collect(), not alive)[1])
        equal({type(error) for error in errors}, {KeyError})


@both
def test_busy_recommends_submit(pool):
    with pool.open(), raises(zhit.Busy, "pool.submit") as caught:
        asyncio.run(pool.options(wait=0.1).call_async("echo", 1))
    assert "--" not in str(caught[0]) and "`wait`" in str(caught[0]), caught[0]


@both
def test_sharing_ends_after_its_time(pool, monkeypatch):
    monkeypatch.setattr(jobs, "SHARE_SECONDS", 0)
    equal(hits(pool), 5)


@both
def test_close_finishes_unread_maps(pool):
    pool.map("work", range(100))
    kept = pool.map("echo", range(100), chunksize=3)
    pool.map("echo", range(10**12)).close()
    pool.map("echo", iter(range(100)))
    with raises(RuntimeError, "only its first 8 items"):
        pool.close()
    equal((len(events()), list(kept)), (100, list(range(100))))
    pool.close()


@both
def test_only_a_block_that_ends_normally_raises_for_an_unread_map(pool: Any) -> None:
    def cases() -> Iterator[tuple[Any, Callable[[Any], object]]]:
        yield pool, lambda pool: pool.map("echo", itertools.count())
        yield zhit.Executor(1), lambda executor: executor.map(abs, itertools.count(), buffersize=2)

    for owner, leave_unread in cases():
        with raises(RuntimeError, "results were never read"), owner:
            leave_unread(owner)
    for owner, leave_unread in cases():
        with raises(KeyError), owner:
            leave_unread(owner)
            raise KeyError
    pool.close()


class Failing(list[int]):
    def __iter__(self) -> Iterator[int]:
        yield from super().__iter__()
        raise ValueError


@pytest.mark.parametrize("good", [3, 30], ids=["at once", "later"])
def test_close_raises_if_the_input_of_an_unread_map_fails(pool: Any, good: int) -> None:
    pool.map("echo", Failing(range(good)))
    with raises(RuntimeError, "cannot run the remaining items of map(echo): ValueError"):
        pool.close()


def test_close_raises_if_no_server_can_finish_an_unread_map(engine: Any) -> None:
    pool = zhit.Pool("engine:Engine", address="nowhere.sock", slots=1)
    pool.map("echo", range(10**9))
    with raises(RuntimeError, "no server works"):
        pool.close()


@both
def test_an_unfinished_map_fails_the_exit(shared_site: Site, engine: Any) -> None:
    source = "import engine, zhit; zhit.Pool(engine.Engine).map('echo', iter(int, None))"
    shared_site.run(sys.executable, "-c", source, code=1, env={"ZHIT_WARNINGS": "ignore:map-unread"})
    assert "zhit: cannot finish map(echo): " in shared_site.log("run"), shared_site.log("run")


@both
def test_the_exit_finishes_an_unread_map(shared_site, engine):
    shared_site.run(sys.executable, "-c", UNREAD)
    equal(len(events()), 50)


@both
def test_jobs_share_no_hit_with_max_hits(engine):
    with zhit.Pool(engine.Engine, wait=PATIENCE, max_hits=100) as pool:
        equal(hits(pool), 5)


def test_a_factory_shares_hits_and_takes_chunks(engine):
    with zhit.Pool(engine.make, wait=PATIENCE) as pool:
        equal(hits(pool), 1)
        check_chunks(pool)


def test_chunks_work_without_servers(engine):
    check_chunks(zhit.Pool(engine.Engine, in_process=True))


def test_each_instance_of_a_chunk_is_closed(engine):
    list(zhit.Pool(engine.Closing, in_process=True).map("work", "ab", chunksize=2))
    equal(events(), ["a", "close", "b", "close"])


@pytest.mark.parametrize(("flags", "count"), [((), 5), (("--share-hits",), 1)], ids=["default", "share_hits"])
def test_a_host_decides_whether_jobs_share_hits(shared_site, engine, flags, count):
    address = host(shared_site, f"engine{count}", *flags, "engine:Engine")
    with zhit.Pool(engine.Engine, address=address, slots=1, wait=PATIENCE) as pool:
        equal(hits(pool), count)
        check_chunks(pool)
