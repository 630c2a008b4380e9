"""Node calls the methods of real servers. The .mjs files contain the checks."""

from pathlib import Path

import fixtures
import pytest
from common import C_METHODS, class_worker

pytestmark = pytest.mark.needs("node")

# Keeps its events in a file, so that they survive a crash.
BANK = """
import os, pathlib, time, zhit

class Bank:
    def __init__(self, name):
        self._name = name

    def __enter__(self):
        pass

    def __exit__(self, kind, *_):
        if self._name == "writer":
            self.note("rollback" if kind else "commit")

    def note(self, text, suffix=""):
        with open("events", "a") as file:
            print(text + suffix, file=file)
        return text

    def take_events(self):
        return pathlib.Path("events").rename("taken").read_text()

    def rest(self):
        pass

    def fail(self):
        raise KeyError("tea")

    def work(self):
        while not zhit.cancelled():
            time.sleep(0.01)

    def crash(self):
        os.kill(os.getpid(), 9)
"""


def run(site, name):
    return site.run("node", Path(__file__).with_name(name), site.listener("--wait", "30s"))


def test_values_handles_and_errors_of_a_python_class_reach_node(site):
    class_worker(site, "shop:Shop", "--processes", "2")
    assert run(site, "calls.mjs") == "passed\n"


@pytest.mark.needs("cc")
def test_values_streams_and_errors_of_a_c_server_reach_node(site):
    site.worker("--slots", "2", "--server", "--", C_METHODS)
    assert run(site, "methods.mjs") == "passed\n"


@pytest.mark.needs("c++")
def test_a_cpp_generator_is_read_in_batches(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    assert run(site, "batches.mjs") == "passed\n"


def test_busy_leaves_a_stream_unread_and_a_used_one_cannot_be_sent_again(site):
    class_worker(site, "shop:Shop", "--pool", "shop")
    busy = site.listener("--pool", "none", "--wait", "50ms", address="busy.sock")
    assert site.run("node", Path(__file__).with_name("retries.mjs"), busy, site.listener("--pool", "shop", "--wait", "30s")) == "passed\n"


@pytest.mark.needs("c++")
def test_only_a_normal_end_of_with_commits_and_close_waits_for_destructors(site):
    class_worker(site, "transactions:Orders", "--pool", "orders", "--processes", "1", "--slots", "1")
    site.worker("--pool", "native", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/library.cpp"))
    addresses = [site.listener("--pool", pool, "--wait", "30s", address=f"{pool}.sock") for pool in ("orders", "native")]
    assert site.run("node", Path(__file__).with_name("endings.mjs"), *addresses) == "passed\n"


@pytest.mark.needs("c++")
def test_large_values_are_copied_only_once(site):
    site.worker("--server", "--", fixtures.c(fixtures.TESTS / "c/large_values.cpp"))
    assert run(site, "large.mjs") == "passed\n"


def test_later_sends_one_request_and_tells_which_calls_ran(site):
    assert site.run("node", Path(__file__).with_name("blocks.mjs")) == "passed\n"


@pytest.mark.needs("cc")
def test_a_resumed_session_has_its_instance_and_handles(site):
    class_worker(site, "shop:Shop", "--pool", "shop")
    class_worker(site, "transactions:Orders", "--pool", "orders", "--processes", "1", "--slots", "1")
    site.worker("--pool", "native", "--server", "--", C_METHODS)
    addresses = [site.listener("--pool", pool, "--wait", "30s", address=f"{pool}.sock") for pool in ("shop", "orders", "native")]
    assert site.run("node", Path(__file__).with_name("resuming.mjs"), *addresses) == "passed\n"


@pytest.mark.needs("cc")
def test_later_commits_only_if_every_call_returns(site):
    site.write("bank.py", BANK)
    class_worker(site, "bank:Bank", "--pool", "bank", "--processes", "1", "--slots", "1")
    site.worker("--pool", "native", "--server", "--", C_METHODS)
    addresses = [site.listener("--pool", pool, "--wait", "30s", address=f"{pool}.sock") for pool in ("bank", "native")]
    assert site.run("node", Path(__file__).with_name("later.mjs"), *addresses) == "passed\n"
