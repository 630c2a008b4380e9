"""`zhit client --methods` describes a server's types, and with `--local` starts the server itself."""

import json
import sys
from pathlib import Path

import pytest
from support import ROOT, Site

from .rig import Client

HANDLES = [f"Handle{number:02}" for number in range(20)]
LIBRARY = f"""
import os, pathlib

class Library:
    handles = {{type(name, (), {{"size": lambda self: 1}}) for name in {HANDLES}}}

    @classmethod
    def setup(cls):
        print("a line from the server", flush=True)
        pathlib.Path("pid").write_text(str(os.getpid()))

    @classmethod
    def teardown(cls):
        pathlib.Path("finished").touch()

    def connect(self, password: str = "hunter2") -> bool:
        return True
"""
HOST = ("--", sys.executable, "-m", "zhit.host", "library:Library")


@pytest.fixture
def local(site: Site) -> Client:
    site.write("library.py", LIBRARY)
    (site.folder / "tmp").mkdir()
    site.env.update(PYTHONPATH=str(ROOT / "python"), TMPDIR=str(site.folder / "tmp"))
    return Client(site, "--local", "--methods")


def test_json_has_the_types_of_each_language(client):
    listing = json.loads(client.run("--methods", "--json")[0])
    assert list(listing) == ["value", "types"]
    (subtract,) = (method for method in listing["types"]["methods"] if method["name"] == "subtract")
    assert subtract["parameters"] == [{"name": "a", "type": "int64"}, {"name": "b", "type": "int64"}]


def test_a_set_of_handles_is_sorted_and_defaults_stay_secret(local):
    output = local.run("--json", *HOST)[0]
    listing = json.loads(output)
    assert [kind["name"] for kind in listing["types"]["classes"]] == HANDLES
    assert listing["value"][-len(HANDLES) :] == [f"{name}.size()" for name in HANDLES]
    assert b"hunter2" not in output


def test_a_local_server_ends_cleanly_and_leaves_nothing_behind(site, local):
    output, errors = local.run(*HOST)
    assert output.startswith(b"connect(text password=...) -> bool\n")
    assert errors == "a line from the server\n"
    assert not Path("/proc", (site.folder / "pid").read_text()).exists()
    assert (site.folder / "finished").exists()
    assert not list((site.folder / "tmp").iterdir())
    assert not (site.folder / "run").exists()


def test_a_server_that_cannot_start_fails_the_command(site, local):
    local.fails("--", "./missing", code=2, says=('cannot start "./missing"',))
    output, errors = local.run("--", "sh", "-c", "echo no licence; exit 3", code=2)
    assert (output, errors) == (b"", "no licence\nzhit: client: the server exited during startup (exit 3); its output is above\n")
    assert not list((site.folder / "tmp").iterdir())


def test_wait_limits_the_start_of_the_server(local):
    local.fails("--wait", "100ms", "--", "sleep", "1000", code=2, says=("has not started within --wait",))


def test_the_options_name_the_interface_the_package_and_the_client(local):
    code = local.run("--format", "typescript", "--interface", "Shop", "--import-from", "./zhit.mjs", *HOST)[0].decode()
    assert 'import * as zhit from "./zhit.mjs";' in code
    assert "export interface Shop {" in code


def test_a_server_without_types_gives_no_code(site):
    site.worker("--", "sh", "-c", """cat >/dev/null; echo '{"value":["f()"]}'""")
    Client(site, "--methods").fails("--format", "typescript", says=("cannot generate code: the server does not describe its types",))


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("--local --methods", "needs a server"),
        ("--methods -- ./server", "add --local"),
        ("--format java", "--format java needs --methods"),
        ("--call f --format typescript", "--format typescript needs --methods"),
        ("--methods --json --interface Shop", "need --methods --format java or typescript"),
        ("--methods --format java --interface shop", "must start with a capital letter"),
        ("--methods --format typescript --package shop", "only Java has packages"),
    ],
)
def test_a_wrong_command_line_is_explained(site, words, error):
    Client(site).fails(*words.split(), code=2, says=(error,))
