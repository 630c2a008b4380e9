"""Java calls a real Python class and a real C server. The Java classes contain the checks."""

import contextlib
import json
from pathlib import Path

import fixtures
import pytest
from common import C_METHODS, Page, class_worker

pytestmark = pytest.mark.needs("javac")

SMALL_AND_GERMAN = {"JAVA_TOOL_OPTIONS": "-Xmx32m -Duser.language=de -Duser.country=DE"}

STORE = """
import array, collections
from sample import Point
from shop import Shop

Size = collections.namedtuple("Size", "width height")


class Store(Shop):
    whole_uploads = 0

    def upload(self, stream):
        length = len(stream.read())
        Store.whole_uploads += 1
        return length

    def uploads(self):
        return Store.whole_uploads

    def numbers(self, typecode, items):
        return array.array(typecode, items)

    def lines(self):
        yield "a"
        return 7

    def shapes(self):
        return Point(1, [2, 3]), Size(4, 5)
"""

# The requests of one page, and whether each reply has the key exit.
ASKING = [
    ('{"method":"missing","ask_exit":true}\n', False),  # It creates no instance.
    ('{"method":"name"}\n', False),
    ('{"method":"name","ask_exit":true}\n', True),
    ('{"method":"name"}\n', False),
    ('{"method":"size","ask_exit":true}\n', True),  # An error.
    ('{"method":"size"}\n', False),
    ('{"method":"size","args":[{"$":"stream","v":0}],"ask_exit":true}\nabc', True),
    ('{"method":"size","args":[{"$":"stream","v":0}]}\nabc', False),
    ('{"do":"unknown","ask_exit":true}\n', False),  # It is not a call.
    ('{"method":"name","last":true,"ask_exit":true}\n', False),
]


@pytest.fixture
def orders(site):
    class_worker(site, "transactions:Orders", "--pool", "orders", "--processes", "1", "--slots", "1")
    return site.listener("--pool", "orders", "--wait", "30s")


@pytest.fixture
def store(site):
    site.write("store.py", STORE)
    class_worker(site, "store:Store", "--pool", "class", "--processes", "1")
    return site.listener("--pool", "class", "--wait", "30s")


def test_a_retry_after_busy_sends_the_whole_upload(site, store):
    busy = site.listener("--pool", "none", "--wait", "50ms", address="busy.sock")
    assert site.run(*fixtures.java("Retries"), store, busy) == "done\n"


def test_only_a_normal_end_of_with_commits(site, orders):
    assert site.run(*fixtures.java("Endings"), "class", orders) == "done\n"


def test_a_reply_mentions_exit_only_if_the_request_asks_and_an_instance_remains(orders):
    with contextlib.closing(Page(orders)) as hit:
        for request, has_exit in ASKING:
            assert (request, "exit" in json.loads(hit.ask(request.encode()))) == (request, has_exit)


def test_values_handles_and_errors_of_a_python_class_reach_java(site, store):
    busy = site.listener("--pool", "none", "--wait", "1ms", address="busy.sock")
    assert site.run(*fixtures.java("Calls"), store, busy, env=SMALL_AND_GERMAN) == "done\n"


def test_tuples_and_maps_convert_to_records(site, store):
    site.run(*fixtures.java("Records", Path(__file__).with_name("java17") / "Records.java"), store, env=SMALL_AND_GERMAN)


@pytest.mark.needs("cc")
def test_arrays_streams_and_errors_of_a_c_server_reach_java(site):
    site.worker("--slots", "1", "--server", "--", C_METHODS)
    assert site.run(*fixtures.java("Methods"), site.listener("--wait", "30s"), env=SMALL_AND_GERMAN) == "done\n"
