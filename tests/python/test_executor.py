"""`zhit.Executor` replaces a `ProcessPoolExecutor`. Functions and classes of the script reach its servers, and those of a `Pool`."""

import concurrent.futures
import functools
import importlib
import itertools
import os
import pathlib
import signal
import sys
from collections.abc import Callable
from concurrent.futures import BrokenExecutor
from typing import Any

import pytest
import zhit
from pools import wait_for_end
from support import PATIENCE, equal, eventually, limits, raises

both = pytest.mark.modes("program", "children")
also_patched = pytest.mark.modes("program", "children", "gevent", "eventlet")

PROGRAMS = pathlib.Path(__file__).with_name("programs") / "test_executor"

ENGINE = """
import pathlib, threading, time

lock, state = threading.Lock(), []

class Solver:
    def apply(self, function, *arguments):
        return function(*arguments)

def counter():
    return lambda: (lock.locked(), state.append(1), len(state))[2]

def hang(name):
    pathlib.Path(name).touch()
    time.sleep(1000)
"""

# Nobody calls `shutdown` or `close`.
EXITS = """
import atexit, multiprocessing, os, zhit, engine

def with_executor():
    global executor
    executor = zhit.Executor(1)
    executor.map(os.mkdir, [f"made/{os.getpid()}-{n}" for n in range(3)])

def with_pool():
    pool = zhit.Pool(engine.Solver)
    for n in range(3):
        pool.submit("apply", os.mkdir, f"made/{n}")

os.mkdir("made")
for target in with_executor, with_pool:
    child = multiprocessing.get_context("fork").Process(target=target)
    child.start()
    child.join()
    print(len(os.listdir("made")))
with_executor()
atexit.register(lambda: print(len(os.listdir("made"))))
"""


@pytest.fixture(autouse=True)
def engine(here):
    here.write("engine.py", ENGINE)
    return importlib.import_module("engine")


def output_of(site, source, *words):
    quiet = "import warnings; warnings.filterwarnings('ignore', r'\\s*Eventlet is deprecated')\n" if site.patch else ""
    output = site.run(sys.executable, site.write("script.py", quiet + site.patch + source), *words)
    equal(site.log("run"), "")
    return output


@also_patched
def test_functions_of_the_script_reach_an_executor(site):
    equal(output_of(site, (PROGRAMS / "functions.py").read_text()), "begins\nfrom a job\n")


def test_functions_of_the_script_reach_a_pool(site):
    equal(output_of(site, (PROGRAMS / "functions.py").read_text(), "pool"), "begins\n")


@both
def test_servers_that_run_the_script_get_no_second_class(site):
    equal(output_of(site, (PROGRAMS / "served.py").read_text()), "")


@both
def test_the_exit_of_a_process_and_of_its_forks_waits_for_jobs(site):
    equal(output_of(site, EXITS), "3\n6\n9\n")


@also_patched
def test_a_job_prints_at_the_exit(site):
    equal(output_of(site, "import zhit; zhit.Executor(1).submit(print, 'at the exit')"), "at the exit\n")


@both
def test_processes_share_an_executor_with_a_name(site):
    equal(site.run(sys.executable, PROGRAMS / "named.py"), "")


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        (ValueError, "max_workers", 0),
        (TypeError, "initializer", 1),
        (TypeError, "import_script", "yes"),
        (ValueError, "max_tasks_per_child", 0),
    ],
)
def test_a_bad_argument_is_refused(kind, name, value):
    with raises(kind, name):
        zhit.Executor(**{name: value})


@also_patched
def test_an_executor_maps_survives_a_crash_and_finishes_an_unread_map_at_its_shutdown():
    with zhit.Executor(2) as executor:
        equal(list(executor.map(pow, range(10), itertools.repeat(2), chunksize=3)), [n * n for n in range(10)])
        equal(list(itertools.islice(executor.map(abs, itertools.count(), buffersize=2), 5)), [0, 1, 2, 3, 4])
        futures = [executor.submit(signal.raise_signal, signal.SIGKILL) if n == 3 else executor.submit(abs, -n) for n in range(8)]
        assert isinstance(futures.pop(3).exception(), zhit.Lost)
        equal([future.result() for future in futures], [0, 1, 2, 4, 5, 6, 7])
        executor.map(os.mkdir, [f"unread{n}" for n in range(40)], buffersize=2)
    equal(len(list(pathlib.Path().glob("unread*"))), 40)
    with raises(RuntimeError, "after shutdown"):
        executor.submit(abs, 1)


@both
def test_each_executor_has_its_own_servers(mode):
    owner = os.getpid if mode == "children" else os.getppid
    with zhit.Executor(1) as executor, zhit.Executor(1) as other:
        assert isinstance(executor, concurrent.futures.Executor)
        assert executor.submit(owner).result() != other.submit(owner).result()


@also_patched
def test_a_timeout_fails_only_its_job(engine):
    for seconds in limits(0.3):
        with zhit.Executor(1, timeout=seconds) as executor:
            late, next_one = executor.submit(engine.hang, "late"), executor.submit(abs, -1)
        assert isinstance(late.exception(), zhit.Timeout)
        if not isinstance(next_one.exception(), zhit.Timeout):
            break
    equal(next_one.result(), 1)


@both
def test_grace_gives_exit_handlers_more_time():
    code = "import atexit, os, time; atexit.register(os.mkdir, 'released'); atexit.register(time.sleep, 3)"
    with zhit.Executor(1, timeout=PATIENCE, grace=PATIENCE) as executor:
        executor.submit(exec, code, {}).result()
    assert os.path.exists("released")


def test_with_a_timeout_a_leftover_thread_causes_no_warning(site):
    job = "executor.submit(exec, 'import threading; threading.Timer(3600, print).start()', {}).result()"
    source = f"import zhit\nwith zhit.Executor(1, timeout={PATIENCE}) as executor: {job}"
    site.run(sys.executable, "-c", source, env={"ZHIT_WARNINGS": "error"})


@both
def test_max_tasks_per_child_replaces_servers():
    with zhit.Executor(1, max_tasks_per_child=2) as executor:
        pids = [future.result() for future in [executor.submit(os.getpid) for _ in range(4)]]
        assert pids[0] == pids[1] != pids[2] == pids[3], pids


@also_patched
def test_a_failed_initializer_breaks_the_executor():
    with zhit.Executor(1, initializer=int, initargs=("x",)) as executor:
        with raises(BrokenExecutor, "initializer has raised ValueError"):
            executor.submit(abs, 1).result()
        with raises(BrokenExecutor):
            executor.submit(abs, 1)


@also_patched
def test_terminate_workers_ends_running_and_waiting_jobs(engine):
    with zhit.Executor(1) as executor:
        pid = executor.submit(os.getpid).result()
        running = executor.submit(engine.hang, "running")
        eventually("the job runs", pathlib.Path("running").exists)
        waiting = executor.submit(abs, 1)
        with raises(concurrent.futures.TimeoutError):
            next(executor.map(abs, [1], timeout=0.01))
        executor.shutdown(wait=False)
        executor.terminate_workers()
        assert isinstance(running.exception(PATIENCE), zhit.Lost) and waiting.cancelled()
        wait_for_end(pid)


@also_patched
def test_the_servers_of_a_forgotten_executor_end():
    wait_for_end(zhit.Executor(1).submit(os.getpid).result())


def reverse(function: Callable[..., list[Any]], *args: Any) -> list[Any]:
    return function(*args)[::-1]


@pytest.mark.parametrize("is_assigned", [False, True])
def test_map_passes_each_chunk_through_a_submit_that_changes_it(is_assigned: bool) -> None:
    def outcome(base: Any) -> list[int]:
        def submit(self: Any, *job: Any) -> Any:
            return base.submit(self, reverse, *job)

        with (base if is_assigned else type("Reversing", (base,), {"submit": submit}))(1) as executor:
            if is_assigned:
                executor.submit = functools.partial(submit, executor)
            return list(executor.map(pow, range(5), [2] * 5, chunksize=2))

    equal([outcome(zhit.Executor), outcome(concurrent.futures.ProcessPoolExecutor)], [[1, 0, 9, 4, 16]] * 2)
