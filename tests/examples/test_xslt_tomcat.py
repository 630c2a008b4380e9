"""The servlet of examples/xslt, started by the scripts in its README."""

import contextlib
import http.client
import os
import re
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from support import LIBRARIES, PATIENCE, ROOT, equal_bytes, eventually, free_port

JARS = ("/usr/share/java/tomcat10-embed-core.jar", "/usr/share/java/tomcat10-annotations-api.jar")
pytestmark = pytest.mark.needs("bash", "cc", "curl", "javac", "openssl", "pkg-config", "/usr/include/libxslt/xslt.h", *JARS)

EXAMPLE = ROOT / "examples/xslt"
ORDER = (EXAMPLE / "order.xml").read_bytes()
ITEMS = 50_000
BUSY_TICKS = 50  # Of processor time. A server reaches this only within the endless stylesheet.


def blocks(heading: str) -> list[str]:
    section = (EXAMPLE / "README.md").read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^```\w+\n(.*?)^```", section, re.MULTILINE | re.DOTALL)


(START,) = blocks("Start the server")
CALL, PRINTED = blocks("Call it from Tomcat")


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def folder(shared_site):
    folder = shared_site.folder / "examples/xslt"
    shutil.copytree(EXAMPLE, folder)
    (shared_site.folder / "libraries").symlink_to(LIBRARIES)
    return folder


@pytest.fixture(scope="module", autouse=True)
def output(shared_site, folder, port):
    ports = {"7000": free_port(), "8080": port}
    script = re.sub("7000|8080", lambda found: str(ports[found[0]]), START + CALL)
    return shared_site.run("bash", "-euc", script, cwd=folder, seconds=3 * PATIENCE)


def post(port: int, body: bytes) -> tuple[int, bytes]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as web:
        web.request("POST", "/invoice", body)
        response = web.getresponse()
        return response.status, response.read()


def ticks_of_servers(folder: Path) -> dict[int, int]:
    ticks = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (process / "exe").samefile(folder / "server"):
                ticks[int(process.name)] = int((process / "stat").read_text().rpartition(")")[2].split()[11])
    return ticks


def test_the_script_prints_what_the_readme_says(output):
    assert output == PRINTED


def test_a_large_invoice_arrives_exactly(port):
    items = "".join(f'<item name="Thé {number}" count="{number}" price="2"/>' for number in range(ITEMS))
    status, invoice = post(port, f"<order>{items}</order>".encode())
    assert status == 200
    equal_bytes(invoice, "".join(f"{number} x Thé {number}: {2 * number}.00\n" for number in range(ITEMS)).encode())


@pytest.mark.parametrize("upload", [b"", ORDER[:-10], b"\xff" * 3_000_000], ids=["empty", "truncated", "large"])
def test_a_bad_upload_gives_422(port, upload):
    assert post(port, upload) == (422, b"")


def test_a_crash_gives_502_and_the_next_visitor_is_served(folder, port):
    stylesheet, before = folder / "invoice.xsl", ticks_of_servers(folder)

    def busy_servers() -> list[int]:
        return [pid for pid, ticks in ticks_of_servers(folder).items() if ticks - before.get(pid, 0) >= BUSY_TICKS]

    stylesheet.write_text(stylesheet.read_text().replace("order/item", "//*[count(//*[count(//*[count(//*) = 0]) = 0]) = 0]"))
    try:
        with ThreadPoolExecutor() as threads:
            visitor = threads.submit(post, port, b"<order>" + b"<item/>" * 1000 + b"</order>")
            eventually("a server is transforming", busy_servers)
            os.kill(busy_servers()[0], signal.SIGSEGV)
            assert visitor.result() == (502, b"")
    finally:
        shutil.copy(EXAMPLE / "invoice.xsl", stylesheet)
    assert post(port, ORDER) == (200, PRINTED.encode())
