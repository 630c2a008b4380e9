"""`stop_job` ends one job, and no other one."""

import concurrent.futures
import importlib
import json
import math
import os
import socket
import sys
from pathlib import Path

import pytest
import zhit
from pools import host, wait_for_end
from support import PATIENCE, equal, eventually, free_port, raises
from zhit._caller import stops
from zhit._launch import watched
from zhit.server import frame

WORK = """
import ctypes, os, pathlib, subprocess, time, zhit

def work(name, how="return"):
    with open(name, "a") as file:
        print(os.getpid(), file=file)
    if how == "notice":
        while not zhit.cancelled():
            time.sleep(0.01)
    elif how == "hang":
        ctypes.PyDLL(None).sleep(600)  # It keeps the GIL.
    elif how == "program":
        subprocess.run(["sh", "-c", f"echo $$ > {name}.child; exec sleep 600"])
    elif how == "slow":
        time.sleep(1.2)  # This outlasts the default `kill_after`.
    elif how == "wait":
        while not os.path.exists(f"{name}.go"):
            time.sleep(0.01)
    return os.getpid()

class Work:
    def work(self, name, how="return"):
        return work(name, how)
    def read(self, name, stream):
        work(name, "hang")
"""


@pytest.fixture
def lib(here):
    here.write("work.py", WORK)
    return importlib.import_module("work")


def begun(name):
    """Returns the pid of this job. It must have begun only once."""
    return int(eventually(f"{name} has begun", lambda: Path(name).exists() and Path(name).read_text()))


def check_stopped(future, text=""):
    with raises(zhit.Failed, text) as caught:
        future.result(PATIENCE)
    equal(caught[0].code, 125)


def worker_of(site):
    return json.loads(site.run("zhit", "ping", "--format=json").splitlines()[0])["workers"][0]


@pytest.mark.modes("program", "children", "gevent")
def test_a_job_is_cancelled_or_notices_its_stop_or_loses_its_process(lib, capfd):
    with zhit.Executor(2) as executor:
        other, noticing = executor.submit(lib.work, "other", "wait"), executor.submit(lib.work, "noticing", "notice")
        waiting, hanging = executor.submit(lib.work, "waiting"), executor.submit(lib.work, "hanging", "hang")
        later = [executor.submit(lib.work, f"later{number}") for number in range(5)]
        begun("other"), begun("noticing")
        assert executor.stop_job(waiting) and waiting.cancelled()
        equal(concurrent.futures.wait([waiting], 0).done, {waiting})

        assert not noticing.cancel(), "this keeps its meaning"
        assert executor.stop_job(noticing)
        check_stopped(noticing)

        pid = begun("hanging")
        assert executor.stop_job(hanging)
        check_stopped(hanging, "was killed")
        wait_for_end(pid)

        equal([future.result(PATIENCE) for future in later], [begun(f"later{number}") for number in range(5)])
        Path("other.go").touch()
        equal(other.result(PATIENCE), begun("other"))
        equal([executor.stop_job(future) for future in (other, waiting, hanging)], [False] * 3)
        assert not Path("waiting").exists()
    equal([line for line in capfd.readouterr().err.splitlines() if "lost" in line or "failed" in line], [])


@pytest.mark.modes("program", "children")
def test_kill_after_lets_a_late_job_finish_even_beyond_grace(lib):
    with zhit.Pool(lib.Work, kill_after=math.inf, grace=0.3, wait=PATIENCE) as pool:
        pid = pool.call("work", "first")
        with raises(zhit.Timeout):
            pool.options(timeout=0.2).call("work", "late", "slow")
        equal(pool.call("work", "next"), pid)


@pytest.mark.modes("program", "children")
def test_kill_after_lets_a_stopped_job_finish(lib):
    with zhit.ProcessPoolExecutor(1, kill_after="1m", import_script=False) as executor:
        future = executor.submit(lib.work, "stopped", "slow")
        pid = begun("stopped")
        executor.stop_job(future)
        equal(executor.submit(lib.work, "next").result(PATIENCE), pid)


@pytest.fixture
def patient(here, lib):
    """A pool at an address. zhit kills none of its servers during a test."""
    address = host(here, "serve", "work:Work", flags=["--processes=1", f"--kill-after={2 * PATIENCE}s", f"--wait={PATIENCE}s"])
    with zhit.Pool(lib.Work, address=address) as pool:
        yield pool


def test_a_job_that_ends_first_keeps_its_result_and_its_server(patient):
    first = patient.submit("work", "first", "wait")
    pid = begun("first")
    assert patient.stop_job(first) and not first.done()
    Path("first.go").touch()
    equal(first.result(PATIENCE), pid)

    noticing = patient.submit("work", "noticing", "notice")
    equal(begun("noticing"), pid)
    assert patient.stop_job(noticing)
    check_stopped(noticing, "cancelled")
    equal(patient.call("work", "last"), pid)


def test_a_job_that_still_waits_at_an_address_can_be_stopped_again(here, patient, monkeypatch):
    with patient.open() as page, monkeypatch.context() as short:
        page.work("page")
        future = patient.submit("work", "job", "notice")
        short.setattr(stops, "USUAL_WAIT_SECONDS", 0)
        short.setattr(stops, "CONFIRM_SECONDS", 0)
        eventually("the job waits in zhit", lambda: "; 1 waiting" in here.run("zhit", "ping"))
        with raises(RuntimeError, "if the job still waits for a slot, call stop_job again"):
            patient.stop_job(future)
    patient.stop_job(future)
    check_stopped(future)


@pytest.mark.parametrize("kind", ["own", "slots", "socket", "tcp"])
def test_a_kill_is_no_crash_and_no_hang(here, lib, kind):
    if kind in ("own", "slots"):
        pool = zhit.Pool(lib.Work, slots=2 if kind == "slots" else 1, wait=PATIENCE, timeout=PATIENCE, record_failed="records")
    else:
        here.worker("--processes=1", "--server", "--", sys.executable, "-m", "zhit.host", "work:Work")
        address = here.listener(f"--wait={PATIENCE}s", address=f"127.0.0.1:{free_port()}" if kind == "tcp" else "page.sock")
        pool = zhit.Pool(lib.Work, address=f"tcp://{address}" if kind == "tcp" else address)
    with pool:
        for name in "ab":
            future = pool.submit("work", name, "program")
            pid, child = begun(name), begun(f"{name}.child")
            assert pool.stop_job(future)
            check_stopped(future, f"during work, the server (pid {pid}) was killed, because the client has stopped the request")
            wait_for_end(pid), wait_for_end(child)
        pool.call("work", "c")

        def metrics():
            lines = here.run("zhit", "ping", "--format=prometheus").splitlines()
            found = {line.partition("{")[0]: line.split()[-1] for line in lines if 'worker="w1"' in line}
            return found.get("zhit_requests_total") == "3" and found

        found = eventually("the metrics have all jobs", metrics)
        equal([found[f"zhit_{name}_total"] for name in ("server_crashes", "server_hangs", "hits_lost")], ["0"] * 3)
        worker = worker_of(here)
        equal((worker["last_crash"], worker["trouble"]), (None, None))
    equal([path for pattern in ("core*", "*.zhit.txt", "records/*") for path in here.folder.rglob(pattern)], [])


def test_a_job_that_waits_in_zhit_never_begins(lib):
    with zhit.Pool(lib.Work, wait=PATIENCE) as pool:
        with pool.open() as page:
            pid = page.work("page")
            future = pool.submit("work", "job")
            eventually("the job has its connection", future.running)
            assert pool.stop_job(future)
        check_stopped(future, "before it began")
        equal(pool.call("work", "last"), pid)
    assert not Path("job").exists()


@pytest.mark.modes("program", "children")
def test_a_job_is_stopped_in_the_middle_of_its_stream(lib):
    with zhit.Pool(lib.Work, timeout=2 * PATIENCE) as pool:
        future = pool.submit("read", "job", zhit.Stream(iter(lambda: bytes(1 << 16), None)))
        pid = begun("job")
        assert pool.stop_job(future)
        check_stopped(future)
        wait_for_end(pid)


def test_in_process_a_job_must_notice_its_stop(lib, monkeypatch):
    with zhit.Pool(lib.Work, in_process=True) as pool:
        noticing, waiting = pool.submit("work", "noticing", "notice"), pool.submit("work", "waiting")
        deaf = pool.submit("work", "deaf", "wait")
        begun("noticing")
        monkeypatch.setattr(stops, "NOTICE_SECONDS", PATIENCE)
        assert pool.stop_job(waiting) and waiting.cancelled() and pool.stop_job(noticing)
        check_stopped(noticing)
        begun("deaf")
        monkeypatch.setattr(stops, "NOTICE_SECONDS", 0)
        with raises(RuntimeError, "in_process has no server to kill"):
            pool.stop_job(deaf)
        Path("deaf.go").touch()
        equal(deaf.result(PATIENCE), os.getpid())


def test_only_its_own_futures_are_stopped():
    foreign = concurrent.futures.Future()
    with zhit.Executor(1) as executor:
        with raises(ValueError, "belongs to another pool"):
            executor.stop_job(foreign)
        with raises(TypeError, "pass the future that submit has returned"):
            executor.stop_job("job")
    assert not foreign.done()


def test_a_listener_that_ignores_the_stop_causes_an_error(here, lib, monkeypatch):
    """This mock ignores the frame S."""
    monkeypatch.setattr(stops, "CONFIRM_SECONDS", 0)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("deaf.sock")
        listener.listen()
        with zhit.Pool(lib.Work, address="deaf.sock", wait=0.1) as pool:
            future = pool.submit("work", "job")
            with listener.accept()[0] as connection:
                assert connection.recv(1 << 16)
                with raises(RuntimeError, "has not confirmed the stop within 0.1 s"):
                    pool.stop_job(future)
                connection.sendall(frame(b"E", b'{"value":42}\n'))
                equal(future.result(PATIENCE), 42)


def test_a_program_that_refuses_the_stop_causes_an_error(lib, monkeypatch):
    """A listener that is exiting may refuse the connection. An unknown option provokes a refusal here."""
    monkeypatch.setattr(watched, "STOP_OPTION", b"unknown=")
    with zhit.Executor(1) as executor:
        future = executor.submit(lib.work, "job", "wait")
        begun("job")
        try:
            with raises(RuntimeError, "refused the request"):
                executor.stop_job(future)
        finally:
            Path("job.go").touch()
        equal(future.result(PATIENCE), begun("job"))


def test_stopping_a_queued_job_takes_no_more_steps_in_a_long_queue(lib):
    def steps(future):
        events = []

        def trace(_frame, event, _argument):
            events.append(event)
            return trace

        before = sys.gettrace()
        sys.settrace(trace)
        try:
            executor.stop_job(future)
        finally:
            sys.settrace(before)
        assert future.cancelled()
        return len(events)

    with zhit.Executor(1) as executor:
        executor.submit(lib.work, "first", "wait")
        begun("first")
        futures = [executor.submit(abs, number) for number in range(2000)]
        at_front, at_back = steps(futures[0]), steps(futures[-1])
        Path("first.go").touch()
        executor.shutdown(cancel_futures=True)
    assert at_back < 2 * at_front
