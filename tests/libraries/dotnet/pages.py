"""Sessions, streams that throw, busy listeners, tasks and deadlines, on .NET and on mono."""
# needs: dotnet mono mcs

from pathlib import Path

from support import LIBRARIES, Site, equal, free_port

SOURCES = [LIBRARIES / "dotnet/Zhit.cs", Path(__file__).resolve().with_name("Page.cs")]

with Site() as site:
    site.worker("--slots", "1", "--builtin", "echo")
    busy = "tcp://" + site.listener("--pool", "none", "--wait", "50ms", address=f"127.0.0.1:{free_port()}")
    local = site.listener("--wait", "30s")
    remote = "tcp://" + site.listener("--wait", "30s", address=f"127.0.0.1:{free_port()}")
    page = site.run(LIBRARIES / "dotnet/compile", "--cached", *SOURCES).strip()
    equal(site.run("dotnet", page, busy, local, remote), "done\n")
    site.run("mcs", "-langversion:5", "-define:ZHIT_NO_MAIN", "-out:page.exe", *SOURCES)
    equal(site.run("mono", "page.exe", busy, remote), "done\n")
