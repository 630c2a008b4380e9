"""A call that ends early lets go of a web server's streams, and destroys all others: each case of uploads.mjs passes."""
# needs: node

from pathlib import Path

from support import Site, equal

with Site() as site:
    equal(site.run("node", Path(__file__).resolve().with_suffix(".mjs")), "passed\n")
