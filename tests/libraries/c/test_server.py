"""A server with zhit.h survives forks, signals and visitors who disconnect, and its limit is exact."""

import socket
from contextlib import closing

import fixtures
import pytest
from common import Page
from support import equal_bytes, eventually

pytestmark = pytest.mark.needs("cc")

LIMIT = 1_000_000


def ask(page, request):
    page.send(request)
    return page.reply()


@pytest.fixture(scope="module")
def program():
    return fixtures.c(fixtures.TESTS / "c/library.c", "-pthread", f"-DZHIT_BODY_MAX={LIMIT}")


@pytest.fixture(scope="module")
def address(shared_site, program):
    shared_site.worker("--slots", "2", "--server", "--", program)
    return shared_site.listener("--wait", "50s")


@pytest.fixture
def hit(shared_site, raw):
    yield raw
    assert shared_site.log("worker").count(" started (pid") == 1, "the server has been replaced"


def test_a_forked_child_that_exits_or_returns_leaves_the_hit_intact(hit):
    for request in (b"child exits", b"child returns", b"next"):
        assert ask(hit, request) == (b"E", request)


def test_the_limit_for_a_request_is_exact(hit, log):
    equal_bytes(hit.ask(b"x" * LIMIT), b"x" * LIMIT)
    assert ask(hit, b"x" * (LIMIT + 1)) == (b"F", b"\0\0\0\1the request is too long for this server")
    eventually("the log names the limit", lambda: f"more than {LIMIT} bytes; raise ZHIT_BODY_MAX" in log())
    assert ask(hit, b"still there") == (b"E", b"still there")


def test_a_caller_who_leaves_a_download_frees_its_slot_and_harms_no_other_hit(hit, address):
    hit.ask(b"takes the first slot")
    # Each download needs the slot of the one before it.
    for _ in range(3):
        with closing(Page(address)) as visitor:
            visitor.send(b"download")
            assert visitor.file.read(1) == b"D"
    assert ask(hit, b"still there") == (b"E", b"still there")


@pytest.mark.parametrize(("before", "kind"), [(b"", b"F"), (b"H\0\0\0\0", b"E"), (b"?\0\0\0\0", b"E")], ids=["first", "second", "unknown"])
def test_only_the_first_frame_has_options(site, program, before, kind):
    """A worker never sends them later, so this server runs without one."""
    with socket.create_server(path := str(site.folder / "own.sock"), family=socket.AF_UNIX) as listener:
        site.start("sh", "-c", 'LISTEN_FDS=1 LISTEN_PID=$$ exec "$0" 3<&0', program, stdin=listener)
    with closing(Page(path)) as hit:
        hit.socket.sendall(before + b"H\0\0\0\x0bbroadcast=1")
        assert ask(hit, b"no broadcast function")[0] == kind
