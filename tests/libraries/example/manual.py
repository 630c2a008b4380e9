"""The server in C++ of the README, and each of docs/c.md, answers the page in .NET that follows it."""
# needs: bash cc c++ dotnet

import re
import shutil

import fixtures
from support import LIBRARIES, ROOT, Site, equal, eventually

for document, name, language in ("README.md", "dice", "cpp"), ("docs/c.md", "counter", "c"), ("docs/c.md", "notes", "cpp"):
    text = (ROOT / document).read_text()
    server, script, page = re.findall(r"^```\w+\n(.*?)^```", text[text.index(f"```{language}\n") :], re.MULTILINE | re.DOTALL)[:3]
    with Site() as site:
        (site.folder / "libraries").symlink_to(LIBRARIES)
        if "-I" not in script:
            for header in "zhit.h", "zhit_methods.h", "zhit.hpp":
                shutil.copy(LIBRARIES / "c" / header, site.folder)
        site.write(f"{name}.{language}", server)
        site.run("bash", "-euc", script)
        program = fixtures.dotnet_page("using System;\nusing System.Threading.Tasks;\n" + page)
        eventually("the socket exists", (site.folder / f"{name}.sock").exists)
        equal(site.run(*program), page.rpartition("// ")[2].splitlines(keepends=True)[0])
