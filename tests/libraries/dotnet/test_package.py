"""The NuGet package. Both programs connect by host name, which .NET 8 and 9 refuse on a socket that already has keepalive options.

The file runs alone, with the longer time limit, because it may install an SDK, and no other test has read that SDK from the disk."""

# alone

import shutil
import zipfile
from pathlib import Path
from xml.etree import ElementTree

import pytest
from support import LIBRARIES, free_port

pytestmark = [pytest.mark.release, pytest.mark.needs("mono", "mcs", "micromamba")]

INSTALL_SECONDS = 600
ADDRESS = "https://forge.example/owner/zhit"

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
    return Path(shared_site.run(LIBRARIES / "dotnet/package", "out", env={"ZHIT_REPOSITORY": ADDRESS}, seconds=INSTALL_SECONDS).strip())


@pytest.fixture
def port(site):
    site.worker("--builtin", "echo")
    port = free_port()
    site.listener("--wait", "30s", address=f"127.0.0.1:{port}")
    return port


@pytest.fixture
def dotnet(site):
    path = site.run(LIBRARIES / "dotnet/compile", "--oldest", seconds=INSTALL_SECONDS).strip()
    site.env.update(
        HOME=str(site.folder),
        NUGET_PACKAGES=str(site.folder / "packages"),
        DOTNET_CLI_TELEMETRY_OPTOUT="1",
        DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE="1",
        DOTNET_GENERATE_ASPNET_CERTIFICATE="false",
        DOTNET_SKIP_WORKLOAD_INTEGRITY_CHECK="1",
        DOTNET_SYSTEM_GLOBALIZATION_INVARIANT="1",
    )
    return path


def build(site, dotnet, package, project, *flags):
    site.write("shop/shop.csproj", project.replace("VERSION", package.stem.removeprefix("Zhit.")))
    site.write("shop/Page.cs", PAGE)
    words = ["shop", "--disable-build-servers", "--source", package.parent, "-o", "built", *flags]
    return site.run(dotnet, "build", *words, seconds=INSTALL_SECONDS)


def test_the_package_has_what_the_gallery_requires(package):
    with zipfile.ZipFile(package) as files:
        nuspec, page = ElementTree.fromstring(files.read("Zhit.nuspec")), files.read("README.md").decode()
    assert nuspec.findtext(".//{*}licenseUrl").endswith("/" + nuspec.findtext(".//{*}license").replace(" ", "%20"))
    assert nuspec.find(".//{*}repository").get("url") == ADDRESS
    assert f"]({ADDRESS}/blob/" in page and "](../" not in page


@pytest.mark.parametrize("framework", ["net462", "net8.0", "netstandard2.0"])
def test_the_identity_of_the_assembly_never_changes(site, package, framework):
    shutil.unpack_archive(package, site.folder / "package", "zip")
    source = "class P { static void Main(string[] w) { System.Console.Write(System.Reflection.AssemblyName.GetAssemblyName(w[0])); } }"
    site.run("mcs", site.write("Name.cs", source))
    identity = site.run("mono", "Name.exe", f"package/lib/{framework}/Zhit.dll")
    assert identity == "Zhit, Version=1.0.0.0, Culture=neutral, PublicKeyToken=a2a4df0bcddbb261"


@pytest.mark.parametrize("framework", ["net6.0", "netstandard2.0"])
def test_another_target_gets_a_warning_with_the_remedy_and_no_error(site, dotnet, package, framework):
    # The SDK would download the target's reference assemblies, so use its own.
    references = f"""
      <PropertyGroup><DisableImplicitFrameworkReferences>true</DisableImplicitFrameworkReferences></PropertyGroup>
      <ItemGroup><Reference Include="{Path(dotnet).parent}/packs/Microsoft.NETCore.App.Ref/*/ref/*/*.dll" /></ItemGroup>
    </Project>"""
    project = PROJECT.replace("net8.0", framework).replace("Exe", "Library").replace("</Project>", references)
    printed = build(site, dotnet, package, project, "-warnaserror")
    assert "warning ZHIT001" in printed and "Target net8.0" in printed


def test_an_empty_dotnet_8_project_installs_the_package_and_calls_a_pool(site, dotnet, package, port):
    assert "ZHIT001" not in build(site, dotnet, package, PROJECT)
    assert site.run(dotnet, "built/shop.dll", f"tcp://localhost:{port}") == "a page\nanother page\n"


def test_a_dotnet_framework_program_calls_a_pool(site, package, port):
    shutil.unpack_archive(package, site.folder / "package", "zip")
    framework = site.folder / "package/lib/net462"
    site.write("shop/Page.cs", PAGE)
    site.run("mcs", f"-r:{framework}/Zhit.dll", "-out:page.exe", "shop/Page.cs")
    assert site.run("mono", "page.exe", f"tcp://localhost:{port}", env={"MONO_PATH": str(framework)}) == "a page\nanother page\n"
