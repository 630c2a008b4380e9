"""The script in the README of examples/glpk prints what the README says, and the page reports errors by its status."""
# needs: bash cc curl micromamba /usr/include/glpk.h

import contextlib
import http.client
import re
import shutil

import aspnet
from support import LIBRARIES, PATIENCE, ROOT, Site, equal, eventually, free_port

EXAMPLE = ROOT / "examples/glpk"
PORT = free_port()


def get(query: str) -> tuple[int, str]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT, timeout=PATIENCE)) as web:
        web.request("GET", f"/plan?{query}")
        response = web.getresponse()
        return response.status, response.read().decode()


script, printed = re.findall(r"^```\w+\n(.*?)^```", (EXAMPLE / "README.md").read_text(), re.MULTILINE | re.DOTALL)

with Site() as site:
    folder = site.folder / "examples/glpk"
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("glpk.sock*", "bin", "obj"))
    (site.folder / "libraries").symlink_to(LIBRARIES)
    aspnet.use_sdk(site)
    equal(site.run("bash", "-euc", script.replace(":8080", f":{PORT}"), cwd=folder, seconds=3 * PATIENCE), printed)

    equal(get("hours=many")[0], 400)
    equal(get("hours=-1"), (200, "There is no plan for -1 hours.\n"))

    (folder / "bakery.lp").write_text("not a model\n")
    equal(get("hours=10"), (500, "There is no plan now. Please try again later.\n"))
    eventually("the log has the message of GLPK", lambda: "keyword missing" in (folder / "bin/page.log").read_text())

    (folder / "glpk.sock").unlink()
    equal(get("hours=10")[0], 503)
    site.listener("--pool", "nobody", "--wait", "10ms", address="busy.sock")
    (folder / "glpk.sock").symlink_to(site.folder / "busy.sock")
    equal(get("hours=10")[0], 503)
