"""A server refuses the threads of gevent and eventlet, whenever they replace the real ones."""

# needs: gevent eventlet

import contextlib
import subprocess
import sys

from common import Page, stop
from support import ROOT, Site, eventually

REFUSAL = "cannot give each Hit its own thread"
SERVER = "import os, zhit; zhit.serve(list, lambda state, code: exec(code) or str(os.getpid()))"
PATCHES = {"gevent": "import gevent.monkey; gevent.monkey.patch_all()", "eventlet": "import eventlet; eventlet.monkey_patch()"}


def python_with(module):
    has_module = subprocess.run([sys.executable, "-c", f"import {module}"], capture_output=True, check=False).returncode == 0
    return sys.executable if has_module else "/usr/bin/python3"


for module, patch in PATCHES.items():
    python = python_with(module)
    with Site() as site:
        site.env["PYTHONPATH"] = str(ROOT / "python")
        for start in (f"{patch}; import zhit", f"import zhit; {patch}"):
            site.write("run.log", "")
            site.run(python, "-c", f"{start}; zhit.serve(list, print, address='127.0.0.1:0')", code=1)
            assert REFUSAL in site.log("run")

        # A request applies the patch.
        site.worker("--slots", "1", "--server", "--", python, "-c", SERVER)
        address = site.listener()
        with contextlib.closing(Page(address)) as page:
            patched = page.ask(patch.encode())
        with contextlib.closing(Page(address)) as page, contextlib.suppress(ConnectionResetError):
            page.send(b"pass")
            assert page.reply() != (b"E", patched)  # The Hit is lost, or a new server answers it.
        eventually("the log has the refusal", lambda site=site: REFUSAL in site.log("worker"))
        stop(site)

# If gevent replaces only the sockets, each page still has a thread of its own.
SOCKETS_ONLY = """
import threading, zhit, gevent.monkey
gevent.monkey.patch_all(thread=False, select=False)
zhit.serve(list, lambda state, request: str(threading.get_native_id()))
"""
with Site() as site:
    site.env["PYTHONPATH"] = str(ROOT / "python")
    site.worker("--slots", "2", "--server", "--", python_with("gevent"), "-c", SOCKETS_ONLY)
    address = site.listener()
    with contextlib.closing(Page(address)) as one, contextlib.closing(Page(address)) as two:
        thread = one.ask(b"")
        assert two.ask(b"") != thread == one.ask(b"")
    stop(site)
