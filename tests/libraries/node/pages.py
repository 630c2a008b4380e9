"""The Node client behaves well in the process of a page: each case of pages.mjs passes, and frees its slot."""
# needs: node openssl

import sys
from pathlib import Path

from common import PLAIN_SERVER, tcp_listener
from support import Site

with Site() as site:
    site.worker("--slots", "1", "--server", "--", sys.executable, site.write("server.py", PLAIN_SERVER))
    site.worker("--pool", "echo", "--builtin", "echo")
    unix = site.listener("--wait", "30s")
    tcp = tcp_listener(site, "--wait", "30s")
    for address in (unix, tcp):
        site.run("node", Path(__file__).with_suffix(".mjs"), address)
    site.run("node", Path(__file__).with_suffix(".mjs"), site.tls_listener("--wait", "30s"), "a last page")
