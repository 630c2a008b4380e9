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
OWN_RECORDS = """
import java.util.List;

class Caller {
    record Box(Object id) { }
    record Typed(Zhit.Pending<Long> id) { }
    record Wrapping(Object id) {
        Wrapping { id = List.of(id); }
    }

    public static void main(String[] words) throws Exception {
        Shop fake = new Shop() {
            @Override public long total() { return 7; }
            @Override public String show(Object value) { return value.toString(); }
        };
        System.out.println(Shop.later(fake, shop -> shop.show(new Box(List.of(new Box(shop.total()), new Wrapping(1))))).get());
        for (boolean isTyped : List.of(true, false)) {
            try {
                Shop.later(fake, shop -> shop.show(isTyped ? new Typed(shop.total()) : new Wrapping(shop.total())));
            } catch (IllegalArgumentException error) {
                System.out.println(error.getMessage().split(":")[0]);
            }
        }
    }
}
"""
LARGE = """
import dataclasses, enum
Language = enum.Enum("Language", [f"L{number}" for number in range(4090)])
Row = dataclasses.make_dataclass("Row", [("language", Language)])
rows = [dataclasses.make_dataclass(f"Row{number}", [(f"f{field}", list[Row] | None) for field in range(127)]) for number in range(70)]
Table = dataclasses.make_dataclass("Table", [("row", Row), *((f"f{number}", row | None, None) for number, row in enumerate(rows))])
Row.__module__ = Table.__module__ = __name__
class Large:
    def table(self) -> Table: return Table(Row(Language.L4089))
    def wide(self, PARAMETERS) -> None: ...
""".replace("PARAMETERS", ", ".join(f"p{number}: {'str' if number < 252 else 'int = 0'}" for number in range(2000)))
LARGE_CALLER = """
class Caller {
    public static void main(String[] words) throws Exception {
        var table = Large.later(Zhit.builder(words[0]), large -> large.table()).get();
        System.out.print(java.util.Arrays.asList(table.row().language(), table.f0()));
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


@pytest.mark.parametrize(
    ("name", "check"), [("Classes", "classes"), ("Classes", "values"), ("Classes", "later"), ("Tables", "records"), ("Plain", "table")]
)
def test_a_native_server_gets_and_returns_its_own_types(site, servers, java, name, check):
    site.run(*java, "NativeCaller", check, serve(site, servers[name]))


def test_awkward_names_stay_text(site, servers, sources, java):
    assert sources["Awkward.java"].isascii()
    site.run(*java, "AwkwardCaller", serve(site, servers["Awkward"]))


def test_doc_strings_stay_text(sources):
    source = sources["Awkward.java"]
    assert " * Ends *&#47; a comment, **&#47; twice &#92;u002a/ and &#92;uZZZZ, in C:&#92;users.\n" in source
    assert " * &#64;deprecated {&#64;link Missing} &lt;script&gt; &amp; &lt;/pre&gt;\n" in source
    assert "/** Is U+202EreversedU+000DU+0000. */\n    default String size(" in source


def test_a_method_with_too_many_parameters_is_refused(site):
    site.write("wide.py", f"class Wide:\n    def fill(self, {', '.join(f'p{number}' for number in range(300))}): ...\n")
    site.run("zhit", "client", "--methods", "--format", "java", "--interface", "Wide", "--local", "--", *python("wide:Wide"), code=1)
    assert 'cannot generate Java for "fill": its required parameters take 300 slots' in site.log("run")


@pytest.mark.release
def test_types_near_the_limits_of_the_jvm_compile_and_load(site):
    site.write("large.py", LARGE)
    java = fixtures.strict_java({"Large.java": generated_java(site, "Large", *python("large:Large")), "Caller.java": LARGE_CALLER})
    assert site.run(*java, "Caller", serve(site, python("large:Large"))) == "[L4089, null]"


def test_a_fake_overrides_one_method_for_all_overloads(site, java):
    site.run(*java, "Fakes")


def test_a_fake_gets_the_results_in_a_record_of_the_application(site, java):
    site.write("Caller.java", OWN_RECORDS)
    assert site.run(*java, "Caller.java").splitlines() == [
        "Box[id=[Box[id=7], Wrapping[id=[1]]]]",
        "cannot replace the placeholders in Caller$Typed",
        "cannot replace the placeholders in Caller$Wrapping",
    ]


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
