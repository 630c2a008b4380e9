"""The old paths in examples/ lead to the libraries, and work. tests/system/remote.rs starts the other clients there."""

import sys

import fixtures
import pytest
from support import LIBRARIES, ROOT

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


@pytest.mark.parametrize(("path", "language"), PATHS.items())
def test_an_old_path_leads_to_its_library(path, language):
    old = EXAMPLES / path
    assert old.samefile(LIBRARIES / language / old.name)


def test_the_python_server_can_be_imported_from_its_old_path(site):
    site.run(sys.executable, "-c", "from server import serve", env={"PYTHONPATH": str(EXAMPLES)})


@pytest.mark.parametrize("language", ["python", pytest.param("c", marks=pytest.mark.needs("cc"))])
def test_a_client_at_its_old_path_calls_the_server_at_its_old_path(site, language):
    site.worker("--server", "--", sys.executable, EXAMPLES / "server.py")
    address = site.listener("--wait", "30s")
    client = [fixtures.c(EXAMPLES / "c/ask.c")] if language == "c" else [sys.executable, EXAMPLES / "clients/zhit.py"]
    assert [line.partition(",")[0] for line in site.run(*client, address, "1", "2").splitlines()] == ["1", "3"]
