"""The old paths in examples/ lead to the libraries, and work. tests/system/remote.rs starts the other clients there."""
# needs: cc

import sys

import fixtures
from support import LIBRARIES, ROOT, Site, equal

EXAMPLES = ROOT / "examples"
PATHS = {
    "c/zhit.h": "c",
    "clients/Zhit.cs": "dotnet",
    "clients/Zhit.java": "java",
    "clients/zhit.mjs": "node",
    "clients/zhit.php": "php",
    "clients/zhit.py": "python",
    "server.py": "python",
}

for path, language in PATHS.items():
    old = EXAMPLES / path
    assert old.samefile(LIBRARIES / language / old.name), path

with Site() as site:
    site.run(sys.executable, "-c", "from server import serve", env={"PYTHONPATH": str(EXAMPLES)})
    site.worker("--server", "--", sys.executable, EXAMPLES / "server.py")
    address = site.listener("--wait", "30s")
    for client in ([sys.executable, EXAMPLES / "clients/zhit.py"], [fixtures.c(EXAMPLES / "c/ask.c")]):
        equal([line.partition(",")[0] for line in site.run(*client, address, "1", "2").splitlines()], ["1", "3"])
