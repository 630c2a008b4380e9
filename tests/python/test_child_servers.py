"""Without the program, a pool has servers of its own, and says so. They pass the same checks as the servers of the program."""

import os
import signal
import sys

import pytest
from pools import User, wait_for_end
from support import ROOT, equal

HIDDEN = "import zhit.server; zhit.server._first_program = lambda _: None\n"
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


def printed(site, source, arguments="", **more):
    site.write("run.log", "")
    site.run(sys.executable, "-c", source.replace("**ARGUMENTS", arguments), **more)
    return site.log("run").splitlines()


def test_a_missing_program_gives_one_warning(site):
    (line,) = printed(site, HIDDEN + PAGES)
    assert line.startswith("zhit: warning: cannot find the program zhit") and "ZHIT_CHILD_SERVERS=1" in line, line


def test_chosen_child_servers_warn_only_of_ignored_arguments(site):
    equal(printed(site, PAGES, "slots=1, stop_first=True, isolated=True", env=CHOSEN), [])
    (line,) = printed(site, PAGES, "slots=2, max_memory='1GiB', watch=['a'], pool='b'", env=CHOSEN)
    assert "ignores slots, max_memory, watch, pool," in line, line


@pytest.mark.parametrize(
    ("value", "error"),
    [("0", "FileNotFoundError: cannot find the program"), ("yes", "ValueError: cannot use ZHIT_CHILD_SERVERS")],
    ids=["0", "yes"],
)
def test_other_values_of_the_variable_give_no_child_servers(site, value, error):
    assert printed(site, HIDDEN + PAGES, env={"ZHIT_CHILD_SERVERS": value}, code=1)[-1].startswith(error)


def test_macos_gets_child_servers_without_a_warning(site):
    site.write("macos/sitecustomize.py", MACOS)
    equal(printed(site, PAGES, env={"PYTHONPATH": f"macos:{ROOT / 'python'}"}), [])


def test_a_fork_has_its_own_servers(site):
    printed(site, FORK, env=CHOSEN)


def test_servers_import_nothing_from_the_directory(site):
    site.write("uploads/json.py", "raise SystemExit('a file in the directory has run')")
    site.run(sys.executable, site.write("moves.py", "import os; os.chdir('uploads'); ARGUMENTS = {}" + PAGES), env=CHOSEN)


def test_a_dead_server_costs_no_page_and_a_fork_of_a_killed_page_keeps_no_server(site):
    user = User(site, "'probe:Probe', wait=60", env=CHOSEN)
    os.kill(first := user("pool.call('run', 'os.getpid()')"), signal.SIGKILL)
    second = user("pool.call('run', 'os.getpid()')")
    assert second != first
    user("os.fork() or __import__('signal').pause()")
    user.kill()
    wait_for_end(second)


@pytest.mark.parametrize("choice", ["1", "0"])
def test_the_checks_of_all_pools_pass(site, choice):
    site.run(sys.executable, ROOT / "tests/python/portable.py", env={"ZHIT_CHILD_SERVERS": choice}, seconds=120)
