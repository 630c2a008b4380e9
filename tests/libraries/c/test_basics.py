"""Small programs that use the C headers, including the examples ask.c and zones.c."""

import contextlib
from contextlib import closing

import fixtures
import pytest
from common import SERVER, Page, command_reports_each_outcome, frame, stop
from support import ROOT, eventually

pytestmark = pytest.mark.needs("cc")

STRICT_SERVER = """
#include "zhit_methods.h"

static void one(zhit_call *call) {
    zhit_return_int(call, 1);
}

int main(void) {
    static const zhit_method methods[] = {{"one()", one}, {NULL, NULL}};
    zhit_methods server = {.size = sizeof server, .methods = methods};
    return zhit_serve_methods(&server, NULL);
}
"""


def test_the_example_client_reports_each_outcome(site):
    command_reports_each_outcome(site, fixtures.c(ROOT / "examples/c/ask.c"))
    stop(site)


def test_the_rest_of_a_long_request_does_not_run_as_the_next_one(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(SERVER, "-DZHIT_BODY_MAX=1000000"))
    with closing(Page(site.listener("--wait", "30s"))) as page:
        page.send(b"_" + frame(b"E", b"lwrong") * 200_000)
        assert page.reply() == (b"F", b"\0\0\0\1the request is too long for this server")
        assert page.ask(b"lright") == b""
    eventually("the log has the line", lambda: ": line right\n" in site.log("worker"))
    stop(site)
    assert "wrong" not in site.log("worker")


def test_a_library_that_leaks_is_replaced_after_max_hits(site):
    site.worker("--slots", "1", "--max-hits", "2", "--server", "--", fixtures.c(ROOT / "examples/c/zones.c"))
    address = site.listener("--wait", "30s")
    for zone in (b"Europe/Berlin", b"Asia/Tokyo", b"America/Lima", b"UTC"):
        with closing(Page(address)) as page:
            assert page.ask(zone + b" 1700000000")[:9] == b"2023-11-1"
    eventually("a server has ended", lambda: "has ended" in site.log("worker"))
    stop(site)


def test_a_server_works_in_strict_c99_without_pthread(site):
    """With these flags, glibc hides the clock that loans need."""
    site.worker("--server", "--", fixtures.c(STRICT_SERVER, "-std=c99", name="strict.c"))
    with contextlib.closing(Page(site.listener("--wait", "30s"))) as page:
        assert page.ask(b'{"method":"one"}\n') == b'{"value":1}\n'
