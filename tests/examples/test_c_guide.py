"""The servers in docs/c.md, and the .NET code that calls them."""

import re
import shutil

import fixtures
import pytest
import zhit
from support import LIBRARIES, ROOT, eventually

EXAMPLES = [("counter", "c"), ("notes", "cpp"), pytest.param("database", "cpp", marks=pytest.mark.needs("/usr/include/sqlite3.h"))]
HEADERS = ["zhit.h", "zhit_methods.h", "zhit.hpp"]
CACHE = """
#include "zhit.hpp"
EXAMPLE
int main() {
    zhit::server server;
    clear_caches_on_broadcast(server);
    server.function("remember(key)", [](std::string key) { return cache[key], cache.size(); });
    return server.serve();
}
"""
USINGS = "using System;\nusing System.Collections.Generic;\nusing System.Threading;\nusing System.Threading.Tasks;\n"


@pytest.mark.parametrize("language", ["cpp", "csharp"])
def test_the_readme_quotes_the_tutorial(language):
    quoted = (ROOT / "README.md").read_text().split(f"```{language}\n")[1].partition("```")[0]
    assert quoted in re.sub(r"(?m)^ +", "", (ROOT / "docs/tutorial.md").read_text())


@pytest.mark.needs("bash", "cc", "c++", "dotnet")
@pytest.mark.parametrize(("name", "language"), EXAMPLES)
def test_a_server_answers_the_dotnet_code_that_follows_it(site, name, language):
    text = (ROOT / "docs/c.md").read_text().partition(f"`{name}.{language}`")[2]
    server, script, page = re.findall(r"^```\w+\n(.*?)^```", text, re.MULTILINE | re.DOTALL)[:3]
    files = {f"{name}.{language}": server, **{header: (LIBRARIES / "c" / header).read_text() for header in HEADERS}}
    compiles, _, serves = script.partition("\n")
    shutil.copy(fixtures.by_script(compiles, files) / name, site.folder)
    site.run("bash", "-euc", serves)
    program = fixtures.dotnet_page(USINGS + page)
    eventually("the socket exists", (site.folder / f"{name}.sock").exists)
    assert site.run(*program) == "".join(re.findall(r"WriteLine.* // (.*\n)", page))


@pytest.mark.needs("c++")
def test_a_broadcast_clears_the_thread_local_caches_of_open_hits(site):
    bindings = (ROOT / "libraries/c/bindings.md").read_text()
    example = bindings.partition("To clear a `thread_local` cache")[2].split("```")[1].removeprefix("cpp")
    site.worker("--slots", "2", "--broadcast-to-server", "--server", "--", fixtures.c(CACHE.replace("EXAMPLE", example), name="cache.cpp"))
    pool = zhit.Pool(address=site.listener("--wait", "30s"))
    with pool.open() as one, pool.open() as other:
        assert [one.remember("a"), other.remember("a"), one.remember("b"), other.remember("b")] == [1, 1, 2, 2]
        site.run("zhit", "broadcast", "--call", "drop_caches")
        assert [one.remember("c"), other.remember("c"), one.remember("d")] == [1, 1, 2]
