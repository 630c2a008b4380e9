"""The examples of the references give the results that they show.

doctest runs the blocks `pycon` of a page in their order. A block `python` that begins with a line such as `# shop.py` is this file."""

import re
import sys

import pytest
from support import ROOT

PAGES = [
    pytest.param("docs/python-reference.md", id="reference"),
]


def blocks(page):
    """Returns the language and the text of each fenced block."""
    return re.findall(r"^```(\w+)[^\n]*\n(.*?)^```$", (ROOT / page).read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)


def run_examples(site, page):
    for language, text in blocks(page):
        if language == "python" and (name := re.match(r"# (\w+\.py)\n", text)):
            site.write(name[1], text)
    examples = [text for language, text in blocks(page) if language == "pycon"]
    assert examples, f"{page} has no examples"
    site.write("examples.txt", "\n".join(examples))
    # doctest prints its failures to stdout, and the logs of a site have stderr.
    site.run("sh", "-c", '"$0" -m doctest -o ELLIPSIS examples.txt >&2', sys.executable)


@pytest.mark.parametrize("page", PAGES)
def test_each_example_gives_its_result(site, page):
    run_examples(site, page)
