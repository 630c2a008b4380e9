"""Each server in docs/start.md and docs/c.md answers the .NET code that follows it. The README quotes from the first."""
# needs: bash cc c++ dotnet

import re
import shutil

import fixtures
from support import LIBRARIES, ROOT, Site, equal, eventually

EXAMPLES = [("docs/start.md", "dice", "cpp"), ("docs/c.md", "counter", "c"), ("docs/c.md", "notes", "cpp")]


def code(document: str, language: str) -> str:
    """Returns the document's first block in this language, without indentation."""
    block = (ROOT / document).read_text().split(f"```{language}\n")[1].partition("```")[0]
    return re.sub(r"(?m)^ +", "", block)


for language in "cpp", "csharp":
    assert code("README.md", language) in code("docs/start.md", language), f"the README's {language} differs from docs/start.md"

for document, name, language in EXAMPLES:
    text = (ROOT / document).read_text()
    server, script, page = re.findall(r"^```\w+\n(.*?)^```", text[text.index(f"```{language}\n") :], re.MULTILINE | re.DOTALL)[:3]
    with Site() as site:
        headers = [] if "-I" in script else ["zhit.h", "zhit_methods.h", "zhit.hpp"]
        files = {f"{name}.{language}": server, **{header: (LIBRARIES / "c" / header).read_text() for header in headers}}
        compiles, _, serves = script.partition("\n")
        shutil.copy(fixtures.by_script(compiles, files) / name, site.folder)
        site.run("bash", "-euc", serves)
        program = fixtures.dotnet_page("using System;\nusing System.Threading.Tasks;\n" + page)
        eventually("the socket exists", (site.folder / f"{name}.sock").exists)
        equal(site.run(*program), page.rpartition("// ")[2].splitlines(keepends=True)[0])
