"""The .NET client keeps its TCP and TLS connections between Hits, and no Hit notices."""

import contextlib
import itertools
import re
import select
import socket
import subprocess
import sys
import threading
from pathlib import Path

import fixtures
import pytest
from common import frame
from support import LIBRARIES, PATIENCE, eventually, free_port

pytestmark = pytest.mark.needs("dotnet", "openssl")

MODES = ["blocking", "async"]
RUNTIMES = ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])]
HIT_NUMBERS = itertools.count()

# All certificates have the same issuer and serial number, so X509Certificate.Equals cannot tell the guests apart.
CERTIFICATES = """
set -e
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=CA -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.pem
openssl genrsa -out own.key 2048
for name in localhost web1 web2; do
    openssl req -new -key own.key -subj /CN=$name -addext subjectAltName=DNS:$name |
        openssl x509 -req -CA ca.pem -CAkey ca.key -set_serial 1 -copy_extensions copy -out $name.pem
    openssl pkcs12 -export -in $name.pem -inkey own.key -certpbe PBE-SHA1-3DES -keypbe PBE-SHA1-3DES -macalg sha1 -passout pass: -out $name.pfx
done
"""
TLS = ["--tls-cert", "localhost.pem", "--tls-key", "own.key", "--tls-clients", "ca.pem"]

# Records each request in the file "ran", and replies with the Hit's label and all of its requests so far.
SERVER = """
import server

def call(requests, request):
    requests.append(request.decode())
    with open("ran", "a") as ran:
        print(requests[-1], file=ran)
    return f"{server.label().split()[0]}: {' '.join(requests)}".encode()

server.serve(list, call)
"""


class Caller:
    """A process that runs Keeping.cs. Its latest request is `request`, which no other Hit has sent."""

    def __init__(self, site, runtime):
        self.site = site
        self.request = ""
        self.process = site.start(*fixtures.dotnet("Keeping", runtime), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def hit(self, addresses, mode="blocking", keep="null", guest="web1"):
        self.request = f"request-{next(HIT_NUMBERS)}"
        print(addresses, mode, keep, guest, self.request, sep="\t", file=self.process.stdin, flush=True)
        assert select.select([self.process.stdout], [], [], PATIENCE)[0], "the Hit hangs"
        return self.process.stdout.readline().strip()

    def succeeds(self, addresses, **options):
        """Runs a Hit, which must see only its own request, and run it once."""
        outcome = self.hit(addresses, **options)
        assert outcome.endswith(f": {self.request}"), outcome
        assert self.runs() == 1
        return outcome

    def runs(self):
        return (self.site.folder / "ran").read_text().split().count(self.request)

    def reuses(self, address, **options):
        """Runs Hits until one reuses a connection. On a busy machine, a probe may time out, and the client then dials again."""

        def has_reused():
            before = self.connections(address)
            self.succeeds(address, **options)
            return before and self.connections(address) == before

        eventually("a Hit reuses a connection", has_reused)

    def connections(self, address):
        """Returns the inodes of this process's sockets that are connected to the address."""
        own = set()
        for path in Path(f"/proc/{self.process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                own.add(str(path.readlink()))
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
        return {row[9] for row in rows if row[2].endswith(f":{port_of(address):04X}") and f"socket:[{row[9]}]" in own}


class Relay:
    """A proxy that can disturb its connections. It copies with `forward` towards the listener, and with `answer` back."""

    def __init__(self, address):
        self.socket = socket.create_server(("127.0.0.1", 0))
        self.address = f"{address.rpartition(':')[0]}:{self.socket.getsockname()[1]}"
        self.clients = []
        self.forward = self.answer = socket.socket.sendall
        threading.Thread(target=self._accept, args=[port_of(address)], daemon=True).start()

    def refuse_new_connections(self):
        self.socket.shutdown(socket.SHUT_RDWR)

    def _accept(self, port):
        with self.socket, contextlib.suppress(OSError):
            while True:
                self.clients.append(self.socket.accept()[0])
                threading.Thread(target=self._copy, args=[self.clients[-1], port], daemon=True).start()

    def _copy(self, client, port):
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as listener:
            while True:
                source = select.select([client, listener], [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                if source is client:
                    self.forward(listener, data)
                else:
                    self.answer(client, data)


def port_of(address):
    return int(address.rpartition(":")[2])


def write_layout(site, guests):
    entries = "".join(f"  {name}: {{key: {site.public_keys[name]}, pools: [default]}}\n" for name in guests)
    host = f"alpha: {{address: '{site.broker_address}', key: {site.public_keys['alpha']}}}"
    site.write("layout.yaml", f"cluster: default\nhosts:\n  {host}\naccess:\n{entries}pools:\n  default: {{handler: [cat]}}\n")


@pytest.fixture(scope="module")
def addresses(shared_site):
    """Two listeners, by scheme, for a host with one slot. A Hit can run only if no idle connection holds that slot."""
    site = shared_site
    site.run("sh", "-c", CERTIFICATES)
    # A layout refuses the ports that the kernel assigns, so a reserved one makes the IP address unique instead.
    site.broker_address = "127.0.{}.{}:7300".format(*divmod(free_port(), 256))
    site.public_keys = {
        name: re.search(r"zhit1\S+", site.run("zhit", "keygen", "--out", f"{name}.secret"))[0] for name in ("alpha", "web1", "web2")
    }
    write_layout(site, ["web1", "web2"])
    site.env.update(ZHIT_LAYOUT=str(site.folder / "layout.yaml"), ZHIT_KEY=str(site.folder / "alpha.secret"), ZHIT_HOST="alpha")
    site.write("ran", "")
    site.start("zhit", "broker", log="broker")
    eventually("the broker listens", lambda: any(path.is_socket() for path in (site.folder / "run").rglob("*")))
    site.worker("--slots", "1", "--server", "--", sys.executable, "-c", SERVER, env={"PYTHONPATH": str(LIBRARIES / "python")})
    ports = {"tcp": free_port(), "tls": free_port()}
    site.listener("--wait", "30s", address=f"127.0.0.1:{ports['tcp']}")
    site.listener("--wait", "30s", *TLS, address=f"127.0.0.1:{ports['tls']}")
    return {scheme: f"{scheme}://localhost:{port}" for scheme, port in ports.items()}


@pytest.fixture(params=RUNTIMES)
def caller(request, shared_site, addresses):
    caller = Caller(shared_site, request.param)
    yield caller
    caller.process.stdin.close()
    assert caller.process.wait(PATIENCE) == 0


@pytest.mark.parametrize("mode", MODES)
def test_hits_share_a_connection_but_no_state(caller, addresses, mode):
    for address in addresses.values():
        caller.reuses(address, mode=mode)


def test_an_async_hit_ends_without_waiting_for_the_thread_pool(caller, addresses):
    caller.reuses(addresses["tls"], mode="starved")


def test_blocking_and_async_hits_use_separate_connections(caller, addresses):
    def has_two():
        for mode in MODES:
            caller.succeeds(addresses["tcp"], mode=mode)
        return len(caller.connections(addresses["tcp"])) == 2

    eventually("two connections are idle", has_two)


def test_keeping_can_be_switched_off_and_is_off_behind_a_proxy(caller, addresses):
    caller.succeeds(addresses["tls"], keep="false")
    assert not caller.connections(addresses["tls"])
    relay = Relay(addresses["tls"])
    caller.succeeds(relay.address)
    assert not caller.connections(relay.address)
    caller.reuses(relay.address, keep="true")
    before = len(relay.clients)
    caller.succeeds(relay.address)
    caller.succeeds(relay.address, keep="false")
    assert len(relay.clients) == before + 2


@pytest.mark.parametrize("mode", MODES)
def test_a_request_is_not_resent_if_a_reused_connection_breaks(caller, addresses, mode):
    relay = Relay(addresses["tcp"])

    def cut_at_reply(client, data):
        if caller.request.encode() in data:
            raise ConnectionAbortedError
        client.sendall(data)

    def breaks_after_reuse():
        relay.answer = socket.socket.sendall
        caller.reuses(relay.address, mode=mode, keep="true")
        relay.answer, before = cut_at_reply, len(relay.clients)
        assert caller.hit(f"{relay.address},{relay.address}", mode, "true").startswith("lost 6, 1 may have run")
        assert caller.runs() == 1
        return len(relay.clients) == before

    eventually("a reused connection breaks", breaks_after_reuse)


@pytest.mark.parametrize("scheme", ["tcp", "tls"])
def test_a_connection_that_closed_while_idle_costs_no_hit(caller, addresses, scheme):
    relay = Relay(addresses[scheme])
    for mode in MODES:
        caller.reuses(relay.address, mode=mode, keep="true")
        relay.clients[-1].shutdown(socket.SHUT_RDWR)
        caller.succeeds(relay.address, mode=mode, keep="true")


def test_stale_bytes_never_reach_the_next_hit(caller, addresses):
    relay = Relay(addresses["tcp"])
    reply = frame(b"E", b"stale")
    for stale in reply, reply[:2], frame(b"K", b"stale"), frame(b"X", bytes(20)), frame(b"A", b""), frame(b"A", bytes(8)) + reply:
        caller.reuses(relay.address, keep="true")
        relay.clients[-1].sendall(stale)
        caller.succeeds(relay.address, keep="true")


def test_a_revoked_guest_is_refused_at_its_next_hit(shared_site, caller, addresses):
    address = addresses["tls"]
    caller.reuses(address, guest="web1")
    assert caller.succeeds(address, guest="web2").startswith("web2:")
    try:
        write_layout(shared_site, ["web2"])
        shared_site.run("zhit", "reload", "--layout-only")
        assert caller.hit(address, guest="web1").startswith("lost 7")
        assert caller.runs() == 0
        assert caller.succeeds(address, guest="web2").startswith("web2:")
    finally:
        write_layout(shared_site, ["web1", "web2"])
        shared_site.run("zhit", "reload", "--layout-only")


@pytest.mark.parametrize(("scheme", "mode"), [("tcp", "async"), ("tls", "blocking")])
def test_a_hit_fails_over_from_a_kept_connection_to_a_silent_host(caller, addresses, scheme, mode):
    relay = Relay(addresses[scheme])
    caller.reuses(relay.address, mode=mode, keep="true")
    caller.succeeds(addresses[scheme], keep="false")  # The slot is free, so the relay has passed on the end of the last Hit.
    relay.forward = lambda listener, data: None
    relay.refuse_new_connections()

    def has_left_the_silent_host():  # The client tries the addresses in random order.
        caller.succeeds(f"{relay.address},{addresses[scheme]}", mode=mode, keep="true")
        return not caller.connections(relay.address)

    eventually("a Hit has tried the silent host", has_left_the_silent_host)
