"""zhit.py and server.py work without the package: as programs, and as modules."""

import sys
from contextlib import closing

import pytest
from common import Page, command_reports_each_outcome, stop
from support import LIBRARIES, equal, eventually

FOLDER = LIBRARIES / "python"
PAGE = "import sys; from zhit import Hit; Hit(sys.argv[1], 'timeout=100ms').ask(b'c')"
DIES_ONCE = """
import os
from server import serve

def begin():
    if os.path.exists("once"):
        os.remove("once")
        os._exit(3)

serve(begin, lambda state, request: request)
"""


@pytest.fixture
def site(site):
    del site.env["PYTHONPATH"]
    site.env.update(ZHIT_HOST="alpha", ZHIT_LOG="info")
    yield site
    stop(site)


@pytest.mark.needs("cc")
@pytest.mark.slow
def test_the_client_reports_each_outcome(site):
    address = command_reports_each_outcome(site, sys.executable, FOLDER / "zhit.py")
    site.run(sys.executable, "-c", PAGE, address, code=1, env={"PYTHONPATH": str(FOLDER)})
    assert "the deadline of 100ms passed" in site.log("run")


def test_the_server_keeps_a_sum_for_each_hit_and_answers_broadcasts(site):
    site.worker("--slots", "1", "--broadcast-to-server", "--server", "--", sys.executable, FOLDER / "server.py")
    with closing(Page(site.listener())) as page:
        equal([page.ask(number).partition(b",")[0] for number in (b"1", b"2", b"4")], [b"1", b"3", b"7"])
        page.send(b"x")
        kind, failure = page.reply()
        equal((kind, int.from_bytes(failure[:4], "big")), (b"F", 65))
        equal(site.run("zhit", "broadcast", "x"), "alpha/w1: 1 Hits\n")
        assert b"alpha/w1: 1 Hits\n" in page.ask(b"all")
        page.send(b"2", b"D")  # The Hit ends within a request.
    eventually("the server has forgotten the Hit", lambda: site.run("zhit", "broadcast", "x") == "alpha/w1: 0 Hits\n")


def test_a_page_outlives_a_server_that_dies_in_open(site):
    once = site.write("once", "")
    site.worker("--slots", "1", "--server", "--", sys.executable, "-c", DIES_ONCE, env={"PYTHONPATH": str(FOLDER)})
    with closing(Page(site.listener())) as page:
        equal(page.ask(b"page"), b"page")
    assert not once.exists(), "no server has died"
