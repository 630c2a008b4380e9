"""A server with zhit.h survives forks, signals and visitors who disconnect, and its limit is exact."""
# needs: cc

import socket
from contextlib import closing

import fixtures
from common import Page
from support import Site, equal, eventually

LIMIT = 1_000_000


def ask(page, request):
    page.send(request)
    return page.reply()


with Site() as site:
    program = fixtures.c(fixtures.TESTS / "c/library.c", "-pthread", f"-DZHIT_BODY_MAX={LIMIT}")
    site.worker("--slots", "2", "--server", "--", program)
    path = site.listener("--wait", "50s")
    with closing(Page(path)) as hit:
        for request in (b"child exits", b"child returns", b"next", b"x" * LIMIT):
            assert ask(hit, request) == (b"E", request), request[:20]
        equal(ask(hit, b"x" * (LIMIT + 1)), (b"F", b"\0\0\0\1the request is too long for this server"))
        eventually("the log names the limit", lambda: f"more than {LIMIT} bytes; raise ZHIT_BODY_MAX" in site.log("worker"))

        # Each download needs the slot of the one before it.
        for _ in range(3):
            with closing(Page(path)) as visitor:
                visitor.send(b"download")
                equal(visitor.file.read(1), b"D")
        equal(ask(hit, b"still there"), (b"E", b"still there"))
    equal(site.log("worker").count(" started (pid"), 1)

    # Only the first frame has options. A worker sends no others, so this server runs without one.
    with socket.create_server(path := str(site.folder / "own.sock"), family=socket.AF_UNIX) as listener:
        site.start("sh", "-c", 'LISTEN_FDS=1 LISTEN_PID=$$ exec "$0" 3<&0', program, stdin=listener)
    for before, kind in ((b"", b"F"), (b"H\0\0\0\0", b"E"), (b"?\0\0\0\0", b"E")):
        with closing(Page(path)) as hit:
            hit.socket.sendall(before + b"H\0\0\0\x0bbroadcast=1")
            equal(ask(hit, b"no broadcast function")[0], kind)
