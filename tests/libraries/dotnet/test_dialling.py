"""How the .NET client chooses an address, whom it trusts, and what it reports if that fails. Dialling.cs runs the Hits."""

import contextlib
import http.server
import select
import socket
import subprocess
import threading
import time

import fixtures
import pytest
from common import class_worker
from support import PATIENCE, eventually, free_port

pytestmark = pytest.mark.needs("dotnet", "openssl")

BOTH = pytest.mark.parametrize("runtime", ["dotnet", pytest.param("mono", marks=pytest.mark.needs("mono"))])
SLOW = pytest.mark.parametrize("runtime", ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])])
MODES = pytest.mark.parametrize("mode", ["blocking", "async"])

SETBACK_SECONDS = 5  # How long the client tries a failed address last.
ROUNDS = 20  # A random order passes this many rounds once in a million runs.

# Mono reads only RSA keys, and .pfx files with legacy encryption. The impostor has the name of the issuing CA, but another key.
CERTIFICATES = """
set -e
make() { name=$1; shift; openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=$name -keyout $name.key -out $name.pem "$@"; }
leaf() { make $1 -CA $2.pem -CAkey $2.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost; }
make root
make issuing -CA root.pem -CAkey root.key
make sibling -CA root.pem -CAkey root.key
make impostor -CA root.pem -CAkey root.key -subj /CN=issuing
leaf host issuing
leaf web issuing
leaf cousin sibling
leaf forged impostor
cat host.pem issuing.pem root.pem >host.chain
cat cousin.pem sibling.pem issuing.pem root.pem >cousin.chain
cat forged.pem issuing.pem root.pem >forged.chain
openssl pkcs12 -export -in web.pem -inkey web.key -out web.pfx -passout pass: -certpbe PBE-SHA1-3DES -keypbe PBE-SHA1-3DES -macalg sha1
"""

WITH_URLS = """
set -e
make() {
    name=$1 issuer=$2; shift 2
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name -keyout $name.key -out $name.pem \
        -CA $issuer.pem -CAkey $issuer.key -addext "authorityInfoAccess=caIssuers;URI:$0/$issuer.crt" "$@"
}
make linked-ca root
make linked linked-ca -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost
cat linked.pem linked.key >linked.both
"""

SHOP = """
import os

class Shop:
    def fail(self): raise KeyError("sold out")
    def crash(self): os._exit(3)
"""

# Gives the name `twice.test` two addresses. They are both IPv4, because some containers lack IPv6.
RESOLVER = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!name || strcmp(name, "twice.test")) return real(name, service, hints, found);
    int error = real("127.0.0.2", service, hints, found);
    while (!error && *found) found = &(*found)->ai_next;
    return error ? error : real("127.0.0.1", service, hints, found);
}
"""


class Client:
    """One process of Dialling.cs, which remembers the addresses that have failed."""

    def __init__(self, site, runtime, env=None):
        command = fixtures.dotnet("Dialling", runtime)
        self.process = site.start(*command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __call__(self, mode, *addresses, certificate="web.pfx", ca="issuing.pem"):
        files = ["-", "-"] if addresses[0].startswith("tcp://") else [certificate, ca]
        print(mode, ",".join(addresses), *files, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()


class Relay:
    """A port that refuses connections until `open`, and then forwards them to a listener."""

    def __init__(self, target, host="127.0.0.1", port=0):
        self.socket = socket.socket()
        self.socket.bind((host, port))
        self.port = self.socket.getsockname()[1]
        self.address = f"{target.rpartition(':')[0]}:{self.port}"
        self.target = ("127.0.0.1", int(target.rpartition(":")[2]))
        self.calls = 0

    def open(self, pause=0, after_bytes=0):
        """On each connection, the listener falls silent for `pause` seconds after its first `after_bytes`."""
        self.socket.listen()
        threading.Thread(target=self._accept, args=(pause, after_bytes), daemon=True).start()
        return self

    def _accept(self, pause, after_bytes):
        while True:
            client, _ = self.socket.accept()
            self.calls += 1
            threading.Thread(target=self._forward, args=(client, pause, after_bytes), daemon=True).start()

    def _forward(self, client, pause, after_bytes):
        with contextlib.suppress(OSError), client, socket.create_connection(self.target) as listener:
            listener.sendall(client.recv(65536))
            client.sendall(listener.recv(after_bytes))
            select.select([client], [], [], pause)
            while True:
                for source in select.select([client, listener], [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    (listener if source is client else client).sendall(data)


@pytest.fixture(scope="module")
def host(shared_site):
    shared_site.run("sh", "-c", CERTIFICATES)
    shared_site.worker("--slots", "4", "--builtin", "echo")
    return shared_site


def listen(host, *options, name="host", chain="pem", clients="issuing.pem"):
    port = free_port()
    tls = ["--tls-cert", f"{name}.{chain}", "--tls-key", f"{name}.key", "--tls-clients", clients] if name else []
    host.listener("--wait", f"{PATIENCE}s", *tls, *options, address=f"127.0.0.1:{port}")
    return f"tls://localhost:{port}" if name else f"tcp://127.0.0.1:{port}"


@pytest.fixture(scope="module")
def tcp(host):
    return listen(host, name=None)


@pytest.fixture(scope="module")
def tls(host):
    return listen(host)


@pytest.fixture(scope="module")
def shop(host):
    host.write("shop.py", SHOP)
    class_worker(host, "shop:Shop", "--pool", "shop", "--slots", "1")
    return listen(host, "--pool", "shop")


@BOTH
@MODES
def test_an_address_that_has_refused_is_tried_last_but_never_skipped(host, tcp, runtime, mode):
    hit = Client(host, runtime)
    for _ in range(ROUNDS):
        relay, began = Relay(tcp), time.monotonic()
        assert "refused" in hit(mode, relay.address)
        assert hit(mode, relay.open().address, tcp) == "echo"
        assert relay.calls == 0 or time.monotonic() - began >= SETBACK_SECONDS
        assert hit(mode, relay.address, f"tcp://127.0.0.1:{free_port()}") == "echo"


@SLOW
def test_an_address_that_has_recovered_gets_its_share_again(host, tcp, runtime):
    hit, relay = Client(host, runtime), Relay(tcp)
    assert "refused" in hit("blocking", relay.address)
    relay.open()
    eventually("the address has served several Hits", lambda: hit("blocking", relay.address, tcp) == "echo" and relay.calls >= ROUNDS)


@BOTH
@MODES
@pytest.mark.needs("cc")
def test_an_ip_address_that_has_refused_is_tried_after_the_others_of_its_name(host, tcp, runtime, mode):
    hit = Client(host, runtime, {"LD_PRELOAD": str(fixtures.c(RESOLVER, "-shared", "-fPIC", "-ldl", name="resolver.c"))})
    second = Relay(tcp).open()
    first, name, began = Relay(tcp, "127.0.0.2", second.port), f"tcp://twice.test:{second.port}", time.monotonic()
    assert hit(mode, name) == "echo"
    first.open()
    assert hit(mode, name) == "echo"
    assert (first.calls, second.calls) == (0, 2) or time.monotonic() - began >= SETBACK_SECONDS

    only = Relay(tcp, "127.0.0.2", free_port())
    assert "refused" in hit(mode, f"tcp://twice.test:{only.port}")
    assert hit(mode, f"tcp://twice.test:{only.open().port}") == "echo"


def dial_first(hit, slow, other):
    """Runs an asynchronous Hit that tries `slow` before `other`, which is still closed, and which this function opens."""
    assert "refused" in hit("async", other.address)
    assert hit("async", slow.address, other.open().address) == "echo"


@SLOW
def test_an_asynchronous_call_leaves_a_silent_listener_for_another(host, tls, runtime):
    """The silence ends within HandshakeMilliseconds, so a client that waited would never reach the other address."""
    hit, silent, other = Client(host, runtime), Relay(tls).open(pause=9), Relay(tls)
    dial_first(hit, silent, other)
    assert other.calls == 1


@SLOW
def test_an_asynchronous_call_stays_with_a_listener_that_has_begun_to_answer(host, tls, runtime):
    hit, slow, other = Client(host, runtime), Relay(tls).open(pause=4, after_bytes=1), Relay(tls)
    dial_first(hit, slow, other)
    assert slow.calls + other.calls == 1


@SLOW
def test_a_silent_listener_gets_the_full_time_if_no_other_connects(host, tls, runtime):
    hit, slow, closed = Client(host, runtime), Relay(tls).open(pause=4), Relay(tls)
    began = time.monotonic()
    assert "refused" in hit("async", closed.address)
    is_closed_last = time.monotonic() - began < SETBACK_SECONDS / 2
    assert hit("async", slow.address, closed.address) == "echo"
    assert slow.calls == 2 or not is_closed_last


@SLOW
def test_a_blocking_call_reports_a_silent_listener(host, tls, runtime):
    silent = Relay(tls).open(pause=PATIENCE).address
    assert Client(host, runtime)("blocking", silent) == f"IOException: cannot connect to {silent}: no answer within 3000 ms"


@BOTH
def test_a_handshake_that_succeeds_after_its_limit_reports_the_limit(host, runtime):
    assert Client(host, runtime)("overdue", "unused").startswith("TimeoutException: the TLS handshake did not finish within 10000 ms")


@MODES
def test_a_handshake_with_a_ca_downloads_nothing(host, mode):
    """Each certificate has its issuer's URL. The client sends the issuing CA from its `ca`, since this listener knows only the root."""
    requested = []

    class Pki(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requested.append(self.path)
            self.send_error(404)

    with http.server.HTTPServer(("127.0.0.1", 0), Pki) as pki:
        threading.Thread(target=pki.serve_forever, args=[0.01], daemon=True).start()
        host.run("sh", "-c", WITH_URLS, f"http://127.0.0.1:{pki.server_port}")
        hit = Client(host, "dotnet", {"no_proxy": "127.0.0.1"})
        address = listen(host, name="linked", clients="root.pem")
        outcomes = [hit(mode, address, certificate="linked.both", ca=ca) for ca in ("linked-ca.pem", "root.pem")]
        pki.shutdown()
    assert not requested
    assert outcomes[0] == "echo"
    assert "check that the listener's certificate" in outcomes[1]


@BOTH
def test_the_ca_may_be_an_issuing_ca_whose_root_is_known(host, tls, runtime):
    """The root comes from the machine's store, or from the listener. Its other CAs must remain untrusted."""
    hit = Client(host, runtime, {"SSL_CERT_FILE": str(host.folder / "root.pem")})
    assert hit("blocking", tls) == "echo"
    assert hit("blocking", listen(host, chain="chain")) == "echo"
    for name in ("cousin", "forged"):
        assert "check that the listener's certificate" in hit("blocking", listen(host, name=name, chain="chain"))


@BOTH
def test_a_blocking_interface_method_throws_the_clients_own_errors(host, shop, runtime):
    hit = Client(host, runtime)
    assert hit("fail", shop) == "Raised: KeyError: 'sold out'"
    assert hit("missing", shop).startswith("MissingMethodException: cannot call IShop.Missing")
    assert hit("crash", shop).startswith("Lost: ")
    assert hit("fail", f"tcp://127.0.0.1:{free_port()}").startswith("IOException: cannot connect")
    assert hit("fail-deadline", listen(host, "--pool", "nobody")).startswith("Lost: no reply within the client's deadline")


@pytest.mark.needs("mono")
def test_an_error_survives_serialization_on_net_framework(host, shop):
    assert Client(host, "mono")("serialize", shop) == "70 KeyError 'sold out' True"


@BOTH
@MODES
def test_a_deadline_over_tls_throws_lost(host, runtime, mode):
    nobody = listen(host, "--pool", "nobody")
    assert Client(host, runtime)(f"{mode}-deadline", nobody).startswith("Lost: no reply within the client's deadline")


@BOTH
@MODES
def test_errors_name_what_the_caller_has_left_out(host, tcp, tls, runtime, mode):
    hit = Client(host, runtime)
    assert "tls://" in hit(mode, tls.removeprefix("tls://"))
    assert "needs TLS" in hit(mode, tls.replace("tls://", "tcp://"))
    assert "write tcp://" in hit(mode, tcp.replace("tcp://", "tls://"))
    assert "no credentials" in hit(mode, tls, certificate="-", ca="-")
    assert "pass its CA as ca" in hit(mode, tls, ca="-")
    assert "no certificate" in hit(mode, tls, certificate="-")


@BOTH
def test_errors_of_windows_do_not_blame_the_listeners_certificate(host, runtime):
    hit = Client(host, runtime)
    for code, cause in [
        ("8009030E", "MachineKeySet"),
        ("8009030D", "MachineKeySet"),
        ("80090331", "no cipher"),
        ("80090304", "text of Windows"),
    ]:
        error = hit(code, "unused")
        assert cause in error
        assert "check that the listener's certificate" not in error
