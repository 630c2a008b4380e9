"""examples/pdf, under four gunicorn processes."""

import contextlib
import http.client
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest
from plugin import reported_site
from support import PATIENCE, ROOT

FAULTS = """
import os

TEMPLATE = os.getpid()

def render_or_crash(self, page, render=Pdf.render):
    if page == 666:
        os.kill(os.getpid(), 9)
    return render(self, page) + b"%10d%10d" % (TEMPLATE, os.getpid())

Pdf.render = render_or_crash
"""
PDF = """%%PDF-1.4
1 0 obj << /Type /Catalog /Pages 2 0 R >> endobj
2 0 obj << /Type /Pages /Kids [3 0 R] /Count 1 >> endobj
3 0 obj << /Type /Page /Parent 2 0 R /MediaBox [0 0 %d 50] >> endobj
trailer << /Root 1 0 R >>
"""
WIDTHS = range(100, 124)


@pytest.fixture(scope="module", params=[[], ["--preload"]], ids=["plain", "gunicorn-preload"])
def address(request):
    with reported_site() as site, socket.create_server(("127.0.0.1", 0)) as listener:
        source = (ROOT / "examples/pdf/app.py").read_text()
        site.write("app.py", source.replace("timeout=10, start_wait=20", f"timeout={PATIENCE}, wait={PATIENCE}") + FAULTS)
        command = ["gunicorn", "-w", "4", "--timeout", "0", *request.param, "--bind", f"fd://{listener.fileno()}", "app:app"]
        site.start(*command, env={"PYTHONPATH": str(ROOT / "python"), "HOME": str(site.folder)}, pass_fds=[listener.fileno()])
        yield listener.getsockname()


def post(address, page, body):
    """This needs no timeout, because the pool limits each step."""
    with contextlib.closing(http.client.HTTPConnection(*address, timeout=None)) as web:
        web.request("POST", f"/render/{page}", body)
        response = web.getresponse()
        return response.status, response.read()


def render_all(address):
    """Renders a page of each width concurrently. Returns the pids of the template and of the server for each."""

    def render(width):
        status, png = post(address, 0, PDF % width)
        assert (status, png[1:4]) == (200, b"PNG")
        assert struct.unpack(">I", png[16:20])[0] == width
        return int(png[-20:-10]), int(png[-10:])

    with ThreadPoolExecutor(4) as threads:
        return list(threads.map(render, WIDTHS))


def test_each_request_gets_its_own_copy_of_one_template_even_after_a_crash(address):
    before = render_all(address)
    assert post(address, 666, PDF % 1)[0] == 502
    templates, servers = map(set, zip(*before, *render_all(address)))
    assert (len(templates), len(servers)) == (1, 2 * len(WIDTHS))


def test_an_invalid_upload_gives_400(address):
    assert post(address, 0, "no PDF")[0] == 400
