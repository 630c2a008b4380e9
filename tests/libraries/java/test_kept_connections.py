"""The Java client keeps its TCP and TLS connections between Hits, and a caller cannot tell."""

import contextlib
import itertools
import os
import re
import select
import shutil
import socket
import subprocess
import sys
import threading
from pathlib import Path

import fixtures
import pytest
from common import class_worker, frame, tcp_listener
from quits import check_quits
from support import LIBRARIES, PATIENCE, eventually, free_port

pytestmark = pytest.mark.needs("javac")

# Appends each request to the file "ran", and replies with the request and its number within the Hit.
SERVER = """
import itertools, server

def call(numbers, request):
    with open("ran", "ab") as file:
        file.write(bytes(request) + b"\\n")
    return bytes(request) + b" #%d" % next(numbers)

server.serve(lambda: itertools.count(1), call, lambda numbers: None)
"""


class Caller:
    """One Java process, which runs one Hit after another."""

    def __init__(self, site):
        self.process = site.start(*fixtures.java("Hits"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.numbers = itertools.count()

    def tell(self, *words):
        print(*words, file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], PATIENCE)[0], f"no answer to {words}"
        return self.process.stdout.readline().strip()

    def hit(self, addresses, request, keep=None):
        return self.tell(addresses, keep, request)

    def connections(self):
        found = set()
        for path in Path(f"/proc/{self.process.pid}/fd").iterdir():
            with contextlib.suppress(OSError):  # Not a socket.
                if os.getxattr(path, "system.sockprotoname").startswith(b"TCP"):
                    found.add(path.readlink())
        return found

    def warm(self, address, keep=None):
        """Runs Hits until one reuses a connection. On a busy machine, the client may rightly give up on a slow echo."""

        def reuses():
            before, request = self.connections(), f"warm{next(self.numbers)}"
            assert self.hit(address, request, keep) == f"{request} #1"
            return before and self.connections() == before

        eventually("a Hit reuses a connection", reuses)


class Relay:
    """A TCP proxy that can spoil its connections. It disconnects instead of passing on a reply that contains `cut`."""

    def __init__(self, target):
        self.target = ("127.0.0.1", int(target.rpartition(":")[2]))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"tcp://127.0.0.1:{self.listener.getsockname()[1]}"
        self.clients, self.silenced = [], set()
        threading.Thread(target=self._accept, daemon=True).start()

    def silence(self):
        """Drops all further bytes of the present connections, like a firewall that has forgotten them."""
        self.silenced.update(self.clients)

    def refuse(self):
        self.listener.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                self.clients.append(self.listener.accept()[0])
                threading.Thread(target=self._copy, args=[self.clients[-1]], daemon=True).start()

    def _copy(self, near):
        with contextlib.suppress(OSError), near, socket.create_connection(self.target) as far:
            while True:
                source = select.select([near, far], [], [])[0][0]
                data = source.recv(65536)
                if not data or (source is far and b"cut" in data):
                    return
                if near not in self.silenced:
                    (far if source is near else near).sendall(data)


def start_worker(site):
    site.write("ran", "")
    site.worker("--slots", "1", "--server", "--", sys.executable, "-c", SERVER, env={"PYTHONPATH": str(LIBRARIES / "python")})


def runs(site, request):
    return (site.folder / "ran").read_text().split().count(request)


def tls_listener(site):
    address = site.tls_listener("--wait", "30s")
    shutil.copy(site.folder / "ca.pem", site.folder / "trusted.pem")
    return address


@pytest.fixture
def address(site):
    start_worker(site)
    return tcp_listener(site, "--wait", "30s")


def test_by_default_only_a_direct_connection_is_kept(site, address):
    caller, relay = Caller(site), Relay(address)
    for where, keep in (address, False), (relay.address, None):
        assert caller.hit(where, "once", keep) == "once #1"
        assert not caller.connections()
    caller.warm(address)
    assert Caller(site).hit(address, "other") == "other #1"  # The idle connection has freed the only slot.
    assert caller.tell("threads") == "0"
    caller.process.stdin.close()
    assert caller.process.wait(PATIENCE) == 0


def test_a_request_never_runs_twice(site, address):
    caller, relay = Caller(site), Relay(address)
    caller.warm(relay.address, keep=True)
    assert caller.hit(relay.address, "cut", keep=True) == "lost 6, may have run: 1"
    caller.warm(relay.address, keep=True)
    relay.clients[-1].shutdown(socket.SHUT_RDWR)
    assert caller.hit(relay.address, "closed", keep=True) == "closed #1"
    assert [runs(site, "cut"), runs(site, "closed")] == [1, 1]


def test_stale_bytes_are_never_a_reply(site, address):
    caller, relay = Caller(site), Relay(address)
    reply, wrong_echo = frame(b"E", b"stale"), frame(b"A", bytes(8))
    leftovers = [reply, frame(b"X", bytes(20) + b"stale"), frame(b"K", b"stale"), b"E\0", wrong_echo + reply, frame(b"A", b"")]
    for number, stale in enumerate(leftovers):
        caller.warm(relay.address, keep=True)
        relay.clients[-1].sendall(stale)
        assert caller.hit(relay.address, f"next{number}", keep=True) == f"next{number} #1"
        assert runs(site, f"next{number}") == 1


def test_a_silent_connection_is_replaced_and_then_fails_over(site, address):
    caller, relay = Caller(site), Relay(address)
    caller.warm(relay.address, keep=True)
    relay.silence()
    assert caller.hit(relay.address, "redialled", keep=True) == "redialled #1"

    caller.warm(relay.address, keep=True)
    (dead,) = caller.connections()
    relay.silence()
    relay.refuse()

    def has_tried_the_relay():  # The order of the addresses is random.
        request = f"other{next(caller.numbers)}"
        assert caller.hit(f"{relay.address},{address}", request, keep=True) == f"{request} #1"
        assert runs(site, request) == 1
        return dead not in caller.connections()

    eventually("a Hit has tried the dead connection", has_tried_the_relay)
    assert caller.hit(relay.address, "alone", keep=True).startswith("cannot connect to")


@pytest.mark.needs("openssl")
def test_a_revoked_guest_is_refused_at_its_next_hit(site):
    keys = {name: re.findall(r"zhit1\S+", site.run("zhit", "keygen", "--out", f"{name}.secret"))[0] for name in ("alpha", "guest")}
    high, low = divmod(free_port(), 256)  # A layout rejects such a port, but the number makes a loopback address unique.
    host = f"hosts:\n  alpha: {{address: 127.0.{high}.{low}:7420, key: {keys['alpha']}}}\n"

    def admit(name):
        guest = f"access:\n  {name}: {{key: {keys['guest']}, pools: [default]}}\n"
        return site.write("layout.yaml", f"cluster: default\n{host}{guest}pools:\n  default: {{handler: [cat]}}\n")

    site.env.update(ZHIT_LAYOUT=str(admit("localhost")), ZHIT_KEY=str(site.folder / "alpha.secret"), ZHIT_HOST="alpha")
    site.start("zhit", "broker", log="broker")
    eventually("the broker listens", lambda: any(path.is_socket() for path in site.folder.glob("run/**/*")))
    start_worker(site)
    caller, address = Caller(site), tls_listener(site)
    caller.warm(address)
    admit("somebody")
    site.run("zhit", "reload", "--layout-only")
    assert caller.hit(address, "revoked") == "lost 7, may have run: 0"
    assert runs(site, "revoked") == 0


@pytest.mark.needs("openssl")
def test_a_replaced_ca_file_applies_to_the_next_hit(site):
    start_worker(site)
    caller, address = Caller(site), tls_listener(site)
    caller.warm(address)
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "other.key"]
    site.run("openssl", "req", "-x509", *key, "-subj", "/CN=Other", "-out", "trusted.pem")
    assert caller.hit(address, "untrusted").startswith("cannot connect to")


@pytest.mark.parametrize("is_allowed", [True, False])
def test_later_quits_with_its_request_only_if_the_listener_allows_it(site, is_allowed):
    class_worker(site, "shop:Shop", "--slots", "1")
    check_quits(tcp_listener(site, "--wait", "30s"), lambda proxy: site.run(*fixtures.java("Quits"), proxy), is_allowed)
