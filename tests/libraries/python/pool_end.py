"""A program waits for its pool, and signals do to the servers what they do to children."""

# needs: python3

import os
import signal
import subprocess
import sys
from pathlib import Path

from pools import User, prepare, status
from support import PATIENCE, Site, equal, eventually

WORK = """
import os, threading, time

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

class Work:
    def run(self, code):
        return eval(code)
    def hang(self):
        try:
            print("hangs", flush=True)
            threading.Event().wait()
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


def start(log, code):
    head = "import atexit, signal, threading, zhit\nsignal.signal(signal.SIGINT, signal.default_int_handler)\n"
    return site.start(sys.executable, "-c", head + code, log=log, stdout=subprocess.DEVNULL)


def events(log):
    return [line.rpartition(": ")[2] for line in site.log(log).splitlines() if line.endswith(("finally", "begins", "ends", "late"))]


def wait_for(text, log):
    eventually(f"the log has {text}", lambda: text in site.log(log))


with Site() as site:
    prepare(site)
    site.write("work.py", WORK)
    TEARDOWN = ["teardown begins", "teardown ends"]

    # The exit waits for teardown and its output. Earlier handlers of atexit get the same servers, and a daemon's page delays nothing.
    process = site.start(sys.executable, "-c", """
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
    wait_for("teardown begins", "exit")
    equal(process.poll(), None)
    site.write("gate", "")
    equal(process.wait(PATIENCE), 0)
    equal((events("exit")[0], site.log("exit").count("teardown ends")), ("late", 2))
    assert "warning" not in site.log("exit") and "Traceback" not in site.log("exit"), site.log("exit")

    # So does the exit of a child of multiprocessing, and of a program that has closed its pool within a page.
    POOL = "pool = zhit.Pool('work:Work')\n"
    for code in (
        "import multiprocessing\nmultiprocessing.get_context('fork').Process(target=pool.call, args=('run', '1')).start()",
        "with pool.open():\n    pool.close()",
    ):
        equal(start(f"other{len(code)}", POOL + code).wait(PATIENCE), 0)
        equal(events(f"other{len(code)}"), TEARDOWN)

    # The kill of a slow teardown is never silent.
    equal(start("slow", "zhit.Pool('work:Work', grace=0.3, setup_args=('never',)).start()").wait(PATIENCE), 0)
    assert "during its teardown; if teardown needs more than 0.3 s" in site.log("slow"), site.log("slow")

    # Ctrl-C interrupts the call, and teardown runs.
    for number, code in enumerate(("pool.call('hang')", "with pool:\n    pool.submit('hang').result()", "pool.submit('hang')")):
        process = start(log := f"interrupt{number}", POOL + code)
        wait_for("hangs", log)
        process.send_signal(signal.SIGINT)
        process.wait(PATIENCE)
        equal(events(log), ["finally", *TEARDOWN])
        assert "warning" not in site.log(log), site.log(log)

    # So it does if the program catches it and exits, as click does. Then teardown keeps its grace.
    for number, code in enumerate(("pool.call('hang')", "with pool.open() as work: work.hang()")):
        pool = f"pool = zhit.Pool('work:Work', setup_args=('gate{number}',))\n"
        process = start(log := f"caught{number}", f"{pool}try:\n    {code}\nexcept KeyboardInterrupt:\n    raise SystemExit(1)")
        wait_for("hangs", log)
        process.send_signal(signal.SIGINT)
        wait_for("teardown begins", log)
        site.write(f"gate{number}", "")
        equal((process.wait(PATIENCE), events(log)), (1, ["finally", *TEARDOWN]))
        assert "warning" not in site.log(log), site.log(log)

    # It also ends the wait for teardown.
    process = start("hurry", "with zhit.Pool('work:Work', grace=1000, setup_args=('never',)): pass")
    wait_for("teardown begins", "hurry")
    process.send_signal(signal.SIGINT)
    equal(process.wait(PATIENCE), -signal.SIGINT)
    assert "2 s after Ctrl-C" in site.log("hurry"), site.log("hurry")

    # It does not reach the servers of another user.
    user = User(site, "'work:Work', slots=2", log="shared")
    server = user("pool.call('run', 'os.getpid()')")
    equal(start("second", "zhit.Pool('work:Work', slots=2).start()\nraise KeyboardInterrupt").wait(PATIENCE), -signal.SIGINT)
    equal((user("pool.call('run', 'os.getpid()')"), events("shared")), (server, []))
    user("pool.close()")

    # SIGTERM to all processes loses neither an open page nor teardown, also if `zhit serve` gets it long after the keeper.
    user = User(site, "'work:Work', setup_args=('stop',)", log="service")
    server, serve = user("(work := (page := pool.open()).__enter__()).run('os.getpid(), os.getppid()')")
    address = Path(Path(f"/proc/{serve}/cmdline").read_text().split("\0--listen\0")[1].partition("\0")[0])
    os.kill(int(status(serve)[1]), signal.SIGTERM)
    eventually("zhit serve takes no more pages", lambda: not address.exists())
    for pid in serve, server:
        os.kill(pid, signal.SIGTERM)
    equal(user("work.run('time.sleep(1.1) or 42')"), 42)  # A later signal is no copy of the first one.
    user("page.__exit__(None, None, None)")
    wait_for("teardown begins", "service")
    os.kill(server, signal.SIGTERM)
    site.write("stop", "")
    user("pool.close()")
    equal(events("service"), TEARDOWN)
