"""Returns the commands for twin.c and twin.py, two servers that answer the same requests."""

from __future__ import annotations

import sys
from pathlib import Path

import fixtures
from support import LIBRARIES, Site, Word

DATA = "0123456789abcdef"
HERE = Path(__file__).parent


def c_server(site: Site, *flags: str) -> tuple[Word, ...]:
    return fixtures.c(HERE / "twin.c", "-g", *flags), site.write("code/data", DATA)


def python_server(site: Site) -> tuple[Word, ...]:
    site.write("code/server.py", (LIBRARIES / "python/server.py").read_text())
    return sys.executable, site.write("code/twin.py", (HERE / "twin.py").read_text()), site.write("code/data", DATA)
