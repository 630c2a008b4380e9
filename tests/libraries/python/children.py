"""Without the program, a pool has servers of its own, and says so. They pass the same checks as the servers of the program."""

import os
import signal
import sys

from pools import User, prepare, wait_for_end
from support import ROOT, Site, equal

HIDDEN = "import shutil; shutil.which = lambda *_, **__: None\n"
PAGES = """
import os, zhit
for _ in range(2):
    assert zhit.Pool("probe:Probe", **ARGUMENTS).call("pool") == os.getpid()
"""
MACOS = """
import os, select, socket, subprocess, sys, sysconfig
sysconfig.get_paths()
del select.epoll, socket.MSG_NOSIGNAL, socket.SOCK_NONBLOCK, socket.SO_PEERCRED, socket.TCP_KEEPIDLE, os.sched_getaffinity, os.pipe2
sys.platform = "darwin"
"""
FORK = """
import os, zhit
pool = zhit.Pool("probe:Probe")
with pool.open() as probe:
    if not os.fork():
        assert pool.call("pool") == os.getpid()
        try:
            probe.pool()
        except zhit.Lost:
            raise SystemExit(7)
    assert (os.wait()[1] >> 8, probe.pool()) == (7, os.getpid())
"""
CHOSEN = {"ZHIT_CHILD_SERVERS": "1"}


def printed(source, arguments="", **more):
    site.write("run.log", "")
    site.run(sys.executable, "-c", source.replace("**ARGUMENTS", arguments), **more)
    return site.log("run").splitlines()


with Site() as site:
    prepare(site)
    (line,) = printed(HIDDEN + PAGES)
    assert line.startswith("zhit: warning: cannot find the program zhit") and "ZHIT_CHILD_SERVERS=1" in line, line
    equal(printed(PAGES, "slots=1, stop_first=True, isolated=True", env=CHOSEN), [])
    (line,) = printed(PAGES, "slots=2, max_memory='1GiB', watch=['a'], pool='b'", env=CHOSEN)
    assert "ignores slots, max_memory, watch, pool," in line, line
    for value, error in ("0", "FileNotFoundError: cannot find the program"), ("yes", "ValueError: cannot use ZHIT_CHILD_SERVERS"):
        assert printed(HIDDEN + PAGES, env={"ZHIT_CHILD_SERVERS": value}, code=1)[-1].startswith(error)
    site.write("macos/sitecustomize.py", MACOS)
    equal(printed(PAGES, env={"PYTHONPATH": f"macos:{ROOT / 'python'}"}), [])
    printed(FORK, env=CHOSEN)
    site.write("uploads/json.py", "raise SystemExit('a file in the directory has run')")
    site.run(sys.executable, site.write("moves.py", "import os; os.chdir('uploads'); ARGUMENTS = {}" + PAGES), env=CHOSEN)

    # A server that dies between two pages costs none. A fork of a killed page does not keep its servers.
    user = User(site, "'probe:Probe', wait=60", env=CHOSEN)
    os.kill(first := user("pool.call('run', 'os.getpid()')"), signal.SIGKILL)
    second = user("pool.call('run', 'os.getpid()')")
    assert second != first
    user("os.fork() or __import__('signal').pause()")
    user.kill()
    wait_for_end(second)

    for variables in CHOSEN, {}:
        site.run(sys.executable, ROOT / "tests/libraries/portable.py", env=variables, seconds=120)
