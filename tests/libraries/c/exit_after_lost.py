"""With `exit_after_lost_ms`, a server of `--connect` exits if a call outlives its page, and serves again after a restart."""
# needs: cc
# release: other platforms, again with wine wineserver x86_64-w64-mingw32-gcc

from __future__ import annotations

import socket
import struct

import fixtures
from common import again_with, frame
from support import PATIENCE, Site, equal, eventually, free_port
from wine import wine_site

SOURCE = fixtures.TESTS / "c/hanging.c"
LIMIT_MS = "200"
REASON = f"a call still runs {LIMIT_MS} ms after its page was lost"
SERVICE_MANAGER = 'while :; do rm -f server.sock; "$@"; echo "exit code $?"; done'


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


def check_options(site: Site, program: str) -> None:
    site.run(program, "negative.sock", "-1", code=1)
    assert "`exit_after_lost_ms` is negative" in site.log("run")

    # A smaller `size` hides the field, here with its invalid value. A stop does not wait for the watchdog.
    for name, arguments in ("old", ["-1", "old"]), ("new", [LIMIT_MS]):
        server = site.start(program, f"{name}.sock", *arguments, log=name)
        site.worker("--pool", name, "--connect", site.folder / f"{name}.sock")
        equal(site.run("zhit", "client", "--pool", name, "--wait", "30s", "a0"), "48\n")
        server.terminate()
        equal((server.wait(PATIENCE), site.log(name)), (0, "the exit handler runs\n"))


ADDRESS, WARNINGS = f"127.0.0.1:{free_port()}", ["-Wall", "-Wextra", "-Werror"]
if again_with():
    hanging = str(fixtures.c(SOURCE, *WARNINGS, compiler=fixtures.MINGW))
    with wine_site() as tcp:
        tcp.run("wineserver", "--persistent")  # Otherwise each restart would also start wine again.
        check_restarts(tcp, ["wine", hanging, f"tcp://{ADDRESS}", LIMIT_MS], ADDRESS)
else:
    hanging = str(fixtures.c(SOURCE, "-std=c99", "-pthread", *WARNINGS))
    with Site() as tcp:
        check_restarts(tcp, [hanging, f"tcp://{ADDRESS}", LIMIT_MS], ADDRESS)
    with Site() as unix:
        check_restarts(unix, [hanging, "server.sock", LIMIT_MS, "lasting"], str(unix.folder / "server.sock"))
        check_options(unix, hanging)
