"""A page in PHP calls a real C server. methods.php has the cases."""
# needs: php cc

from pathlib import Path

from support import LIBRARIES, Site, equal

with Site() as site:
    site.worker("--slots", "2", "--server", "--", LIBRARIES / "conformance/drivers/c-methods/start")
    page = Path(__file__).with_suffix(".php")
    equal(site.run("php", "-d", "display_errors=stderr", page, site.listener("--wait", "30s")), "passed\n")
