"""examples/office: a web application and a command convert documents in the same sandboxed servers."""

import shutil
import socket
import sys
import zipfile

import pytest
from support import PATIENCE, ROOT, eventually

pytestmark = [pytest.mark.release, pytest.mark.needs("landlock", "/usr/lib/libreoffice/program/libswlo.so", "pdftotext", "curl")]

TYPES = "application/vnd.openxmlformats"
SCHEMAS = "http://schemas.openxmlformats.org"
PARTS = {
    "[Content_Types].xml": f"""<Types xmlns="{SCHEMAS}/package/2006/content-types">
        <Default Extension="rels" ContentType="{TYPES}-package.relationships+xml"/>
        <Override PartName="/word/document.xml" ContentType="{TYPES}-officedocument.wordprocessingml.document.main+xml"/></Types>""",
    "_rels/.rels": f"""<Relationships xmlns="{SCHEMAS}/package/2006/relationships">
        <Relationship Id="r" Type="{SCHEMAS}/officeDocument/2006/relationships/officeDocument" Target="word/document.xml"/>
        </Relationships>""",
}
BOMB_MEBIBYTES = 600  # More than the example's kill_memory.


def write_document(site, name, pieces):
    with zipfile.ZipFile(site.folder / name, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for part, text in PARTS.items():
            archive.writestr(part, text)
        with archive.open("word/document.xml", "w") as body:
            start = f'<w:document xmlns:w="{SCHEMAS}/wordprocessingml/2006/main"><w:body><w:p><w:r><w:t>'.encode()
            body.writelines([start, *pieces, b"</w:t></w:r></w:p></w:body></w:document>"])


def post(site, url, name):
    return site.run(
        "curl", "-s", "--noproxy", "*", "-F", f"document=@{name}", "-o", "reply", "-w", "%{http_code}", url, seconds=3 * PATIENCE
    )


def text_of(site, name):
    return site.run("pdftotext", name, "-").strip()


@pytest.fixture(scope="module")
def site(shared_site):
    site = shared_site
    shutil.copytree(ROOT / "examples/office", site.folder, dirs_exist_ok=True)
    site.write("convert.py", (site.folder / "convert.py").read_text().replace("timeout=20", f"timeout={PATIENCE}"))
    site.env.update(PYTHONPATH=str(ROOT / "python"), HOME=str(site.folder))
    write_document(site, "letter.docx", [b"Dear reader"])
    write_document(site, "bomb.docx", [b"a" * (1 << 20)] * BOMB_MEBIBYTES)
    (site.folder / "cut.docx").write_bytes((site.folder / "letter.docx").read_bytes()[:500])
    return site


@pytest.fixture(scope="module")
def url(site):
    with socket.create_server(("127.0.0.1", 0)) as listener:  # Only gunicorn keeps it open, so curl fails at once if gunicorn exits.
        site.start("gunicorn", "--timeout", "0", "--bind", f"fd://{listener.fileno()}", "app:app", pass_fds=[listener.fileno()])
        return f"http://127.0.0.1:{listener.getsockname()[1]}/pdf"


def test_an_uploaded_document_becomes_a_pdf(site, url):
    assert (post(site, url, "letter.docx"), text_of(site, "reply")) == ("200", "Dear reader")


def test_a_truncated_upload_gives_400(site, url):
    assert post(site, url, "cut.docx") == "400"


def test_a_zip_bomb_gives_422_and_its_server_is_replaced(site, url):
    assert post(site, url, "bomb.docx") == "422"
    assert "too much memory" in (site.folder / "reply").read_text()
    # If the setup of the next server is slow, ping reports that as trouble.
    eventually("each slot has a server", lambda: '"without_server":0' in site.run("zhit", "ping", "--format", "json", code=None))


def test_the_command_continues_after_a_bad_file_and_shares_the_web_applications_pool(site, url):
    post(site, url, "letter.docx")  # Starts the web application's pool.
    site.run(sys.executable, "convert.py", "cut.docx", "letter.docx", code=1)
    assert text_of(site, "letter.docx.pdf") == "Dear reader"
    assert "cannot convert cut.docx: LibreOffice cannot read this file" in site.log("run")
    # While the replacement of a killed server takes long to start, ping reports trouble.
    eventually("ping finds no trouble", lambda: site.start("zhit", "ping").wait() == 0)
    assert site.run("zhit", "ping", "--format", "json").count('"sandbox":true') == 1
