"""A server with zhit.h survives forks, signals and visitors who disconnect, and its limit is exact."""
# needs: cc

import socket
from pathlib import Path
from typing import BinaryIO

from support import LIBRARIES, PATIENCE, Site, equal, eventually

LIMIT = 1_000_000


def connect(path: str) -> BinaryIO:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE)
        connection.connect(path)
        return connection.makefile("rwb")


def send(hit: BinaryIO, request: bytes) -> None:
    hit.write(b"E" + len(request).to_bytes(4, "big") + request)
    hit.flush()


def ask(hit: BinaryIO, request: bytes) -> tuple[bytes, bytes]:
    """Returns the type of the last frame, and all payloads."""
    send(hit, request)
    kind, reply = b"D", b""
    while kind == b"D":
        kind = hit.read(1)
        reply += hit.read(int.from_bytes(hit.read(4), "big"))
    return kind, reply


with Site() as site:
    source = Path(__file__).resolve().with_name("library.c")
    site.run("cc", "-pthread", f"-DZHIT_BODY_MAX={LIMIT}", f"-I{LIBRARIES}/c", source, "-o", "library")
    site.worker("--slots", "2", "--server", "--", "./library")
    path = site.listener("--wait", "50s")
    with connect(path) as hit:
        for request in (b"child exits", b"child returns", b"next", b"x" * LIMIT):
            assert ask(hit, request) == (b"E", request), request[:20]
        equal(ask(hit, b"x" * (LIMIT + 1)), (b"F", b"\0\0\0\1the request is too long for this server"))
        eventually("the log names the limit", lambda: f"more than {LIMIT} bytes; raise ZHIT_BODY_MAX" in site.log("worker"))

        # Each download needs the slot of the one before it.
        for _ in range(3):
            with connect(path) as visitor:
                send(visitor, b"download")
                equal(visitor.read(1), b"D")
        equal(ask(hit, b"still there"), (b"E", b"still there"))
    equal(site.log("worker").count(" started (pid"), 1)

    # Only the first frame has options. A worker sends no others, so this server runs without one.
    with socket.create_server(path := str(site.folder / "own.sock"), family=socket.AF_UNIX) as listener:
        site.start("sh", "-c", "LISTEN_FDS=1 LISTEN_PID=$$ exec ./library 3<&0", stdin=listener)
    for before, kind in ((b"", b"F"), (b"H\0\0\0\0", b"E"), (b"?\0\0\0\0", b"E")):
        with connect(path) as hit:
            hit.write(before + b"H\0\0\0\x0bbroadcast=1")
            equal(ask(hit, b"no broadcast function")[0], kind)
