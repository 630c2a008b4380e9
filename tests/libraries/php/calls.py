"""Pages in PHP call a real Python class (calls.php) and a real C server (methods.php)."""
# needs: php cc

from common import C_METHODS, class_worker
from fixtures import TESTS
from support import Site, equal

with Site() as site:
    class_worker(site, "shop:Shop", "--pool", "calls", "--processes", "2")
    site.worker("--pool", "methods", "--slots", "2", "--server", "--", C_METHODS)
    for name in "calls", "methods":
        address = site.listener("--pool", name, "--wait", "30s", address=f"{name}.sock")
        equal(site.run("php", "-d", "display_errors=stderr", TESTS / f"php/{name}.php", address).strip(), "passed")
