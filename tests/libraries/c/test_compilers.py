"""The headers compile without a warning, also for old servers. Unsafe bindings do not compile, and the only errors say what to write."""

import re
import sys

import fixtures
import pytest
from common import SERVER
from support import LIBRARIES, PATIENCE, ROOT

pytestmark = pytest.mark.needs("gcc", "g++")

NEEDS_CLANG = pytest.mark.needs("clang", "clang++", "-fsanitize=address,undefined")
DRIVER = LIBRARIES / "conformance/drivers/c-methods/driver.c"
POPPLER = "/usr/include/poppler/cpp"
MINGW_CPP = "x86_64-w64-mingw32-g++"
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
EVERYTHING = "-Weverything", *(f"-Wno-{name}" for name in ALLOWED), "-Werror"
# It lists only the fields of an older version.
OLD_SERVER = """
#include "zhit.h"
static void call(void *state, zhit_hit *hit) { zhit_write(hit, state, 0); }
int main(void) { zhit_server server = {sizeof server, NULL, NULL, call, NULL, NULL}; return zhit_serve(&server, NULL); }
"""
OWN_NAMES = """
#include <complex.h>
#define None 0L /* as in X11 */
#include "zhit.hpp"
int abi = sizeof I;
using namespace zhit;
struct Promise {};
int then(Promise, std::function<void()>);
int chained = then(Promise(), [] {});
template <class F, class G> int then(F first, G second) { return second(first()); }
int composed = then([] { return 1; }, [](int number) { return number; });
template <class F, class G> int then(F *first, G second) { return second(std::optional(first())); }
int wrapped = then(+[] { return 1; }, [](auto result) { return result.value(); });
"""
# zhit::then matches these arguments more closely than std::function does.
OWN_THEN = """
#include "zhit.hpp"
char then(std::function<void()>);
char then(std::function<void()>, std::function<void()>);
char then(std::function<int()>, std::function<void(int)>);
char then(std::function<int(zhit::view<char>)>, std::function<void(int)>);
void start(), stop(), print(int);
int count(), length(zhit::view<char>);
static_assert(sizeof then(length, print) == 1);
using namespace zhit;
static_assert(sizeof then(start) == 1 && sizeof then(start, stop) == 1 && sizeof ::then(count, print) == 1);
auto checked = zhit::then(count, print);
void ambiguous() { then(count, print); }
"""
OPAQUE_HANDLE = """
#include "zhit.hpp"
struct engine;
extern "C" engine *engine_open(), *engine_parent(engine *);
extern "C" void engine_close(engine *);
void bind_engine(zhit::server &server) {
    server.type<engine>("Engine", engine_close).method("parent()", engine_parent, zhit::borrowed);
    server.function("open()", engine_open, zhit::owned);
}
"""
TYPES = "struct Doc {}; struct Shape { virtual ~Shape(); };"
WRONG = {
    "[] { return new Doc; }": "add zhit::owned",
    "[](double *, int) {}": "uses std::vector for an array",
    "[](int &) {}": "write const &",
    "[](zhit::view<double>) {}": "would not see a change of this view",
    "[](Doc &doc) -> Doc & { return doc; }": "add zhit::borrowed, or return a copy",
    "[](std::map<int, int>) {}": "keys of a map must be std::string",
    "[](const Shape &shape) -> const Shape & { return shape; }": "would lose the derived class",
    "[](const std::unique_ptr<Doc> &) {}": "would destroy the object",
    "[](std::function<void()>) {}": "write a zhit::convert",
    "[](std::tuple<const int &>) {}": "a tuple of references",
}
WRITABLE_VIEWS = """
#include "zhit.hpp"
#include <span>
struct Doc {};
struct Matrix { double *data(); };
template <> struct zhit::convert<Matrix> { static Matrix from_page(zhit::view<double>); };
void correct(zhit::server &server) {
    server.function("f(a)", [](std::span<double> a) { return a; });
    server.function("f(a)", [](zhit::view<char> a) { return std::make_pair(1, a); });
    server.function("f(a)", [](zhit::view<char>) { return Doc(); }, zhit::keep<0>);
    server.function("f(a, b)", [](std::span<const double>, Matrix) {});
}
"""
LOST_WRITES = [
    'function("f(a)", [](std::span<double>) { return 0; })',
    'function("f(a)", [](const zhit::view<int> &) {})',
    'function("f(a)", [](std::optional<zhit::view<char>>) {})',
    'function("f(a)", [](zhit::view<char>) { return new Doc; }, zhit::owned)',
]
PAIR = "struct {0} {{ int *get(int); const int *get(int) const noexcept; int *end(); const int *end() const; }};"
OVERLOAD = "choose one with zhit::overload"
WRONG_METHODS = {
    'type<A>("A").method("f(a)", &A::get, zhit::borrowed)': OVERLOAD,
    'type<B>("B").generator("f(a)", &B::get)': OVERLOAD,
    'type<C>("C").generator("f()", &C::end, &C::end, zhit::borrowed)': OVERLOAD,
    'function("f()", zhit::bind_back(&D::get, 1))': OVERLOAD,
    'function("f(a)", [](std::string) { return A(); }, zhit::keep<0>)': "a stream or a copy ends with its call",
    'function("f(a)", [](std::istream &) { return A(); }, zhit::keep<0>)': "a stream or a copy ends with its call",
    'function("f(a)", [](const char *) { return 0; }, zhit::keep<0>)': "bind a method, or return the object",
}
C_LIBRARY = """
struct db;
int db_close(db *), db_format(db *, const char *, ...), db_open(db **), db_each(db *, int (*)(int));
int db_read(db *, void *, int), db_bind(db *, const unsigned char *, int);
char *db_name(db *);
db *db_copy(db *), *db_main(db *);
void db_reset(db *), db_free(int context, db *), check(int, db *);
"""
DB = 'type<db>("Db", zhit::then(db_close, [](int) {})).'
WRONG_FOR_C = {
    DB + 'method("f(a)", db_format)': "takes varargs",
    DB + 'method("f(a)", db_each)': "cannot pass a callback",
    DB + 'method("f(a, b)", db_read)': "a void * has no type",
    DB + 'method("f(a, b)", db_bind)': "takes a zhit::view, casts",
    DB + 'method("f()", db_name)': "free it there",
    DB + 'method("f()", db_copy)': "also name its close function",
    DB + 'method("f()", db_main, zhit::closes, zhit::borrowed)': "would outlive the object",
    DB + 'method("f()", zhit::then(db_close, check), zhit::closes)': "would get a freed object",
    DB + 'method("f()", zhit::then(db_reset, check))': "if there is no result",
    DB + 'method("f()", zhit::then([](auto *) { return 0; }, check))': "a lambda without auto",
    DB + 'generator("f()", [](db *) { return std::vector<int>(); }, zhit::closes)': "a generator needs its object",
    'function("f(a)", db_open)': "returns an out-parameter",
    'function("f(a)", db_close, zhit::closes)': "zhit::closes needs a method",
    'function("f()", [](const zhit::progress &) {})': "write zhit::progress &",
    'type<db>("Db", db_close)': "may report lost data; write zhit::then(close, check)",
    'type<db>("Db", zhit::then(db_close, check))': "would get a freed object",
    'type<db>("Db", db_free)': "a close function takes only a pointer",
}


def compile_client(compiler, standard, warnings):
    # Some warnings need the optimizer.
    fixtures.c(SERVER.with_name("pages.c"), "-O1", "-pthread", f"-std={standard}", *warnings, compiler=compiler)


def errors_in(site, types, statements, standard="c++17"):
    """Compiles bindings that must fail, and returns the compiler's errors."""
    lines = "".join(f"server.{statement};\n" for statement in statements)
    source = site.write("wrong.cpp", f'#include "zhit.hpp"\n{types}\nvoid f(zhit::server &server) {{{lines}}}')
    compiler = site.start("g++", f"-std={standard}", "-fsyntax-only", f"-I{LIBRARIES}/c", source, log="g++", env={"LC_ALL": "C"})
    assert compiler.wait(PATIENCE) == 1
    return re.findall(r"error: (.*)", site.log("g++"))


@pytest.mark.parametrize(("compiler", "standard"), [("gcc", "c99"), ("gcc", "c11"), ("g++", "c++17")])
def test_a_client_compiles_without_warnings_in_gcc(compiler, standard):
    compile_client(compiler, standard, fixtures.PEDANTIC)


def test_a_server_with_methods_compiles_as_c99():
    fixtures.c(DRIVER, "-std=c99", "-O1", "-c", *fixtures.PEDANTIC, compiler="gcc")


@pytest.mark.parametrize("exceptions", ["-fexceptions", "-fno-exceptions"])
def test_a_server_with_methods_compiles_as_cpp11(exceptions):
    fixtures.c(DRIVER, "-std=c++11", exceptions, "-fsyntax-only", *fixtures.PEDANTIC, compiler="g++")


def test_the_cpp_header_leaves_the_applications_names_alone():
    fixtures.c(OWN_NAMES, "-std=gnu++17", "-fsyntax-only", name="names.cpp")


@pytest.mark.parametrize(
    ("compiler", "example", "flags"),
    [
        pytest.param("g++", "poppler", [f"-isystem{POPPLER}"], marks=pytest.mark.needs(f"{POPPLER}/poppler-document.h")),
        pytest.param(MINGW_CPP, "dll", [], marks=[pytest.mark.release, pytest.mark.needs(MINGW_CPP)]),
    ],
)
def test_an_opaque_handle_and_an_example_compile_without_gccs_dialect(site, compiler, example, flags):
    # The system's headers need __GNUC__, and so does zhit.h on Linux. Only the other copies lose it.
    for name in "zhit.h", "zhit_methods.h", "zhit.hpp":
        text = (LIBRARIES / "c" / name).read_text()
        site.write(name, text if (name, compiler) == ("zhit.h", "g++") else text.replace("__GNUC__", "UNDEFINED"))
    source = site.write("server.cpp", OPAQUE_HANDLE + (ROOT / "examples" / example / "server.cpp").read_text())
    site.run(compiler, "-std=c++17", "-fsyntax-only", "-Wall", "-Wextra", "-Werror", *flags, source, seconds=3 * PATIENCE)


def test_on_macos_the_first_error_says_what_is_supported(site):
    site.run("gcc", "-E", "-U__linux__", "-D__APPLE__", LIBRARIES / "c/zhit.h", code=1, env={"LC_ALL": "C"})
    assert "supports only Linux and Windows" in re.findall(r"error: (.*)", site.log("run"))[0]


def test_a_call_of_the_applications_then_never_reaches_ours(site):
    errors = errors_in(site, OWN_THEN, [])
    assert errors == ["call of overloaded 'then(int (&)(), void (&)(int))' is ambiguous"]


@pytest.mark.parametrize("name", ["old.c", "old.cpp"])
def test_a_server_for_an_older_release_compiles_without_warnings(name):
    fixtures.c(OLD_SERVER, "-Wall", "-Werror", "-fsyntax-only", name=name)


def test_each_unsafe_binding_gives_one_error_that_says_what_to_write(site):
    errors = errors_in(site, TYPES, (f'function("f()", {function})' for function in WRONG))
    assert len(errors) == len(WRONG)
    for advice in WRONG.values():
        assert sum(advice in error for error in errors) == 1


def test_a_writable_view_needs_a_result_that_is_a_view_or_keep(site):
    errors = errors_in(site, WRITABLE_VIEWS, LOST_WRITES, standard="c++20")
    assert ["would not see a change of this view" in error for error in errors] == [True] * len(LOST_WRITES)


def test_overloads_and_an_impossible_keep_give_errors_that_say_what_to_write(site):
    errors, remedies = errors_in(site, "".join(map(PAIR.format, "ABCD")), WRONG_METHODS), WRONG_METHODS.values()
    assert sorted(next((advice for advice in remedies if advice in error), error) for error in errors) == sorted(remedies)


def test_each_idiom_of_c_that_cannot_be_bound_gives_one_error_that_says_what_to_write(site):
    errors, remedies = errors_in(site, C_LIBRARY, WRONG_FOR_C), WRONG_FOR_C.values()
    assert sorted(next((advice for advice in remedies if advice in error), error) for error in errors) == sorted(remedies)


@pytest.mark.release
@NEEDS_CLANG
@pytest.mark.parametrize(("compiler", "standard"), [("clang", "c99"), ("clang", "c11"), ("clang++", "c++17")])
def test_a_client_compiles_without_warnings_in_clang(compiler, standard):
    compile_client(compiler, standard, EVERYTHING)


@pytest.mark.release
@NEEDS_CLANG
def test_a_server_with_methods_compiles_as_cpp11_in_clang():
    fixtures.c(DRIVER, "-std=c++11", "-fsyntax-only", *EVERYTHING, compiler="clang++")


@pytest.mark.release
@NEEDS_CLANG
def test_a_server_with_methods_conforms_under_clangs_sanitizers(site):
    sanitizers = "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"
    driver = fixtures.c(DRIVER, "-std=c99", "-pthread", *EVERYTHING, *sanitizers, compiler="clang")
    print(site.run(sys.executable, LIBRARIES / "conformance/run", "methods-server", "--", driver, seconds=3 * PATIENCE))
