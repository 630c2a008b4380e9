"""An empty project of .NET 8 installs the NuGet package from its file, and serves a page. So does a program for .NET Framework.

Both name their host, because .NET 8 and 9 refuse a host name on a socket that already has options for keepalive.
The test runs alone, with the longer time limit, because it starts an SDK that no other test has read from the disk, and may install it."""
# needs: mono mcs micromamba
# release: packages
# alone

from pathlib import Path

from support import LIBRARIES, Site, equal, free_port

INSTALL_SECONDS = 600

PROJECT = """
<Project Sdk="Microsoft.NET.Sdk">
  <PropertyGroup>
    <OutputType>Exe</OutputType>
    <TargetFramework>net8.0</TargetFramework>
    <UseAppHost>false</UseAppHost>
    <NuGetAudit>false</NuGetAudit>
    <TreatWarningsAsErrors>true</TreatWarningsAsErrors>
  </PropertyGroup>
  <ItemGroup>
    <PackageReference Include="Zhit" Version="VERSION" />
  </ItemGroup>
</Project>
"""

PAGE = """
using System;
using System.Text;

class Page
{
    static void Main(string[] words)
    {
        using (var hit = new Zhit(words[0], label: "/"))
            Console.WriteLine(Encoding.UTF8.GetString(hit.Ask(Encoding.UTF8.GetBytes("a page"))));
        using (var hit = new Zhit(words[0], label: "/async"))
            Console.WriteLine(Encoding.UTF8.GetString(hit.AskAsync(Encoding.UTF8.GetBytes("another page")).Result));
    }
}
"""

with Site() as site:
    dotnet = site.run(LIBRARIES / "dotnet/compile", "--oldest", seconds=INSTALL_SECONDS).strip()
    package = Path(site.run(LIBRARIES / "dotnet/package", "out", seconds=INSTALL_SECONDS).strip())
    version = package.stem.removeprefix("Zhit.")
    site.worker("--builtin", "echo")
    port = free_port()
    site.listener("--wait", "30s", address=f"127.0.0.1:{port}")
    site.env.update(
        HOME=str(site.folder),
        NUGET_PACKAGES=str(site.folder / "packages"),
        DOTNET_CLI_TELEMETRY_OPTOUT="1",
        DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE="1",
        DOTNET_GENERATE_ASPNET_CERTIFICATE="false",
        DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK="1",
        DOTNET_SYSTEM_GLOBALIZATION_INVARIANT="1",
    )
    site.write("shop/shop.csproj", PROJECT.replace("VERSION", version))
    site.write("shop/Page.cs", PAGE)
    site.run(dotnet, "build", "shop", "--disable-build-servers", "--source", package.parent, "-o", "built", seconds=INSTALL_SECONDS)
    equal(site.run(dotnet, "built/shop.dll", f"tcp://localhost:{port}"), "a page\nanother page\n")

    framework = site.folder / "packages/zhit" / version / "lib/net462"
    site.run("mcs", f"-r:{framework}/Zhit.dll", "-out:page.exe", "shop/Page.cs")
    equal(site.run("mono", "page.exe", f"tcp://localhost:{port}", env={"MONO_PATH": str(framework)}), "a page\nanother page\n")
