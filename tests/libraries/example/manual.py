"""The first server in docs/c.md answers the page in .NET that follows it."""
# needs: bash cc dotnet

import re
import shutil

from support import LIBRARIES, ROOT, Site, equal, eventually

server, script, page = re.findall(r"^```\w+\n(.*?)^```", (ROOT / "docs/c.md").read_text(), re.MULTILINE | re.DOTALL)[:3]

with Site() as site:
    for header in "zhit.h", "zhit_methods.h":
        shutil.copy(LIBRARIES / "c" / header, site.folder)
    site.write("counter.c", server)
    site.run("bash", "-euc", script)
    source = site.write("Page.cs", "using System;\n" + page)
    program = site.run(LIBRARIES / "dotnet/compile", "--cached", LIBRARIES / "dotnet/Zhit.cs", source).strip()
    eventually("the socket exists", (site.folder / "counter.sock").exists)
    equal(site.run("dotnet", program), page.rpartition("// ")[2])
