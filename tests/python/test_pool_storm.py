"""Web processes start, fork and are killed, also during the start of their pool, and so are keepers, `zhit serve` and servers.

Each page gets its own result from servers with its own settings, or one of zhit's errors. No call runs twice, and nothing stays."""

import collections
import contextlib
import os
import random
import signal
import sys
from pathlib import Path

import pytest
from support import equal, eventually

pytestmark = pytest.mark.slow

SEED = int(os.environ.get("ZHIT_STORM_SEED", "1"))
FAULTS = 200 if os.environ.get("ZHIT_STORM") == "full" else 30

LIBRARY = """
import os, time

MODEL = os.environ["MODEL"]

class Counter:
    @classmethod
    def setup(cls):
        time.sleep(0.1)
    def __init__(self):
        self.count = 0
    def add(self, name):
        with open("calls", "a") as file:
            file.write(name + "\\n")
        self.count += 1
        return MODEL, name, self.count
"""
WEB = """
import itertools, os, random, signal, sys, threading, traceback, zhit

pool, rng = zhit.Pool("counter:Counter", processes=2, wait=60), random.Random(sys.argv[1])

def note(text):
    with open("pages", "a") as file:
        file.write(f"{os.getpid()} {text}\\n")

def pages(name):
    for page in itertools.count():
        if os.path.exists("stop"):
            return note("ends")
        try:
            with pool.open() as counter:
                for number in 1, 2:
                    call = f"{name}/{page}/{number}"
                    assert counter.add(call) == (os.environ["MODEL"], call, number)
            note("served")
        except zhit.Error:
            note("failed")
        except BaseException:
            note("wrong " + repr(traceback.format_exc()))
        threading.Event().wait(rng.random() / 10)

thread = threading.Thread(target=pages, args=(sys.argv[1],))
thread.start()
threading.Event().wait(rng.random() / 5)
if rng.random() < 0.5 and not os.fork():
    pages(sys.argv[1] + "-child")
    os._exit(0)
thread.join()
"""


def processes(site, word):
    """Returns the processes of this site whose command line has this word."""
    mark, found = f"ZHIT_RUNTIME_DIR={site.env['ZHIT_RUNTIME_DIR']}".encode(), []
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if word in (path / "cmdline").read_bytes() and mark in (path / "environ").read_bytes().split(b"\0"):
                found.append(int(path.name))
    return sorted(found)


def pages(site):
    return [line.split(" ", 1) for line in (site.folder / "pages").read_text().splitlines()]


def test_pages_survive_a_storm_of_kills(site):
    site.write("counter.py", LIBRARY)
    site.write("web.py", WEB)
    site.write("pages", "")
    rng = random.Random(SEED)
    for step in range(FAULTS):
        while len(processes(site, b"web.py")) < 3:
            process = site.start(sys.executable, "web.py", f"{SEED}-{step}-{rng.random()}", log="web", env={"MODEL": rng.choice("ab")})
            eventually("the process runs", lambda: process.pid in processes(site, b"web.py"))  # noqa: B023
        # Half of the faults hit a start, and the others a pool that serves.
        if rng.random() < 0.5:
            before = len(pages(site))
            eventually("a page is served", lambda: "served" in [text for _, text in pages(site)[before:]])  # noqa: B023
        else:
            eventually("a keeper runs", lambda: processes(site, b"keeper.py"))
        victims = processes(site, rng.choice([b"web.py", b"web.py", b"keeper.py", b"\0serve\0", b"boot.py"]))
        for pid in victims if rng.random() < 0.3 else rng.sample(victims, len(victims[:1])):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    before = len(pages(site))
    eventually(
        "each process is served again",
        lambda: {int(pid) for pid, text in pages(site)[before:] if text == "served"} >= set(processes(site, b"web.py")),
    )
    site.write("stop", "")
    eventually("all processes have ended", lambda: not any(processes(site, word) for word in (b"web.py", b"keeper.py", b"boot.py")))
    equal([text for _, text in pages(site) if text.startswith("wrong")], [])
    equal(max(collections.Counter((site.folder / "calls").read_text().split()).values()), 1)
    assert "Traceback" not in site.log("web")
    print(collections.Counter(text for _, text in pages(site)))
