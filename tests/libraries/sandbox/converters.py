"""The recipes of docs/sandbox.md: real programs give the same bytes in a sandbox as without it."""
# needs: landlock pdftoppm /usr/bin/convert gs unzip javac dotnet

import shutil
import zipfile
from pathlib import Path

import fixtures
from support import Site, equal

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


def convert(name, request, command, flags=()):
    replies = []
    for pool, sandbox in (name, []), (f"{name}-sandbox", ["--sandbox", *flags]):
        site.worker("--pool", pool, *sandbox, "--", *command)
        with (site.folder / request).open("rb") as file, (site.folder / name).open("wb") as reply:
            equal(site.start("zhit", "client", "--pool", pool, stdin=file, stdout=reply, log=pool).wait(), 0)
        replies.append((site.folder / name).read_bytes())
    assert replies[0] == replies[1], f"{name} differs"
    assert len(replies[0]) >= 32, name


with Site() as site:
    site.write("in.ps", POSTSCRIPT)
    site.run("gs", "-q", "-sDEVICE=pdfwrite", "-o", "in.pdf", "in.ps")
    convert("ghostscript", "in.ps", ["gs", "-q", "-sDEVICE=png16m", "-o", "-", "-"])
    convert("poppler", "in.pdf", ["pdftoppm", "-png", "-singlefile", "-"])
    convert("magick", "poppler", ["/usr/bin/convert", "png:-", "-resize", "200x200", "jpeg:-"])
    # Each system's policy differs, so compare the rules themselves.
    convert("policy", "in.ps", ["/usr/bin/convert", "-list", "policy"])
    assert b"policy.xml" in (site.folder / "policy").read_bytes()

    site.run("tar", "-czf", "in.tgz", "in.ps")
    convert("tar", "in.tgz", ["sh", "-c", "cd $(mktemp -d) && tar -xz && cat in.ps"], ["--ignore-chmod"])
    with zipfile.ZipFile(site.folder / "in.zip", "w") as archive:
        archive.write(site.folder / "in.ps", "in.ps")
    convert("unzip", "in.zip", ["sh", "-c", "cd $(mktemp -d) && cat > in.zip && unzip -q in.zip && cat in.ps"], ["--ignore-chmod"])

    java, *rest = fixtures.java("Digest", JAVA)
    classes = [f"--allow-read={path}" for path in rest[-2].split(":")]
    home = Path(shutil.which(java)).resolve().parents[1]
    convert("java", "in.pdf", [java, "-Djava.io.tmpdir=.", *rest], [*classes, f"--allow-read={home}"])
    dotnet, library = fixtures.csharp(CSHARP)
    dotnet = Path(shutil.which(dotnet)).resolve()
    convert("dotnet", "in.pdf", [dotnet, library], [f"--allow-read={dotnet.parent}", f"--allow-read={library.parent}"])
