"""The script in the README of examples/glpk prints what the README says, and the page reports errors by its status."""
# needs: bash cc curl micromamba /usr/include/glpk.h
# wide: packages

import contextlib
import fcntl
import http.client
import re
import shutil
from pathlib import Path

from support import LIBRARIES, PATIENCE, ROOT, Site, cache, equal, eventually, free_port

EXAMPLE = ROOT / "examples/glpk"
INSTALL_SECONDS = 600
PORT = free_port()


def install_sdk(site: Site) -> Path:
    """Returns the folder of `dotnet`. The SDK of conda-forge alone lacks the runtime of ASP.NET Core."""
    folder = cache("aspnetcore-8")
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "installed").exists():
            shutil.rmtree(folder / "prefix", ignore_errors=True)
            packages = ["-c", "conda-forge", "dotnet-sdk=8", "dotnet-aspnetcore=8"]
            site.run("micromamba", "create", "-y", "-q", "-p", folder / "prefix", *packages, seconds=INSTALL_SECONDS)
            (folder / "installed").touch()
    return folder / "prefix/lib/dotnet"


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
    site.env.update(
        PATH=f"{install_sdk(site)}:{site.env['PATH']}",
        HOME=str(site.folder),
        DOTNET_CLI_TELEMETRY_OPTOUT="1",
        DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE="1",
        DOTNET_GENERATE_ASPNET_CERTIFICATE="false",
        DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK="1",
        DOTNET_SYSTEM_GLOBALIZATION_INVARIANT="1",
        TreatWarningsAsErrors="true",
        no_proxy="127.0.0.1",
    )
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
