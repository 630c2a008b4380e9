"""The threaded web server of examples/web calls the Tcl library of examples/c/tcl.c."""

import contextlib
import http.client
import os
import signal
import sys
from pathlib import Path

import fixtures
import pytest
from common import Page, listens
from support import PATIENCE, ROOT, eventually, free_port

pytestmark = pytest.mark.needs("/usr/include/tcl/tcl.h")

TEXT = b"one two\nthree"
COUNTED = (200, None, "13 bytes, 3 words, 2 lines\n")


class Website:
    def __init__(self, site):
        tcl = fixtures.c(ROOT / "examples/c/tcl.c", "-I/usr/include/tcl", "-ltcl")
        site.env.update(ROOM=str(site.folder), TCL_LIBRARY=str(Path(__file__).parent))  # This folder has init.tcl.
        self.flags = ("--slots", "1", "--grace", "1s", "--server", "--", tcl)
        self.workers = [site.worker(*self.flags)]
        self.path, self.port = site.folder / "page.sock", free_port()
        command = (sys.executable, ROOT / "examples/web/app.py", self.path, str(self.port))
        self.app = site.start("zhit", "listen", self.path, "--wait", "2s", "--", *command, log="app")
        eventually("the web server listens", lambda: listens(self.port))

    def post(self, text):
        web = http.client.HTTPConnection("127.0.0.1", self.port, PATIENCE)
        web.request("POST", "/", text)
        return web

    def answer(self, text):
        """On a slow machine, the slot may not be free in time."""
        return eventually("the server is not busy", lambda: (got := result(self.post(text)))[0] != 503 and got)


def result(web):
    with contextlib.closing(web):
        response = web.getresponse()
        return response.status, response.getheader("Retry-After"), response.read().decode()


@pytest.fixture
def web(site):
    web = Website(site)
    yield web
    for process, code in zip((web.app, *web.workers), (-signal.SIGTERM, 0, 0)):
        process.terminate()
        assert process.wait(PATIENCE) == code
    assert not web.path.exists(), "the listener has not removed its socket"


def test_small_and_large_texts_are_counted(web):
    assert web.answer(TEXT) == COUNTED
    assert web.answer(b"twenty bytes a line\n" * 1_000_000) == (200, None, "20000000 bytes, 4000000 words, 1000000 lines\n")


def test_a_crash_gives_502_and_costs_only_its_own_request(site, web):
    counting = site.write("counting", "")
    site.run("zhit", "client", "--wait", f"{PATIENCE}s", "pid")  # Waits for the slot.
    waiting = web.post(b"wait")
    eventually("the server counts", lambda: counting.read_text().endswith("\n"))
    os.kill(int(counting.read_text()), signal.SIGKILL)
    assert result(waiting) == (502, None, "The server crashed while it counted. Please try again.\n")
    eventually("the next server answers", lambda: result(web.post(TEXT)) == COUNTED)
    for text in ("cannot count the text: the Hit was lost: ", "request 2 may have run without a complete answer"):
        assert text in site.log("app"), text


def test_a_full_pool_gives_503_until_a_second_worker_starts(site, web):
    with contextlib.closing(Page(str(web.path))) as other:
        other.send(f"wait={PATIENCE}s".encode(), b"H")
        other.ask(b"pid")
        assert result(web.post(TEXT)) == (503, "1", "The server is busy. Please try again in a second.\n")
        web.workers.append(site.start("zhit", "worker", *web.flags, log="worker"))
        eventually("the second worker answers", lambda: result(web.post(TEXT)) == COUNTED)
