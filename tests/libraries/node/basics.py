"""The command line reports each outcome, a page can choose options as text, and basics.mjs passes."""
# needs: node cc

from pathlib import Path

from common import command_reports_each_outcome, passes_with_mock, stop
from support import LIBRARIES, Site

CLIENT = LIBRARIES / "node/zhit.mjs"
PAGE = "import(process.argv[1]).then(({ Hit }) => new Hit(process.argv[2], 'timeout=100ms').ask('c'))"

with Site() as site:
    passes_with_mock(site, "node", Path(__file__).resolve().with_suffix(".mjs"))
    address = command_reports_each_outcome(site, "node", CLIENT)
    site.run("node", "-e", PAGE, CLIENT, address, code=1)
    assert "the deadline of 100ms passed" in site.log("run")
    stop(site)
