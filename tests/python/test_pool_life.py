"""Processes share a pool that runs by itself. It ends with the last of them, and starts again after its death.

The last cases check the table of its life, without processes."""

import os
import random
import signal
import subprocess
from pathlib import Path

import pytest
import zhit
from pools import User, status, wait_for_end
from support import PATIENCE, equal, eventually
from zhit._keeper import life
from zhit._keeper.life import Action, Event, Life, State

SLOW_MEMBERSHIPS = """
import threading
from zhit._launch.membership import Membership

run = Membership.run
Membership.run = lambda membership: (run(membership), threading.Event().wait())
"""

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


def test_a_pool_for_each_page_leaks_no_descriptor_if_its_thread_is_slow_to_end(site):
    site.write("slow.py", SLOW_MEMBERSHIPS)
    user = User(site)
    user("pool.start()")
    user("__import__('slow')")
    files = "call(zhit.Pool('probe:Probe')), __import__('gc').collect() * 0, len(os.listdir('/proc/self/fd'))"
    user(files)
    equal(user(files), user(files))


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


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize("slots", [1, 2])
def test_a_retired_server_finishes_its_page_and_ends(here, mode, slots):
    with zhit.Pool("probe:Probe", wait=PATIENCE, slots=slots, stop_first=slots == 1) as pool:
        with pool.open() as probe:
            pid = probe.run("os.getpid()")
            equal(probe.run("sys.modules['zhit'].retire()"), True)
            equal(probe.run("os.getpid()"), pid)
            if pool._jobs.slots > 1:
                assert pool.call("run", "os.getpid()") != pid
        assert pool.call("run", "os.getpid()") != pid
        wait_for_end(pid)
        if mode != "children":  # They have no broker.
            assert "crash" not in here.run("zhit", "ping")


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


START, TELL, DISMISS, CLOSE, STOP = Action.START, Action.TELL, Action.DISMISS, Action.CLOSE, Action.STOP


def after(*events):
    pool = Life(0)
    for event in events:
        pool.on(0, event)
    return pool


def check(pool, actions, state, expected):
    equal((actions, pool.state), (expected, state))


def test_a_pool_starts_serves_and_ends():
    pool = after()
    check(pool, pool.on(0, Event.WANTED), State.STARTING, [START])
    check(pool, pool.on(0, Event.WANTED), State.STARTING, [])
    check(pool, pool.on(0, Event.SERVES), State.SERVING, [Action.ANNOUNCE])
    check(pool, pool.on(0, Event.RAISED), State.SERVING, [TELL])
    check(pool, pool.on(0, Event.ALL_SERVE), State.READY, [Action.ANNOUNCE])
    check(pool, pool.on(0, Event.UNWANTED), State.ENDING, [CLOSE, STOP])
    check(pool, pool.on_tick(life.END_SECONDS - 1), State.ENDING, [])
    check(pool, pool.on_tick(life.END_SECONDS), State.CUT, [Action.CUT])
    check(pool, pool.on_tick(life.END_SECONDS + life.CUT_SECONDS), State.CUT, [Action.KILL])
    check(pool, pool.on(99, Event.EXITED), State.ENDED, [CLOSE])


def test_a_start_goes_on_without_a_user_but_not_for_ever():
    pool = after(Event.WANTED, Event.ABANDONED, Event.SERVES)
    check(pool, pool.on_tick(life.ABANDONED_SECONDS - 1), State.SERVING, [])
    check(pool, pool.on_tick(life.ABANDONED_SECONDS), State.ENDING, [CLOSE, STOP])
    equal(after(Event.WANTED, Event.ABANDONED, Event.WANTED, Event.SERVES).next_deadline(), None)


@pytest.mark.parametrize(
    "fail", [lambda pool: pool.on(0, Event.RAISED), lambda pool: pool.on_tick(life.START_SECONDS)], ids=["raised", "late"]
)
def test_a_failure_reaches_all_users_and_a_pause_follows(fail):
    pool = after(Event.WANTED)
    check(pool, fail(pool), State.FAILED, [TELL, DISMISS, STOP])
    check(pool, pool.on(0, Event.EXITED), State.FAILED, [])
    check(pool, pool.on_tick(pool.next_deadline()), State.ENDED, [CLOSE, DISMISS])


def test_deaths_get_a_few_attempts_and_failures_beside_a_predecessor_any_number():
    pool = after(Event.WANTED)
    for _ in range(2 * life.ATTEMPTS):
        check(pool, pool.on(0, Event.BLOCKED), State.RESTING, [STOP])
        check(pool, pool.on_tick(life.PAUSE_SECONDS), State.RESTING, [])
        pool.on(0, Event.EXITED)
        check(pool, pool.on_tick(pool.next_deadline()), State.STARTING, [START])
    for _ in range(life.ATTEMPTS - 1):
        check(pool, pool.on(0, Event.EXITED), State.RESTING, [STOP])
        check(pool, pool.on_tick(0), State.STARTING, [START])
    check(pool, pool.on(0, Event.EXITED), State.FAILED, [TELL, DISMISS, STOP])


def test_after_sigterm_the_time_of_open_pages_counts_from_the_last_exit():
    pool = after(Event.WANTED, Event.SERVES, Event.TERMINATED)
    equal((pool.state, pool.next_deadline()), (State.ENDING, None))
    pool.on(100, Event.UNWANTED)
    equal(pool.next_deadline(), 100 + life.END_SECONDS)


def test_teardown_has_its_grace_until_ctrl_c_shortens_it_for_good():
    pool = after(Event.WANTED, Event.SERVES, Event.UNWANTED)
    pool.grace_seconds = 60
    pool.on(5, Event.TEARS_DOWN)
    equal(pool.next_deadline(), 5 + 60 + life.CUT_SECONDS)
    check(pool, pool.on(7, Event.INTERRUPTED), State.ENDING, [Action.INTERRUPT])
    for event in Event.TEARS_DOWN, Event.INTERRUPTED, Event.UNWANTED:
        check(pool, pool.on(8, event), State.ENDING, [])
    equal(pool.next_deadline(), 7 + life.INTERRUPT_SECONDS)
    equal(after(Event.WANTED, Event.SERVES, Event.TERMINATED, Event.TEARS_DOWN).next_deadline(), None)


def test_in_any_order_of_events_one_serve_runs_at_most_and_the_pool_ends():
    for seed in range(3000):
        rng, pool, now, runs = random.Random(seed), Life(0), 0, False
        events = [rng.choice([event for event in Event if event is not Event.DUE] + [None] * 3) for _ in range(rng.randrange(25))]
        for event in [*events, Event.UNWANTED, *[None] * 5]:
            if event is Event.EXITED and not runs:
                continue
            runs &= event is not Event.EXITED
            now = max(now, pool.next_deadline() or 0) if event is None else now
            actions = pool.on(now, event) if event else pool.on_tick(now)
            assert not (runs and START in actions), f"seed {seed}"
            runs |= START in actions
            if Action.KILL in actions:
                runs = False
                pool.on(now, Event.EXITED)
        assert pool.state is State.ENDED and not runs, f"seed {seed}: {pool.state}"
