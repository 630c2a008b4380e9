"""A page in Node calls a real C server. methods.mjs has the cases."""
# needs: node cc

from pathlib import Path

from support import LIBRARIES, Site, equal

with Site() as site:
    site.worker("--slots", "2", "--server", "--", LIBRARIES / "conformance/drivers/c-methods/start")
    page = Path(__file__).with_suffix(".mjs")
    equal(site.run("node", page, site.listener("--wait", "30s")), "passed\n")
