"""The PHP client behaves well in the process of a page: each case of pages.php passes, and frees its slot."""
# needs: php openssl

import sys
from pathlib import Path

from common import PLAIN_SERVER, tcp_listener
from support import Site, equal

PHP = ("php", "-d", "display_errors=stderr", "-d", "default_socket_timeout=0", Path(__file__).with_suffix(".php"))

with Site() as site:
    site.worker("--slots", "1", "--server", "--", sys.executable, site.write("server.py", PLAIN_SERVER))
    site.worker("--pool", "echo", "--builtin", "echo")
    unix = site.listener("--wait", "30s")
    tcp = tcp_listener(site, "--wait", "30s")
    for case in site.run(*PHP).split():
        for address in (unix, tcp):
            print(case, address, flush=True)
            equal(site.run(*PHP, case, address, code=255 if case.startswith("fatal") else 0), "passed")
            equal(site.run("zhit", "client", "--wait", "30s", "count").strip(), "1")
    equal(site.run(*PHP, "last-page-asks-nothing", site.tls_listener("--wait", "30s")), "passed")
    equal(site.run("zhit", "client", "--wait", "30s", "count").strip(), "1")
