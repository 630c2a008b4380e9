"""Sessions, streams that throw, busy listeners, interrupts and deadlines in Java, over a Unix socket and over TCP."""
# needs: javac openssl

import fixtures
from common import tcp_listener
from support import Site, equal

with Site() as site:
    site.worker("--slots", "1", "--builtin", "echo")
    busy = site.listener("--pool", "none", "--wait", "50ms", address="busy.sock")
    local = site.listener("--wait", "30s")
    remote = tcp_listener(site, "--wait", "30s")
    equal(site.run(*fixtures.java("Page"), busy, site.tls_listener("--wait", "30s"), local, remote), "done\n")
