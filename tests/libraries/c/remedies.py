"""If a method has overloads, or zhit::keep cannot work, the compiler says what to write."""
# needs: g++

import re

from support import LIBRARIES, PATIENCE, Site, equal

PAIR = "struct {0} {{ int *get(int); const int *get(int) const noexcept; int *end(); const int *end() const; }};"
OVERLOAD = "choose one with zhit::overload"
WRONG = {
    'type<A>("A").method("f(a)", &A::get, zhit::borrowed)': OVERLOAD,
    'type<B>("B").generator("f(a)", &B::get)': OVERLOAD,
    'type<C>("C").generator("f()", &C::end, &C::end, zhit::borrowed)': OVERLOAD,
    'function("f()", zhit::bind_back(&D::get, 1))': OVERLOAD,
    'function("f(a)", [](std::string) { return A(); }, zhit::keep<0>)': "a stream or a copy ends with its call",
    'function("f(a)", [](std::istream &) { return A(); }, zhit::keep<0>)': "a stream or a copy ends with its call",
    'function("f(a)", [](const char *) { return 0; }, zhit::keep<0>)': "bind a method, or return the object",
}

with Site() as site:
    lines = "".join(f"server.{binding};\n" for binding in WRONG)
    source = site.write("wrong.cpp", f'#include "zhit.hpp"\n{"".join(map(PAIR.format, "ABCD"))}\nvoid f(zhit::server &server) {{{lines}}}')
    equal(site.start("g++", "-std=c++17", "-fsyntax-only", f"-I{LIBRARIES}/c", source, log="g++", env={"LC_ALL": "C"}).wait(PATIENCE), 1)
    errors = re.findall(r"error: (.*)", site.log("g++"))
    equal(sorted(next((advice for advice in WRONG.values() if advice in error), error) for error in errors), sorted(WRONG.values()))
