"""If its caller leaves, an upload unwinds the method, and a download goes bad. Neither ends the server."""

import json
from contextlib import closing

import fixtures
import pytest
import zhit
from common import Page
from support import raises

pytestmark = pytest.mark.needs("c++", "-fsanitize=address,undefined")

BUILDS = [
    pytest.param(["-fsanitize=address,undefined"], id="sanitized"),
    pytest.param(["-O2", "-flto", "-flto-partition=one", "-fno-rtti"], id="optimized", marks=pytest.mark.release),
]
ENDINGS = {
    "copy": "unwound",
    "read_through_another": "unwound",
    "read_on_another_thread": "unwound",
    "drain_in_destructor": "unwound",
    "read_in_callback": "bad",
    "copy_without_exceptions": "bad",
}


@pytest.fixture(scope="module", params=BUILDS)
def address(request, shared_site):
    """With one slot, a Hit starts only after the previous one's method has ended."""
    program = fixtures.c(fixtures.TESTS / "c/cut_streams.cpp", *fixtures.WARNINGS, *request.param)
    pool = f"build{request.param_index}"
    shared_site.worker("--pool", pool, "--slots", "1", "--server", "--", program)
    return shared_site.listener("--pool", pool, "--wait", "30s", address=f"{pool}.sock")


@pytest.mark.parametrize(("method", "ending"), ENDINGS.items())
def test_a_method_cannot_mistake_a_cut_upload_for_a_whole_one(address, pool, method, ending):
    pool.call(method, b"whole")
    assert pool.call("ending") == "went on"
    with closing(Page(address)) as raw:
        line = json.dumps({"method": method, "args": [{"$": "stream", "v": 0}]}).encode()
        raw.send(line + b"\n" + bytes(3_000_000), b"D")  # The sockets cannot hold it all, so the method has begun.
    assert pool.call("ending") == ending


@pytest.mark.parametrize(("method", "ending"), [("write_in_callback", "bad"), ("write_with_exceptions", "unwound")])
def test_a_download_throws_only_if_the_method_asks_for_that(address, pool, method, ending):
    with closing(Page(address)) as raw:
        raw.send(json.dumps({"method": method, "accept": ["pieces"]}).encode() + b"\n")
        assert raw.file.read(1) == b"D"
    assert pool.call("ending") == ending


def test_a_method_that_returns_with_a_bad_ostream_fails(page):
    with raises(zhit.Raised, "its std::ostream has gone bad; to find the failed write"):
        page.spoil(False)
    with raises(zhit.Raised, "the method's error"):
        page.spoil(True)


def test_a_seek_in_a_download_fails_the_call_without_an_exception(page):
    with raises(zhit.Raised, "cannot seek"):
        page.seek()
    assert page.ending() == "bad"
