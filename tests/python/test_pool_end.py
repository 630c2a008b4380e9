"""A program waits for its pool, and signals do to the servers what they do to children."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from pools import User, press_ctrl_c, status
from support import PATIENCE, equal, eventually, limits

pytestmark = pytest.mark.modes("program", "gevent", "eventlet")

WORK = """
import os, time

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

class Work:
    def run(self, code):
        return eval(code)
    def hang(self):
        try:
            print("hangs", flush=True)
            while True:  # Free-threaded CPython can miss a SIGINT in Event().wait().
                time.sleep(0.01)
        finally:
            print("finally")
    @classmethod
    def setup(cls, gate="."):
        cls.gate = gate
    @classmethod
    def teardown(cls):
        print("teardown begins", flush=True)
        wait_for(cls.gate)
        print("teardown ends")
"""
TEARDOWN = ["teardown begins", "teardown ends"]
POOL = "pool = zhit.Pool('work:Work')\n"


@pytest.fixture(autouse=True)
def modules(site):
    site.write("work.py", WORK)


def start(site, log, code):
    head = "import atexit, signal, threading, zhit\nsignal.signal(signal.SIGINT, signal.default_int_handler)\n"
    return site.start(sys.executable, "-c", site.patch + head + code, log=log, stdout=subprocess.DEVNULL)


def events(site, log):
    return [line.rpartition(": ")[2] for line in site.log(log).splitlines() if line.endswith(("finally", "begins", "ends", "late"))]


def wait_for(site, text, log):
    eventually(f"the log has {text}", lambda: text in site.log(log))


def test_the_exit_waits_for_teardown_and_its_output(site):
    """Earlier handlers of atexit get the same servers, and a daemon's page delays nothing."""
    process = site.start(sys.executable, "-c", site.patch + """
import atexit, threading
atexit.register(lambda: pool.call("run", "print('late')"))
import zhit
pool, is_open = zhit.Pool("work:Work", slots=2, setup_args=("gate",)), threading.Event()
def keep_page():
    with pool.open() as work:
        while True:
            work.run("1")
            is_open.set()
threading.Thread(target=keep_page, daemon=True).start()
is_open.wait()
""", log="exit")  # fmt: skip
    wait_for(site, "teardown begins", "exit")
    equal(process.poll(), None)
    site.write("gate", "")
    equal(process.wait(PATIENCE), 0)
    equal((events(site, "exit")[0], site.log("exit").count("teardown ends")), ("late", 2))
    assert "warning" not in site.log("exit") and "Traceback" not in site.log("exit"), site.log("exit")


@pytest.mark.parametrize(
    "code",
    [
        "import multiprocessing\nmultiprocessing.get_context('fork').Process(target=pool.call, args=('run', '1')).start()",
        "with pool.open():\n    pool.close()",
    ],
    ids=["child_of_multiprocessing", "closed_within_a_page"],
)
def test_other_exits_wait_for_teardown(site, code):
    equal(start(site, "other", POOL + code).wait(PATIENCE), 0)
    equal(events(site, "other"), TEARDOWN)


@pytest.mark.modes("program")
def test_the_kill_of_a_slow_teardown_is_never_silent(site):
    for grace in limits(0.3):
        equal(start(site, "slow", f"zhit.Pool('work:Work', grace={grace}, setup_args=('never',)).start()").wait(PATIENCE), 0)
        if events(site, "slow"):
            break
    assert f"during its teardown; if teardown needs more than {grace:g} s" in site.log("slow"), site.log("slow")


@pytest.mark.parametrize(
    "code", ["pool.call('hang')", "with pool:\n    pool.submit('hang').result()", "pool.submit('hang')"], ids=["call", "result", "exit"]
)
def test_ctrl_c_interrupts_the_call_and_teardown_runs(site, code):
    process = start(site, log := "interrupt", POOL + code)
    wait_for(site, "hangs", log)
    press_ctrl_c(process)
    process.wait(PATIENCE)
    equal(events(site, log), ["finally", *TEARDOWN])
    assert "warning" not in site.log(log), site.log(log)


@pytest.mark.parametrize("code", ["pool.call('hang')", "with pool.open() as work: work.hang()"], ids=["call", "page"])
def test_teardown_keeps_its_grace_if_the_program_catches_ctrl_c_and_exits(site, code):
    pool = "pool = zhit.Pool('work:Work', setup_args=('gate',))\n"
    process = start(site, log := "caught", f"{pool}try:\n    {code}\nexcept KeyboardInterrupt:\n    raise SystemExit(1)")
    wait_for(site, "hangs", log)
    press_ctrl_c(process)
    wait_for(site, "teardown begins", log)
    site.write("gate", "")
    equal((process.wait(PATIENCE), events(site, log)), (1, ["finally", *TEARDOWN]))
    assert "warning" not in site.log(log), site.log(log)


def test_ctrl_c_ends_the_wait_for_teardown(site):
    process = start(site, "hurry", "with zhit.Pool('work:Work', grace=1000, setup_args=('never',)): pass")
    wait_for(site, "teardown begins", "hurry")
    press_ctrl_c(process)
    equal(process.wait(PATIENCE), -signal.SIGINT)
    assert "2 s after Ctrl-C" in site.log("hurry"), site.log("hurry")


@pytest.mark.modes("program")
def test_ctrl_c_does_not_reach_the_servers_of_another_user(site):
    user = User(site, "'work:Work', slots=2", log="shared")
    server = user("pool.call('run', 'os.getpid()')")
    equal(start(site, "second", "zhit.Pool('work:Work', slots=2).start()\nraise KeyboardInterrupt").wait(PATIENCE), -signal.SIGINT)
    equal((user("pool.call('run', 'os.getpid()')"), events(site, "shared")), (server, []))
    user("pool.close()")


@pytest.mark.modes("program")
def test_sigterm_to_all_processes_loses_neither_an_open_page_nor_teardown(site):
    """`zhit serve` gets the signal long after the keeper."""
    user = User(site, "'work:Work', setup_args=('stop',)", log="service")
    server, serve = user("(work := (page := pool.open()).__enter__()).run('os.getpid(), os.getppid()')")
    address = Path(Path(f"/proc/{serve}/cmdline").read_text().split("\0--listen\0")[1].partition("\0")[0])
    os.kill(int(status(serve)[1]), signal.SIGTERM)
    eventually("zhit serve takes no more pages", lambda: not address.exists())
    for pid in serve, server:
        os.kill(pid, signal.SIGTERM)
    equal(user("work.run('time.sleep(1.1) or 42')"), 42)  # A later signal is no copy of the first one.
    user("page.__exit__(None, None, None)")
    wait_for(site, "teardown begins", "service")
    os.kill(server, signal.SIGTERM)
    site.write("stop", "")
    user("pool.close()")
    equal(events(site, "service"), TEARDOWN)
