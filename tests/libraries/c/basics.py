"""The examples ask.c and zones.c work, and no part of a request runs that is too long."""
# needs: cc

from contextlib import closing

import fixtures
from common import SERVER, Page, command_reports_each_outcome, frame, stop
from support import ROOT, Site, equal, eventually


def ask_reports_each_outcome(site):
    command_reports_each_outcome(site, fixtures.c(ROOT / "examples/c/ask.c"))


def the_rest_of_a_long_request_does_not_run_as_the_next_one(site):
    site.worker("--slots", "1", "--server", "--", fixtures.c(SERVER, "-DZHIT_BODY_MAX=1000000"))
    with closing(Page(site.listener("--wait", "30s"))) as page:
        page.send(b"_" + frame(b"E", b"lwrong") * 200_000)
        equal(page.reply(), (b"F", b"\0\0\0\1the request is too long for this server"))
        equal(page.ask(b"lright"), b"")
    eventually("the log has the line", lambda: ": line right\n" in site.log("worker"))
    stop(site)
    assert "wrong" not in site.log("worker")


def a_library_that_leaks_is_replaced_after_max_hits(site):
    site.worker("--slots", "1", "--max-hits", "2", "--server", "--", fixtures.c(ROOT / "examples/c/zones.c"))
    address = site.listener("--wait", "30s")
    for zone in (b"Europe/Berlin", b"Asia/Tokyo", b"America/Lima", b"UTC"):
        with closing(Page(address)) as page:
            equal(page.ask(zone + b" 1700000000")[:9], b"2023-11-1")
    eventually("a server has ended", lambda: "has ended" in site.log("worker"))


for test in (
    ask_reports_each_outcome,
    the_rest_of_a_long_request_does_not_run_as_the_next_one,
    a_library_that_leaks_is_replaced_after_max_hits,
):
    with Site() as new:
        test(new)
        stop(new)
