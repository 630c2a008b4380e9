"""The client and the server of zhit.h serve a hundred Hits at once."""

import socket

import fixtures
import pytest
from common import SERVER, Page, stop
from support import PATIENCE

pytestmark = pytest.mark.needs("cc")

SANITIZERS = ("-fsanitize=address,undefined", "-fsanitize=thread")
BUILDS = [pytest.param("", id="plain"), *(pytest.param(flag, marks=[pytest.mark.release, pytest.mark.needs(flag)]) for flag in SANITIZERS)]


@pytest.fixture(params=BUILDS)
def flags(request):
    return ["-O1", "-g", "-pthread", request.param, "-fno-sanitize-recover=undefined"] if request.param else []


@pytest.fixture
def address(site, flags):
    server = fixtures.c(SERVER, *flags)
    # At the first error that the sanitizer finds, the server exits, and its Hits are lost.
    site.worker("--slots", "100", "--broadcast-to-server", "--server", "--", "env", "TSAN_OPTIONS=halt_on_error=1", server)
    yield site.listener("--wait", "30s")
    stop(site)


def pages_end_early(address):
    pages = cancels, half, leaves, reads_little = [Page(address) for _ in range(4)]
    cancels.send(b"c")
    cancels.send((1).to_bytes(8, "big"), b"C")
    half.send(b"echo")
    half.socket.shutdown(socket.SHUT_WR)
    leaves.send(b"echo", b"D")
    reads_little.send(b"b3000000")
    assert cancels.reply()[0] == b"F"
    assert half.reply() == (b"E", b"echo")
    for page in pages:
        page.close()


def test_a_hundred_hits_survive_broadcasts_and_callers_who_leave_early(site, flags, address):
    pages = fixtures.c(SERVER.with_name("pages.c"), *flags)
    crowd = site.start(pages, address, "100", log="pages")
    # The server answers these on other threads. The second one comes from the server itself.
    for request in ("t", "A"):
        site.run("zhit", "broadcast", request, code=None)
        page = Page(address)
        page.ask(b"At")
        page.close()
    for _ in range(20):
        pages_end_early(address)
    assert (crowd.wait(PATIENCE), site.log("pages")) == (0, "100 pages\n")
    site.run("zhit", "broadcast", "t")


def test_a_server_that_exits_loses_all_its_hits_with_the_exit_code(address):
    busy, last = Page(address), Page(address)
    assert busy.ask(b"t").endswith(b"request 1")  # A Hit that had not begun would go to the next server.
    busy.send(b"c")
    last.send(b"x")
    for page in (busy, last):
        kind, reason = page.reply()
        assert kind == b"X" and b"exit 3" in reason, (kind, reason)
        page.close()
