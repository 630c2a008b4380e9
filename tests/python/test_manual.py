"""The examples of the references give the results that they show.

doctest runs the blocks `pycon` of a page in their order. A block `python` that begins with a line such as `# shop.py` is this file."""

import re
import sys

import fixtures
import pytest
import zhit
from support import ROOT, Site, eventually

pytestmark = pytest.mark.modes("program", "python39")


def blocks(page):
    """Returns each fenced block: the words behind its fence, and its text."""
    return re.findall(r"^```([^\n]+)\n(.*?)^```$", (ROOT / page).read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)


def write_modules(site, page):
    for kind, text in blocks(page):
        if kind == "python" and (name := re.match(r"# (\w+\.py)\n", text)):
            site.write(name[1], text)


def run_examples(site, page):
    write_modules(site, page)
    examples = [text for kind, text in blocks(page) if kind == "pycon"]
    assert examples, f"{page} has no examples"
    site.write("examples.txt", "\n".join(examples))
    # doctest prints its failures to stdout, and the logs of a site have stderr.
    site.run("sh", "-c", '"$0" -m doctest -o ELLIPSIS examples.txt >&2', sys.executable)


def serve(site, *command, flags=()):
    socket = site.folder / "example.sock"
    site.start("zhit", "serve", "--listen", socket, *flags, "--", *command, log="serve")
    eventually("the socket exists", socket.exists)
    return str(socket)


def test_the_python_reference_shows_what_its_examples_print(site):
    run_examples(site, "docs/python-reference.md")


def test_the_guide_to_untrusted_input_shows_what_its_examples_print(site):
    run_examples(site, "docs/sandbox.md")


def test_the_examples_outside_the_manual_print_what_they_show(site):
    run_examples(site, "tests/python/examples.md")


@pytest.mark.needs("c++")
def test_the_examples_of_bindings_print_what_they_show(site):
    page = "tests/python/bindings.md"
    parts = [text for kind, text in blocks(page) if kind == "cpp"]
    source = '#include "zhit.hpp"\nint main() {\nzhit::server server;\n' + "".join(parts) + "return server.serve();\n}\n"
    serve(site, fixtures.c(source, name="example.cpp"))
    run_examples(site, page)


def test_the_format_of_calls(site):
    """Each block `text notes` is one page of the class `Notes`."""
    page = "docs/calls.md"
    write_modules(site, page)
    address = serve(site, sys.executable, "-m", "zhit.host", "notes:Notes")
    dialogs = [text for kind, text in blocks(page) if kind == "text notes"]
    assert dialogs, f"{page} has no examples"
    for dialog in dialogs:
        messages = [line.split(maxsplit=1)[1].replace("⏎", "\n") for line in dialog.splitlines()]
        with zhit.Hit(address) as hit:
            for request, shown in zip(messages[::2], messages[1::2]):
                reply = hit.ask(request.encode()).decode()
                assert re.fullmatch(".*".join(map(re.escape, shown.split("…"))), reply), reply


UPLOADS = """
import shutil, tempfile, zhit
from flask import Flask, abort, request, send_file

app = Flask(__name__)
{view}
for length in "3", "4":  # Like gunicorn, this passes on a body that is too short.
    reply = app.test_client().put("/text", data=b"tea", environ_overrides={{"CONTENT_LENGTH": length, "wsgi.input_terminated": True}})
    print(reply.status_code, reply.data == b"tea")
"""


@pytest.mark.modes("program")
def test_the_view_that_saves_an_upload(site: Site) -> None:
    (view,) = (text for _, text in blocks("libraries/python/README.md") if text.startswith("@app."))
    site.write("app.py", UPLOADS.format(view=view.replace("pdf.sock", serve(site, "cat", flags=["--per-request"]))))
    assert site.run(sys.executable, "app.py").splitlines() == ["200 True", "400 False"]
