"""The time limit for a large request that the listener does not read."""

from contextlib import closing
from pathlib import Path

import pytest
from common import Page, tcp_listener
from support import Site

pytestmark = pytest.mark.needs("php", "php-openssl", "php-sockets", "openssl")


@pytest.mark.parametrize("listen", [tcp_listener, Site.tls_listener], ids=["tcp", "tls"])
def test_the_error_names_the_time_limit(site, listen):
    site.worker("--slots", "1", "--builtin", "echo")
    with closing(Page(site.listener("--wait", "30s"))) as holder:
        holder.ask(b"takes the only slot")
        reason = site.run("php", Path(__file__).with_name("tcp_limit.php"), listen(site, "--wait", "50s"))
    assert "accepted no data for 60 s" in reason
