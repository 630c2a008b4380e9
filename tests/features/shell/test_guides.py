"""The `console` blocks of the guides print what they show, given the server that precedes them."""

import re
import shutil

import fixtures
import pytest
from support import ROOT, Site, eventually

pytestmark = pytest.mark.needs("bash")


def block(document: str, kind: str, after: str = "") -> str:
    """Returns the first block with these words after its fence that follows the text `after`."""
    text = (ROOT / document).read_text()
    return text[text.index(after) :].split(f"```{kind}\n")[1].partition("```")[0]


def check_session(site: Site, serve: str, session: str) -> None:
    site.start("bash", "-euc", serve, log="serve")
    eventually("the server is ready", lambda: "ready on" in site.log("serve"))
    steps = re.findall(r"^\$ (.*\n(?: .*\n)*)((?:[^$].*\n)*)", session, re.MULTILINE)  # Indented lines continue a command.
    assert steps, session
    for command, output in steps:
        assert site.run("bash", "-euc", command) == output


@pytest.mark.needs("cc", "/usr/include/glpk.h")
def test_the_glpk_example_prints_what_it_shows(site):
    shutil.copy(ROOT / "examples/glpk/bakery.lp", site.folder)
    shutil.copy(fixtures.c(ROOT / "examples/glpk/server.c", "-Wall", "-Wextra", "-Werror", "-lglpk", "-pthread"), site.folder)
    check_session(site, "zhit serve --listen glpk.sock -- ./server", block("examples/glpk/README.md", "console cc"))
