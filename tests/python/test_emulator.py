"""zhit and a server in Python run under QEMU's user emulation, as in a container for another processor."""

import os
import sys

import pytest
from pools import status, wait_for_end
from support import LIBRARIES, equal

QEMU = f"qemu-{os.uname().machine}"
ZHIT = (QEMU, "bin/zhit")  # A relative path: the worker starts its broker in another directory.

HANDLER = """
setsid sh -c 'echo $$ > left; exec sleep 1000' >/dev/null 2>&1 &
ZHIT_KEEP=1 sh -c 'echo $$ > kept; exec sleep 1000' >/dev/null 2>&1 &
until [ -s left ] && [ -s kept ]; do sleep 0.01; done
cat left kept
"""

SERVER = """
import faulthandler, signal, server
server.serve(dict, lambda *_: f"{faulthandler.is_enabled()} {callable(signal.getsignal(signal.SIGTERM))}".encode())
"""

pytestmark = [pytest.mark.release, pytest.mark.needs(QEMU, "setsid")]


def test_an_emulated_worker_ends_the_processes_of_a_handler(site):
    # QEMU invents the start time of the client and of the worker, and does not let the worker adopt orphans.
    site.start(*ZHIT, "worker", "--slots", "1", "--", "sh", "-c", HANDLER, log="worker")
    left, kept = map(int, site.run(*ZHIT, "client", "--wait", "50s", "x").split())
    wait_for_end(left)
    for name in "left", "kept":
        (site.folder / name).unlink()
    site.run("zhit", "client", "--wait", "50s", "x")  # Now the slot has finished with the first request.
    assert status(kept), "a process with ZHIT_KEEP must outlive its handler"


def test_an_emulated_server_handles_signals(site):
    # QEMU has handlers for all signals. The server must still install its own.
    python = (QEMU, sys.executable, "-c", SERVER)
    site.worker("--pool", "python", "--slots", "1", "--server", "--", *python, env={"PYTHONPATH": str(LIBRARIES / "python")})
    equal(site.run("zhit", "client", "--pool", "python", "--wait", "50s", "x").strip(), "True True")
