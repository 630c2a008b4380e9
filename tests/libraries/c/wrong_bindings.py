"""Unsafe bindings of zhit.hpp do not compile, and the only errors say what to write."""
# needs: g++

import re

from support import LIBRARIES, PATIENCE, Site, equal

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

with Site() as site:
    lines = "".join(f'server.function("f()", {function});\n' for function in WRONG)
    source = site.write("wrong.cpp", f'#include "zhit.hpp"\n{TYPES}\nvoid f(zhit::server &server) {{{lines}}}')
    equal(site.start("g++", "-std=c++17", "-fsyntax-only", f"-I{LIBRARIES}/c", source, log="g++", env={"LC_ALL": "C"}).wait(PATIENCE), 1)
    errors = re.findall(r"error: (.*)", site.log("g++"))
    print(*errors, sep="\n")
    equal(len(errors), len(WRONG))
    for advice in WRONG.values():
        equal(sum(advice in error for error in errors), 1)
