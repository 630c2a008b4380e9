"""The NuGet package. Both programs connect by host name, which .NET 8 and 9 refuse on a socket that already has keepalive options.

The file runs alone, with the longer time limit, because it may install an SDK, and no other test has read that SDK from the disk."""

# alone

import shutil
from pathlib import Path

import pytest
from support import LIBRARIES, free_port

pytestmark = [pytest.mark.release, pytest.mark.needs("mono", "mcs", "micromamba")]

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


@pytest.fixture(scope="module")
def package(shared_site):
    return Path(shared_site.run(LIBRARIES / "dotnet/package", "out", seconds=INSTALL_SECONDS).strip())


@pytest.fixture
def port(site):
    site.worker("--builtin", "echo")
    port = free_port()
    site.listener("--wait", "30s", address=f"127.0.0.1:{port}")
    return port


def test_an_empty_dotnet_8_project_installs_the_package_and_calls_a_pool(site, package, port):
    dotnet = site.run(LIBRARIES / "dotnet/compile", "--oldest", seconds=INSTALL_SECONDS).strip()
    site.env.update(
        HOME=str(site.folder),
        NUGET_PACKAGES=str(site.folder / "packages"),
        DOTNET_CLI_TELEMETRY_OPTOUT="1",
        DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE="1",
        DOTNET_GENERATE_ASPNET_CERTIFICATE="false",
        DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK="1",
        DOTNET_SYSTEM_GLOBALIZATION_INVARIANT="1",
    )
    site.write("shop/shop.csproj", PROJECT.replace("VERSION", package.stem.removeprefix("Zhit.")))
    site.write("shop/Page.cs", PAGE)
    site.run(dotnet, "build", "shop", "--disable-build-servers", "--source", package.parent, "-o", "built", seconds=INSTALL_SECONDS)
    assert site.run(dotnet, "built/shop.dll", f"tcp://localhost:{port}") == "a page\nanother page\n"


def test_a_dotnet_framework_program_calls_a_pool(site, package, port):
    shutil.unpack_archive(package, site.folder / "package", "zip")
    framework = site.folder / "package/lib/net462"
    site.write("shop/Page.cs", PAGE)
    site.run("mcs", f"-r:{framework}/Zhit.dll", "-out:page.exe", "shop/Page.cs")
    assert site.run("mono", "page.exe", f"tcp://localhost:{port}", env={"MONO_PATH": str(framework)}) == "a page\nanother page\n"
