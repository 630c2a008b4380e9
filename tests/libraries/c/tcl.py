"""The pages of a threaded web server (examples/web) ask the Tcl library, and report a crash and a busy server."""
# needs: /usr/include/tcl/tcl.h

import contextlib
import http.client
import os
import signal
import sys
from pathlib import Path

import fixtures
from common import Page, listens
from support import PATIENCE, ROOT, Site, equal, eventually, free_port

TEXT = b"one two\nthree"
COUNTED = (200, None, "13 bytes, 3 words, 2 lines\n")


def post(text):
    web = http.client.HTTPConnection("127.0.0.1", port, PATIENCE)
    web.request("POST", "/", text)
    return web


def result(web):
    with contextlib.closing(web):
        response = web.getresponse()
        return response.status, response.getheader("Retry-After"), response.read().decode()


def answer(text):
    """On a slow machine, the slot may not be free in time."""
    return eventually("the server is not busy", lambda: (got := result(post(text)))[0] != 503 and got)


with Site() as site:
    tcl = fixtures.c(ROOT / "examples/c/tcl.c", "-I/usr/include/tcl", "-ltcl")
    site.env.update(ROOM=str(site.folder), TCL_LIBRARY=str(Path(__file__).resolve().parent))  # This folder has init.tcl.
    worker = ("--slots", "1", "--grace", "1s", "--server", "--", tcl)
    workers = [site.worker(*worker)]
    path, port = site.folder / "page.sock", free_port()
    command = (sys.executable, ROOT / "examples/web/app.py", path, str(port))
    app = site.start("zhit", "client", "--listen", path, "--wait", "2s", "--", *command, log="app")
    eventually("the web server listens", lambda: listens(port))
    equal(answer(TEXT), COUNTED)
    equal(answer(b"twenty bytes a line\n" * 1_000_000), (200, None, "20000000 bytes, 4000000 words, 1000000 lines\n"))

    # The server is killed while it counts.
    counting = site.write("counting", "")
    site.run("zhit", "client", "--wait", f"{PATIENCE}s", "pid")  # Waits for the slot.
    waiting = post(b"wait")
    eventually("the server counts", lambda: counting.read_text().endswith("\n"))
    os.kill(int(counting.read_text()), signal.SIGKILL)
    equal(result(waiting), (502, None, "The server crashed while it counted. Please try again.\n"))
    eventually("the next server answers", lambda: result(post(TEXT)) == COUNTED)

    # Another client has the only slot; then a second worker starts.
    with contextlib.closing(Page(str(path))) as other:
        other.send(f"wait={PATIENCE}s".encode(), b"H")
        other.ask(b"pid")
        equal(result(post(TEXT)), (503, "1", "The server is busy. Please try again in a second.\n"))
        workers.append(site.start("zhit", "worker", *worker, log="worker"))
        eventually("the second worker answers", lambda: result(post(TEXT)) == COUNTED)

    for process, code in zip((app, *workers), (-signal.SIGTERM, 0, 0)):
        process.terminate()
        equal(process.wait(PATIENCE), code)
    for text in ("cannot count the text: the Hit was lost: ", "request 2 may have run without a complete answer"):
        assert text in site.log("app"), text
    assert not path.exists(), "the listener has not removed its socket"
