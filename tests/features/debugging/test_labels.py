"""Servers in C and Python get each Hit's label on every route. The access log and crash reports have the Hit's trace."""

import json
import sys

import fixtures
import pytest
import zhit
from common import tcp_listener
from support import ROOT, eventually, free_port, raises

pytestmark = pytest.mark.needs("cc")

IN_C = """
#include "zhit.h"

static void call(void *state, zhit_hit *hit) {
    if (!strcmp(zhit_read_all(hit, NULL), "crash")) {
        abort();
    }
    zhit_write(hit, zhit_label(hit), strlen(zhit_label(hit)));
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .call = call};
    return zhit_serve(&server, count > 1 ? words[1] : NULL);
}
"""
IN_PYTHON = """
import os, sys, zhit

def call(label_at_open, request):
    if request == b"crash":
        os.abort()
    return label_at_open if request == b"open" else zhit.label()

zhit.serve(zhit.label, call, setup=(lambda: None) if os.environ.get("LASTING") else None, address=(sys.argv[1:] or [None])[0])
"""
LONG = "é" * 128
POOLS = ("c", "recorded", "python", "lasting", "far-c", "far-python")


@pytest.fixture(scope="module")
def site(shared_site):
    site = shared_site
    site.env["PYTHONPATH"] = str(ROOT / "python")
    c = [fixtures.c(IN_C, name="server.c")]
    python = [sys.executable, site.write("labels.py", IN_PYTHON)]
    log = ("--slots", "1", "--access-log", "access.log")
    site.worker("--pool", "c", *log, "--server", "--", *c)
    site.worker("--pool", "recorded", *log, "--record", "records", "--server", "--", *c)  # It lends no connection.
    site.worker("--pool", "python", *log, "--server", "--", *python)
    site.worker("--pool", "lasting", *log, "--server", "--", *python, env={"LASTING": "1"})
    for pool, server in ("far-c", c), ("far-python", python):
        address = f"tcp://127.0.0.1:{free_port()}"
        site.start(*server, address)
        site.worker("--pool", pool, *log, "--connect", address)
    return site


@pytest.fixture(scope="module")
def addresses(site):
    return {"unix": site.listener("--wait", "30s"), "tcp": tcp_listener(site, "--wait", "30s")}


def logged(site, label):
    """Returns the traces in the access log's lines with this label."""
    lines = map(json.loads, site.log("access").split("\n")[:-1])
    return [line.get("trace") for line in lines if line.get("label") == label]


def page(address, label, trace=None, **options):
    with zhit.Hit(address, label=label, trace=trace, **options) as hit:
        assert [hit.ask("").decode() for _ in range(2)] == [label or ""] * 2
        return hit.key


@pytest.mark.parametrize("transport", ["unix", "tcp"])
@pytest.mark.parametrize("pool", POOLS)
def test_the_server_gets_each_label_and_the_access_log_each_trace(site, addresses, pool, transport):
    address = addresses[transport]
    expected = {}
    for number in range(1, 5):  # Later pages take the slot's offer.
        label, trace = f"{address} {pool} {number}", f"{number:032x}" if number != 3 else None
        page(address, label, trace, pool=pool)
        expected[label] = trace
    page(address, LONG, "f" * 32, pool=pool)
    if "://" not in address:  # The label of a TCP client is its address by default.
        page(address, None, pool=pool)
    key = None  # The listener relays the pages of a session.
    for number in range(5, 8):
        label, trace = f"{address} {pool} {number}", f"{number:032x}" if number != 6 else None
        key = page(address, label, trace, pool=pool, hit=key, ttl=60)
        expected[label] = trace
    page(address, "last" if "://" in address else None, pool=pool, hit=key)
    eventually("the access log has all pages", lambda: all(len(logged(site, label)) == 2 for label in expected))
    assert {label: logged(site, label) for label in expected} == {label: [trace] * 2 for label, trace in expected.items()}


@pytest.mark.parametrize("pool", POOLS)
def test_a_line_break_in_a_label_adds_no_option(site, pool):
    assert site.run("zhit", "client", "--pool", pool, "--wait", "30s", "--label", "a\nbroadcast=1", "x").strip() == "a broadcast=1"


@pytest.mark.parametrize("pool", ["python", "lasting", "far-python"])
def test_a_python_server_has_the_label_when_the_hit_opens(addresses, pool):
    with zhit.Hit(addresses["unix"], pool=pool, label=LONG) as hit:
        assert hit.ask("open").decode() == LONG


def test_a_crash_report_has_the_trace_and_the_label(site, addresses):
    with zhit.Hit(addresses["unix"], "trace=" + "ab" * 16, pool="c", label="/crash") as hit, raises(zhit.Lost):
        hit.ask("crash")
    eventually(
        "a report has the trace",
        lambda: any(f", trace {'ab' * 16}: /crash" in path.read_text() for path in site.folder.rglob("*.zhit.txt")),
    )


def test_an_invalid_trace_is_refused(addresses):
    with raises(ValueError, "32 hex digits"):
        zhit.Hit(addresses["unix"], trace="a\nttl=24h")
