"""`call`, `submit` and `map` run jobs as pages of their own. Also `setup_args`, `teardown`, `retire`, progress and cancelling."""

# needs: python3

import asyncio
import concurrent.futures
import importlib
import itertools
import os
import signal
import sys
import threading
from pathlib import Path

from pools import WITH_CHILDREN, prepare, wait_for_end
from support import PATIENCE, ROOT, Site, equal, eventually, raises

sys.path.insert(0, str(ROOT / "python"))
import zhit

MODEL = """
import mmap, os, pathlib, pickle, time, zhit

def renamed(function):
    def wrapper(*arguments):
        return function(*arguments)
    return wrapper

def note(text):
    with open("events", "a") as file:
        print(text, file=file)

class Model:
    @classmethod
    def setup(cls, *settings):
        if settings == ("broken",):
            note("broken")
            raise LookupError("no such model")
        while settings == ("slow",) and os.path.exists("loading"):
            time.sleep(0.01)
        cls.settings = settings

    @classmethod
    def teardown(cls):
        note(f"teardown {cls.settings}")

    def __init__(self):
        self.calls, self.memory = 0, None

    def close(self):
        if self.memory:
            self.memory[:] = bytes(len(self.memory))
        if self.calls < 0:
            raise OSError("cannot close")

    def add(self, first, second=0):
        self.calls += 1
        return first + second, self.calls

    @renamed
    def describe(self):
        return os.getpid(), self.settings

    def spoil(self):
        self.calls = -1

    def mapped(self):
        self.memory = mmap.mmap(-1, 100_000)
        self.memory[:] = b"x" * 100_000
        return pickle.PickleBuffer(self.memory)

    def rows(self):
        yield 1

    def work(self, name):
        note(name)
        if name == "crash":
            os._exit(1)
        while name.startswith("hold") and not os.path.exists(name):
            time.sleep(0.01)
        return name

    def count(self):
        while not zhit.cancelled():
            zhit.progress(1, 2, "half")
            time.sleep(0.01)

    def retire(self):
        return zhit.retire()

class Ordinary:
    def teardown(self):
        return "ordinary"
"""
INTERRUPTED = """
import model, zhit
with zhit.Pool(model.Model) as pool:
    futures = [pool.submit("work", name) for name in ("hold for ever", "never")]
"""


def events():
    return Path("events").read_text().splitlines()


def check_calls(pool):
    equal((pool.call(Model.add, 20, second=22), pool.call("add", 1)), ((42, 1), (1, 1)))
    equal(asyncio.run(pool.call_async(Model.add, "a", "b")), ("ab", 1))
    equal(pool.call(Model.describe)[1], ("german",))
    for kind, text, method in (
        (OSError, "cannot close", Model.spoil),
        (TypeError, "use open()", Model.rows),
        (TypeError, "a method", events),
    ):
        with raises(kind, text):
            pool.call(method)
    equal([total for total, _ in pool.map(Model.add, range(30), itertools.repeat(1))], list(range(1, 31)))

    page, reports = pool.options(progress=lambda *report: (reports.append(report), page.cancel())).open(), []
    with page as instance:
        with raises(zhit.Failed) as caught:
            instance.count()
        equal((caught[0].code, reports[0], instance.add(1)), (125, (1, 2, "half"), (1, 1)))


def check_queue(pool):
    """The pool has one slot, and a `wait` that is shorter than its jobs."""
    Path("events").write_text("")
    with pool.options(wait=PATIENCE).open():  # As if another process had the slot.
        held, cancelled, last = (pool.submit(Model.work, name) for name in ("hold 1", "cancelled", "last"))
        assert cancelled.cancel()
        with raises(zhit.Busy):
            pool.call(Model.add, 1)
        with raises(zhit.Busy):
            pool.call(Model.add, 1)
    eventually("the job runs", events)
    assert not held.cancel()
    Path("hold 1").touch()
    equal([future.result() for future in concurrent.futures.as_completed([held, last])].count("last"), 1)
    equal(events(), ["hold 1", "last"])

    async def gather():
        return await asyncio.gather(*(asyncio.wrap_future(pool.submit(Model.add, number)) for number in range(100)))

    equal([total for total, _ in asyncio.run(gather())], list(range(100)))


def check_map(pool):
    Path("events").write_text("")
    names = ["a", "crash", "b", "hold 2", "c"]
    results = list(pool.options(timeout=3).map(Model.work, names, return_exceptions=True))
    equal([result if isinstance(result, str) else type(result) for result in results], ["a", zhit.Lost, "b", zhit.Timeout, "c"])
    equal(sorted(events()), sorted(names))
    with raises(zhit.Lost):
        list(pool.map(Model.work, names[:2]))

    numbers = itertools.count()
    results = pool.map(Model.add, numbers, buffersize=4)
    equal((next(results), next(numbers)), ((0, 1), 5))
    results.close()
    results = pool.map(Model.add, (1 // number for number in (1, 0)))
    equal(next(results), (1, 1))
    with raises(ZeroDivisionError):
        next(results)

    # A page gets its turn beside a map without an end.
    is_over = threading.Event()
    endless = pool.map(Model.add, iter(is_over.is_set, True))
    with concurrent.futures.ThreadPoolExecutor() as threads:
        done = threads.submit(list, endless)
        equal([pool.call(Model.add, 1) for _ in range(20)], [(1, 1)] * 20)
        is_over.set()
        done.result()


def check_retirement(pool):
    with pool.open() as instance:
        pid = instance.describe()[0]
        equal((instance.retire(), instance.describe()[0]), (True, pid))
        if pool._jobs.slots > 1:
            assert pool.call(Model.describe)[0] != pid
    assert pool.call(Model.describe)[0] != pid
    wait_for_end(pid)
    assert "crash" not in site.run("zhit", "ping")


with Site() as site:
    prepare(site)
    site.write("model.py", MODEL)
    site.write("events", "")
    os.environ.update(site.env)
    os.chdir(site.folder)
    sys.path.insert(0, str(site.folder))
    model = importlib.import_module("model")
    Model, GERMAN = model.Model, {"setup_args": ("german",), "wait": PATIENCE}

    site.start("zhit", "serve", "--listen", "model.sock", "--", sys.executable, "-m", "zhit.host", "model:Model", "german", log="serve")
    eventually("the socket exists", Path("model.sock").exists)
    for arguments in {}, {"in_process": True}, {"address": "model.sock"}:
        with zhit.Pool(Model, **GERMAN, **arguments) as pool:
            check_calls(pool)
            if "address" not in arguments:
                equal(pool.call(Model.mapped), b"x" * 100_000)
    equal(events(), ["teardown ('german',)"] * 2)
    equal(zhit.Pool(model.Ordinary, in_process=True).call("teardown"), "ordinary")

    for slots in 1, 2:
        with zhit.Pool(Model, **GERMAN, slots=slots, stop_first=slots == 1) as pool:
            check_retirement(pool)
    with zhit.Pool(Model, wait=0.1) as pool:
        check_queue(pool)
    with zhit.Pool(Model, processes=2, wait=PATIENCE) as pool:
        check_map(pool)
        futures = [pool.submit(Model.add, number) for number in range(20)]
    assert all(future.done() for future in futures)
    with zhit.Pool(Model, idle=0.1) as pool, raises(zhit.Lost), pool.open() as instance:
        pool.options(wait=PATIENCE).call(Model.add, 1)
        instance.add(1)

    # The arguments of `setup` choose the pool, whatever the order of a set is in this process.
    PID = "import sys, zhit; print(zhit.Pool('model:Model', setup_args=[set(sys.argv[1])]).call('describe')[0])"
    with zhit.Pool(Model, setup_args=[set("abcdefgh")]) as pool:
        same, other = (int(site.run(sys.executable, "-c", PID, letters)) for letters in ("hgfedcba", "ab"))
        equal((pool.call(Model.describe)[0] == same, same == other), (not WITH_CHILDREN, False))  # Children are never shared.
    with zhit.Pool(Model, setup_args=[{"a": 0, "b": 0}]), zhit.Pool(Model, setup_args=[{"b": 0, "a": 0}]) as pool:
        equal(list(pool.call(Model.describe)[1][0]), ["b", "a"])
    with raises(TypeError, "write a tuple"):
        zhit.Pool(Model, setup_args="german")

    # A crash fails only its own job, also if the next server needs longer than `wait`.
    with zhit.Pool(Model, setup_args=["slow"], wait=0.1) as pool:
        Path("loading").touch()
        crashed, later = pool.submit(Model.work, "crash"), pool.submit(Model.add, 1)
        assert isinstance(crashed.exception(), zhit.Lost)
        with raises(zhit.Busy):
            pool.options(wait=1).call(Model.add, 1)
        Path("loading").unlink()
        equal(later.result(), (1, 1))

    # Under `asyncio.run`, Ctrl-C arrives as a cancellation.
    Path("events").write_text("")
    with raises(asyncio.CancelledError), zhit.Pool(Model) as pool:
        held, waiting = (pool.submit(Model.work, name) for name in ("hold 9", "never"))
        waiting.add_done_callback(lambda _: Path("hold 9").touch())
        raise asyncio.CancelledError
    assert waiting.cancelled()

    # If the pool cannot start, the jobs fail together.
    Path("events").write_text("")
    equal({type(error) for error in zhit.Pool(Model, setup_args=["broken"]).map("add", range(8), return_exceptions=True)}, {LookupError})
    assert events().count("broken") <= 2

    # Ctrl-C cancels the jobs that wait.
    process = site.start(sys.executable, "-c", INTERRUPTED, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
    eventually("the job runs", lambda: "hold for ever" in events())
    process.send_signal(signal.SIGINT)
    equal(process.wait(PATIENCE), -signal.SIGINT)
    Path("hold for ever").touch()
    eventually("the pool has ended", lambda: "teardown ()" in events())
    assert "never" not in events()
