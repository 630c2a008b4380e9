"""The headers compile for Windows without a warning, and work under wine: in the conformance tests, and with a real worker and listener."""
# needs: x86_64-w64-mingw32-gcc wine wineserver
# release: other platforms

import re
import socket
import subprocess
import sys
import zlib
from pathlib import Path

import fixtures
from common import listens, tcp_listener
from support import LIBRARIES, PATIENCE, Site, equal, eventually, free_port
from wine import wine_site

DRIVERS = LIBRARIES / "conformance/drivers"
LARGE = 5_000_000

# Plays all conversations over TCP, because the client has no Unix sockets on Windows.
CONFORMANCE = """
import sys
from suite import addresses, client, main
kinds = {"unix": "tcp", "unix-missing": "tcp-refusing"}
client.Address = lambda kind, *rest: addresses.Address(kinds.get(kind, kind), *rest)
sys.exit(main.main())
"""
# Plays all conversations with the running server, because Windows cannot inherit a Unix socket.
CONFORMANCE_OF_SERVER = """
import os, socket, sys
from suite import main, server
address = "127.0.0.1", int(os.environ["PORT"])
server.ServerPlayer._connect = lambda self, patience: server.Server(socket.create_connection(address), self.transcript, patience)
sys.exit(main.main())
"""


def sum_of(body: bytes) -> str:
    return f"{len(body)} {zlib.adler32(body)}"


def hex_of(text: str) -> str:
    return text.encode().hex()


class Page:
    """The driver of the client, under wine."""

    def __init__(self, site: Site, program: Path) -> None:
        self.process = site.start("wine", program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def do(self, command: str) -> str:
        print(command, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()

    def open(self, addresses: str, options: str = "") -> str:
        self.do("close")
        return self.do(f"open {hex_of(addresses)} {options}".strip())

    def ask(self, request: str) -> str:
        """Returns the driver's line, with its last word as text."""
        *words, text = self.do(f"ask {hex_of(request)}").split()
        return " ".join([*words, bytes.fromhex(text).decode()])


def check_server(page: Page, address: str) -> None:
    equal(page.open(address), "ok")
    equal([page.ask("n"), page.ask("f65 no"), page.ask("p"), page.ask("n")], ["reply 1", "failed 65 no", "reply ab", "reply 2"])
    # The server's Hit ends if its page does, also during a call.
    equal(page.open(address, "timeout=200"), "ok")
    assert page.ask("w").startswith("failed 124")
    page.do("close")
    with socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2])), PATIENCE) as visitor:
        visitor.sendall(b"E\0\0\0\1w")
        equal(visitor.recv(1), b"P")
    equal(page.open(address), "ok")
    equal(page.ask("c"), "reply 0 1")
    body = "x" * LARGE
    assert page.ask(f"m{body}") == f"reply {body}"


def check_client(page: Page, address: str) -> None:
    closed = f"tcp://127.0.0.1:{free_port()}"
    equal(page.open(closed), "error " + hex_of(f"cannot connect to {closed}: Connection refused"))
    assert hex_of("write tcp://HOST:PORT") in page.open("page.sock")
    equal(page.open(f"{closed},{address.replace('127.0.0.1', 'localhost')}", "ttl=600000"), "ok")
    equal(page.ask("n"), "reply 1")
    key = page.do("key").split()[1]
    equal(page.open(address, f"hit={key}"), "ok")
    equal(page.ask("n"), "reply 2")


def check_lasting_threads(site: Site, first: Page, second: Page) -> None:
    """Threads live on, another one starts if all are busy, and Ctrl+C runs `teardown` on each. The exit waits until they have ended."""
    lasting = fixtures.c(fixtures.TESTS / "c/lasting.c", compiler=fixtures.MINGW)
    site.run("wine", lasting, "setup", "fail", f"tcp://127.0.0.1:{free_port()}", env={"ZHIT_SLOTS": "2"}, code=1)
    assert "the function `setup` has failed with 7" in site.log("run")

    port = free_port()
    process = site.start("wine", lasting, "setup", "teardown", f"tcp://127.0.0.1:{port}", log="lasting")
    eventually("the server listens", lambda: listens(port))
    for _ in range(3):
        with socket.create_connection(("127.0.0.1", port), PATIENCE) as hit, hit.makefile("rb") as replies:
            hit.sendall(b"E\0\0\0\0")
            equal(replies.read(6), b"E\0\0\0\x011")
            hit.shutdown(socket.SHUT_WR)
            equal(replies.read(), b"")
    for page, reply in ((first, "reply 1"), (second, "reply 2")):
        equal([page.open(f"tcp://127.0.0.1:{port}"), page.ask("thread")], ["ok", reply])
    equal(first.ask("stop"), "reply 1")
    equal(process.wait(PATIENCE), 0)
    events = re.findall(r"<(teardown.*|exit.*)>", site.log("lasting"))
    equal([*sorted(events[:2]), *events[2:]], ["teardown 1", "teardown 2", "exit 0"])
    equal(re.findall(r"<(ended|exit)", site.log("lasting")), ["ended", "ended", "exit"])


def check_methods(site: Site, driver: Path) -> None:
    port = free_port()
    site.start("wine", driver, f"tcp://127.0.0.1:{port}", log="methods")
    eventually("the server listens", lambda: listens(port))
    suite = {"PYTHONPATH": str(DRIVERS.parent), "PORT": str(port)}
    print(site.run(sys.executable, "-c", CONFORMANCE_OF_SERVER, "methods-server", "--", "true", env=suite, seconds=3 * PATIENCE))


client = fixtures.c(DRIVERS / "c/driver.c", "-O1", compiler=fixtures.MINGW)
server, methods = (
    fixtures.c(DRIVERS / name / "driver.c", "-std=c99", *fixtures.PEDANTIC, compiler=fixtures.MINGW) for name in ("c-server", "c-methods")
)
with wine_site() as site:
    page = Page(site, client)
    suite = {"PYTHONPATH": str(DRIVERS.parent)}
    print(site.run(sys.executable, "-c", CONFORMANCE, "client", "--", "wine", client, env=suite, seconds=5 * PATIENCE))

    check_methods(site, methods)
    check_lasting_threads(site, page, Page(site, client))

    site.run("wine", server, code=1)
    assert "a server on Windows needs an address" in site.log("run")

    port = free_port()
    site.start("wine", server, f"tcp://127.0.0.1:{port}", log="server")
    eventually("the server listens", lambda: listens(port))
    site.worker("--slots", "1", "--connect", f"127.0.0.1:{port}")
    address = tcp_listener(site, "--wait", "50s")
    check_server(page, address)
    check_client(page, address)

    # Requests and replies in pieces, against a server that mirrors them.
    mirror = site.worker("--pool", "mirror", "--", "cat")
    equal(page.open(address, f"pool={hex_of('mirror')}"), "ok")
    pattern = (bytes(range(251)) * (LARGE // 251 + 1))[:LARGE]
    equal(page.do(f"stream {LARGE} 40000"), f"sum {sum_of(pattern)}")

    # Killing the server for Windows instead can crash the wineserver of wine 8, and with it the page.
    mirror.kill()
    mirror.wait()
    assert page.ask("n").startswith("lost 6 1 ")
