"""Client and server of zhit.h compile for Windows without a warning, and work under wine with a real worker and listener."""
# needs: x86_64-w64-mingw32-gcc wine wineserver

import re
import socket
import subprocess
import sys
import zlib
from pathlib import Path

from support import LIBRARIES, PATIENCE, Site, equal, eventually, free_port
from wine import listens, wine_site

DRIVERS = LIBRARIES / "conformance/drivers"
WARNINGS = ["-Wall", "-Wextra", "-Wpedantic", "-Wconversion", "-Wshadow", "-Wcast-qual", "-Wwrite-strings", "-Werror"]
LARGE = 5_000_000

# Plays all conversations over TCP, because the client has no Unix sockets on Windows.
CONFORMANCE = """
import sys
from suite import addresses, client, main
kinds = {"unix": "tcp", "unix-missing": "tcp-refusing"}
client.Address = lambda kind, *rest: addresses.Address(kinds.get(kind, kind), *rest)
sys.exit(main.main())
"""


def sum_of(body: bytes) -> str:
    return f"{len(body)} {zlib.adler32(body)}"


def hex_of(text: str) -> str:
    return text.encode().hex()


class Page:
    """The driver of the client, under wine."""

    def __init__(self, site: Site, program: str) -> None:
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
    source = Path(__file__).resolve().with_name("lasting.c")
    site.run("x86_64-w64-mingw32-gcc", f"-I{LIBRARIES}/c", source, "-lws2_32", "-o", "lasting.exe")
    site.run("wine", "lasting.exe", "setup", "fail", f"tcp://127.0.0.1:{free_port()}", env={"ZHIT_SLOTS": "2"}, code=1)
    assert "the function `setup` has failed with 7" in site.log("run")

    port = free_port()
    process = site.start("wine", "lasting.exe", "setup", "teardown", f"tcp://127.0.0.1:{port}", log="lasting")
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


with wine_site() as site:
    site.run("x86_64-w64-mingw32-gcc", "-std=c99", *WARNINGS, "-fsyntax-only", f"-I{LIBRARIES}/c", DRIVERS / "c-server/driver.c")
    client, server = (site.run(DRIVERS / "c/build", DRIVERS / name / "driver.c", "windows").strip() for name in ("c", "c-server"))
    page = Page(site, client)
    suite = {"PYTHONPATH": str(DRIVERS.parent)}
    print(site.run(sys.executable, "-c", CONFORMANCE, "client", "--", "wine", client, env=suite, seconds=5 * PATIENCE))

    check_lasting_threads(site, page, Page(site, client))

    site.run("wine", server, code=1)
    assert "a server on Windows needs an address" in site.log("run")

    port = free_port()
    site.start("wine", server, f"tcp://127.0.0.1:{port}", log="server")
    eventually("the server listens", lambda: listens(port))
    site.worker("--slots", "1", "--connect", f"127.0.0.1:{port}")
    address = "tcp://" + site.listener("--wait", "50s", address=f"127.0.0.1:{free_port()}")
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
