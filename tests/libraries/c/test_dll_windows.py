"""zhit.hpp on Windows."""

import contextlib
import re

import fixtures
import pytest
from common import Page, listens
from support import LIBRARIES, ROOT, eventually, free_port
from wine import wine_site

pytestmark = [pytest.mark.release, pytest.mark.needs("x86_64-w64-mingw32-g++")]

FLAGS = ["-Wall", "-Wextra", "-pedantic-errors", "-Werror", f"-I{LIBRARIES}/c"]


@pytest.mark.needs("clang++")
def test_the_headers_use_no_gcc_extension_with_other_compilers(site):
    # mingw's own headers need __GNUC__, so only the copies of zhit's headers lose it.
    texts = [(LIBRARIES / "c" / name).read_text() for name in ("zhit.h", "zhit_methods.h", "zhit.hpp")]
    texts = [re.sub(r'#include ".*', "", re.sub("__GNUC__|__BYTE_ORDER__", "UNDEFINED", text)) for text in texts]
    site.write("strict.h", texts[0] + texts[1])
    strict = ["--target=x86_64-w64-mingw32", "-fsyntax-only", "-Wgnu", "-Wvla", *FLAGS]
    site.run("clang++", "-xc", "-std=c99", *strict, site.write("strict.c", '#include "strict.h"\n'))
    own = site.run("clang++", "-E", "-P", "-undef", "-D_WIN32", site.write("own.cpp", re.sub("#include <.*", "", "".join(texts))))
    assert set(re.findall(r"\b__\w+", own)) == {"__declspec", "__stdcall"}
    assert not re.findall(r"\b(?:getenv|strerror|strn?cpy|sprintf|sscanf|fopen)\b", own)  # Microsoft's compiler rejects these by default.


@pytest.mark.needs("wine", "wineserver")
def test_the_dll_example_serves_a_call():
    server = fixtures.c(ROOT / "examples/dll/server.cpp", "-static", *FLAGS, compiler="x86_64-w64-mingw32-g++")
    with wine_site() as site:
        port = free_port()
        site.start("wine", server, f"tcp://127.0.0.1:{port}", log="server")
        eventually("the server listens", lambda: listens(port))
        site.worker("--connect", f"127.0.0.1:{port}")
        with contextlib.closing(Page(site.listener("--wait", "30s"))) as page:
            assert page.ask(b'{"method":"sort","args":[["page10","page2"]]}\n') == b'{"value":["page2","page10"]}\n'
