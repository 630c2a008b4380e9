"""The cells of the matrix. To run only some of them, pass their names to a web server's script."""

from __future__ import annotations

import http.client
import sys

from support import Site, Word, equal, limits

from matrix.visitors import DOWNLOAD_PIECES, PIECE, SMALL_UPLOAD, Visitor
from matrix.website import SLOTS, Website

WAIT = 0.1  # Seconds. The pool stays full, so the length does not affect the result.
TIMEOUT = 0.5  # Seconds. `limits` raises it if it expires before the step that should miss it.
FILLING_TIMEOUT = 3  # Seconds. A download must fill all buffers before this, or zhit cannot see that its visitor stalls.


def upload_pauses(web: Website) -> None:
    visitor = web.visitor().begin_upload("checksum").await_method()
    _serve_another(web)
    visitor.finish_checksum()


def upload_meets_full_pool(web: Website) -> None:
    with web.full_pool():
        visitor = _refused_upload(web)
        visitor.send_rest()
        visitor.expect(503)


def upload_leaves_full_pool(web: Website) -> None:
    with web.full_pool():
        _refused_upload(web).leave()


def upload_meets_crash(web: Website) -> None:
    visitor = web.visitor().begin_upload("crash").await_method()
    visitor.release_method()
    web.await_hits(1)
    web.check_free_slots()
    visitor.send_rest()
    visitor.expect(502)


def upload_meets_timeout(web: Website) -> None:
    for seconds in limits(TIMEOUT):
        visitor = web.visitor(timeout=seconds).begin_upload("overrun")
        visitor.send_rest()
        status = visitor.response().status
        has_started = visitor.method_has("started")
        visitor.release_method()
        if has_started:
            equal(status, 504)
            return
        web.check_free_slots()


def upload_gets_early_reply(web: Website) -> None:
    _answered_upload(web, "reply_early").expect(200, b"enough")


def upload_gets_early_error(web: Website) -> None:
    _answered_upload(web, "reject").expect(422)


def upload_leaves(web: Website) -> None:
    visitor = web.visitor().begin_upload("checksum").await_method()
    visitor.leave()
    web.check_free_slots()
    assert not visitor.method_has("complete"), "the method took a truncated upload for a whole one"


def upload_stalls(web: Website) -> None:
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


def download_pauses(web: Website) -> None:
    response = web.visitor().get("download").response()
    _serve_another(web)
    equal(response.status, 200)
    assert response.read() == PIECE * DOWNLOAD_PIECES, "the download is corrupt"


def download_meets_full_pool(web: Website) -> None:
    with web.full_pool():
        web.visitor(wait=WAIT).get("download").expect(503)


def download_meets_crash(web: Website) -> None:
    _break_download(web, "download_and_crash")


def download_meets_error(web: Website) -> None:
    _break_download(web, "download_and_fail")


def download_meets_timeout(web: Website) -> None:
    for seconds in limits(TIMEOUT):
        visitor = web.visitor(timeout=seconds).get("download_and_fail")
        response = visitor.response()
        if response.status != 504:
            _expect_cut(response)
            visitor.release_method()
            return
        visitor.release_method()
        web.check_free_slots()


def download_leaves(web: Website) -> None:
    visitor = web.visitor().get("download_forever")
    response = visitor.response()
    equal(response.status, 200)
    _serve_another(web)
    visitor.leave()


def download_stalls(web: Website) -> None:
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
    equal(response.status, 200)
    try:
        size = len(response.read())
    except (http.client.IncompleteRead, ConnectionResetError):
        return
    raise AssertionError(f"a failed download of {size} bytes looks complete")


CELLS = {
    upload_pauses: "threads",
    upload_meets_full_pool: "threads",
    upload_leaves_full_pool: "threads",
    upload_meets_crash: "processes",
    upload_meets_timeout: "threads",
    upload_gets_early_reply: "threads",
    upload_gets_early_error: "threads",
    upload_leaves: "threads",
    download_pauses: "threads",
    download_meets_full_pool: "threads",
    download_meets_crash: "processes",
    download_meets_error: "threads",
    download_meets_timeout: "threads",
    download_leaves: "threads",
    upload_stalls: "threads",
    download_stalls: "short-grace",
}


def run(site: Site, *command: Word) -> None:
    """Runs the cells against the web server that this command starts."""
    by_name = {cell.__name__: cell for cell in CELLS}
    web = Website(site, *command)
    for name in sys.argv[1:] or by_name:
        print(name, flush=True)
        cell = by_name[name]
        with web.cell(CELLS[cell]):
            cell(web)
