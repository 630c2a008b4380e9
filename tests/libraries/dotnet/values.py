"""Columns give a page the same records and errors as JSON, and large arrays survive frames of any size."""
# needs: dotnet c++
# release: other platforms, again with mono

import fixtures
from common import again_with, tcp_listener
from support import Site, equal

with Site() as site:
    site.worker("--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "c/records.cpp"))
    equal(site.run(*fixtures.dotnet("Values", again_with()), tcp_listener(site, "--wait", "30s")), "done\n")
