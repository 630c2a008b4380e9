"""The Java client behaves well inside a web request. Page.java and Uploads.java contain the checks."""

import fixtures
import pytest
from common import tcp_listener

pytestmark = pytest.mark.needs("javac")


@pytest.mark.needs("openssl")
def test_broken_streams_interrupts_deadlines_and_sessions_free_their_slot(site):
    site.worker("--slots", "1", "--builtin", "echo")
    busy = site.listener("--pool", "none", "--wait", "50ms", address="busy.sock")
    local = site.listener("--wait", "30s")
    remote = tcp_listener(site, "--wait", "30s")
    assert site.run(*fixtures.java("Page"), busy, site.tls_listener("--wait", "30s"), local, remote) == "done\n"


def test_a_call_that_ends_early_releases_the_callers_streams(site):
    assert site.run(*fixtures.java("Uploads")) == "done\n"
