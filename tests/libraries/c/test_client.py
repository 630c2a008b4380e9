"""The client of zhit.h against real listeners. page.c contains the scenarios, and prints their outcomes."""

from contextlib import closing

import fixtures
import pytest
from common import Page, tcp_listener
from support import LIBRARIES, ROOT

pytestmark = pytest.mark.needs("cc")

DRIVER = LIBRARIES / "conformance/drivers/c-server/start"
FLAGS = "-pthread", "-Wall", "-Wextra", "-Werror"
FINISHED = "lost 45 cannot use this Hit: zhit_finish has ended it"
IMPATIENT_CLIENT = """
#include "zhit.h"
#include <sys/syscall.h>

/* Replaces the C library's function, to shorten the client's minute to a second. */
int setsockopt(int fd, int level, int name, const void *value, socklen_t size) {
    int second = 1000;
    return syscall(SYS_setsockopt, fd, level, name, level == IPPROTO_TCP && name == TCP_USER_TIMEOUT ? &second : value, size);
}

int main(int count, char **words) {
    static char request[30000000];
    puts(zhit_ask(zhit_open(words[1], NULL, NULL), request, sizeof request).text);
}
"""


@pytest.fixture(scope="module")
def page(shared_site):
    """A function that runs a scenario and returns its lines. There is only one slot, so each Hit shows that the previous one has ended."""
    program = fixtures.c(fixtures.TESTS / "c/page.c", "-pthread", "-DZHIT_BODY_MAX=1000000")
    shared_site.worker("--slots", "1", "--server", "--", DRIVER)
    return lambda *words: shared_site.run(program, *words).splitlines()


@pytest.fixture(scope="module")
def unix(shared_site, page):
    return shared_site.listener("--wait", "30s", address="a,b.sock")


@pytest.fixture(scope="module")
def tcp(shared_site, page):
    return tcp_listener(shared_site, "--wait", "30s")


@pytest.fixture(params=["unix", "tcp"])
def address(request, page):
    address = request.getfixturevalue(request.param)
    yield address
    assert page("count", address) == ["answered 1 1"], "the case has not freed the slot"


@pytest.fixture(scope="module")
def two_slots(shared_site):
    shared_site.worker("--pool", "two", "--slots", "2", "--server", "--", DRIVER)
    return shared_site.listener("--pool", "two", "--wait", "30s", address="two.sock")


def test_a_source_that_fails_loses_the_hit(page, address):
    assert page("fail-in-source", address) == ["lost 48 the request is incomplete: its source has failed", "answered 3 0 1"]


def test_a_retry_after_busy_sends_the_whole_source(page, address):
    assert page("retry-upload", address) == ["answered 1 1"]


def test_each_hit_has_its_own_state(page, address):
    assert page("count-twice", address) == ["answered 1 1"] * 2


def test_a_close_in_a_child_leaves_the_parents_hit_open(page, address):
    assert page("close-in-child", address) == ["answered 1 1", "answered 1 2"]


def test_signals_do_not_interrupt_a_request(page, address):
    assert page("get-signals", address) == []


def test_a_hit_that_a_child_has_broken_is_lost_for_the_parent(page, address):
    child, parent = page("stop-in-child", address)
    assert child.startswith("lost") and "its sink has failed" in child, child
    assert parent.startswith("lost") and "another process has ended" in parent, parent


def test_the_limit_for_a_reply_is_exact(page, address):
    exact, longer = page("reach-limit", address)
    assert exact == "answered 1000000 ..."
    assert longer.startswith("lost") and "more than 1000000 bytes; raise ZHIT_BODY_MAX" in longer, longer


def test_a_session_keeps_its_state_until_it_is_ended(page, address):
    first, key = page("use-session", address)
    assert [first, *page("use-session", address, key)] == ["answered 1 1", "answered 1 2", key]
    page("end-session", address, key)


def test_finishing_ends_a_servers_hit_cleanly(page, address):
    assert page("finish", address) == ["answered 1 1", "other 0", "answered 0 ", FINISHED]


def test_a_session_ends_after_finishing_without_a_request(page, address):
    assert page("finish-session", address, page("use-session", address)[1]) == ["answered 0 "]


def test_finishing_reports_a_program_that_fails_at_its_exit(page, shared_site):
    shared_site.worker("--pool", "failing", "--slots", "1", "--framing", "lines", "--", "sh", "-c", "cat; exit 3")
    address = shared_site.listener("--pool", "failing", "--wait", "30s", address="failing.sock")
    assert page("finish", address) == ["answered 1 n", "failed 1", "answered 0 ", FINISHED]


@pytest.mark.needs("c++")
def test_cpp_closes_a_hit_at_the_end_of_its_block(shared_site, tcp):
    assert shared_site.run(fixtures.c(fixtures.TESTS / "c/page.cpp", "-std=c++11", *FLAGS), tcp) == "1\n1\n"


def test_host_names_resolve_in_strict_c99_which_hides_getaddrinfo(shared_site, tcp):
    program = fixtures.c(ROOT / "examples/c/ask.c", "-std=c99", *FLAGS)
    assert shared_site.run(program, tcp.replace("127.0.0.1", "localhost"), "n", "n") == "1\n2\n"


def test_a_child_can_open_its_own_hit(page, two_slots):
    assert page("open-after-fork", two_slots) == ["answered 1 1"]


def test_a_child_cannot_reach_a_new_hit_through_an_inherited_one(page, two_slots):
    child, parent = page("reopen-after-fork", two_slots)
    assert child.startswith("lost"), child
    assert parent == "answered 1 1"


def test_a_missing_socket_fails_over_to_the_next_address(page, tcp):
    assert page("count", f"missing.sock,{tcp}") == ["answered 1 1"]


def test_tcp_has_keepalive_and_a_time_limit(page, tcp):
    assert page("tcp-options", tcp) == ["1", "15", "60000"]


def test_an_unusable_address_is_explained(page, tcp):
    assert page("count", "missing.sock") == ["cannot connect to missing.sock: No such file or directory"]
    assert "more than 107 bytes" in page("count", "x" * 108)[0]
    assert "write tcp://HOST:PORT" in page("count", f"{tcp},tcp://127.0.0.1")[0]
    assert "has no TLS" in page("count", tcp.replace("tcp", "tls"))[0]


def test_a_time_without_a_unit_is_refused(page, unix):
    assert page("omit-unit", unix) == ["cannot use the option wait: it must be a positive time with a unit; write 5s, 250ms or 2m"]


def test_the_error_for_an_unread_request_names_the_tcp_limit(site):
    site.worker("--slots", "1", "--builtin", "echo")
    with closing(Page(site.listener("--wait", "30s"))) as holder:
        holder.ask(b"takes the only slot")
        reason = site.run(fixtures.c(IMPATIENT_CLIENT, name="client.c"), tcp_listener(site, "--wait", "50s"))
    assert "accepted no data for 60 s, the limit over TCP" in reason
