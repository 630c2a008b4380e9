"""examples/poppler, started as its README says: slow visitors hold no slot, and /health fails if no page can get one."""
# needs: bash c++ pkg-config micromamba /usr/include/poppler/cpp/poppler-document.h

import contextlib
import http.client
import json
import re
import shutil
import signal
import socket
import sys

import aspnet
import fixtures
from support import LIBRARIES, PATIENCE, ROOT, Site, equal, eventually, free_port

sys.path.insert(0, str(ROOT / "python"))
import zhit

EXAMPLE = ROOT / "examples/poppler"
SLOTS = 4
SIDE = 100  # A response with so many rows and columns of words is larger than the buffers of a Unix socket and of Kestrel.
UPLOAD_BYTES_MAX = 30_000_000  # Kestrel's default.
PDF = """%%PDF-1.4
1 0 obj << /Type /Catalog /Pages 2 0 R >> endobj
2 0 obj << /Type /Pages /Kids [3 0 R] /Count 1 >> endobj
3 0 obj << /Type /Page /Parent 2 0 R /MediaBox [0 0 2000 2000] /Contents 4 0 R
  /Resources << /Font << /F << /Type /Font /Subtype /Type1 /BaseFont /Helvetica >> >> >> >> endobj
4 0 obj << /Length %d >> stream
%s
endstream endobj
trailer << /Root 1 0 R >>
"""


def pdf(side):
    text = "BT /F 10 Tf 12 TL 10 1900 Td " + f"({'Hi ' * side})' " * side + "ET"
    return (PDF % (len(text), text)).encode()


@contextlib.contextmanager
def visit(method, path, body=b"", length=None):
    """Sends a request. With a `length`, the body may be incomplete."""
    with contextlib.closing(http.client.HTTPConnection("localhost")) as web:
        web.sock = socket.socket(socket.AF_UNIX)
        web.sock.settimeout(2 * PATIENCE)
        web.sock.connect(str(site.folder / "web.sock"))
        web.request(method, path, body, {"Content-Length": str(length or len(body))})
        yield web


def answer(*request):
    with visit(*request) as web:
        response = web.getresponse()
        return response.status, response.read().decode()


def await_health(*expected):
    try:
        eventually(f"/health answers {expected}", lambda: answer("GET", "/health") == expected)
    except AssertionError as error:
        pool = site.run("zhit", "ping", code=None)
        raise AssertionError(f"{error}; it answers {answer('GET', '/health')}\n{pool}{site.log('metrics')}") from None


def check_statuses():
    status, words = answer("POST", "/words/0", pdf(1))
    equal((status, [word["text"] for word in json.loads(words)]), (200, ["Hi"]))
    equal(answer("POST", "/words/1", pdf(1))[0], 404)
    equal(answer("POST", "/words/0", b"no PDF")[0], 422)
    equal(answer("POST", "/words/0", b"", UPLOAD_BYTES_MAX + 1)[0], 413)


def check_slow_readers():
    with contextlib.ExitStack() as stack:
        responses = [stack.enter_context(visit("POST", "/words/0", pdf(SIDE))).getresponse() for _ in range(SLOTS + 1)]
        equal([response.status for response in responses], [200] * (SLOTS + 1))
        equal(len(json.load(responses[0])), SIDE * SIDE)


def check_slow_senders():
    body = pdf(1) + b" " * (4 << 20)  # It exceeds all buffers, so the application has begun to read when it is sent.
    with contextlib.ExitStack() as stack:
        senders = [stack.enter_context(visit("POST", "/words/0", body, len(body) + 1)) for _ in range(SLOTS)]
        equal(answer("POST", "/words/0", pdf(1))[0], 200)
        for web in senders:
            web.send(b" ")
            equal(web.getresponse().status, 200)


def check_health(worker):
    pool = zhit.Pool(address=str(folder / "pdf.sock"))
    with pool.open() as page:
        page.load(pdf(1))
        with contextlib.ExitStack() as others:
            for _ in range(SLOTS - 1):
                others.enter_context(pool.open()).load(pdf(1))
            await_health(200, "Degraded")
        await_health(200, "Healthy")
        worker.send_signal(signal.SIGSTOP)
        await_health(503, "Unhealthy")
        worker.send_signal(signal.SIGCONT)
        await_health(200, "Healthy")
        worker.terminate()
        await_health(503, "Unhealthy")
        equal(page.load(pdf(1)).pages(), 1)  # The worker still drains.


script = re.findall(r"^```sh\n(.*?)^```", (EXAMPLE / "README.md").read_text(), re.MULTILINE | re.DOTALL)[0]
compile_server, serve, metrics, run_page = (line.removesuffix(" &") for line in script.splitlines())
port = str(free_port())

with Site() as site:
    folder = site.folder / "examples/poppler"
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("pdf.sock*", "server", "bin", "obj"))
    (site.folder / "libraries").symlink_to(LIBRARIES)
    (folder / "Page.cs").write_text((EXAMPLE / "Page.cs").read_text().replace('wait: "2s"', f'wait: "{PATIENCE}s"'))
    built = fixtures.by_script(compile_server.replace("../../", ""), {"server.cpp": (EXAMPLE / "server.cpp").read_text()})
    shutil.copy(built / "server", folder)
    aspnet.use_sdk(site)
    equal(site.run("dotnet", "run", "--", "--test", cwd=folder, seconds=3 * PATIENCE), "passed\n")

    serve = serve.replace("--timeout 30s", f"--timeout {5 * PATIENCE}s --grace {5 * PATIENCE}s")
    worker = site.start("bash", "-c", f"exec {serve}", cwd=folder, log="worker")
    site.start("bash", "-c", f"exec {metrics.replace('9420', port)}", log="metrics")
    eventually("zhit metrics listens", lambda: "serving http" in site.log("metrics"))
    run_page = run_page.replace("127.0.0.1:5000", f"unix:{site.folder}/web.sock")
    site.start("bash", "-c", f"exec {run_page} --no-build --metrics http://127.0.0.1:{port}/metrics", cwd=folder, log="page")
    eventually("the application listens", lambda: "Now listening" in site.log("page"), 3 * PATIENCE)
    await_health(200, "Healthy")

    check_statuses()
    check_slow_readers()
    check_slow_senders()
    check_health(worker)
