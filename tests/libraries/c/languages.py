"""zhit.h closes a Hit at the end of a block in C++, and finds a host in strict C99, where the C library hides getaddrinfo.

A server that lists only the fields of an older version still compiles, and so does one with the names `I` and `abi`."""
# needs: cc c++

from pathlib import Path

from support import LIBRARIES, ROOT, Site, equal, free_port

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

with Site() as site:
    site.run("c++", "-std=gnu++17", "-fsyntax-only", f"-I{LIBRARIES}/c", site.write("names.cpp", OWN_NAMES))
    for compiler, language in (("cc", "-xc"), ("c++", "-xc++")):
        site.run(compiler, "-Wall", "-Werror", "-fsyntax-only", f"-I{LIBRARIES}/c", language, site.write("old.c", OLD_SERVER))
    flags = ["-pthread", "-Wall", "-Wextra", "-Werror", f"-I{LIBRARIES}/c"]
    site.run("c++", "-std=c++11", *flags, Path(__file__).resolve().with_name("page.cpp"), "-o", "page")
    site.run("cc", "-std=c99", *flags, ROOT / "examples/c/ask.c", "-o", "ask")
    site.worker("--slots", "1", "--server", "--", LIBRARIES / "conformance/drivers/c-server/start")
    port = free_port()
    address = "tcp://" + site.listener("--wait", "50s", address=f"127.0.0.1:{port}")
    equal(site.run("./page", address), "1\n1\n")
    equal(site.run("./ask", f"tcp://localhost:{port}", "n", "n"), "1\n2\n")
