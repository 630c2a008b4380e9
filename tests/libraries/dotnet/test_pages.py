"""The .NET client behaves well inside a web request. Page.cs and Uploads.cs contain the checks."""

import fixtures
import pytest
from common import tcp_listener

pytestmark = pytest.mark.needs("dotnet")

RUNTIMES = ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])]

SHORTER_LIMIT = """
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/syscall.h>
#include <unistd.h>

int setsockopt(int fd, int level, int name, const void *value, socklen_t size) {
    const int milliseconds = 200;
    return syscall(SYS_setsockopt, fd, level, name, level == IPPROTO_TCP && name == TCP_USER_TIMEOUT ? &milliseconds : value, size);
}
"""


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_broken_streams_tasks_deadlines_and_sessions_free_their_slot(site, runtime):
    site.worker("--slots", "1", "--builtin", "echo")
    busy = tcp_listener(site, "--pool", "none", "--wait", "50ms")
    local = [] if runtime == "mono" else [site.listener("--wait", "30s")]  # On mono, the client has no Unix sockets.
    assert site.run(*fixtures.dotnet("Page", runtime), busy, *local, tcp_listener(site, "--wait", "30s")) == "done\n"


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_call_that_ends_early_releases_the_callers_streams(site, runtime):
    assert site.run(*fixtures.dotnet("Uploads", runtime), "streams") == "done\n"


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_call_that_ends_early_does_not_wait_for_standard_input(site, runtime):
    silent_input = 'mkfifo input; exec "$@" <>input'
    assert site.run("sh", "-c", silent_input, "sh", *fixtures.dotnet("Uploads", runtime), "stdin") == "done\n"


@pytest.mark.needs("cc")
def test_the_error_for_an_unread_request_names_the_tcp_limit(site):
    """On mono, the client sets no limit."""
    shorter = fixtures.c(SHORTER_LIMIT, "-shared", "-fPIC", name="shorter.c")
    assert site.run(*fixtures.dotnet("Uploads"), "limit", env={"LD_PRELOAD": str(shorter)}) == "done\n"
