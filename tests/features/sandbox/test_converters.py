"""The recipes of docs/sandbox.md: real programs give the same bytes in a sandbox as without it."""

import shutil
import zipfile
from pathlib import Path

import fixtures
import pytest
from support import equal_bytes

pytestmark = pytest.mark.needs("landlock", "gs")

POSTSCRIPT = "%!PS\n/Times-Roman findfont 40 scalefont setfont 50 700 moveto (sandbox) show 1 0 0 setrgbcolor 50 50 99 99 rectfill showpage"
JAVA = """
import java.nio.file.*;

public class Digest {
    public static void main(String[] words) throws Exception {
        Path file = Files.write(Files.createTempFile("in", null), System.in.readAllBytes());
        System.out.write(java.security.MessageDigest.getInstance("SHA-256").digest(Files.readAllBytes(file)));
        System.out.flush();
    }
}
"""
CSHARP = """
using System.IO;
using System.IO.Compression;

static class Pack
{
    static void Main()
    {
        string file = Path.GetTempFileName();
        using (var packed = new GZipStream(File.Create(file), CompressionMode.Compress))
            System.Console.OpenStandardInput().CopyTo(packed);
        File.OpenRead(file).CopyTo(System.Console.OpenStandardOutput());
    }
}
"""


@pytest.fixture
def site(site):
    site.write("in.ps", POSTSCRIPT)
    site.run("gs", "-q", "-sDEVICE=pdfwrite", "-o", "in.pdf", "in.ps")
    return site


def compare(site, request, command, flags=()):
    """Sends a file to the command, with and without a sandbox. Returns the reply, which must be the same."""
    replies = []
    for pool, sandbox in ("plain", []), ("sandbox", ["--sandbox", *flags]):
        site.worker("--pool", pool, *sandbox, "--", *command)
        with (site.folder / request).open("rb") as file, (site.folder / "reply").open("wb") as reply:
            assert site.start("zhit", "client", "--pool", pool, stdin=file, stdout=reply, log=pool).wait() == 0
        replies.append((site.folder / "reply").read_bytes())
    equal_bytes(*replies)
    assert len(replies[0]) >= 32
    return replies[0]


def test_ghostscript_renders_the_same_picture(site):
    compare(site, "in.ps", ["gs", "-q", "-sDEVICE=png16m", "-o", "-", "-"])


@pytest.mark.needs("pdftoppm")
def test_poppler_renders_the_same_picture(site):
    compare(site, "in.pdf", ["pdftoppm", "-png", "-singlefile", "-"])


@pytest.mark.needs("pdftoppm", "/usr/bin/convert")
def test_imagemagick_makes_the_same_thumbnail(site):
    site.run("pdftoppm", "-png", "-singlefile", "in.pdf", "in")
    compare(site, "in.png", ["/usr/bin/convert", "png:-", "-resize", "200x200", "jpeg:-"])


@pytest.mark.needs("/usr/bin/convert")
def test_imagemagick_reads_the_systems_policy(site):
    """Each system's policy differs, so this compares the rules themselves."""
    assert b"policy.xml" in compare(site, "in.ps", ["/usr/bin/convert", "-list", "policy"])


def test_tar_extracts_the_same_file(site):
    site.run("tar", "-czf", "in.tgz", "in.ps")
    compare(site, "in.tgz", ["sh", "-c", "cd $(mktemp -d) && tar -xz && cat in.ps"], ["--ignore-chmod"])


@pytest.mark.needs("unzip")
def test_unzip_extracts_the_same_file(site):
    with zipfile.ZipFile(site.folder / "in.zip", "w") as archive:
        archive.write(site.folder / "in.ps", "in.ps")
    compare(site, "in.zip", ["sh", "-c", "cd $(mktemp -d) && cat > in.zip && unzip -q in.zip && cat in.ps"], ["--ignore-chmod"])


@pytest.mark.needs("javac")
def test_java_can_use_a_temporary_file(site):
    java, *rest = fixtures.java("Digest", JAVA)
    classes = [f"--allow-read={path}" for path in rest[-2].split(":")]
    home = Path(shutil.which(java)).resolve().parents[1]
    compare(site, "in.pdf", [java, "-Djava.io.tmpdir=.", *rest], [*classes, f"--allow-read={home}"])


@pytest.mark.needs("dotnet")
def test_dotnet_can_use_a_temporary_file(site):
    dotnet, library = fixtures.csharp(CSHARP)
    dotnet = Path(shutil.which(dotnet)).resolve()
    compare(site, "in.pdf", [dotnet, library], [f"--allow-read={dotnet.parent}", f"--allow-read={library.parent}"])
