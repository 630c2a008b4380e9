"""The headers compile without a warning, also for old servers. Unsafe bindings do not compile, and the only errors say what to write."""
# needs: gcc g++
# release: other compilers, again with clang clang++ -fsanitize=address,undefined

import re
import sys

import fixtures
from common import SERVER, again_with
from support import LIBRARIES, PATIENCE, Site, equal

DRIVER = LIBRARIES / "conformance/drivers/c-methods/driver.c"
# Clang may warn about padding, old standards, casts that C needs, and pointer arithmetic.
ALLOWED = (
    "padded",
    "declaration-after-statement",
    "old-style-cast",
    "zero-as-null-pointer-constant",
    "c++98-compat-pedantic",
    "unknown-warning-option",
    "unsafe-buffer-usage",
)
# It lists only the fields of an older version.
OLD_SERVER = """
#include "zhit.h"
static void call(void *state, zhit_hit *hit) { zhit_write(hit, state, 0); }
int main(void) { zhit_server server = {sizeof server, NULL, NULL, call, NULL, NULL}; return zhit_serve(&server, NULL); }
"""
OWN_NAMES = """
#include <complex.h>
#include "zhit.hpp"
int abi = sizeof I;
"""
TYPES = "struct Doc {}; struct Shape { virtual ~Shape(); };"
WRONG = {
    "[] { return new Doc; }": "add zhit::owned",
    "[](double *, int) {}": "uses std::vector for an array",
    "[](int &) {}": "write const &",
    "[](Doc &doc) -> Doc & { return doc; }": "add zhit::borrowed, or return a copy",
    "[](std::map<int, int>) {}": "keys of a map must be std::string",
    "[](const Shape &shape) -> const Shape & { return shape; }": "would lose the derived class",
    "[](const std::unique_ptr<Doc> &) {}": "would destroy the object",
    "[](std::function<void()>) {}": "write a zhit::convert",
    "[](std::tuple<const int &>) {}": "a tuple of references",
}


def check_client(c_compiler, cpp_compiler, *warnings):
    for compiler, standard in (c_compiler, "c99"), (c_compiler, "c11"), (cpp_compiler, "c++17"):
        # Some warnings need the optimizer.
        fixtures.c(SERVER.with_name("pages.c"), "-O1", "-pthread", f"-std={standard}", *warnings, compiler=compiler)


def check_gcc():
    check_client("gcc", "g++", *fixtures.PEDANTIC)
    fixtures.c(DRIVER, "-std=c99", "-O1", "-c", *fixtures.PEDANTIC, compiler="gcc")
    for exceptions in "-fexceptions", "-fno-exceptions":
        fixtures.c(DRIVER, "-std=c++11", exceptions, "-fsyntax-only", *fixtures.PEDANTIC, compiler="g++")
    fixtures.c(OWN_NAMES, "-std=gnu++17", "-fsyntax-only", name="names.cpp")
    for name in "old.c", "old.cpp":
        fixtures.c(OLD_SERVER, "-Wall", "-Werror", "-fsyntax-only", name=name)


def check_wrong_bindings():
    lines = "".join(f'server.function("f()", {function});\n' for function in WRONG)
    source = site.write("wrong.cpp", f'#include "zhit.hpp"\n{TYPES}\nvoid f(zhit::server &server) {{{lines}}}')
    equal(site.start("g++", "-std=c++17", "-fsyntax-only", f"-I{LIBRARIES}/c", source, log="g++", env={"LC_ALL": "C"}).wait(PATIENCE), 1)
    errors = re.findall(r"error: (.*)", site.log("g++"))
    print(*errors, sep="\n")
    equal(len(errors), len(WRONG))
    for advice in WRONG.values():
        equal(sum(advice in error for error in errors), 1)


def check_clang():
    """The conformance tests run under its sanitizers."""
    warnings = "-Weverything", *(f"-Wno-{name}" for name in ALLOWED), "-Werror"
    check_client("clang", "clang++", *warnings)
    fixtures.c(DRIVER, "-std=c++11", "-fsyntax-only", *warnings, compiler="clang++")
    sanitizers = "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"
    driver = fixtures.c(DRIVER, "-std=c99", "-pthread", *warnings, *sanitizers, compiler="clang")
    print(site.run(sys.executable, LIBRARIES / "conformance/run", "methods-server", "--", driver, seconds=3 * PATIENCE))


with Site() as site:
    if again_with():
        check_clang()
    else:
        check_gcc()
        check_wrong_bindings()
