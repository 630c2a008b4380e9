"""Generated TypeScript compiles, and its types are true. The files in generated/ contain the servers and the checks."""

import shutil
import sys
from pathlib import Path

import fixtures
import pytest
from common import C_METHODS
from npm import generate, install_client, tsc
from support import LIBRARIES, PATIENCE, ROOT, Site, Word, cache, previous_release

pytestmark = pytest.mark.needs("node", "npm", "cc", "c++")

FILES = Path(__file__).with_name("generated")
PYTHON_PATH = f"{ROOT / 'python'}:{FILES}:{LIBRARIES / 'conformance/drivers/python-class'}"

JAVASCRIPT = """
import { Instance } from "zhit";
import { Shop } from "./shop.mjs";

const shop = Shop.of(await Instance.open("shop.sock"));
// @ts-expect-error The editor knows the parameters.
await shop.integer({ valeu: 1 });
"""
STALE_FLAGS = """
import { Instance } from "zhit";
import { Native } from "./stale.mjs";

await Instance.with(process.argv[2], [], {}, (instance) => Native.of(instance).mode({ value: 1 })).catch(console.log);
await Instance.later(process.argv[2], [], {}, (instance) => Native.later(instance).writing()).then(String).catch(console.log);
"""
STALE_RECORD = """
import { Instance } from "zhit";
import { Native } from "./renamed.mjs";

const value = [{ text: "tea", box: [0, 0], size: 9, color: "red" }];
await Instance.with(process.argv[2], [], {}, (instance) => Native.of(instance).words({ value })).catch(console.log);
"""


def host(name: str) -> list[Word]:
    return [sys.executable, "-m", "zhit.host", name]


def serve(site: Site, pool: str, *command: Word) -> str:
    site.worker("--pool", pool, "--slots", "2", "--server", "--", *command)
    return site.listener("--pool", pool, "--wait", f"{PATIENCE}s", address=f"{pool}.sock")


@pytest.fixture(scope="module")
def site(shared_site):
    """Has the compiled checks. One run of the compiler covers them all."""
    site = shared_site
    site.env["PYTHONPATH"] = PYTHON_PATH
    install_client(site, site.folder)
    servers = {
        "native": [fixtures.c(FILES / "native.cpp")],
        "shop": host("shop:Shop"),
        "hostile": host("hostile:Hostile"),
        "release": host("shop:Before"),
        "methods": [C_METHODS],
        "sample": host("sample:Sample"),
        "empty": host("hostile:Empty"),
    }
    for name, command in servers.items():
        generate(site, name, "--local", "--", *command)
    checks = [shutil.copy(path, site.folder) for path in FILES.glob("*.mts")]
    tsc(site, "--declaration", "empty.mts", *checks)
    return site


def test_the_types_of_a_cpp_server_are_true(site):
    site.run("node", "native.test.mjs", env={"ADDRESS": serve(site, "native", fixtures.c(FILES / "native.cpp"))})


@pytest.mark.needs("git")
def test_a_server_with_the_headers_of_the_previous_release_gives_the_same_module(site):
    commit = previous_release()[1]
    if not site.run("git", "-C", ROOT, "cat-file", "-t", commit, code=None):
        pytest.skip("needs the history of git")
    headers = cache(f"headers-{commit}")
    for name in "zhit.h", "zhit_methods.h", "zhit.hpp":
        (headers / name).write_text(site.run("git", "-C", ROOT, "show", f"{commit}:libraries/c/{name}"), encoding="utf-8")
    server = fixtures.c(FILES / "native.cpp", "-iquote", str(headers))
    flags = ("--local", "--methods", "--format", "typescript", "--interface", "Native")
    assert site.run("zhit", "client", *flags, "--", server) == (site.folder / "native.mts").read_text()
    site.run("node", "native.test.mjs", env={"ADDRESS": serve(site, "old", server), "IS_OLD": "1"})


def test_flags_whose_bits_have_changed_are_refused_in_both_directions(site):
    site.write("stale.mjs", (site.folder / "native.mjs").read_text().replace('["write", BigInt("2")]', '["write", BigInt("1")]'))
    address = serve(site, "flags", fixtures.c(FILES / "native.cpp"))
    errors = site.run("node", site.write("flags.mjs", STALE_FLAGS), address)
    assert "which is 2 in the server" in errors
    assert "the server's flag write is 2, which means something else" in errors


def test_a_renamed_optional_field_does_not_become_null(site):
    site.write("renamed.mjs", (site.folder / "native.mjs").read_text().replace('"size"', '"height"'))
    address = serve(site, "fields", fixtures.c(FILES / "native.cpp"))
    assert "cannot read Word.size" in site.run("node", site.write("record.mjs", STALE_RECORD), address)


@pytest.mark.needs("module numpy")
def test_the_types_of_a_python_class_are_true(site):
    site.run("node", "shop.test.mjs", env={"ADDRESS": serve(site, "shop", *host("shop:Shop"))})
    assert "hunter2" not in (site.folder / "shop.mts").read_text()


def test_hostile_names_stay_text(site):
    site.run("node", "hostile.test.mjs", env={"ADDRESS": serve(site, "hostile", *host("hostile:Hostile"))})
    assert "/**\n * Costs $readText. *&#47; throw 1;" in (site.folder / "hostile.mts").read_text(encoding="utf-8")


def test_the_servers_of_the_conformance_suite_answer(site):
    addresses = {"C_ADDRESS": serve(site, "c", C_METHODS), "PYTHON_ADDRESS": serve(site, "python", *host("sample:Sample"))}
    site.run("node", "conformance.test.mjs", env=addresses)


def test_an_old_caller_survives_a_moved_parameter_and_fails_clearly_otherwise(site):
    site.run("node", "release.test.mjs", env={"ADDRESS": serve(site, "after", *host("shop:After"))})


def test_a_renamed_method_or_parameter_stops_the_compiler_in_typescript_and_javascript(site):
    flags = ("--local", "--methods", "--format", "typescript", "--interface", "Release")
    site.write("after/release.mts", site.run("zhit", "client", *flags, "--", *host("shop:After")))
    shutil.copy(FILES / "release.test.mts", site.folder / "after")
    # JavaScript needs only what the compiler has written.
    for name in "shop.mjs", "shop.d.mts":
        shutil.copy(site.folder / name, site.folder / "after")
    site.write("after/caller.mjs", JAVASCRIPT)
    errors = tsc(site, "--noEmit", "--checkJs", "--allowJs", "after/release.test.mts", "after/caller.mjs", code=2).splitlines()
    assert len(errors) == 2, errors
    assert "'old' does not exist" in errors[0]
    assert "Property 'old_name' does not exist on type 'Release'" in errors[1]
