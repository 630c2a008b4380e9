"""Generated Java calls each example that has methods."""

import shutil
import subprocess
import sys

import fixtures
import pytest
from common import generated_java, listens
from support import PATIENCE, ROOT, eventually, free_port
from wine import wine_site

pytestmark = pytest.mark.needs("javac")

EXAMPLES = ROOT / "examples"
CALLER = """
import java.io.*;
import java.nio.file.*;
import java.util.*;

class Caller {
    static InputStream file(String name) throws IOException {
        return new ByteArrayInputStream(Files.readAllBytes(Path.of(name)));
    }

    %s

    public static void main(String[] words) throws IOException {
        try (var hit = Zhit.connect(words[0])) {
            %s
        }
    }
}
"""
PDF = """%PDF-1.4
1 0 obj << /Type /Catalog /Pages 2 0 R >> endobj
2 0 obj << /Type /Pages /Kids [3 0 R] /Count 1 >> endobj
3 0 obj << /Type /Page /Parent 2 0 R /MediaBox [0 0 100 50] >> endobj
trailer << /Root 1 0 R >>
"""
XSLT_MEMBERS = """
static void transform(Xslt xslt, InputStream style, InputStream xml, OutputStream result) throws IOException {
    try (Xslt.Stylesheet sheet = xslt.compile(style)) {
        sheet.apply(xml, result);
    }
}

static class FakeXslt implements Xslt {
    @Override public Stylesheet compile(InputStream style) throws IOException {
        if (style.read() != '<') throw new Zhit.Raised("InvalidXml", "no XML");
        return new Stylesheet() {
            @Override public void apply(InputStream xml, OutputStream result) throws IOException {
                result.write("4 x Tea".getBytes());
            }
        };
    }
}
"""
TRANSFORMS = """
for (Xslt xslt : List.of(Xslt.of(hit), new FakeXslt())) {
    transform(xslt, file("invoice.xsl"), file("order.xml"), System.out);
    try {
        transform(xslt, file("README.md"), file("order.xml"), System.out);
    } catch (Zhit.Raised error) {
        System.out.println(" " + error.name);
    }
}
"""


def compiled(source, *packages):
    flags = subprocess.check_output(["pkg-config", "--cflags", "--libs", *packages], text=True).split() if packages else []
    return fixtures.c(EXAMPLES / source, *flags)


def serve_class(site, example, name):
    env = {"PYTHONPATH": f"{ROOT / 'python'}:{EXAMPLES / example}", "HOME": str(site.folder)}
    site.worker("--server", "--", sys.executable, "-B", "-m", "zhit.host", name, env=env)


def printed_by(site, code):
    """Runs Java statements in which `server` is the generated interface for the site's worker."""
    caller = CALLER % ("", f"var server = Server.of(hit);\n{code}")
    java = fixtures.strict_java({"Server.java": generated_java(site, "Server"), "Caller.java": caller})
    return site.run(*java, "Caller", site.listener("--wait", "30s"), seconds=3 * PATIENCE)


@pytest.mark.needs("cc", "pkg-config", "/usr/include/libxslt/xslt.h")
def test_the_same_code_works_with_libxslt_and_with_its_fake(site):
    shutil.copytree(EXAMPLES / "xslt", site.folder, dirs_exist_ok=True)
    shutil.copy(compiled("xslt/server.c", "libxslt"), site.folder)
    interface = generated_java(site, "Xslt", "./server")
    java = fixtures.strict_java({"Xslt.java": interface, "Caller.java": CALLER % (XSLT_MEMBERS, TRANSFORMS)})
    site.worker("--server", "--", "./server")
    printed = site.run(*java, "Caller", site.listener("--wait", "30s"))
    assert printed == "4 x Tea: 1.00\n2 x Crème brûlée: 7.00\n InvalidXml\n4 x Tea InvalidXml\n"


@pytest.mark.release
@pytest.mark.needs("cc", "/usr/include/glpk.h")
def test_glpk_adds_columns(site):
    site.worker("--server", "--", fixtures.c(EXAMPLES / "glpk/server.c", "-lglpk"))
    code = "var lp = Server.Problem.of((Zhit.Handle) server.create()); lp.addCols(2); System.out.print(lp.getNumCols());"
    assert printed_by(site, code) == "2"


@pytest.mark.release
@pytest.mark.needs("cc")
def test_the_server_for_iis_counts_words(site):
    site.write("text", "two words")
    site.worker("--server", "--", compiled("iis/server.c"))
    assert printed_by(site, 'System.out.print(server.count(file("text")));') == "[2, 9]"


@pytest.mark.release
@pytest.mark.needs("c++", "pkg-config", "/usr/include/poppler/cpp/poppler-document.h")
def test_poppler_renders_a_page(site):
    site.write("a.pdf", PDF)
    site.worker("--server", "--", compiled("poppler/server.cpp", "poppler-cpp"))
    code = 'var page = server.load(file("a.pdf")).page(0); System.out.print(page.words() + " " + page.render(72).width());'
    assert printed_by(site, code) == "[] 100"


@pytest.mark.release
@pytest.mark.needs("x86_64-w64-mingw32-g++", "wine", "wineserver")
def test_the_dll_sorts_names():
    server = fixtures.c(EXAMPLES / "dll/server.cpp", "-static", compiler="x86_64-w64-mingw32-g++")
    with wine_site() as site:
        port = free_port()
        site.start("wine", server, f"tcp://127.0.0.1:{port}", log="server")
        eventually("the server listens", lambda: listens(port))
        site.worker("--connect", f"127.0.0.1:{port}")
        assert printed_by(site, 'System.out.print(server.sort(List.of("page10", "page2")));') == "[page2, page10]"


@pytest.mark.release
def test_pyplot_draws_a_chart(site):
    serve_class(site, "charts", "app:Chart")
    assert printed_by(site, 'server.line("figs", List.of(1.0, 2.0)); System.out.print(new String(server.png(), 1, 3));') == "PNG"


@pytest.mark.release
def test_pdfium_renders_a_page(site):
    site.write("a.pdf", PDF)
    serve_class(site, "pdf", "app:Pdf")
    assert printed_by(site, 'hit.open(file("a.pdf").readAllBytes()); System.out.print(new String(server.render(0), 1, 3));') == "PNG"


@pytest.mark.release
@pytest.mark.needs("/usr/lib/libreoffice/program/libswlo.so")
def test_libreoffice_converts_a_text(site):
    serve_class(site, "office", "office:Office")
    assert printed_by(site, 'System.out.print(new String(server.pdf("tea".getBytes()), 1, 3));') == "PDF"
