"""`zhit client --methods --format java` writes code that compiles without warnings. The classes in generated/ contain the checks."""

import sys
from pathlib import Path

import fixtures
import pytest
from common import C_METHODS, generated_java
from support import LIBRARIES, ROOT, previous_release

pytestmark = pytest.mark.needs("javac", "cc", "c++")

FOLDER = Path(__file__).with_name("generated")
CONFORMANCE = LIBRARIES / "conformance/drivers"
TABLE = """
#include "zhit_methods.h"

static void uint8s(zhit_call *c) { zhit_return_uint8s(c, zhit_uint8s(c, 0), zhit_length(c, 0)); }
static void floats(zhit_call *c) { zhit_return_floats(c, zhit_floats(c, 0), zhit_length(c, 0)); }

static void note(zhit_call *c) {
    zhit_begin_map(c);
    if (zhit_has(c, 0)) {
        zhit_return_key(c, zhit_text(c, 0));
        zhit_return_text(c, "a");
    }
    zhit_end_map(c);
}

static const zhit_method methods[] = {
    {"uint8s(uint8 items[]) -> uint8[]", uint8s}, {"floats(float items[]) -> float[]", floats}, {"note(text? key) -> Note", note}, {0}};
static const char *const records[] = {"Note(text? title)", NULL};

int main(void) {
    zhit_methods server = {.size = sizeof server, .methods = methods, .records = records};
    return zhit_serve_methods(&server, NULL);
}
"""
RENAMED = """
class Caller {
    static long total(Zhit hit) throws java.io.IOException {
        return Shop.of(hit).total();
    }
}
"""


def python(name):
    return ["env", f"PYTHONPATH={FOLDER}:{ROOT / 'python'}", sys.executable, "-B", "-m", "zhit.host", name]


@pytest.fixture(scope="module")
def servers():
    return {
        "Shop": python("typed_shop:First"),
        "Awkward": python("awkward:Awkward"),
        "Sample": [CONFORMANCE / "python-class/start"],
        "Untyped": [C_METHODS],
        "Classes": [fixtures.c(fixtures.TESTS / "c/classes.cpp", *fixtures.WARNINGS, "-fsanitize=address")],  # As in c/test_classes.py.
        "Plain": [fixtures.c(TABLE, name="table.c")],
        "Tables": [fixtures.c(fixtures.TESTS / "c/records.cpp")],
    }


@pytest.fixture(scope="module")
def sources(shared_site, servers):
    return {f"{name}.java": generated_java(shared_site, name, *command) for name, command in servers.items()}


@pytest.fixture(scope="module")
def java(sources):
    return fixtures.strict_java({**sources, **{path.name: path.read_text(encoding="utf-8") for path in FOLDER.glob("*.java")}})


def serve(site, command):
    site.worker("--slots", "1", "--server", "--", *command)
    return site.listener("--wait", "30s")


@pytest.mark.parametrize("check", ["records", "values", "options", "handles", "later", "session"])
def test_a_python_class_gets_and_returns_its_own_types(site, servers, java, check):
    site.run(*java, "PythonCaller", check, serve(site, servers["Shop"]))


@pytest.mark.parametrize(("name", "check"), [("Sample", "sample"), ("Untyped", "methods")])
def test_the_servers_of_the_conformance_suite_can_be_called(site, servers, java, name, check):
    site.run(*java, "NativeCaller", check, serve(site, servers[name]))


@pytest.mark.parametrize(("name", "check"), [("Classes", "classes"), ("Classes", "values"), ("Tables", "records"), ("Plain", "table")])
def test_a_native_server_gets_and_returns_its_own_types(site, servers, java, name, check):
    site.run(*java, "NativeCaller", check, serve(site, servers[name]))


def test_awkward_names_stay_text(site, servers, sources, java):
    assert sources["Awkward.java"].isascii()
    site.run(*java, "AwkwardCaller", serve(site, servers["Awkward"]))


def test_a_fake_overrides_one_method_for_all_overloads(site, java):
    site.run(*java, "Fakes")


def test_a_moved_parameter_is_harmless_and_a_renamed_one_fails(site, java):
    site.run(*java, "PythonCaller", "changes", serve(site, python("typed_shop:Second")))


def test_a_renamed_method_fails_to_compile_after_generating_again(site, java):
    site.write("Caller.java", RENAMED)
    site.write("Shop.java", generated_java(site, "Shop", *python("typed_shop:Second")))
    javac = ["javac", "-J-Duser.language=en", "-d", ".", "-cp", java[-1], "Caller.java"]
    site.run(*javac)
    site.run(*javac, "Shop.java", code=1)
    assert "method total()" in site.log("run")


def test_code_in_a_package_imports_the_client_from_another(site):
    flags = ("--package", "com.example", "--import-from", "zhit")
    client = "package zhit;\n" + (LIBRARIES / "java/Zhit.java").read_text(encoding="utf-8")
    shop = generated_java(site, "Shop", *python("typed_shop:Second"), flags=flags)
    folder = fixtures.strict_java({"Zhit.java": client, "Shop.java": shop})[-1].split(":")[-1]
    assert Path(folder, "com/example/Shop.class").exists()


@pytest.mark.release
@pytest.mark.needs("git")
@pytest.mark.parametrize(("name", "source", "checks"), [("Classes", "classes", ["classes", "values"]), ("Tables", "records", ["records"])])
def test_servers_with_the_previous_headers_can_be_generated_and_called(site, sources, java, name, source, checks):
    def old(path):
        return site.run("git", "-C", ROOT, "show", f"{previous_release()[1]}:{path}")

    files = {header: old(f"libraries/c/{header}") for header in ("zhit.h", "zhit_methods.h", "zhit.hpp")}
    files["server.cpp"] = (fixtures.TESTS / f"c/{source}.cpp").read_text()
    server = fixtures.by_script("c++ -std=c++17 server.cpp -pthread -o server", files) / "server"
    assert generated_java(site, name, server) == sources[f"{name}.java"]
    address = serve(site, [server])
    for check in checks:
        site.run(*java, "NativeCaller", check, address)
