"""A page in PHP calls a real Python class. calls.php has the cases that the conformance tests cannot show."""
# needs: php

import sys
from pathlib import Path

from support import LIBRARIES, ROOT, Site, equal

FOLDERS = [ROOT / "python", LIBRARIES / "conformance/drivers/python-class", ROOT / "tests/libraries/conformance/classes"]

with Site() as site:
    site.worker(
        "--processes",
        "2",
        "--server",
        "--",
        sys.executable,
        "-m",
        "zhit.host",
        "shop:Shop",
        env={"PYTHONPATH": ":".join(map(str, FOLDERS))},
    )
    equal(
        site.run("php", "-d", "display_errors=stderr", Path(__file__).with_suffix(".php"), site.listener("--wait", "30s")).strip(), "passed"
    )
