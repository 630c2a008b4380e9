"""The servers in docs/c.md, and the .NET code that calls them."""

import re
import shutil

import fixtures
import pytest
from support import LIBRARIES, ROOT, eventually

EXAMPLES = [("counter", "c"), ("notes", "cpp"), pytest.param("database", "cpp", marks=pytest.mark.needs("/usr/include/sqlite3.h"))]
HEADERS = ["zhit.h", "zhit_methods.h", "zhit.hpp"]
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
