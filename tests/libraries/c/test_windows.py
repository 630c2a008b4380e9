"""The headers compile for Windows without a warning, and work under wine: in the conformance tests, and with a real worker and listener."""

import re
import socket
import subprocess
import sys
import zlib
from pathlib import Path

import fixtures
import pytest
from common import listens, tcp_listener
from support import LIBRARIES, PATIENCE, Site, equal_bytes, eventually, free_port
from wine import wine_site

pytestmark = [pytest.mark.release, pytest.mark.needs("x86_64-w64-mingw32-gcc", "wine", "wineserver")]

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


def server_driver(name: str) -> Path:
    return fixtures.c(DRIVERS / name / "driver.c", "-std=c99", *fixtures.PEDANTIC, compiler=fixtures.MINGW)


@pytest.fixture(scope="module")
def client():
    return fixtures.c(DRIVERS / "c/driver.c", "-O1", compiler=fixtures.MINGW)


@pytest.fixture(scope="module")
def lasting():
    return fixtures.c(fixtures.TESTS / "c/lasting.c", compiler=fixtures.MINGW)


@pytest.fixture(scope="module")
def site():
    with wine_site() as site:
        site.run("wineserver", "--persistent")  # Otherwise wine would start again for each case.
        yield site


@pytest.fixture
def page(site, client):
    page = Page(site, client)
    yield page
    page.process.communicate(timeout=PATIENCE)


@pytest.fixture(scope="module")
def address(site):
    port = free_port()
    site.start("wine", server_driver("c-server"), f"tcp://127.0.0.1:{port}", log="server")
    eventually("the server listens", lambda: listens(port))
    site.worker("--slots", "1", "--connect", f"127.0.0.1:{port}")
    return tcp_listener(site, "--wait", "50s")


def test_the_client_conforms(site, client):
    suite = {"PYTHONPATH": str(DRIVERS.parent)}
    print(site.run(sys.executable, "-c", CONFORMANCE, "client", "--", "wine", client, env=suite, seconds=5 * PATIENCE))


def test_a_server_with_methods_conforms(site):
    port = free_port()
    site.start("wine", server_driver("c-methods"), f"tcp://127.0.0.1:{port}", log="methods")
    eventually("the server listens", lambda: listens(port))
    suite = {"PYTHONPATH": str(DRIVERS.parent), "PORT": str(port)}
    print(site.run(sys.executable, "-c", CONFORMANCE_OF_SERVER, "methods-server", "--", "true", env=suite, seconds=3 * PATIENCE))


def test_a_failed_setup_ends_the_process(site, lasting):
    site.run("wine", lasting, "setup", "fail", f"tcp://127.0.0.1:{free_port()}", env={"ZHIT_SLOTS": "2"}, code=1)
    assert "the function `setup` has failed with 7" in site.log("run")


def test_threads_outlive_their_hits_and_ctrl_c_waits_for_each_teardown(site, client, lasting, page):
    first, second = page, Page(site, client)
    port = free_port()
    process = site.start("wine", lasting, "setup", "teardown", f"tcp://127.0.0.1:{port}", log="lasting")
    eventually("the server listens", lambda: listens(port))
    for _ in range(3):
        with socket.create_connection(("127.0.0.1", port), PATIENCE) as hit, hit.makefile("rb") as replies:
            hit.sendall(b"E\0\0\0\0")
            assert replies.read(6) == b"E\0\0\0\x011"
            hit.shutdown(socket.SHUT_WR)
            assert replies.read() == b""
    for caller, reply in ((first, "reply 1"), (second, "reply 2")):
        assert [caller.open(f"tcp://127.0.0.1:{port}"), caller.ask("thread")] == ["ok", reply]
    assert first.ask("stop") == "reply 1"
    assert process.wait(PATIENCE) == 0
    events = re.findall(r"<(teardown.*|exit.*)>", site.log("lasting"))
    assert [*sorted(events[:2]), *events[2:]] == ["teardown 1", "teardown 2", "exit 0"]
    assert re.findall(r"<(ended|exit)", site.log("lasting")) == ["ended", "ended", "exit"]


def test_a_server_needs_an_address(site):
    site.run("wine", server_driver("c-server"), code=1)
    assert "a server on Windows needs an address" in site.log("run")


def test_a_hit_keeps_its_state_across_failures_and_progress(page, address):
    assert page.open(address) == "ok"
    assert [page.ask("n"), page.ask("f65 no"), page.ask("p"), page.ask("n")] == ["reply 1", "failed 65 no", "reply ab", "reply 2"]


def test_the_servers_hit_ends_with_its_caller_even_during_a_call(page, address):
    assert page.open(address, "timeout=200") == "ok"
    assert page.ask("w").startswith("failed 124")
    page.do("close")
    with socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2])), PATIENCE) as visitor:
        visitor.sendall(b"E\0\0\0\1w")
        assert visitor.recv(1) == b"P"
    assert page.open(address) == "ok"
    assert page.ask("c") == "reply 0 1"


def test_a_large_body_comes_back(page, address):
    assert page.open(address) == "ok"
    body = "x" * LARGE
    equal_bytes(page.ask(f"m{body}").encode(), f"reply {body}".encode())


def test_an_unusable_address_is_explained(page):
    closed = f"tcp://127.0.0.1:{free_port()}"
    assert page.open(closed) == "error " + hex_of(f"cannot connect to {closed}: Connection refused")
    assert hex_of("write tcp://HOST:PORT") in page.open("page.sock")


def test_a_session_survives_a_failover_and_a_new_connection(page, address):
    closed = f"tcp://127.0.0.1:{free_port()}"
    assert page.open(f"{closed},{address.replace('127.0.0.1', 'localhost')}", "ttl=600000") == "ok"
    assert page.ask("n") == "reply 1"
    key = page.do("key").split()[1]
    assert page.open(address, f"hit={key}") == "ok"
    assert page.ask("n") == "reply 2"
    assert page.open(address, f"hit={key}") == "ok"
    page.do("close")


def test_a_stream_is_mirrored_in_pieces_and_a_killed_worker_loses_the_hit(site, page, address):
    mirror = site.worker("--pool", "mirror", "--", "cat")
    assert page.open(address, f"pool={hex_of('mirror')}") == "ok"
    pattern = (bytes(range(251)) * (LARGE // 251 + 1))[:LARGE]
    assert page.do(f"stream {LARGE} 40000") == f"sum {sum_of(pattern)}"

    # Killing the server for Windows instead can crash the wineserver of wine 8, and with it the page.
    mirror.kill()
    mirror.wait()
    assert page.ask("n").startswith("lost 6 1 ")
