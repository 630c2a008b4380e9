"""Processes share a pool that runs by itself. It ends with the last of them, and starts again after its death."""

# needs: python3

import os
import signal
import subprocess
from pathlib import Path

from pools import User, prepare, status, wait_for_end
from support import Site, equal, eventually

with Site() as site:
    prepare(site)

    # Processes that start at the same time get one pool. Other arguments get another one.
    users = [User(site, log=f"user{number}") for number in range(3)]
    for user in users:
        user.send()
    (pool,) = {user.receive() for user in users}
    other = User(site, "'probe:Probe', timeout=50")
    other_pool = other()
    assert other_pool != pool and status(other_pool)
    assert "Probe.sock-" in site.run("zhit", "ping")
    folder = Path(Path(f"/proc/{other_pool}/cmdline").read_text().split("\0")[-2])
    other("pool.close()")
    assert not status(other_pool) and not folder.exists()

    # The pool outlives its starter, and then prints to the stderr of another user.
    last = User(site, log="last")
    equal(last(), pool)
    for user in users:
        user.kill()
    eventually("the output arrives", lambda: last("call(pool, 'run', 'print(6 * 7)')") or "42" in site.log("last"))
    equal(last(), pool)

    # A Pool for each page shares the servers, and leaks no descriptors.
    FILES = "[call(zhit.Pool('probe:Probe')) for _ in range(5)], __import__('gc').collect() * 0, len(os.listdir('/proc/self/fd'))"
    first = last(FILES)
    equal((first[0], last(FILES)), ([pool] * 5, first))

    # After the death of `zhit serve` or of its keeper, the next page starts a new pool.
    for is_keeper in (False, True):
        os.kill(int(status(pool)[1]) if is_keeper else pool, signal.SIGKILL)
        wait_for_end(pool)
        pool = last()
        assert status(pool), pool

    # A forked child that uses the pool keeps it. Children that only have the descriptors do not, even without Python's fork handlers.
    site.write("forks.py", """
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
""")  # fmt: skip
    last("__import__('forks').idle()")
    child, childs_pool = last("__import__('forks').active(lambda: call(pool))")
    equal(childs_pool, pool)
    last.kill()
    equal(other("call(pool := zhit.Pool('probe:Probe'))"), pool)
    other("pool.close()")
    assert status(pool)
    os.kill(child, signal.SIGKILL)
    wait_for_end(pool)

    # A user that arrives while the last one closes the pool gets this pool or a new one.
    racers = [other, User(site)]
    for user in racers:
        user.send("[(call(pool, 'run', '1'), pool.close())[0] for _ in range(3)]")
    equal([user.receive() for user in racers], [[1, 1, 1]] * 2)

    # Ctrl-C reaches only the user. If that survives, so does its pool.
    user = User(site, start_new_session=True)
    user("__import__('signal').signal(2, lambda *_: None) and None")
    server = user("call(pool, 'run', 'os.getpid()')")
    os.killpg(user.process.pid, signal.SIGINT)
    equal(user("call(pool, 'run', 'os.getpid()')"), server)
    user.kill()

    # The pool does not keep the stderr of its starter open.
    starter = User(site, "'probe:Probe', timeout=51", stderr=subprocess.PIPE)
    pool = starter()
    equal(other("call(pool := zhit.Pool('probe:Probe', timeout=51))"), pool)
    starter.kill()
    equal(starter.process.stderr.read(), "")
    other.kill()
    eventually("the pools have removed their files", lambda: not any(folder.parent.glob(folder.name.partition("-")[0] + "*")))
    wait_for_end(pool)
