"""The Java client's options, threads and outcomes, and a server written in Java."""

from contextlib import closing

import fixtures
import pytest
from common import Page, command_reports_each_outcome, passes_with_mock, stop, tcp_listener

pytestmark = pytest.mark.needs("javac")

ECHO = """
import java.nio.channels.*;

class Echo {
    public static void main(String[] words) throws Exception {
        var listener = (ServerSocketChannel) System.inheritedChannel();
        while (true)
            try (var hit = listener.accept()) {
                Channels.newInputStream(hit).transferTo(Channels.newOutputStream(hit));
            }
    }
}
"""


def test_options_are_sanitized_and_each_thread_gets_its_own_reply(site):
    passes_with_mock(site, *fixtures.java("Basics"))


@pytest.mark.needs("cc")
def test_a_program_reports_each_outcome(site):
    command_reports_each_outcome(site, *fixtures.java("Command"))
    stop(site)


def test_a_server_inherits_its_socket_as_descriptor_0(site):
    site.worker("--pool", "echo", "--slots", "1", "--server", "--", *fixtures.java("Echo", ECHO))
    address = site.listener("--pool", "echo", "--wait", "30s", address="echo.sock")
    for _ in range(2):
        with closing(Page(address)) as page:
            assert [page.ask(b"one"), page.ask(b"two")] == [b"one", b"two"]
    stop(site)


def test_tcp_needs_only_the_standard_modules(site):
    site.worker("--builtin", "echo")
    java, *words = fixtures.java("Command")
    assert site.run(java, "--limit-modules", "java.se", *words, tcp_listener(site, "--wait", "30s"), "an echo") == "an echo\n"


def test_a_trace_reaches_the_listener_and_a_traceparent_also_the_calls(site):
    assert site.run(*fixtures.java("Traces")) == "done\n"


def test_an_address_that_has_refused_comes_last_for_five_seconds(site):
    assert site.run(*fixtures.java("Setbacks")) == "done\n"
