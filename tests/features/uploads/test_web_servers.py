"""Runs real web servers through everything that can go wrong while they stream a live body to or from a pool.

Each application in matrix/ listens on 127.0.0.1, at the port in its first argument, and serves the same routes:

    POST /METHOD   streams the request's body to this method of matrix/files.py, and responds with the result
    GET /METHOD    streams the method's pieces into the response
    GET /running   counts the other requests in progress, plus the threads or tasks that are still working for the client

The headers Address, Label, Wait and Timeout configure the Hit. An error from the method becomes status 422, and the other statuses follow
the clients' READMEs. Once a response has begun, an error cuts the connection instead. Anything that an application prints fails the test.
"""

import http.client
import os
import shutil
import sys
from pathlib import Path
from unittest import mock

import aspnet
import fixtures
import pytest
from plugin import reported_site
from support import equal_bytes, limits

from .matrix.visitors import DOWNLOAD_PIECES, PIECE, SMALL_UPLOAD, Visitor
from .matrix.website import FOLDER, SLOTS, Website

WAIT = 0.1  # Seconds. The pool stays full, so the length does not affect the result.
TIMEOUT = 0.5  # Seconds. `limits` raises it if it expires before the step that should miss it.
FILLING_TIMEOUT = 3  # Seconds. A download must fill all buffers before this, or zhit cannot see that its visitor stalls.
JARS = ("/usr/share/java/tomcat10-embed-core.jar", "/usr/share/java/tomcat10-annotations-api.jar")


def kestrel(site):
    with fixtures.without_time_limit():
        aspnet.use_sdk(site)
    dotnet = str(shutil.which("dotnet", path=site.env["PATH"]))
    references = [f"-r:{path}" for path in sorted(Path(dotnet).parent.glob("packs/Microsoft.AspNetCore.App.Ref/*/ref/*/*.dll"))]
    with mock.patch.dict(os.environ, DOTNET=dotnet):
        _, program = fixtures.csharp(fixtures.ZHIT_CS, FOLDER / "Application.cs", flags=["-define:ZHIT_NO_MAIN", "-warn:9999", *references])
    runtime = site.write("runtime.json", fixtures.RUNTIME.replace("Microsoft.NETCore.App", "Microsoft.AspNetCore.App"))
    return dotnet, "exec", "--runtimeconfig", runtime, program


def node(site):
    return "node", FOLDER / "application.mjs"


def tomcat(site):
    *java, classes, _ = fixtures.java("Zhit")
    return *java, ":".join([classes, *JARS]), FOLDER / "Application.java"


def uvicorn(site):
    return sys.executable, FOLDER / "application.py"


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(kestrel, marks=pytest.mark.needs("micromamba")),
        pytest.param(node, marks=pytest.mark.needs("node")),
        pytest.param(tomcat, marks=pytest.mark.needs("javac", *JARS)),
        uvicorn,
    ],
)
def website(request):
    with reported_site() as site:
        yield Website(site, *request.param(site))


@pytest.fixture
def pool():
    return "threads"


@pytest.fixture
def web(website, pool):
    """Runs the case in the middle of a bystander's upload, then checks that nothing has leaked."""
    with website.cell(pool):
        yield website


def test_a_paused_upload_does_not_block_other_visitors(web):
    visitor = web.visitor().begin_upload("checksum").await_method()
    _serve_another(web)
    visitor.finish_checksum()


def test_an_upload_to_a_full_pool_gets_503(web):
    with web.full_pool():
        visitor = _refused_upload(web)
        visitor.send_rest()
        visitor.expect(503)


def test_a_visitor_may_leave_after_a_full_pool_has_refused_its_upload(web):
    with web.full_pool():
        _refused_upload(web).leave()


@pytest.mark.parametrize("pool", ["processes"])
def test_a_crash_during_an_upload_frees_the_slot_and_gives_502(web):
    visitor = web.visitor().begin_upload("crash").await_method()
    visitor.release_method()
    web.await_hits(1)
    web.check_free_slots()
    visitor.send_rest()
    visitor.expect(502)


def test_an_upload_whose_method_overruns_gets_504(web):
    for seconds in limits(TIMEOUT):
        visitor = web.visitor(timeout=seconds).begin_upload("overrun")
        visitor.send_rest()
        status = visitor.response().status
        has_started = visitor.method_has("started")
        visitor.release_method()
        if has_started:
            assert status == 504
            return
        web.check_free_slots()


def test_an_upload_receives_an_early_reply(web):
    _answered_upload(web, "reply_early").expect(200, b"enough")


def test_an_upload_receives_an_early_error(web):
    _answered_upload(web, "reject").expect(422)


def test_an_abandoned_upload_never_looks_complete(web):
    visitor = web.visitor().begin_upload("checksum").await_method()
    visitor.leave()
    web.check_free_slots()
    assert not visitor.method_has("complete"), "the method took a truncated upload for a whole one"


def test_a_stalled_upload_frees_its_slot_at_the_deadline(web):
    for seconds in limits(TIMEOUT):
        visitor = web.visitor(timeout=seconds).begin_upload("checksum")
        web.await_failure(visitor)
        web.await_hits(1)
        web.check_free_slots()
        if visitor.method_has("started"):
            break
        visitor.leave()
    visitor.send_rest()
    visitor.expect(502)
    assert not visitor.method_has("complete"), "the method took a truncated upload for a whole one"


def test_a_paused_download_does_not_block_other_visitors(web):
    response = web.visitor().get("download").response()
    _serve_another(web)
    assert response.status == 200
    equal_bytes(response.read(), PIECE * DOWNLOAD_PIECES)


def test_a_download_from_a_full_pool_gets_503(web):
    with web.full_pool():
        web.visitor(wait=WAIT).get("download").expect(503)


@pytest.mark.parametrize("pool", ["processes"])
def test_a_crash_cuts_a_download(web):
    _break_download(web, "download_and_crash")


def test_an_error_cuts_a_download(web):
    _break_download(web, "download_and_fail")


def test_a_deadline_cuts_a_download(web):
    for seconds in limits(TIMEOUT):
        visitor = web.visitor(timeout=seconds).get("download_and_fail")
        response = visitor.response()
        if response.status != 504:
            _expect_cut(response)
            visitor.release_method()
            return
        visitor.release_method()
        web.check_free_slots()


def test_an_abandoned_download_frees_its_slot(web):
    visitor = web.visitor().get("download_forever")
    response = visitor.response()
    assert response.status == 200
    _serve_another(web)
    visitor.leave()


@pytest.mark.parametrize("pool", ["short-grace"])
def test_a_stalled_download_frees_its_slot_at_the_deadline(web):
    for seconds in limits(FILLING_TIMEOUT):
        visitor = web.visitor(timeout=seconds).get("download_forever")
        response = visitor.response()
        if response.status != 504:
            web.await_failure(visitor)
            web.check_free_slots()
            _expect_cut(response)
            return
        web.check_free_slots()


def _serve_another(web: Website) -> None:
    web.visitor().begin_upload("checksum", SMALL_UPLOAD).finish_checksum()


def _refused_upload(web: Website) -> Visitor:
    """A client may hold back the response until its read returns. So a second request, which queues later, shows when the wait is over."""
    visitor = web.visitor(wait=WAIT).begin_upload("checksum")
    web.visitor(wait=WAIT).get("download").expect(503)
    web.await_hits(SLOTS["threads"])
    return visitor


def _answered_upload(web: Website, method: str) -> Visitor:
    visitor = web.visitor().begin_upload(method).await_method()
    visitor.release_method()
    _serve_another(web)
    visitor.send_rest()
    return visitor


def _break_download(web: Website, method: str) -> None:
    visitor = web.visitor().get(method)
    response = visitor.response()
    visitor.release_method()
    _expect_cut(response)


def _expect_cut(response: http.client.HTTPResponse) -> None:
    assert response.status == 200
    try:
        size = len(response.read())
    except (http.client.IncompleteRead, ConnectionResetError):
        return
    raise AssertionError(f"a failed download of {size} bytes looks complete")
