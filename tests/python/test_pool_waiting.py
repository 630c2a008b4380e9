"""The start belongs to the pool, and a page never waits without a limit."""

import os
import signal
import sys

import pytest
from pools import User, status, wait_for_end
from support import PATIENCE, equal, eventually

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
HOOK = "import os, zhit; os.register_at_fork(after_in_child=lambda: None); pool = zhit.Pool('probe:Probe'); pool.start()"


@pytest.fixture(autouse=True)
def modules(site):
    site.write("slow.py", SLOW)
    site.write("pages.py", PAGES)


def begin(site, plan, arguments=""):
    site.write("plan", plan)
    site.write("starts", "")
    user = User(site, f"'slow:Slow', {arguments}")
    user("(pages := __import__('pages')) and None")
    return user


def starts(site):
    return [int(line) for line in (site.folder / "starts").read_text().split()]


def end(site, user):
    user.kill()
    for pool in starts(site):
        wait_for_end(pool)


def test_the_start_goes_on_after_its_pages_give_up_and_serves_the_next_process(site):
    user = begin(site, "wait_for('go')", "start_wait=0.2")
    assert user().startswith("Busy: cannot start the pool of slow:Slow within 0.2 s (start_wait)")
    equal(user("pages.in_tasks(pool, 40)"), (["Busy"], 2))
    (pool,) = eventually("setup runs", lambda: starts(site))
    user.kill()
    user = User(site, "'slow:Slow'")
    user.send()
    site.write("go", "")
    equal((user.receive(), starts(site)), (pool, [pool]))
    end(site, user)


def test_only_start_waits_for_a_second_server_that_hangs(site):
    user = begin(site, "if is_first('hangs'): wait_for('go on')", "processes=2")
    assert isinstance(user(), int)
    assert user("zhit.Pool('slow:Slow', processes=2, start_wait=0.2).start()").startswith("Busy")
    site.write("go on", "")
    equal(user("len(pool.ask_all('ask', '1').results)"), 2)
    end(site, user)


def test_a_server_that_is_killed_during_the_start_costs_no_page(site):
    user = begin(site, "if is_first('killed'): os.kill(os.getpid(), signal.SIGKILL)", "processes=2")
    equal(user("pool.start(), pages.on_threads(pool, 4)"), (None, [1] * 4))
    end(site, user)


def test_all_waiting_pages_get_the_exception_of_one_attempt(site):
    user = begin(site, "wait_for('fail'); raise ConnectionError('no database')")
    user.send("pages.in_tasks(pool, 20)[0]")
    eventually("setup runs", lambda: starts(site))
    site.write("fail", "")
    equal((user.receive(), len(starts(site))), (["ConnectionError"], 1))
    site.write("plan", "pass")
    assert isinstance(user(), int)
    end(site, user)


def test_pages_wait_for_the_lock_of_an_outdated_pool_but_a_mistake_fails_at_once(site):
    old = begin(site, "cls.lock = open('lock', 'w'); fcntl.flock(cls.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)")
    pool = old()
    site.write("slow.py", SLOW + "wrong syntax")
    new = User(site, "'slow:Slow'")
    assert new().startswith("SyntaxError")
    site.write("slow.py", SLOW)
    new.send()
    eventually("two attempts have failed", lambda: len(starts(site)) >= 3)
    old.kill()
    assert new.receive() not in (pool, None) and isinstance(new(), int)
    end(site, new)


def test_max_waiting_refuses_a_call_but_lets_futures_retry(site):
    arguments = "max_waiting=1, wait=math.inf, access_log='access.log'"
    user = begin(site, "pass", arguments)
    user("(held := pool.open()).__enter__().run('1')")
    user(f"(futures := [pool.submit('run', '2'), zhit.Pool('slow:Slow', {arguments}).submit('run', '3')]) and None")
    eventually("one job retries", lambda: (site.folder / "access.log").read_text().count("no slot") >= 2)
    refusal = user("call(pool, 'run', '1')")
    assert refusal.startswith("Busy") and "limit of 1 waiting caller" in refusal, refusal
    user("held.__exit__(None, None, None)")
    equal(user("[future.result() for future in futures]"), [2, 3])
    end(site, user)


def test_pages_without_time_limits_are_busy_when_descriptors_run_out(site):
    user = begin(site, "pass", "wait=math.inf, timeout=math.inf, start_wait=math.inf")
    equal(
        user("call(pool.options(wait=math.inf), 'run', '1'), pages.limit_files(40), pages.in_tasks(pool, 100)[0]"),
        (1, None, ["Busy", "int"]),
    )
    end(site, user)


@pytest.mark.parametrize("by_ctrl_c", [True, False])
def test_pages_give_up_if_zhit_is_stopped_and_the_pool_still_ends(site, by_ctrl_c):
    user = begin(site, "pass", "wait=30")
    os.kill(pool := user(), signal.SIGSTOP)
    eventually("zhit serve has stopped", lambda: status(pool)[0] == "T")  # Its threads go on until one of them takes the signal.
    user("(short := pool.options(wait='100ms', timeout=0.1))")
    assert "is stopped" in user("call(short)") and "is stopped" in user("short.open(bytes(9_000_000)).__enter__()")
    equal(user("pages.in_tasks(short, 3)[0]"), ["Lost"])
    if by_ctrl_c:  # Otherwise the keeper waits for ten seconds.
        user.send("exec('raise KeyboardInterrupt')")
        user.process.wait(PATIENCE)
    end(site, user)


def test_a_server_starts_again_after_a_cleaner_has_deleted_all_regular_files(site):
    user = begin(site, "pass")
    pool = user()
    site.run("find", "run", "-path", "*/.python/*", "-type", "f", "-delete")
    assert user("call(pool, 'run', 'os._exit(1)')").startswith("Lost")
    equal(user(), pool)
    end(site, user)


def test_a_killed_page_frees_its_slot_although_its_child_has_the_connection(site):
    user = begin(site, "pass")
    pool = user()
    other = User(site, "'slow:Slow'")
    child = other("(page := pool.open().__enter__()).pool() and (os.fork() or __import__('signal').pause())")
    other.kill()
    equal(user("call(pool.options(wait=60))"), pool)
    assert status(child)


def test_a_call_outlives_its_killed_caller_whose_child_has_the_connection(site):
    user = begin(site, "pass")
    pool = user()
    other = User(site, "'slow:Slow'")
    other("(page := pool.open().__enter__()).pool() and (os.fork() or __import__('signal').pause())")
    # The call takes much longer than `kill_after`.
    other.send("""page.run("[os.mkdir('begun'), __import__('time').sleep(4), os.mkdir('ended')]")""")
    eventually("the call runs", (site.folder / "begun").exists)
    other.kill()
    equal(user("call(pool.options(wait=60))"), pool)
    assert (site.folder / "ended").exists()


def test_an_open_page_goes_on_after_sigterm_to_all_and_close_inside_does_not_wait(site):
    user = begin(site, "pass")
    pool = user()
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
    end(site, user)


def test_on_a_host_of_a_cluster_a_pool_is_silent_and_needs_neither_key_nor_port(site):
    site.run("zhit", "keygen", "--out", "key")
    key = site.run("zhit", "keygen", "-y", "--key", "key").strip()
    address = f"127.{os.getpid() >> 16 | 128}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}:7420"  # No other test has it.
    site.write("zhit/layout.yaml", f"cluster: shop\nhosts:\n  alpha: {{address: '{address}', key: {key}}}\n")
    site.env["ZHIT_HOST"] = "alpha"
    user = begin(site, "pass")
    equal(user("list(pool.ask_all('ask', '1').results.values())"), [1])
    assert "Slow.sock-" in site.run("zhit", "ping")
    site.worker("--builtin", "echo", "--cluster", "shop", "--key", "key", "--pool", "echo")
    eventually("the cluster has its broker", lambda: "echo" in site.run("zhit", "ping", "--key", "key", code=None))
    assert "local only" not in site.run("zhit", "ping", "--key", "key") and "--cluster zhit-py" in site.log("run")

    equal(site.run(sys.executable, "-c", HOOK, stderr=-2), "")
