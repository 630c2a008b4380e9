"""A large request that the listener does not read gets an error that names the time limit, over both TCP and TLS."""
# needs: php php-openssl php-sockets openssl

from pathlib import Path

from common import Page, tcp_listener
from support import Site

with Site() as site:
    site.worker("--slots", "1", "--builtin", "echo")
    holder = Page(site.listener("--wait", "30s"))
    holder.ask(b"takes the only slot")
    for address in tcp_listener(site, "--wait", "50s"), site.tls_listener("--wait", "50s"):
        reason = site.run("php", Path(__file__).resolve().with_suffix(".php"), address)
        assert "accepted no data for 60 s" in reason, reason
