"""A Python server answers over its caller's own connection, and nobody can tell, except that an executor keeps its idle Hit."""

import collections
import concurrent.futures
import importlib
import json
import os
import random
import signal
import sys
import threading
from pathlib import Path

import pytest
import zhit
from pools import status, wait_for_end
from support import PATIENCE, ROOT, equal, eventually, raises
from zhit._caller import jobs

pytestmark = pytest.mark.skipif(sys.maxsize < 1 << 32, reason="32-bit servers take no loans")

LIBRARY = """
import ctypes, os, signal, time, zhit
from zhit import server

if "WITHOUT_LIBATOMIC" in os.environ:
    ctypes.PyDLL = lambda name: ctypes.CDLL("missing-" + name)

def where():
    return os.getpid(), server.thread.connection.request, bool(server.thread.connection.loan)

def note(name, seconds=0):
    with open("ledger", "a") as file:
        print(name, os.getpid(), file=file)
    time.sleep(seconds)
    return where()

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.005)

def exit_at_sigterm():
    def handler(*_):
        open("begun", "w").close()
        wait_for("go")
        raise SystemExit
    signal.signal(signal.SIGTERM, handler)

class Library:
    def is_lent(self):
        return where()[2]
    def pid(self):
        return os.getpid()
    def echo(self, value):
        return value
    def fail(self):
        raise KeyError("missing")
    def crash(self):
        ctypes.string_at(0)
    def until_cancelled(self):
        while not zhit.cancelled():
            time.sleep(0.005)
    def ask_once(self):
        open("begun", "w").close()
        wait_for("go")
        note(zhit.cancelled())
    def report(self):
        zhit.progress(1, 2)
    def sockets_of_child(self):
        if not (child := os.fork()):
            os._exit(sum(os.path.exists(path := f"/proc/self/fd/{n}") and "socket" in os.readlink(path) for n in range(3, 100)))
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
"""


@pytest.fixture
def lib(here):
    here.write("library.py", LIBRARY)
    return importlib.import_module("library")


@pytest.fixture
def lasting_hits(monkeypatch):
    monkeypatch.setattr(jobs, "SHARE_SECONDS", 100 * PATIENCE)
    monkeypatch.setattr(jobs, "IDLE_SECONDS", 100 * PATIENCE)


def served(site, lib, *flags, **env):
    site.worker("--processes=1", *flags, "--server", "--", sys.executable, "-m", "zhit.host", "library:Library", env=env)
    return zhit.Pool(lib.Library, address=site.listener(f"--wait={PATIENCE}s"))


def test_anything_but_short_messages_continues_through_the_worker(here, lib):
    with served(here, lib) as pool:
        for unusual in (
            lambda page: equal(page.echo("x" * 40_000), "x" * 40_000),
            lambda page: equal(page.echo(bytes(1 << 20)), bytes(1 << 20)),
            lambda page: page.report(),
        ):
            with pool.open() as page:
                equal(page.echo("x" * 20_000), "x" * 20_000)
                equal(page.sockets_of_child(), 0)
                assert page.is_lent()
                unusual(page)
                assert not page.is_lent()

        with pool.options(timeout=1).open() as page:
            assert page.is_lent()
            with raises(zhit.Timeout):
                page.until_cancelled()
            equal(page.echo(1), 1)


@pytest.mark.parametrize("env", [{}, {"WITHOUT_LIBATOMIC": "1"}], ids=["lent", "relayed"])
def test_metrics_and_reports_count_each_call(here, lib, env):
    with served(here, lib, **env) as pool:
        with pool.open() as page:
            equal([page.echo(number) for number in range(3)], [0, 1, 2])
            with raises(KeyError):
                page.fail()
            equal(page.is_lent(), not env)
        with raises(zhit.Lost, "during crash") as caught, pool.open() as page:
            page.crash()
        equal(caught[0].may_have_run, caught[0].answered + 1)

    def counts():
        lines = [line for line in here.run("zhit", "ping", "--format=prometheus").splitlines() if 'method="' in line]
        found = {(line.partition("{")[0], line.partition('method="')[2].partition('"')[0]): line.split()[-1] for line in lines}
        return found.get(("zhit_method_crashes_total", "crash")) == "1" and found

    found = eventually("the metrics have the crash", counts)
    equal([found["zhit_method_calls_total", name] for name in ("echo", "fail", "is_lent")], ["3", "1", "1"])
    equal([found["zhit_method_raised_total", name] for name in ("echo", "fail")], ["0", "1"])
    report = eventually("the report exists", lambda: [*here.folder.rglob("*.zhit.txt")])[0].read_text()
    assert "runs request 2" in report and "method crash" in report, report


def test_the_access_log_has_a_line_for_each_of_many_quick_calls(here, lib):
    with served(here, lib, "--access-log=access.log") as pool, raises(zhit.Lost), pool.open() as page:
        for number in range(300):
            page.echo(number)
        page.crash()
    log = eventually("the log has the crash", lambda: "SIGSEGV" in (text := here.log("access")) and text)
    equal([json.loads(line).get("method") for line in log.splitlines()], ["__init__", *["echo"] * 300, "crash"])


@pytest.mark.parametrize("how", ["cancel", "leave"])
def test_a_call_that_asks_once_sees_an_earlier_cancellation(here, lib, how):
    """Otherwise it would commit a transaction that its caller has given up."""
    with served(here, lib), zhit.Hit(str(here.folder / "page.sock")) as hit:
        hit.ask('{"do":"open"}\n')
        assert json.loads(hit.ask('{"method":"is_lent"}\n'))["value"]
        worker = here.processes[0]
        hit.socket.sendall(zhit.server.frame(b"E", b'{"method":"ask_once"}\n'))
        eventually("the call runs", Path("begun").exists)
        worker.send_signal(signal.SIGSTOP)  # The server must notice by itself.
        eventually("the worker is stopped", lambda: status(worker.pid)[0] == "T")
        hit.socket.sendall(zhit.server.frame(b"C", (3).to_bytes(8, "big"))) if how == "cancel" else hit.socket.close()
        Path("go").touch()
        equal(eventually("the call has asked", lambda: Path("ledger").exists() and Path("ledger").read_text()).split()[0], "True")
        worker.send_signal(signal.SIGCONT)


SERVER = """
import server

server.serve(lambda: None, lambda *_: str(bool(server.thread.connection.loan)))
"""


@pytest.mark.parametrize("slots", [1, 2])
def test_a_server_without_setup_borrows_unless_its_hits_share_the_gil(here, slots):
    here.write("main.py", SERVER)
    here.worker(f"--slots={slots}", "--server", "--", sys.executable, "main.py", env={"PYTHONPATH": str(ROOT / "libraries/python")})
    with zhit.Hit(here.listener(), f"label={'x' * 256}") as hit:
        equal(hit.ask(""), str(slots == 1 or not getattr(sys, "_is_gil_enabled", lambda: True)()).encode())


def with_idle_hit(executor, lib):
    """Returns the pid of a server whose Hit has run two jobs, and is still open."""
    return eventually("a Hit is kept", lambda: (found := executor.submit(lib.where).result(PATIENCE))[1] > 1 and found[0])


@pytest.mark.usefixtures("lasting_hits")
def test_a_job_runs_elsewhere_if_the_server_of_an_idle_hit_has_died(lib):
    with zhit.Executor(1) as executor:
        for number, size in enumerate([1, 1 << 20]):
            os.kill(pid := with_idle_hit(executor, lib), signal.SIGKILL)
            wait_for_end(pid)
            executor.submit(eval, f"__import__('library').note({number})", {"padding": bytes(size)}).result(PATIENCE)
    equal([line.split()[0] for line in Path("ledger").read_text().splitlines()], ["0", "1"])


@pytest.mark.usefixtures("lasting_hits")
def test_a_job_runs_elsewhere_if_a_signal_handler_ends_the_server_of_an_idle_hit(lib):
    with zhit.Executor(1, initializer=lib.exit_at_sigterm) as executor:
        os.kill(pid := with_idle_hit(executor, lib), signal.SIGTERM)
        eventually("the handler runs", Path("begun").exists)
        [(_, link)] = executor._Executor__place._hits.values()
        asked, job = link().asked, executor.submit(lib.where)
        eventually("the job is sent", lambda: link().asked > asked and link()._is_last)
        Path("go").touch()
        assert job.result(PATIENCE)[0] != pid


def test_ctrl_c_while_submit_wakes_an_idle_thread_does_not_lose_that_thread(lib, monkeypatch):
    def interrupt(frame, event, function):
        if event == "c_return" and frame.f_code is jobs.Jobs.submit.__code__ and function.__name__ == "pop":
            raise KeyboardInterrupt

    def is_interrupted():
        sys.setprofile(interrupt)
        try:
            executor.submit(int).result(PATIENCE)
        except KeyboardInterrupt:
            return True
        finally:
            sys.setprofile(None)

    monkeypatch.setattr(jobs, "IDLE_SECONDS", 0.3)
    executor = zhit.Executor(1)
    try:
        eventually("a thread was idle", is_interrupted)
        equal(executor.submit(int).result(PATIENCE), 0)
    finally:
        executor.terminate_workers()


@pytest.mark.usefixtures("lasting_hits")
@pytest.mark.parametrize("arguments", [{}, {"pool": "shared"}, {"max_tasks_per_child": 9}], ids=["given back", "shared", "limited"])
def test_no_other_hit_is_kept_idle(lib, arguments):
    with zhit.Executor(1, **arguments) as executor:
        if not arguments:
            with_idle_hit(executor, lib)
            executor.submit(bytes, 1 << 20).result(PATIENCE)
        count = 4 if arguments else 2  # The first reply shows that a loan is likely, and the second Hit is kept.
        equal([executor.submit(lib.where).result(PATIENCE)[1] for _ in range(count)], [1] * count)


def test_an_idle_hit_ends_by_itself(lib, monkeypatch):
    monkeypatch.setattr(jobs, "IDLE_SECONDS", 100 * PATIENCE)
    monkeypatch.setattr(jobs, "SHARE_SECONDS", 0.3)
    with zhit.Executor(1) as executor:
        with_idle_hit(executor, lib)
        eventually("the Hit has ended", lambda: not executor._Executor__place._hits)


def test_a_storm_of_kills_loses_only_running_jobs_and_repeats_none(lib, monkeypatch):
    monkeypatch.setattr(jobs, "SHARE_SECONDS", 1)
    choices, outcomes = random.Random(int(os.environ.get("ZHIT_STORM_SEED", "1"))), {}
    rounds = 200 if os.environ.get("ZHIT_STORM") == "full" else 12
    with zhit.Executor(1) as executor:
        for number in range(rounds):
            pid = with_idle_hit(executor, lib)
            if number % 2:
                os.kill(pid, signal.SIGKILL)
                wait_for_end(pid)
                outcomes[f"{number}.idle"] = executor.submit(lib.note, f"{number}.idle")
                outcomes[f"{number}.idle"].result(PATIENCE)
                continue
            killer = threading.Timer(choices.uniform(0, 0.005), os.kill, (pid, signal.SIGKILL))
            killer.start()
            while status(pid):
                name = f"{number}.{len(outcomes)}"
                outcomes[name] = executor.submit(lib.note, name, choices.choice([0, 0, 0.001]))
                assert concurrent.futures.wait([outcomes[name]], PATIENCE).done
            killer.join()
    runs = collections.Counter(line.split()[0] for line in Path("ledger").read_text().splitlines())
    lost = [name for name, future in outcomes.items() if isinstance(future.exception(), zhit.Lost)]
    equal({name: runs[name] for name, future in outcomes.items() if name not in lost and (future.exception() or runs[name] != 1)}, {})
    equal(max(runs.values()), 1)
    equal(len(lost), len({name.partition(".")[0] for name in lost}))  # A kill loses at most one job.
