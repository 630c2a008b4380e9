"""examples/poppler, started as its README says."""

import contextlib
import http.client
import json
import re
import shutil
import signal
import socket

import aspnet
import fixtures
import pytest
import zhit
from support import LIBRARIES, PATIENCE, ROOT, eventually, free_port

pytestmark = pytest.mark.needs("bash", "c++", "pkg-config", "micromamba", "/usr/include/poppler/cpp/poppler-document.h")

EXAMPLE = ROOT / "examples/poppler"
SLOTS = 4
SIDE = 100  # A response with this many rows and columns of words is larger than the buffers of a Unix socket and of Kestrel.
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
SCRIPT = re.findall(r"^```sh\n(.*?)^```", (EXAMPLE / "README.md").read_text(), re.MULTILINE | re.DOTALL)[0]
COMPILE_SERVER, SERVE, METRICS, RUN_PAGE = (line.removesuffix(" &") for line in SCRIPT.splitlines())


def pdf(side):
    text = "BT /F 10 Tf 12 TL 10 1900 Td " + f"({'Hi ' * side})' " * side + "ET"
    return (PDF % (len(text), text)).encode()


class Website:
    def __init__(self, site, folder):
        self.site, self.folder = site, folder
        port = str(free_port())
        self.start_worker()
        site.start("bash", "-c", f"exec {METRICS.replace('9420', port)}", log="metrics")
        eventually("zhit metrics listens", lambda: "serving http" in site.log("metrics"))
        run_page = RUN_PAGE.replace("127.0.0.1:5000", f"unix:{site.folder}/web.sock")
        site.start("bash", "-c", f"exec {run_page} --no-build --metrics http://127.0.0.1:{port}/metrics", cwd=folder, log="page")
        eventually("the application listens", lambda: "Now listening" in site.log("page"), 3 * PATIENCE)

    def start_worker(self):
        serve = SERVE.replace("--timeout 30s", f"--timeout {5 * PATIENCE}s --grace {5 * PATIENCE}s")
        self.worker = self.site.start("bash", "-c", f"exec {serve}", cwd=self.folder, log="worker")

    @contextlib.contextmanager
    def visit(self, method, path, body=b"", length=None):
        """Sends a request. With a `length`, the body may be incomplete."""
        with contextlib.closing(http.client.HTTPConnection("localhost")) as web:
            web.sock = socket.socket(socket.AF_UNIX)
            web.sock.settimeout(2 * PATIENCE)
            web.sock.connect(str(self.site.folder / "web.sock"))
            web.request(method, path, body, {"Content-Length": str(length or len(body))})
            yield web

    def answer(self, *request):
        with self.visit(*request) as web:
            response = web.getresponse()
            return response.status, response.read().decode()

    def await_health(self, *expected):
        try:
            eventually(f"/health answers {expected}", lambda: self.answer("GET", "/health") == expected)
        except AssertionError as error:
            pool = self.site.run("zhit", "ping", code=None)
            raise AssertionError(f"{error}; it answers {self.answer('GET', '/health')}\n{pool}{self.site.log('metrics')}") from None


@pytest.fixture(scope="module")
def self_test(shared_site):
    """Builds the example, and returns what its own test prints."""
    site = shared_site
    folder = site.folder / "examples/poppler"
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("pdf.sock*", "server", "bin", "obj"))
    (site.folder / "libraries").symlink_to(LIBRARIES)
    (folder / "Page.cs").write_text((EXAMPLE / "Page.cs").read_text().replace('wait: "2s"', f'wait: "{PATIENCE}s"'))
    built = fixtures.by_script(COMPILE_SERVER.replace("../../", ""), {"server.cpp": (EXAMPLE / "server.cpp").read_text()})
    shutil.copy(built / "server", folder)
    aspnet.use_sdk(site)
    return site.run("dotnet", "run", "--", "--test", cwd=folder, seconds=3 * PATIENCE)


@pytest.fixture(scope="module")
def running(shared_site, self_test):
    return Website(shared_site, shared_site.folder / "examples/poppler")


@pytest.fixture
def website(running):
    running.await_health(200, "Healthy")
    return running


def test_the_examples_own_test_passes(self_test):
    assert self_test == "passed\n"


def test_the_words_of_a_page_are_returned(website):
    status, words = website.answer("POST", "/words/0", pdf(1))
    assert (status, [word["text"] for word in json.loads(words)]) == (200, ["Hi"])


def test_a_missing_page_gives_404(website):
    assert website.answer("POST", "/words/1", pdf(1))[0] == 404


def test_an_invalid_upload_gives_422(website):
    assert website.answer("POST", "/words/0", b"no PDF")[0] == 422


def test_an_oversized_upload_gives_413(website):
    assert website.answer("POST", "/words/0", b"", UPLOAD_BYTES_MAX + 1)[0] == 413


def test_slow_readers_hold_no_slot(website):
    with contextlib.ExitStack() as stack:
        responses = [stack.enter_context(website.visit("POST", "/words/0", pdf(SIDE))).getresponse() for _ in range(SLOTS + 1)]
        assert [response.status for response in responses] == [200] * (SLOTS + 1)
        assert len(json.load(responses[0])) == SIDE * SIDE


def test_slow_senders_hold_no_slot(website):
    body = pdf(1) + b" " * (4 << 20)  # It exceeds all buffers, so the application has begun to read when it is sent.
    with contextlib.ExitStack() as stack:
        senders = [stack.enter_context(website.visit("POST", "/words/0", body, len(body) + 1)) for _ in range(SLOTS)]
        assert website.answer("POST", "/words/0", pdf(1))[0] == 200
        for web in senders:
            web.send(b" ")
            assert web.getresponse().status == 200


def test_health_is_degraded_while_the_pool_is_full(website):
    pool = zhit.Pool(address=str(website.folder / "pdf.sock"))
    with contextlib.ExitStack() as hits:
        for _ in range(SLOTS):
            hits.enter_context(pool.open()).load(pdf(1))
        website.await_health(200, "Degraded")
    website.await_health(200, "Healthy")


def test_health_fails_while_the_worker_hangs_or_drains(website):
    pool = zhit.Pool(address=str(website.folder / "pdf.sock"))
    with pool.open() as page:
        page.load(pdf(1))
        website.worker.send_signal(signal.SIGSTOP)
        website.await_health(503, "Unhealthy")
        website.worker.send_signal(signal.SIGCONT)
        website.await_health(200, "Healthy")
        website.worker.terminate()
        website.await_health(503, "Unhealthy")
        assert page.load(pdf(1)).pages() == 1  # The worker still drains.
    website.worker.wait(PATIENCE)
    website.start_worker()  # For the other cases.
