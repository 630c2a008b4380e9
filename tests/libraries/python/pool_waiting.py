"""The start belongs to the pool, and a page never waits without a limit."""

# needs: python3

import os
import signal
import sys

from pools import User, prepare, status, wait_for_end
from support import Site, equal, eventually

# The file `plan` has the code that each server runs in `setup`.
SLOW = """
import fcntl, os, pathlib, signal, time
from probe import Probe

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

def is_first(name):
    try:
        os.mkdir(name)
    except FileExistsError:
        return False
    return True

class Slow(Probe):
    @classmethod
    def setup(cls):
        with open("starts", "a") as file:
            print(os.getppid(), file=file)
        exec(pathlib.Path("plan").read_text())
"""
PAGES = """
import asyncio, concurrent.futures, resource, threading

def outcome(pool):
    try:
        with pool.open() as it:
            return it.run("1")
    except Exception as error:
        return type(error).__name__

def on_threads(pool, count):
    with concurrent.futures.ThreadPoolExecutor(count) as threads:
        return list(threads.map(outcome, [pool] * count))

async def page(pool):
    async with pool.open() as it:
        return await it.run("1")

async def gather(pool, count):
    results = await asyncio.gather(*(page(pool) for _ in range(count)), return_exceptions=True)
    return sorted({type(result).__name__ for result in results}), threading.active_count()

def in_tasks(pool, count):
    return asyncio.run(gather(pool, count))

def limit_files(count):
    resource.setrlimit(resource.RLIMIT_NOFILE, (count, count))
"""


def begin(plan, arguments=""):
    site.write("plan", plan)
    site.write("starts", "")
    user = User(site, f"'slow:Slow', {arguments}")
    user("(pages := __import__('pages')) and None")
    return user


def starts():
    return [int(line) for line in (site.folder / "starts").read_text().split()]


def end(user):
    user.kill()
    for pool in starts():
        wait_for_end(pool)


with Site() as site:
    prepare(site)
    site.write("slow.py", SLOW)
    site.write("pages.py", PAGES)

    # Pages give up, and their process is killed. The start goes on, and serves the next process.
    user = begin("wait_for('go')", "start_wait=0.2")
    assert user().startswith("Busy: cannot start the pool of slow:Slow within 0.2 s (start_wait)")
    equal(user("pages.in_tasks(pool, 40)"), (["Busy"], 2))
    (pool,) = eventually("setup runs", starts)
    user.kill()
    user = User(site, "'slow:Slow'")
    user.send()
    site.write("go", "")
    equal((user.receive(), starts()), (pool, [pool]))
    end(user)

    # One server works, and the other one hangs. Only `start` waits for it.
    user = begin("if is_first('hangs'): wait_for('go on')", "processes=2")
    assert isinstance(user(), int)
    assert user("zhit.Pool('slow:Slow', processes=2, start_wait=0.2).start()").startswith("Busy")
    site.write("go on", "")
    equal(user("len(pool.ask_all('ask', '1').results)"), 2)
    end(user)

    user = begin("if is_first('killed'): os.kill(os.getpid(), signal.SIGKILL)", "processes=2")
    equal(user("pool.start(), pages.on_threads(pool, 4)"), (None, [1] * 4))
    end(user)

    # All waiting pages get the exception of one attempt.
    user = begin("wait_for('fail'); raise ConnectionError('no database')")
    user.send("pages.in_tasks(pool, 20)[0]")
    eventually("setup runs", starts)
    site.write("fail", "")
    equal((user.receive(), len(starts())), (["ConnectionError"], 1))
    site.write("plan", "pass")
    assert isinstance(user(), int)
    end(user)

    # An outdated pool holds a lock. The pages of the next one wait for it, but a mistake in the code fails at once.
    old = begin("cls.lock = open('lock', 'w'); fcntl.flock(cls.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)")
    pool = old()
    site.write("slow.py", SLOW + "wrong syntax")
    new = User(site, "'slow:Slow'")
    assert new().startswith("SyntaxError")
    site.write("slow.py", SLOW)
    new.send()
    eventually("two attempts have failed", lambda: len(starts()) >= 3)
    old.kill()
    assert new.receive() not in (pool, None) and isinstance(new(), int)
    end(new)

    user = begin("pass", "wait=math.inf, timeout=math.inf, start_wait=math.inf")
    equal(
        user("call(pool.options(wait=math.inf), 'run', '1'), pages.limit_files(40), pages.in_tasks(pool, 100)[0]"),
        (1, None, ["Busy", "int"]),
    )
    end(user)

    # zhit is stopped. Pages give up, and the pool still ends with its user.
    user = begin("pass", "wait=30")
    os.kill(pool := user(), signal.SIGSTOP)
    user("(short := pool.options(wait='100ms', timeout=0.1))")
    assert "is stopped" in user("call(short)") and "is stopped" in user("short.open(bytes(9_000_000)).__enter__()")
    equal(user("pages.in_tasks(short, 3)[0]"), ["Lost"])
    end(user)

    # A cleaner deletes all regular files, and a server crashes.
    user = begin("pass")
    pool = user()
    site.run("find", "run", "-path", "*/.python/*", "-type", "f", "-delete")
    assert user("call(pool, 'run', 'os._exit(1)')").startswith("Lost")
    equal(user(), pool)

    # A killed page frees its slot, although its child has the connection.
    other = User(site, "'slow:Slow'")
    child = other("(page := pool.open().__enter__()).pool() and (os.fork() or __import__('signal').pause())")
    other.kill()
    equal(user("call(pool.options(wait=60))"), pool)
    assert status(child)

    # SIGTERM to all processes of a service lets the open page go on. `close` inside of it does not wait.
    server = user("(page := (block := pool.open()).__enter__()).run('os.getpid()')")
    for pid in server, pool, int(status(pool)[1]):
        os.kill(pid, signal.SIGTERM)
    eventually("the pool takes no more pages", lambda: not list(site.folder.glob("run/.python/*/door")))
    equal(
        user("page.run('os.getpid()'), pool.close(), page.run('os.getpid()'), block.__exit__(None, None, None)"),
        (server, None, server, None),
    )
    wait_for_end(pool)
    assert user() not in (pool, None)
    end(user)

    # On a host of a cluster, the pool needs neither the key nor the port, and `zhit ping` finds it.
    site.run("zhit", "keygen", "--out", "key")
    key = site.run("zhit", "keygen", "-y", "--key", "key").strip()
    address = f"127.{os.getpid() >> 16 | 128}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}:7420"  # No other test has it.
    site.write("zhit/layout.yaml", f"cluster: shop\nhosts:\n  alpha: {{address: '{address}', key: {key}}}\n")
    site.env["ZHIT_HOST"] = "alpha"
    user = begin("pass")
    equal(user("list(pool.ask_all('ask', '1').results.values())"), [1])
    assert "Slow.sock-" in site.run("zhit", "ping")
    site.worker("--builtin", "echo", "--cluster", "shop", "--key", "key", "--pool", "echo")
    eventually("the cluster has its broker", lambda: "echo" in site.run("zhit", "ping", "--key", "key", code=None))
    assert "local only" not in site.run("zhit", "ping", "--key", "key") and "--cluster zhit-py" in site.log("run")

    HOOK = "import os, zhit; os.register_at_fork(after_in_child=lambda: None); pool = zhit.Pool('probe:Probe'); pool.start()"
    equal(site.run(sys.executable, "-c", HOOK, stderr=-2), "")
