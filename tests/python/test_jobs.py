"""`call`, `submit` and `map` run jobs as pages of their own. Also `setup_args`, `teardown`, `retire`, progress and cancelling."""

import asyncio
import concurrent.futures
import importlib
import itertools
import signal
import sys
import threading
from pathlib import Path

import pytest
import zhit
from pools import host, press_ctrl_c
from support import PATIENCE, equal, eventually, limits, raises

both = pytest.mark.modes("program", "children")
also_patched = pytest.mark.modes("program", "children", "gevent", "eventlet")

GERMAN = {"setup_args": ("german",), "wait": PATIENCE}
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

class Ordinary:
    def teardown(self):
        return "ordinary"
"""
INTERRUPTED = """
import model, zhit
with zhit.Pool(model.Model) as pool:
    futures = [pool.submit("work", name) for name in ("hold for ever", "never")]
"""
# As on a busy machine, the page learns only after Ctrl-C that the call has begun.
LATE_NAME = """
import threading
from zhit._children import child, group
is_closing, exchange, close = threading.Event(), child._Channel.exchange, group.Group.close
child._Channel.exchange = lambda *arguments: (frame for frame in exchange(*arguments) if frame[0] != b"M" or is_closing.wait())
group.Group.close = lambda self: (is_closing.set(), close(self))
"""
PID = "import sys, zhit; print(zhit.Pool('model:Model', pool='sets', setup_args=[set(sys.argv[1])]).call('describe')[0])"


@pytest.fixture(scope="module")
def site(shared_here):
    return shared_here


@pytest.fixture(scope="module")
def Model(site):
    site.write("model.py", MODEL)
    return importlib.import_module("model").Model


@pytest.fixture(autouse=True)
def no_events(site):
    site.write("events", "")


@pytest.fixture(scope="module")
def pools(site, mode, Model):
    """One pool of each kind. The last one has no `teardown`, because its servers go on."""
    kinds = {"servers": {}, "no_servers": {"in_process": True}}
    if mode != "children":
        kinds["address"] = {"address": host(site, "model", "model:Model", "german")}
    pools = {kind: zhit.Pool(Model, **GERMAN, **arguments).__enter__() for kind, arguments in kinds.items()}
    yield pools.values()
    for kind, pool in pools.items():
        site.write("events", "")
        pool.close()
        equal(events(), [] if kind == "address" else ["teardown ('german',)"])


@pytest.fixture(scope="module")
def pair(Model):
    with zhit.Pool(Model, processes=2, wait=PATIENCE) as pool:
        yield pool


@pytest.fixture(scope="module")
def impatient(Model):
    with zhit.Pool(Model, wait=0.1) as pool:
        yield pool


def events():
    return Path("events").read_text().splitlines()


@also_patched
def test_each_job_gets_a_new_instance(pools, Model):
    for pool in pools:
        equal((pool.call(Model.add, 20, second=22), pool.call("add", 1)), ((42, 1), (1, 1)))
        equal(pool.call(Model.describe)[1], ("german",))
        equal([total for total, _ in pool.map(Model.add, range(30), itertools.repeat(1))], list(range(1, 31)))
        equal(asyncio.run(pool.call_async(Model.add, "a", "b")), ("ab", 1))
    equal(events(), [])


@both
def test_call_raises_for_a_failed_close_a_generator_and_a_function(pools, Model):
    wrong = (OSError, "cannot close", Model.spoil), (TypeError, "use open()", Model.rows), (TypeError, "a method", events)
    for pool, (kind, text, method) in itertools.product(pools, wrong):
        with raises(kind, text):
            pool.call(method)
    equal(events(), [])


@also_patched
def test_a_page_gets_progress_and_cancels(pools):
    def check(pool):
        page, reports = pool.options(progress=lambda *report: (reports.append(report), page.cancel())).open(), []
        with page as instance:
            with raises(zhit.Failed) as caught:
                instance.count()
            equal((caught[0].code, reports[0], instance.add(1)), (125, (1, 2, "half"), (1, 1)))

    for pool in pools:
        check(pool)
    equal(events(), [])


@both
def test_a_result_is_copied_before_close(pools, Model):
    for pool in list(pools)[:2]:
        equal(pool.call(Model.mapped), b"x" * 100_000)


def test_an_ordinary_teardown_belongs_to_the_pages(Model):
    model = importlib.import_module("model")
    equal(zhit.Pool(model.Ordinary, in_process=True).call("teardown"), "ordinary")


@also_patched
def test_jobs_wait_longer_than_wait_and_can_be_cancelled(impatient, Model):
    with impatient.options(wait=PATIENCE).open():  # As if another process had the slot.
        held, cancelled, last = (impatient.submit(Model.work, name) for name in ("hold 1", "cancelled", "last"))
        assert cancelled.cancel()
        for _ in range(2):
            with raises(zhit.Busy):
                impatient.call(Model.add, 1)
    eventually("the job runs", events)
    assert not held.cancel()
    Path("hold 1").touch()
    equal([future.result() for future in concurrent.futures.as_completed([held, last])].count("last"), 1)
    equal(events(), ["hold 1", "last"])


# Since Python 3.14, `wrap_future` doesn't wake its loop if a greenlet completes the future. That hangs with any executor.
@(also_patched if sys.version_info < (3, 14) else pytest.mark.modes("program", "children"))
def test_asyncio_gathers_jobs(impatient, Model):
    async def gather():
        return await asyncio.gather(*(asyncio.wrap_future(impatient.submit(Model.add, number)) for number in range(100)))

    equal([total for total, _ in asyncio.run(gather())], list(range(100)))


@also_patched
def test_map_reports_crashes_and_timeouts(site, pair, Model):
    names = ["a", "crash", "b", "hold 2", "c"]
    for seconds in limits(0.5):
        site.write("events", "")
        results = list(pair.options(timeout=seconds).map(Model.work, names, return_exceptions=True))
        if sum(isinstance(result, zhit.Timeout) for result in results) < 2 and "hold 2" in events():
            break
    equal([result if isinstance(result, str) else type(result) for result in results], ["a", zhit.Lost, "b", zhit.Timeout, "c"])
    equal(sorted(events()), sorted(names))
    with raises(zhit.Lost):
        list(pair.map(Model.work, names[:2]))


def test_map_reads_its_input_lazily(pair, Model):
    numbers = itertools.count()
    results = pair.map(Model.add, numbers, buffersize=4)
    equal((next(results), next(numbers)), ((0, 1), 5))
    results.close()
    results = pair.map(Model.add, (1 // number for number in (1, 0)))
    equal(next(results), (1, 1))
    with raises(ZeroDivisionError):
        next(results)


@also_patched
def test_a_page_gets_its_turn_beside_an_endless_map(pair, Model):
    is_over = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as threads:
        endless = pair.map(Model.add, iter(is_over.is_set, True))
        done = threads.submit(list, endless)
        try:
            equal([pair.call(Model.add, 1) for _ in range(20)], [(1, 1)] * 20)
        finally:
            is_over.set()
        done.result()


@also_patched
def test_the_end_of_a_pool_waits_for_its_jobs(pair, Model):
    with pair:
        futures = [pair.submit(Model.add, number) for number in range(20)]
    assert all(future.done() for future in futures)


@both
def test_an_idle_page_loses_its_slot_to_a_job(Model):
    with zhit.Pool(Model, idle=0.1) as pool, raises(zhit.Lost), pool.open() as instance:
        pool.options(wait=PATIENCE).call(Model.add, 1)
        instance.add(1)


@both
def test_setup_args_choose_the_pool_whatever_the_order_of_a_set(site, mode, Model):
    with zhit.Pool(Model, pool="sets", setup_args=[set("abcdefgh")], isolated=False) as pool:  # Under pytest, the default is True.
        same, other = (int(site.run(sys.executable, "-c", PID, letters)) for letters in ("hgfedcba", "ab"))
        equal((pool.call(Model.describe)[0] == same, same == other), (mode != "children", False))  # Children are never shared.


def test_the_order_of_a_dict_in_setup_args_counts(Model):
    with zhit.Pool(Model, setup_args=[{"a": 0, "b": 0}]), zhit.Pool(Model, setup_args=[{"b": 0, "a": 0}]) as pool:
        equal(list(pool.call(Model.describe)[1][0]), ["b", "a"])


def test_a_string_as_setup_args_is_refused(Model):
    with raises(TypeError, "write a tuple"):
        zhit.Pool(Model, setup_args="german")


@both
def test_a_crash_fails_only_its_job_if_the_next_server_needs_longer_than_wait(Model):
    with zhit.Pool(Model, setup_args=["slow"], wait=0.1) as pool:
        Path("loading").touch()
        crashed, later = pool.submit(Model.work, "crash"), pool.submit(Model.add, 1)
        assert isinstance(crashed.exception(), zhit.Lost)
        with raises(zhit.Busy):
            pool.options(wait=0.5).call(Model.add, 1)
        Path("loading").unlink()
        equal(later.result(), (1, 1))


@also_patched
def test_a_cancellation_of_asyncio_cancels_the_waiting_jobs(Model):
    # Under `asyncio.run`, Ctrl-C arrives as a cancellation.
    with raises(asyncio.CancelledError), zhit.Pool(Model) as pool:
        _, waiting = (pool.submit(Model.work, name) for name in ("hold 9", "never"))
        waiting.add_done_callback(lambda _: Path("hold 9").touch())
        raise asyncio.CancelledError
    assert waiting.cancelled()


@also_patched
def test_jobs_fail_together_if_the_pool_cannot_start(Model):
    pool = zhit.Pool(Model, setup_args=["broken"])
    with pool._jobs._lock:  # All jobs wait before the first attempt.
        results = pool.map("add", range(8), return_exceptions=True)
    equal({type(error) for error in results}, {LookupError})
    assert events().count("broken") <= 2
    pool.close()


@also_patched
def test_ctrl_c_cancels_the_waiting_jobs(site, Model, before=""):
    source = site.patch + before + INTERRUPTED
    process = site.start(sys.executable, "-c", source, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
    eventually("the job runs", lambda: "hold for ever" in events())
    press_ctrl_c(process)
    equal(process.wait(PATIENCE), -signal.SIGINT)
    equal(events(), ["hold for ever", "teardown ()"])


@pytest.mark.modes("children")
def test_ctrl_c_interrupts_a_call_that_has_just_begun(site, Model):
    test_ctrl_c_cancels_the_waiting_jobs(site, Model, LATE_NAME)
