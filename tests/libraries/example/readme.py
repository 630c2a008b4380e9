"""The script in the README of examples/glpk prints what the README says, and the page reports errors by its status."""
# needs: bash cc /usr/include/glpk.h

import re
import shutil

from support import LIBRARIES, ROOT, Site, equal

EXAMPLE = ROOT / "examples/glpk"
script, printed = re.findall(r"^```\w+\n(.*?)^```", (EXAMPLE / "README.md").read_text(), re.MULTILINE | re.DOTALL)

with Site() as site:
    folder = site.folder / "examples/glpk"
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("glpk.sock*"))
    (site.folder / "libraries").symlink_to(LIBRARIES)
    equal(site.run("bash", "-euc", script, cwd=folder).replace("\r\n", "\n"), printed)

    def status(query: str, *listener: str) -> str:
        return site.run(*listener, "./page.cgi", cwd=folder, env={"QUERY_STRING": query}).splitlines()[0]

    listen = ("zhit", "client", "--listen", "glpk.sock")
    equal(status("hours=many"), "Status: 400")
    equal(status("hours=10"), "Status: 503")  # No listener runs.
    equal(status("hours=10", *listen, "--pool", "nobody", "--wait", "10ms", "--"), "Status: 503")
    (folder / "bakery.lp").write_text("not a model\n")
    equal(status("hours=10", *listen, "--pool", "glpk", "--wait", "60s", "--"), "Status: 500")
    assert "bakery.lp:1: " in site.log("run"), "the log has the message of GLPK"
