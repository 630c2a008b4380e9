"""A script gets the same results from `zhit.Executor` as from `ProcessPoolExecutor`, or a message that fits an executor."""

import ast
import multiprocessing
import os
import shutil
import signal
import sys
import threading
import types
from pathlib import Path

import pytest
import zhit
from pools import wait_for_end
from support import PATIENCE, ROOT, equal, eventually, raises
from zhit._caller import jobs
from zhit._launch import plan
from zhit._load import statements

both = pytest.mark.modes("program", "children")

PROGRAMS = Path(__file__).with_name("programs") / "test_executor_scripts"

SETTINGS = """import multiprocessing, pkgutil, sys, threading, zhit, lib
lib.SCALE = 10
LOCK, NAME = threading.Lock(), multiprocessing.current_process().name

def scale(): return lib.SCALE
def is_main(): return LOCK.locked() or NAME == "MainProcess"

if __name__ == "__main__":
    def guarded(): return scale() + 1
    zhit.Executor(1, import_script=(choice := eval(sys.argv[1])))
    executor = zhit.Executor(1, import_script=choice)
    print(*(executor.submit(job).result() for job in (scale, guarded, lambda: scale() + 2)))
    if choice:
        assert executor.submit(pkgutil.resolve_name, "__main__:is_main").result() is is_main
        assert not executor.submit(is_main).result()
"""

INITIALIZED = """import zhit
MODEL, CACHE, OTHER = None, {}, 0

def load(n):
    global MODEL
    MODEL = CACHE["n"] = n

def read(): return MODEL, CACHE

if __name__ == "__main__":
    def guarded(n):
        global MODEL
        MODEL = CACHE["n"] = n
    OTHER = 1
    for initializer in load, guarded:
        with zhit.Executor(1, initializer=initializer, initargs=(7,), import_script=True) as executor:
            print(*(executor.submit(job).result() for job in (read, lambda: (MODEL, CACHE, OTHER))))
"""

OUTSIDE = """import zhit
if __name__ == "__main__": pass
print(zhit.Executor(1, import_script=True).submit(abs, -1).result())
"""

KEPT_FILE = """import io, zhit._caller.jobs
zhit._caller.jobs.PRIVATE_SECONDS = 1000
FILES = []
def keep(file): FILES.append(file)
def write(): FILES[0].write(b"new")
with zhit.Executor(1) as executor, executor._Executor__jobs._lock:
    executor.submit(keep, io.BytesIO(b"old"))
    (late := executor.submit(write)).add_done_callback(id)  # The Hit ends after this job.
    executor.submit(abs, 1)
print(repr(late.exception()))
"""

BACKPORT = """import os, sys
sys.path.append(os.path.abspath("packages"))
import zhit
print(zhit.Executor(1).submit(abs, -1).result())
"""


def run(site, source, *words, **more):
    return site.run(sys.executable, site.write("script.py", source), *words, **more)


def test_copies_keep_their_slots_and_draw_their_own_numbers(site):
    site.run(sys.executable, PROGRAMS / "copies.py")
    equal(site.log("run"), "")


@both
def test_servers_import_the_script(site):
    site.write("lib.py", "SCALE = 1")
    equal((run(site, SETTINGS, "True"), site.log("run")), ("10 11 12\n", ""))


@both
def test_an_imported_script_and_its_copies_get_the_globals_of_the_initializer(site):
    equal(run(site, INITIALIZED), "(7, {'n': 7}) (7, {'n': 7}, 1)\n" * 2)


def test_an_imported_script_that_submits_outside_its_guard_fails(site):
    equal(run(site, OUTSIDE, code=1), "")
    assert "cannot start an executor inside a server" in site.log("run"), site.log("run")


@pytest.mark.parametrize(("choice", "warnings"), [("None", 1), ("False", 0)])
def test_a_missed_statement_gets_one_warning(site, choice, warnings):
    site.write("lib.py", "SCALE = 1")
    equal(run(site, SETTINGS, choice), "1 2 3\n")
    equal(["line 2; pass import_script=True" in line for line in site.log("run").splitlines()], [True] * warnings)


def test_a_repeated_job_that_changes_a_kept_file_fails(site):
    assert run(site, KEPT_FILE).startswith("TypeError('cannot copy back the file of ")


def test_only_statements_with_other_effects_count():
    harmless = "'doc'\na, b = f()\nsys.path.insert(0, a)\nos.environ['A'] = b\ntry: import c\nexcept E: c = None\ndef f(): g()\n"
    equal(statements.effects(ast.parse(harmless + "f()\nif a: b[0] += 1\ndel a.b")), {8, 9, 10})


@pytest.mark.parametrize("argument", ["f\"{a.strip('\xa0')}\"", "+".join("a" * 400)], ids=["f-string", "long"])
def test_a_statement_may_have_any_arguments(argument):
    equal(statements.effects(ast.parse(f"print({argument})\nshow({argument})")), {2})


def test_a_subclass_may_have_its_own_attributes_and_idle_threads_end(here):
    class Tracking(zhit.Executor):
        def __init__(self):
            super().__init__(1)
            self._jobs, self._options, self._place = [], {}, "here"

    with Tracking() as executor:
        equal(executor.submit(abs, -1).result(), 1)
        eventually("the thread has ended", lambda: not job_threads())


@both
def test_a_backport_does_not_hide_the_standard_library(site):
    shutil.copytree(ROOT / "python/zhit", site.folder / "packages/zhit")
    site.write("packages/dataclasses.py", "")
    equal(run(site, BACKPORT, env={"PYTHONPATH": ""}), "1\n")


@both
def test_errors_fail_only_their_job_and_fit_an_executor(here):
    with zhit.Executor(1) as executor:
        pid = executor.submit(os.getpid).result()
        with raises(zhit.Failed, "KeyboardInterrupt"):
            executor.submit(exec, "raise KeyboardInterrupt").result()
        for job in (id, memoryview(b"")), (memoryview, b""), (eval, "(n for n in [1])"), (eval, "type('A', (), {'__del__': int})()"):
            error = executor.submit(*job).exception()
            assert isinstance(error, TypeError) and "handles" not in str(error) and "open()" not in str(error), error
        with raises(TypeError, "The job has run"):
            executor.submit(memoryview, b"").result()
        with raises(TypeError, "The job has run"):
            executor.submit(eval, "type('A', (), {'__reduce__': lambda _: (int, ('x',))})()").result()
        equal(executor.submit(os.getpid).result(), pid)


def test_a_lock_in_initargs_names_the_manager(here):
    for lock in multiprocessing.Lock(), threading.Lock():
        with raises(TypeError, "Manager"):
            zhit.Executor(1, initializer=id, initargs=(lock,))


def test_a_warning_of_the_program_names_the_argument(site):
    run(site, "import zhit; zhit.Executor(1, max_memory='1MiB').map(abs, [1, 2])")
    eventually("the warning has arrived", lambda: "more than max_memory" in site.log("run"))


@both
def test_a_frozen_program_gets_a_clear_error(here, monkeypatch):
    monkeypatch.setattr(sys, "frozen", True, raising=False)
    monkeypatch.setattr(sys, "executable", "/opt/shop/shop")
    assert plan.interpreter().startswith(sys.exec_prefix)  # It may have a Python beside it.
    monkeypatch.setattr(sys, "exec_prefix", "/opt/shop")
    with zhit.Executor(1) as executor:
        assert "in a frozen program" in str(executor.submit(abs, 1).exception())


def job_threads():
    return {thread for thread in threading.enumerate() if thread.name == "zhit job"}


@both
def test_single_jobs_share_a_thread_and_survive_the_death_of_an_idle_server(here, monkeypatch):
    monkeypatch.setattr(jobs, "IDLE_SECONDS", 100 * PATIENCE)
    others, threads = job_threads(), set()
    with zhit.Executor(1) as executor:
        for _ in range(3):
            executor.submit(abs, 1).result()
            threads |= job_threads() - others
        equal(len(threads), 1)
        os.kill(pid := executor.submit(os.getpid).result(), signal.SIGKILL)
        wait_for_end(pid)
        assert executor.submit(os.getpid).result() != pid


def test_a_job_wakes_an_idle_thread_while_another_one_is_waking(here, monkeypatch):
    monkeypatch.setattr(jobs, "IDLE_SECONDS", 100 * PATIENCE)
    with zhit.Executor(2) as executor:
        engine, lock, paused, go_on = executor._Executor__jobs, executor._Executor__jobs._lock, threading.Event(), threading.Event()

        class PausingLock:
            def __enter__(self):
                if engine.waiting and not paused.is_set():
                    paused.set()
                    go_on.wait()
                lock.acquire()

            def __exit__(self, *_):
                lock.release()

        with lock:
            executor.map(abs, [1, 2])
        eventually("both threads are idle", lambda: engine._idle == 2)
        engine._lock = PausingLock()
        try:
            executor.submit(abs, -3)
            assert paused.wait(PATIENCE)
            equal(executor.submit(abs, -4).result(PATIENCE), 4)
        finally:
            go_on.set()


FORKS = """
import os, threading, zhit
from zhit._caller import jobs

jobs.IDLE_SECONDS = jobs.FORK_SECONDS = 6000

def threads_at_fork():
    os.waitpid(os.fork() or os._exit(0), 0)
    return threading.active_count()

os.mkfifo("gate")
with zhit.Executor(1) as executor:
    executor.submit(abs, 1).result()
    for thread in threading.enumerate():
        if thread.name == "zhit start":
            thread.join()
    print(threading.active_count(), threads_at_fork())
    executor.submit(os.open, "gate", os.O_RDONLY)
    print(threads_at_fork())
    os.open("gate", os.O_WRONLY)
"""


def test_a_fork_ends_idle_threads_and_waits_for_no_job(site):
    """Since 3.12, Python warns of a fork beside threads."""
    equal(run(site, FORKS), "2 1\n2\n")


@pytest.mark.parametrize(("arguments", "is_kept"), [({}, True), ({"pool": "shared"}, False), ({"max_memory": "9GiB"}, False)])
def test_only_a_private_executor_keeps_its_hit(here, monkeypatch, arguments, is_kept):
    monkeypatch.setattr(jobs, "SHARE_SECONDS", 0)
    monkeypatch.setattr(jobs, "PRIVATE_SECONDS", 100 * PATIENCE)
    os.mkfifo("gate")
    with zhit.Executor(1, **arguments) as executor:
        executor.submit(os.open, "gate", os.O_RDONLY)
        numbers = executor.map(eval, ["__import__('zhit').server.thread.connection.request"] * 3)
        os.close(os.open("gate", os.O_WRONLY))
        equal(len(set(numbers)), 3 if is_kept else 1)  # Each Hit counts its requests from 1.


def test_a_job_is_not_killed_for_what_earlier_jobs_have_leaked(here, monkeypatch):
    monkeypatch.setattr(jobs, "SHARE_SECONDS", 100 * PATIENCE)
    leak = "vars(__import__('sys')).setdefault('leaked', []).append(b'x' * (20 << 20))"
    with zhit.Executor(1, max_memory="100MiB", kill_memory="130MiB") as executor:
        equal(list(executor.map(eval, [leak] * 30)), [None] * 30)


@pytest.mark.parametrize(("job_lengths", "is_kept"), [(0.5, True), (1.5, True), (2.5, False)])
def test_a_runner_gives_up_its_hit_only_for_an_overdue_one(monkeypatch, job_lengths, is_kept):
    """The other runner's first job is probably just running, unless it takes much longer than this runner's jobs."""
    now, length = 100, 0.025
    monkeypatch.setattr(jobs, "time", types.SimpleNamespace(monotonic=lambda: now))
    engine = jobs.Jobs(None, None, 2, 1, may_share=True)
    engine.is_private, engine.waiting = True, ["a job"]
    runner = jobs.Runner(engine)
    runner._hit_at = runner._sent_at = now - length
    engine.unserved[jobs.Runner(engine)] = now - job_lengths * length
    equal(runner.may_keep_hit(), is_kept)
    assert runner.may_keep_hit(), "after one chance to take the slot, the other job must be a long one"
