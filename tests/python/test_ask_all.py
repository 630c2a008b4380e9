"""One call runs a classmethod in each server process, and names the servers that fail or hang."""

import os
import sys
import time

import pytest
import zhit
from pools import User
from support import equal, eventually
from zhit._caller import broadcasts

PROCESS = """pool.ask_all('ask', 'int(os.environ["ZHIT_PROCESS"])')"""
TROUBLE = "[lambda: b'fine', lambda: 1 / 0, lambda: os._exit(9), threading.Event().wait][int(os.environ['ZHIT_PROCESS']) - 1]()"
SERVER = ("--broadcast-to-server", "--patience", "3s", "--server", "--", sys.executable, "-m", "zhit.host", "probe:Probe")
HUNG_SECONDS = 5
LATER_BROADCASTS = 10
STICK = "os.getpid() == {} and open('gate').close()"


def test_a_pool_answers_while_a_page_has_a_slot(site):
    user = User(site, "'probe:Probe', processes=2")
    busy = user("(page := pool.open().__enter__()).run('os.getpid()')")
    results = user(f"{PROCESS}.results")
    equal(sorted(results.values()), [1, 2])
    assert any(name.endswith(f"/{busy}") for name in results), results
    assert user("pool.ask_all('ask', 'x' * 2**20)").startswith("ValueError: cannot ask all servers")


def test_a_named_pool_names_the_servers_that_fail_or_hang(site):
    user = User(site, f"'probe:Probe', address={site.listener('--pool', 'probes')!r}, pool='probes'")
    assert user(PROCESS).startswith("Busy: cannot ask")
    site.worker("--pool", "probes", "--processes", "4", *SERVER)
    pids = {number: name for name, number in user(f"{PROCESS}.results").items()}
    equal(sorted(pids), [1, 2, 3, 4])
    user(f"(answers := pool.ask_all('ask', {TROUBLE!r}))")
    equal(user("answers.results"), {pids[1]: b"fine"})
    equal(user("{name: type(error).__name__ for name, error in answers.failed.items()}"), {pids[2]: "ZeroDivisionError", pids[3]: "Lost"})
    equal(user("answers.hung"), [pids[4]])


def test_a_worker_without_broadcast_to_server_has_failed(site):
    user = User(site)
    site.worker("--pool", "plain", *SERVER[3:])
    user("(answers := zhit.Pool('probe:Probe', address='unused.sock', pool='plain').ask_all('ask', '1'))")
    equal(user("answers.results"), {})
    assert "--broadcast-to-server" in user("str(*answers.failed.values())")


def test_a_workers_command_never_runs(site):
    user = User(site)
    site.worker("--pool", "plain", "--on-broadcast", "touch restarted", *SERVER[3:])
    user("(answers := zhit.Pool('probe:Probe', address='unused.sock', pool='plain').ask_all('ask', '1'))")
    assert not (site.folder / "restarted").exists()
    assert "--on-broadcast" in user("str(*answers.failed.values())")


def test_a_named_pool_may_answer_with_pickles(site):
    user = User(site, "'probe:Probe', address='unused.sock', pool='probes', pickle=True")
    site.worker("--pool", "probes", *SERVER, "--pickle")
    user("(answers := pool.ask_all('ask', 'range(3)'))")
    equal(user("[repr(*answers.results.values()), answers.failed]"), ["range(0, 3)", {}])


def test_a_named_pool_may_answer_with_more_digits_than_python_parses(site):
    user = User(site, "'probe:Probe', address='unused.sock', pool='probes'")
    site.worker("--pool", "probes", *SERVER)
    equal(user("[value == 10**5000 for value in pool.ask_all('ask', '10**5000').results.values()]"), [True])


def test_a_reply_that_is_not_utf8_fails_its_worker_and_keeps_the_earlier_answers(site):
    user = User(site, "'probe:Probe', address='unused.sock', pool='probes'")
    site.worker("--pool", "probes", "--on-broadcast", r"printf '7 YQ==\n\374\n'", "--", "cat")
    ask = "sys.modules['zhit._caller.broadcasts'].ask_all('probes', b'x', bytes)"
    results, failed = user(f"(lambda got: (got.results, list(got.failed)))({ask})")
    (worker,) = failed
    equal(results, {f"{worker}/7": b"YQ=="})


def stick_one_server(site):
    """Returns a user, and an expression that counts results and hung servers. Two broadcasts have waited in vain."""
    user = User(site, "'probe:Probe', processes=2")
    os.mkfifo(site.folder / "gate")
    stick = STICK.format(user("call(pool, 'run', 'os.getpid()')"))
    count = f"(len((answers := pool.ask_all('ask', {stick!r})).results), len(answers.hung))"
    for _ in range(2):
        equal(user(count), (1, 1))
    return user, count


@pytest.mark.modes("children", "program")
def test_a_retry_waits_for_a_server_that_may_only_be_slow(site):
    user, count = stick_one_server(site)
    began = time.monotonic()
    equal(user(count), (1, 1))
    assert time.monotonic() - began > HUNG_SECONDS - 1
    (site.folder / "gate").write_text("")


@pytest.mark.modes("children", "program")
def test_simultaneous_broadcasts_wait_for_a_stuck_server_together(site):
    user, count = stick_one_server(site)
    threads = f"__import__('concurrent.futures').futures.ThreadPoolExecutor({LATER_BROADCASTS})"
    began = time.monotonic()
    equal(user(f"list({threads}.map(lambda _: {count}, range({LATER_BROADCASTS})))"), [(1, 1)] * LATER_BROADCASTS)
    assert time.monotonic() - began < LATER_BROADCASTS * HUNG_SECONDS, "each has waited for the stuck server"
    # A broadcast may still be queued just after it was reported as hung. It must not get stuck in its turn, so the gate stays open.
    pipe = (site.folder / "gate").rename(site.folder / "pipe")
    site.write("gate", "")
    pipe.write_text("")
    eventually("both servers answer again", lambda: user("len(pool.ask_all('ask', '1').results)") == 2)


def problems(**more):
    evidence = "the server (pid 7) has ended (exit 9); the server (pid 8) has not answered for 5s"
    answers = zhit.Answers()
    broadcasts._add_problems(answers, {"member": "a/w1", "verdict": "hung", "evidence": evidence, **more})
    return {name: str(error) for name, error in answers.failed.items()}, answers.hung


def test_ask_all_reads_the_field_of_failed_servers():
    servers = [{"pid": 1, "verdict": "failed", "evidence": "any text"}, {"pid": 2, "verdict": "held", "evidence": "any text"}]
    equal(problems(failed_servers=servers), ({"a/w1/1": "any text"}, ["a/w1/2"]))
    equal(problems(failed_servers=[]), ({}, ["a/w1"]))
    equal(problems(failed_servers=servers[:1], verdict="ok"), ({"a/w1/1": "any text"}, []))
