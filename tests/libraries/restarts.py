"""The checks of `exit_after_lost_ms` that run on Linux and under wine, with c/hanging.c."""

from __future__ import annotations

import socket
import struct
from pathlib import Path

from support import PATIENCE, Site, equal, eventually

SOURCE = Path(__file__).resolve().parent / "c/hanging.c"
LIMIT_MS = "200"
REASON = f"a call still runs {LIMIT_MS} ms after its page was lost"
SERVICE_MANAGER = 'while :; do rm -f server.sock; "$@"; echo "exit code $?"; done'


def frame(kind: bytes, payload: bytes) -> bytes:
    return kind + len(payload).to_bytes(4, "big") + payload


def ask(address: str, request: bytes, options: bytes = b"", is_last: bool = False) -> tuple[bytes, bytes]:
    """Runs a page with one request. Returns the type and the payload of the first frame that is not progress."""
    with socket.socket(socket.AF_UNIX) as page, page.makefile("rb") as replies:
        page.settimeout(PATIENCE)
        page.connect(address)
        page.sendall(frame(b"H", options) + frame(b"E", request))
        if is_last:
            page.shutdown(socket.SHUT_WR)
        while True:
            head = replies.read(5)
            payload = replies.read(int.from_bytes(head[1:], "big"))
            if head[:1] != b"P":
                return head[:1], payload


def check_restarts(site: Site, server: list[str], connect: str) -> None:
    """Runs the server in a loop, behind `zhit serve` with one slot. So the next page works only if the hung call has ended."""
    site.start("sh", "-c", SERVICE_MANAGER, "sh", *server, log="server")
    address, flags = str(site.folder / "page.sock"), ["--slots", "1", "--grace", "300ms", "--wait", f"{PATIENCE}s"]
    site.start("zhit", "serve", "--listen", address, *flags, "--connect", connect, log="serve")
    eventually("zhit accepts pages", lambda: "ready on" in site.log("serve"))

    # These pages still wait. The second request has more bytes than the watchdog of Windows reads ahead.
    equal(ask(address, b"s\1\2", is_last=True), (b"E", b"3"))
    body = bytes(range(251)) * 1000
    equal(ask(address, b"s" + body), (b"E", b"%d" % sum(body)))
    assert "exit code" not in site.log("server")

    def expect_restart(number: int) -> None:
        eventually("the server has exited", lambda: site.log("server").count("exit code 70\n") == number)
        equal(site.log("server").count(REASON), number)
        equal(ask(address, b"a\1"), (b"E", b"1"))

    kind, failure = ask(address, b"h", b"timeout=100ms")
    equal((kind, int.from_bytes(failure[:4], "big")), (b"F", 124))
    expect_restart(1)

    equal(ask(address, b"c"), (b"E", b"0"))  # This page ends normally, and `close` hangs.
    expect_restart(2)

    host, is_tcp, port = connect.rpartition(":")
    if is_tcp:  # The call hangs with more unread bytes than the watchdog reads ahead, and the connection is reset.
        with socket.create_connection((host, int(port)), PATIENCE) as page:
            page.sendall(frame(b"D", b"h"))
            equal(page.recv(1), b"P")
            page.sendall(frame(b"D", bytes(150_000)))
            page.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        expect_restart(3)
    assert "the exit handler runs" not in site.log("server")
