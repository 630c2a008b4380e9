"""If its caller leaves, an upload unwinds the method, and a download goes bad. Only a leak in a C library retires the server."""

import json
from contextlib import closing
from pathlib import Path

import fixtures
import pytest
import zhit
from common import Page
from support import eventually, raises

pytestmark = pytest.mark.needs("cc", "c++", "-fsanitize=address,undefined")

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
    "unwind_cpp": "unwound",
    "go_bad_in_c": "bad",
    "carry_around_c": "unwound",
}
LIBRARY = "void repeat_in_%s(int (*step)(void *), void *data) { while (step(data)) {} }\n"


def cut_upload(address: str, method: str) -> None:
    with closing(Page(address)) as raw:
        line = json.dumps({"method": method, "args": [{"$": "stream", "v": 0}]}).encode()
        raw.send(line + b"\n" + bytes(3_000_000), b"D")  # The sockets cannot hold it all, so the method has begun.


@pytest.fixture(scope="module", params=BUILDS)
def address(request, shared_site):
    """With one slot, a Hit starts only after the previous one's method has ended."""
    libraries = [f"-Wl,{fixtures.c(LIBRARY % kind, '-shared', '-fPIC', name=f'in_{kind}.{kind}')}" for kind in ("c", "cpp")]
    program = fixtures.c(fixtures.TESTS / "c/cut_streams.cpp", *fixtures.WARNINGS, *request.param, *libraries)
    pool = f"build{request.param_index}"
    shared_site.worker("--pool", pool, "--slots", "1", "--server", "--", program)
    return shared_site.listener("--pool", pool, "--wait", "30s", address=f"{pool}.sock")


@pytest.mark.parametrize(("method", "ending"), ENDINGS.items())
def test_a_method_cannot_mistake_a_cut_upload_for_a_whole_one(address, pool, log, method, ending):
    pid = pool.call("pid")
    pool.call(method, b"whole")
    assert pool.call("ending") == "went on"
    cut_upload(address, method)
    assert (pool.call("ending"), pool.call("pid")) == (ending, pid)
    assert "retires" not in log()


@pytest.mark.parametrize("method", ["unwind_c", "unwind_c_on_another_thread", "catch_outside_c"])
def test_a_cut_upload_that_unwinds_a_c_library_retires_the_process(address, pool, log, method):
    pid = pool.call("pid")
    pool.call(method, b"whole")
    assert pool.call("pid") == pid
    cut_upload(address, method)
    eventually("the process has exited", lambda: not Path("/proc", str(pid)).exists())
    assert pool.call("pid") != pid
    eventually("the log says why", lambda: "/in_c, which leaks memory, so this process retires; to avoid this, call" in log())
    assert f"a cut upload to {method}(" in log()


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
