"""examples/charts, under uvicorn."""

import contextlib
import functools
import http.client
import json
import socket
from concurrent.futures import ThreadPoolExecutor

import fixtures
import pytest
from support import PATIENCE, ROOT, cache, equal_bytes

FAULTS = """
import os

def line_or_crash(self, name, values, line=Chart.line):
    if name == "crash":
        os.kill(os.getpid(), 9)
    line(self, name, values)

Chart.line = line_or_crash
"""
CHARTS = [{"pears": [1, number, 2], "figs": [3, 3, 5]} for number in range(3)]


def post(address, lines):
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=10 * PATIENCE)) as web:
        web.request("POST", "/chart", json.dumps(lines), {"Content-Type": "application/json"})
        response = web.getresponse()
        return response.status, response.read()


@pytest.fixture(scope="module")
def address(shared_site):
    source = (ROOT / "examples/charts/app.py").read_text()
    shared_site.write("app.py", source.replace("timeout=10, start_wait=20", f"timeout={PATIENCE}, wait={10 * PATIENCE}") + FAULTS)
    env = {"PYTHONPATH": str(ROOT / "python"), "MPLCONFIGDIR": str(cache("matplotlib"))}
    with socket.create_server(("127.0.0.1", 0)) as listener:  # Only uvicorn keeps it open, so `post` fails if uvicorn exits.
        shared_site.start("uvicorn", "--fd", str(listener.fileno()), "app:app", env=env, pass_fds=[listener.fileno()])
        return listener.getsockname()


@pytest.fixture(scope="module")
def alone(address):
    """The responses to one request at a time."""
    with fixtures.without_time_limit():  # Three processes import matplotlib, and the first one may build its cache of fonts.
        return [post(address, lines) for lines in CHARTS]


def test_each_request_gets_its_own_chart(alone):
    assert [(status, png[1:4]) for status, png in alone] == [(200, b"PNG")] * len(CHARTS)
    assert len(set(alone)) == len(CHARTS)


def test_concurrent_requests_get_the_same_charts_and_a_crash_costs_only_one(address, alone):
    with ThreadPoolExecutor(4) as threads:
        crash, *together = threads.map(functools.partial(post, address), [{"crash": []}, *CHARTS, *CHARTS])
    assert crash[0] == 502
    for (status, png), (_, expected) in zip(together, alone * 2):
        assert status == 200
        equal_bytes(png, expected)
