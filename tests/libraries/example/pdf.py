"""examples/pdf: the processes of gunicorn share one template, each page gets its own server and picture, and a crash costs one page."""

import contextlib
import http.client
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

from support import PATIENCE, ROOT, Site, equal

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


def post(page, body):
    """It needs no limit of time, because the pool has one for each step."""
    with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=None)) as web:
        web.request("POST", f"/render/{page}", body)
        response = web.getresponse()
        return response.status, response.read()


def width_of_picture(width):
    status, png = post(0, PDF % width)
    equal((status, png[1:4]), (200, b"PNG"))
    templates.add(int(png[-20:-10]))
    servers.add(int(png[-10:]))
    return struct.unpack(">I", png[16:20])[0]


for flags in ([], ["--preload"]):
    templates, servers = set(), set()
    with Site() as site, socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(4) as threads:
        site.write(
            "app.py",
            (ROOT / "examples/pdf/app.py").read_text().replace("timeout=10, start_wait=20", f"timeout={PATIENCE}, wait={PATIENCE}")
            + FAULTS,
        )
        command = ["gunicorn", "-w", "4", "--timeout", "0", *flags, "--bind", f"fd://{listener.fileno()}", "app:app"]
        site.start(*command, env={"PYTHONPATH": str(ROOT / "python"), "HOME": str(site.folder)}, pass_fds=[listener.fileno()])
        equal(list(threads.map(width_of_picture, WIDTHS)), list(WIDTHS))
        equal(post(0, "no PDF")[0], 400)
        equal(post(666, PDF % 1)[0], 502)
        equal(list(threads.map(width_of_picture, WIDTHS)), list(WIDTHS))
        equal((len(templates), len(servers)), (1, 2 * len(WIDTHS)))
