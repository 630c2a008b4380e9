"""The `console` blocks of the guides print what they show, given the server that precedes them."""

import re
import shutil

import fixtures
import pytest
from support import LIBRARIES, ROOT, Site, eventually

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


@pytest.mark.needs("cc", "c++")
def test_the_c_guide_prints_what_it_shows(site):
    source, script, session = (block("docs/c.md", kind, after="`notes.cpp`") for kind in ("cpp", "sh", "console c++"))
    compiles, _, serves = script.partition("\n")
    # examples/test_c_guide.py compiles the same files, so the two tests share one build.
    headers = ["zhit.h", "zhit_methods.h", "zhit.hpp"]
    files = {"notes.cpp": source, **{header: (LIBRARIES / "c" / header).read_text() for header in headers}}
    shutil.copy(fixtures.by_script(compiles, files) / "notes", site.folder)
    check_session(site, serves, session)


@pytest.mark.needs("cc", "/usr/include/glpk.h")
def test_the_glpk_example_prints_what_it_shows(site):
    shutil.copy(ROOT / "examples/glpk/bakery.lp", site.folder)
    shutil.copy(fixtures.c(ROOT / "examples/glpk/server.c", "-Wall", "-Wextra", "-Werror", "-lglpk", "-pthread"), site.folder)
    check_session(site, "zhit serve --listen glpk.sock -- ./server", block("examples/glpk/README.md", "console cc"))
