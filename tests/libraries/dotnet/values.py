"""Columns give a page the same records and errors as JSON, and large arrays survive frames of any size, on .NET and on mono."""
# needs: dotnet mono mcs c++

from pathlib import Path

from support import LIBRARIES, Site, equal, free_port

HERE = Path(__file__).resolve().parent
SOURCES = [LIBRARIES / "dotnet/Zhit.cs", HERE / "Values.cs"]

with Site() as site:
    site.run("c++", "-std=c++17", f"-I{LIBRARIES / 'c'}", HERE.parent / "c/records.cpp", "-pthread", "-o", "records")
    site.worker("--slots", "1", "--server", "--", "./records")
    address = "tcp://" + site.listener("--wait", "30s", address=f"127.0.0.1:{free_port()}")
    page = site.run(LIBRARIES / "dotnet/compile", "--cached", *SOURCES).strip()
    equal(site.run("dotnet", page, address), "done\n")
    site.run("mcs", "-define:ZHIT_NO_MAIN", "-out:values.exe", *SOURCES)
    equal(site.run("mono", "values.exe", address), "done\n")
