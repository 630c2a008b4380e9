"""examples/office: the web page and the command convert documents in the same servers, and a bad upload costs only its own page."""
# needs: landlock /usr/lib/libreoffice/program/libswlo.so pdftotext curl
# release: large programs

import shutil
import socket
import sys
import zipfile

from support import PATIENCE, ROOT, Site, equal, eventually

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


def write_document(name, pieces):
    with zipfile.ZipFile(site.folder / name, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for part, text in PARTS.items():
            archive.writestr(part, text)
        with archive.open("word/document.xml", "w") as body:
            start = f'<w:document xmlns:w="{SCHEMAS}/wordprocessingml/2006/main"><w:body><w:p><w:r><w:t>'.encode()
            body.writelines([start, *pieces, b"</w:t></w:r></w:p></w:body></w:document>"])


def post(name):
    return site.run(
        "curl", "-s", "--noproxy", "*", "-F", f"document=@{name}", "-o", "reply", "-w", "%{http_code}", url, seconds=3 * PATIENCE
    )


def text_of(name):
    return site.run("pdftotext", name, "-").strip()


with Site() as site, socket.create_server(("127.0.0.1", 0)) as listener:
    shutil.copytree(ROOT / "examples/office", site.folder, dirs_exist_ok=True)
    site.write("convert.py", (site.folder / "convert.py").read_text().replace("timeout=20", f"timeout={PATIENCE}"))
    site.env.update(PYTHONPATH=str(ROOT / "python"), HOME=str(site.folder))
    write_document("letter.docx", [b"Dear reader"])
    write_document("bomb.docx", [b"a" * (1 << 20)] * BOMB_MEBIBYTES)
    (site.folder / "cut.docx").write_bytes((site.folder / "letter.docx").read_bytes()[:500])

    site.start("gunicorn", "--timeout", "0", "--bind", f"fd://{listener.fileno()}", "app:app", pass_fds=[listener.fileno()])
    url = f"http://127.0.0.1:{listener.getsockname()[1]}/pdf"
    listener.close()  # If gunicorn exits, curl fails at once.
    equal((post("letter.docx"), text_of("reply")), ("200", "Dear reader"))
    equal(post("cut.docx"), "400")
    equal(post("bomb.docx"), "422")
    assert "too much memory" in (site.folder / "reply").read_text()

    site.run(sys.executable, "convert.py", "cut.docx", "letter.docx", code=1)
    equal(text_of("letter.docx.pdf"), "Dear reader")
    assert "cannot convert cut.docx: LibreOffice cannot read this file" in site.log("run")
    # The bomb has cost a server. If the setup of the next one is slow, ping reports that as trouble.
    eventually("each slot has a server", lambda: '"without_server":0' in site.run("zhit", "ping", "--format", "json", code=None))
    equal(site.run("zhit", "ping", "--format", "json").count('"sandbox":true'), 1)
