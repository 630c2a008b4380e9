""".NET calls a real C server and a real Python class. Calls.cs contains the checks that the conformance tests cannot make.

$STREAM_BYTES sets the size of the large stream."""

import os

import fixtures
import pytest
from common import C_METHODS, class_worker, tcp_listener

RUNTIMES = ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])]

pytestmark = [pytest.mark.needs("dotnet", "cc"), pytest.mark.parametrize("runtime", RUNTIMES)]

STREAM_BYTES = os.environ.get("STREAM_BYTES", "120000000")  # More than the page may keep in memory.
STREAM_SECONDS = 600

STORE = """
import decimal, time, zhit
from sample import Point, Sample


class Store(Sample):
    whole_streams = 0
    event = ""
    _arguments = "store"

    def __init__(self):
        pass

    def last_event(self):
        return Store.event

    def digest(self, stream):
        text = super().digest(stream)
        Store.whole_streams += 1
        return text

    def digests(self):
        return Store.whole_streams

    def lines(self):
        try:
            yield from "ab"
            return 7
        finally:
            Store.event = "generator closed"

    def wait(self):
        zhit.progress(0)
        while not zhit.cancelled():
            time.sleep(0.001)

    def tiny(self):
        return decimal.Decimal("1e-40")

    def is_list(self, value):
        return isinstance(value, list)

    def joinWords(self, first, second="b", third="c"):
        return first + second + third

    def point(self):
        return Point(1, 2)
"""


def test_values_handles_streams_and_errors_of_c_and_python_reach_dotnet(site, runtime):
    site.write("store.py", STORE)
    site.worker("--pool", "c", "--slots", "1", "--server", "--", C_METHODS)
    class_worker(site, "store:Store", "--pool", "python", "--slots", "1")
    native, python = (tcp_listener(site, "--pool", pool, "--wait", "30s") for pool in ("c", "python"))
    page = fixtures.dotnet("Calls", runtime)
    assert site.run(*page, native, python, tcp_listener(site, "--pool", "none", "--wait", "1ms")) == "done\n"


def test_a_large_stream_needs_little_memory(site, runtime):
    site.worker("--slots", "1", "--server", "--", C_METHODS)
    address = tcp_listener(site, "--wait", "30s")
    assert site.run(*fixtures.dotnet("Calls", runtime), address, STREAM_BYTES, seconds=STREAM_SECONDS) == "done\n"
