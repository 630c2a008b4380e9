"""Under a worker, a server with zhit.h logs its lines at once, shuts down cleanly, has enough stack, and works inside a wrapper."""

import resource
import socket

import fixtures
import pytest
from support import PATIENCE, Site, eventually

pytestmark = pytest.mark.needs("cc")

# Each wrapper stays the parent of the server. The last two reuse descriptor 3, as xvfb-run does, and the one of the loans.
WRAPPERS = {
    "./lasting setup; exit": "1",
    "./lasting setup </dev/null; exit": "1",
    "./lasting setup 3>&1; exit": "1",
    "ZHIT_LEND=3 ./lasting setup 3<>other; exit": "0",
}


@pytest.fixture(scope="module")
def program():
    return fixtures.c(fixtures.TESTS / "c/lasting.c", "-pthread")


@pytest.fixture
def site(site, program):
    (site.folder / "lasting").symlink_to(program)
    return site


def ask(site: Site, request: str, code: int = 0) -> str:
    return site.run("zhit", "client", "--wait", f"{PATIENCE}s", request, code=code).strip()


def expect(site: Site, text: str) -> None:
    eventually(f"the log has {text!r}", lambda: text in site.log("worker"))


def test_lines_reach_the_log_before_a_crash(site):
    site.worker("--server", "--", "./lasting")
    expect(site, "first words")
    site.run("zhit", "client", "--wait", "30s", "crash", code=None)
    expect(site, "last words")


def test_lines_reach_the_log_before_a_crash_at_startup(site):
    site.start("zhit", "worker", "--server", "--", "./lasting", "crash", log="worker")
    expect(site, "first words")


def test_a_replaced_server_cleans_up(site):
    site.worker("--slots", "1", "--max-hits", "1", "--server", "--", "./lasting", "setup", "teardown")
    assert ask(site, "thread") == "1 main"
    expect(site, "<teardown 1>")
    expect(site, "<exit 1>")


def test_a_hit_is_lost_once_its_server_has_shut_down(site):
    site.worker("--slots", "1", "--server", "--", "./lasting", "setup")
    with socket.socket(socket.AF_UNIX) as page:
        page.settimeout(PATIENCE)
        page.connect(site.listener("--wait", "50s"))
        page.sendall(b"E\0\0\0\4stop")
        assert page.recv(11, socket.MSG_WAITALL) == b"E\0\0\0\x061 main"
        page.sendall(b"E\0\0\0\0")
        assert page.recv(1) == b"X"


@pytest.mark.parametrize(("wrapper", "is_lent"), WRAPPERS.items())
def test_a_wrapper_passes_the_socket_to_the_server_but_not_to_its_children(site, wrapper, is_lent):
    site.write("other", "x" * 100_000)
    site.worker("--slots", "1", "--server", "--", "bash", "-c", wrapper)
    assert ask(site, "lent") == is_lent
    assert ask(site, "exec") == str(1 << 8)
    expect(site, "a server's children cannot serve")


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_STACK)[1] != resource.RLIM_INFINITY, reason="needs an unlimited stack")
@pytest.mark.parametrize(("limit", "words"), [("unlimited", ""), ("unlimited", "setup"), ("16384", "")])
def test_threads_have_as_much_stack_as_the_main_thread(site, limit, words):
    site.worker("--slots", "2", "--server", "--", "sh", "-c", f"ulimit -s {limit}; exec ./lasting {words}")
    assert ask(site, "descend") == "12000"
