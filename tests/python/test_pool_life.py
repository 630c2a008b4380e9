"""Processes share a pool that runs by itself. It ends with the last of them, and starts again after its death."""

import os
import signal
import subprocess
from pathlib import Path

import pytest
from pools import User, status, wait_for_end
from support import equal, eventually

pytestmark = pytest.mark.slow

FORKS = """
import ctypes, os, signal

def idle():
    for fork in (os.fork, ctypes.PyDLL(None).fork):
        if not fork():
            signal.pause()

def active(call):
    reader, writer = os.pipe()
    if not (child := os.fork()):
        os.write(writer, str(call()).encode())
        signal.pause()
    return child, int(os.read(reader, 20))
"""


def folder_of(pool):
    return Path(Path(f"/proc/{pool}/cmdline").read_text().split("\0")[-2])


def wait_for_removal(folder):
    eventually("the pools have removed their files", lambda: not any(folder.parent.glob(folder.name.partition("-")[0] + "*")))


def test_processes_that_start_together_get_one_pool_and_other_arguments_another(site):
    users = [User(site, log=f"user{number}") for number in range(3)]
    for user in users:
        user.send()
    (pool,) = {user.receive() for user in users}
    other = User(site, "'probe:Probe', timeout=50")
    other_pool = other()
    assert other_pool != pool and status(other_pool)
    assert "Probe.sock-" in site.run("zhit", "ping")
    folder = folder_of(other_pool)
    other("pool.close()")
    assert not status(other_pool) and not folder.exists()


def test_the_pool_outlives_its_starter_and_prints_to_another_user(site):
    starter = User(site)
    pool = starter()
    last = User(site, log="last")
    equal(last(), pool)
    starter.kill()
    eventually("the output arrives", lambda: last("call(pool, 'run', 'print(6 * 7)')") or "42" in site.log("last"))
    equal(last(), pool)


@pytest.mark.modes("program", "gevent", "eventlet")
def test_a_pool_for_each_page_shares_the_servers_and_leaks_no_descriptors(site):
    user = User(site)
    pool = user()
    files = "[call(zhit.Pool('probe:Probe')) for _ in range(5)], __import__('gc').collect() * 0, len(os.listdir('/proc/self/fd'))"
    first = user(files)
    equal((first[0], user(files)), ([pool] * 5, first))


@pytest.mark.modes("program", "gevent", "eventlet")
def test_the_next_page_starts_a_new_pool_after_the_death_of_serve_or_its_keeper(site):
    user = User(site)
    folder = folder_of(pool := user())
    for is_keeper in (False, True):
        os.kill(int(status(pool)[1]) if is_keeper else pool, signal.SIGKILL)
        wait_for_end(pool)
        pool = user()
        assert status(pool), pool
    user.kill()
    wait_for_removal(folder)


@pytest.mark.modes("program", "gevent", "eventlet")
def test_only_a_forked_child_that_uses_the_pool_keeps_it(site):
    """Children that only have the descriptors do not, even without Python's fork handlers."""
    site.write("forks.py", FORKS)
    parent, other = User(site), User(site)
    folder = folder_of(pool := parent())
    parent("__import__('forks').idle()")
    child, childs_pool = parent("__import__('forks').active(lambda: call(pool))")
    equal(childs_pool, pool)
    parent.kill()
    equal(other("call(pool := zhit.Pool('probe:Probe'))"), pool)
    other("pool.close()")
    assert status(pool)
    os.kill(child, signal.SIGKILL)
    wait_for_end(pool)
    wait_for_removal(folder)


def test_a_user_that_arrives_while_the_last_one_closes_gets_a_pool(site):
    racers = [User(site), User(site)]
    folder = folder_of(racers[0]())
    for user in racers:
        user.send("[(call(pool, 'run', '1'), pool.close())[0] for _ in range(3)]")
    equal([user.receive() for user in racers], [[1, 1, 1]] * 2)
    wait_for_removal(folder)


@pytest.mark.modes("program", "gevent", "eventlet")
def test_the_pool_of_a_user_that_survives_ctrl_c_survives(site):
    user = User(site, start_new_session=True)
    user("__import__('signal').signal(2, lambda *_: None) and None")
    server = user("call(pool, 'run', 'os.getpid()')")
    os.killpg(user.process.pid, signal.SIGINT)
    equal(user("call(pool, 'run', 'os.getpid()')"), server)


def test_the_pool_does_not_keep_the_stderr_of_its_starter_open(site):
    other = User(site)
    starter = User(site, "'probe:Probe', timeout=51", stderr=subprocess.PIPE)
    folder = folder_of(pool := starter())
    equal(other("call(pool := zhit.Pool('probe:Probe', timeout=51))"), pool)
    starter.kill()
    equal(starter.process.stderr.read(), "")
    other.kill()
    wait_for_removal(folder)
    wait_for_end(pool)
