"""The command line reports each outcome on .NET, and Basics.cs passes on mono, which the conformance tests do not use."""
# needs: dotnet mono mcs

from pathlib import Path

from common import command_reports_each_outcome, passes_with_mock, stop
from support import LIBRARIES, Site, equal

CLIENT = LIBRARIES / "dotnet/Zhit.cs"
RUNTIME = """{"runtimeOptions": {
    "framework": {"name": "Microsoft.NETCore.App", "version": "8.0.0"},
    "rollForward": "LatestMajor",
    "configProperties": {"System.Globalization.Invariant": true}
}}"""

with Site() as site:
    equal(site.run("mcs", "-langversion:5", "-main:Basics", "-out:basics.exe", CLIENT, Path(__file__).resolve().with_name("Basics.cs")), "")
    equal(site.log("run"), "")
    passes_with_mock(site, "mono", "basics.exe")

    site.run(LIBRARIES / "dotnet/compile", "-out:client.dll", CLIENT)
    site.write("client.runtimeconfig.json", RUNTIME)
    command_reports_each_outcome(site, "dotnet", "client.dll")
    stop(site)
