"""`min_processes`: servers end when no page needs them, and wake again."""

import contextlib
import dataclasses
import importlib
import os
import pickle
import threading

import pytest
import zhit
from pools import wait_for_end
from support import PATIENCE, equal, eventually, limits, raises

MODEL = """
import os, time

def note(text):
    with open("events", "a") as file:
        file.write(text + "\\n")

class Model:
    @classmethod
    def setup(cls):
        note("setup")
        while os.path.exists("slow"):
            time.sleep(0.01)
    @classmethod
    def teardown(cls):
        note("teardown")
    @classmethod
    def pid(cls):
        return os.getpid()
"""


@pytest.fixture
def Model(here):
    here.write("model.py", MODEL)
    return importlib.import_module("model").Model


def events(site):
    return (site.folder / "events").read_text().split()


def test_a_pool_starts_one_server_ends_it_in_order_and_wakes_one_for_a_page(here, Model):
    with zhit.Pool(Model, processes=3, min_processes=0, shrink_after=0.05) as pool:
        equal(events(here)[:1], ["setup"])
        eventually("the server ends", lambda: events(here) == ["setup", "teardown"])
        equal(repr(pool.ask_all(Model.pid)), "Answers(results={}, failed={}, hung=[], asleep=3)")
        with pool.open() as model:
            pid, answers = model.pid(), pool.ask_all(Model.pid)
        equal((list(answers.results.values()), answers.asleep), ([pid], 2))
        wait_for_end(pid)
        equal(events(here), ["setup", "teardown"] * 2)


def test_the_first_page_has_start_wait_instead_of_wait_and_its_deadline_begins_later(here, Model):
    """The setup outlasts both limits. `wait` still holds for the broker's answer, and `timeout` for the call."""
    pid = None
    for seconds in limits(0.5):
        here.write("events", "")
        with zhit.Pool(Model, min_processes=0, shrink_after=0.05, wait=seconds, timeout=2 * seconds) as pool:
            eventually("the server ends", lambda: "teardown" in events(here))
            timer = threading.Timer(3 * seconds, here.write("slow", "").unlink)
            timer.start()
            with contextlib.suppress(zhit.Busy, zhit.Timeout):
                pid = pool.call(Model.pid)
            timer.join()
        if pid:
            break
    assert pid != os.getpid()


def test_an_executor_grows_and_shrinks(here):
    with zhit.Executor(2, min_processes=0, shrink_after="50ms") as executor:
        first = executor.submit(os.getpid).result(PATIENCE)
        wait_for_end(first)
        assert executor.submit(os.getpid).result(PATIENCE) != first


def test_other_answers_keep_their_repr_and_old_ones_open():
    old = zhit.Answers()
    equal((vars(old), dataclasses.astuple(old)), ({"results": {}, "failed": {}, "hung": []}, ({}, {}, [])))
    equal(repr(pickle.loads(pickle.dumps(old))), "Answers(results={}, failed={}, hung=[])")


@pytest.mark.parametrize(
    ("arguments", "kind", "text"),
    [
        ({"min_processes": 2}, ValueError, "from 0 to 1"),
        ({"min_processes": -1}, ValueError, "from 0 to 1"),
        ({"min_processes": True}, TypeError, "a whole number"),
        ({"shrink_after": 1}, ValueError, "without min_processes"),
        ({"min_processes": 0, "shrink_after": "0s"}, ValueError, "a time above 0"),
    ],
)
def test_invalid_arguments_are_refused(arguments, kind, text):
    with raises(kind, text):
        zhit.Pool("probe:Probe", **arguments)
