"""Each server in docs/c.md answers the .NET code that follows it. The README quotes from the first."""
# needs: bash cc c++ dotnet

import re
import shutil

import fixtures
from support import LIBRARIES, ROOT, Site, equal, eventually

EXAMPLES = [("dice", "cpp"), ("counter", "c"), ("notes", "cpp")]
HEADERS = ["zhit.h", "zhit_methods.h", "zhit.hpp"]


def code(document: str, language: str) -> str:
    """Returns the document's first block in this language, without indentation."""
    block = (ROOT / document).read_text().split(f"```{language}\n")[1].partition("```")[0]
    return re.sub(r"(?m)^ +", "", block)


for language in "cpp", "csharp":
    assert code("README.md", language) in code("docs/c.md", language), f"the README's {language} differs from docs/c.md"

for name, language in EXAMPLES:
    text = (ROOT / "docs/c.md").read_text().partition(f"`{name}.{language}`")[2]
    server, script, page = re.findall(r"^```\w+\n(.*?)^```", text, re.MULTILINE | re.DOTALL)[:3]
    with Site() as site:
        files = {f"{name}.{language}": server, **{header: (LIBRARIES / "c" / header).read_text() for header in HEADERS}}
        compiles, _, serves = script.partition("\n")
        shutil.copy(fixtures.by_script(compiles, files) / name, site.folder)
        site.run("bash", "-euc", serves)
        program = fixtures.dotnet_page("using System;\nusing System.Threading.Tasks;\n" + page)
        eventually("the socket exists", (site.folder / f"{name}.sock").exists)
        equal(site.run(*program), page.rpartition("// ")[2].splitlines(keepends=True)[0])
