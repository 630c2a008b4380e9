"""With `exit_after_lost_ms`, a server of `--connect` exits if a call outlives its page, and serves again after a restart."""

import contextlib
import socket
import struct

import fixtures
import pytest
from common import frame, listens
from support import PATIENCE, Site, Word, eventually, free_port
from wine import wine_site

pytestmark = pytest.mark.needs("cc")

ON_WINDOWS = pytest.param("windows", marks=[pytest.mark.release, pytest.mark.needs("wine", "wineserver", fixtures.MINGW)])
WARNINGS = ("-Wall", "-Wextra", "-Werror")
SOURCE = fixtures.TESTS / "c/hanging.c"
LIMIT_MS = "200"
REASON = f"a call still runs {LIMIT_MS} ms after its Hit was lost"
SERVICE_MANAGER = 'while :; do rm -f server.sock; "$@"; echo "exit code $?"; done'


class Service:
    """Runs the server in a loop, behind `zhit serve` with one slot. So the next Hit works only if the hung call has ended."""

    def __init__(self, site: Site, server: list[Word], connect: str) -> None:
        self.site, self.connect = site, connect
        site.start("sh", "-c", SERVICE_MANAGER, "sh", *server, log="server")
        self.address, flags = str(site.folder / "page.sock"), ["--slots", "1", "--grace", "300ms", "--wait", f"{PATIENCE}s"]
        site.start("zhit", "serve", "--listen", self.address, *flags, "--connect", connect, log="serve")
        eventually("zhit accepts pages", lambda: "ready on" in site.log("serve"))

    def ask(self, request: bytes, options: bytes = b"", is_last: bool = False) -> tuple[bytes, bytes]:
        """Runs a Hit with one request. Returns the type and the payload of the first frame that is not progress."""
        with socket.socket(socket.AF_UNIX) as page, page.makefile("rb") as replies:
            page.settimeout(PATIENCE)
            page.connect(self.address)
            page.sendall(frame(b"H", options) + frame(b"E", request))
            if is_last:
                page.shutdown(socket.SHUT_WR)
            while True:
                head = replies.read(5)
                payload = replies.read(int.from_bytes(head[1:], "big"))
                if head[:1] != b"P":
                    return head[:1], payload

    def expect_restart(self, number: int = 1) -> None:
        eventually("the server has exited", lambda: self.site.log("server").count("exit code 70\n") == number)
        assert self.site.log("server").count(REASON) == number
        assert self.ask(b"a\1") == (b"E", b"1")


@pytest.fixture(scope="module")
def program():
    return fixtures.c(SOURCE, "-std=c99", "-pthread", *WARNINGS)


@pytest.fixture(params=["tcp", "unix", ON_WINDOWS])
def service(request, program):
    address = f"127.0.0.1:{free_port()}"
    with wine_site() if request.param == "windows" else contextlib.nullcontext(request.getfixturevalue("site")) as site:
        if request.param == "windows":
            site.run("wineserver", "--persistent")  # Otherwise each restart would also start wine again.
            server = ["wine", fixtures.c(SOURCE, *WARNINGS, compiler=fixtures.MINGW), f"tcp://{address}", LIMIT_MS]
        elif request.param == "tcp":
            server = [program, f"tcp://{address}", LIMIT_MS]
        else:
            server, address = [program, "server.sock", LIMIT_MS, "lasting"], str(site.folder / "server.sock")
        yield Service(site, server, address)
        assert "the exit handler runs" not in site.log("server")


def test_a_slow_call_continues_while_its_caller_waits(service):
    """The second request has more bytes than the watchdog reads ahead on Windows."""
    assert service.ask(b"s\1\2", is_last=True) == (b"E", b"3")
    body = bytes(range(251)) * 1000
    assert service.ask(b"s" + body) == (b"E", b"%d" % sum(body))
    assert "exit code" not in service.site.log("server")


def test_a_call_that_outlives_its_deadline_ends_the_server(service):
    kind, failure = service.ask(b"h", b"timeout=100ms")
    assert (kind, int.from_bytes(failure[:4], "big")) == (b"F", 124)
    service.expect_restart()


def test_a_close_that_hangs_after_a_normal_end_ends_the_server(service):
    assert service.ask(b"c") == (b"E", b"0")
    service.expect_restart()


@pytest.mark.parametrize("service", ["tcp", ON_WINDOWS], indirect=True)
def test_a_reset_ends_the_server_even_with_more_unread_bytes_than_the_watchdog_reads(service):
    host, _, port = service.connect.rpartition(":")
    eventually("the server listens", lambda: listens(int(port)))
    with socket.create_connection((host, int(port)), PATIENCE) as page:
        page.sendall(frame(b"D", b"h"))
        assert page.recv(1) == b"P"
        page.sendall(frame(b"D", bytes(150_000)))
        page.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    service.expect_restart()


def test_a_negative_limit_is_refused(site, program):
    site.run(program, "negative.sock", "-1", code=1)
    assert "`exit_after_lost_ms` is negative" in site.log("run")


@pytest.mark.parametrize(("name", "arguments"), [("old", ["-1", "old"]), ("new", [LIMIT_MS])])
def test_a_shutdown_does_not_wait_for_the_watchdog(site, program, name, arguments):
    """An old server's smaller `size` hides the field, here with its invalid value."""
    server = site.start(program, f"{name}.sock", *arguments, log=name)
    site.worker("--pool", name, "--connect", site.folder / f"{name}.sock")
    assert site.run("zhit", "client", "--pool", name, "--wait", "30s", "a0") == "48\n"
    server.terminate()
    assert (server.wait(PATIENCE), site.log(name)) == (0, "the exit handler runs\n")
