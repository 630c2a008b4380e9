"""The .NET client uses its current certificate, only over TLS, and only with the listener that it has dialled."""

import shutil
import subprocess
import sys
from collections.abc import Callable

import fixtures
import pytest
from support import LIBRARIES, Site, free_port

pytestmark = pytest.mark.needs("dotnet", "openssl")

RUNTIMES = ["dotnet", pytest.param("mono", marks=pytest.mark.needs("mono"))]

# The alternative names of `many` need a length of two bytes in DER.
CERTIFICATES = """
set -e
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=CA -addext keyUsage=critical,keyCertSign -keyout ca.key -out ca.pem
openssl genrsa -out own.key 2048
issue() {
    openssl req -new -key own.key -subj /CN=${3:-localhost} -addext subjectAltName=$2 |
        openssl x509 -req -CA ca.pem -CAkey ca.key -set_serial 1 -copy_extensions copy -out $1.pem
    openssl pkcs12 -export -in $1.pem -inkey own.key -certpbe PBE-SHA1-3DES -keypbe PBE-SHA1-3DES -macalg sha1 -passout pass: -out $1.pfx
}
issue web1 DNS:web1
issue web2 DNS:web2
issue renewed DNS:renewed,DNS:WEB1 renamed
issue nameless email:ann@example.test ann
issue bob DNS:bob bob
issue ann DNS:ann ann
issue many $(seq -f DNS:host%g.example -s , 30),IP:127.0.0.1,DNS:LOCALHOST
issue other 'DNS:other,DNS:*.localhost,DNS:127.0.0.1,IP:127.0.0.2'
"""

SERVER = """
import server
server.serve(list, lambda _, request: server.label().split()[0].rstrip(",").encode())
"""


@pytest.fixture(scope="module")
def ports(shared_site: Site) -> dict[str, int]:
    """Starts a listener with each of two certificates. Its pool replies with the name in the client's certificate."""
    shared_site.run("sh", "-c", CERTIFICATES)
    program = shared_site.write("names.py", f"import sys; sys.path.insert(0, {str(LIBRARIES / 'python')!r})" + SERVER)
    shared_site.worker("--server", "--", sys.executable, program)
    found = {}
    for name in ("many", "other"):
        found[name] = free_port()
        tls = ["--tls-cert", f"{name}.pem", "--tls-key", "own.key", "--tls-clients", "ca.pem"]
        shared_site.listener("--wait", "30s", *tls, address=f"127.0.0.1:{found[name]}")
    return found


def client(site: Site, runtime: str, certificate: str, ca: str = "ca.pem") -> Callable[[str], str]:
    command = [*fixtures.dotnet("Renewing", runtime), certificate, ca]
    process = site.start(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def hit(address: str) -> str:
        assert process.stdout
        print(address, file=process.stdin, flush=True)
        return str(process.stdout.readline()).strip()

    return hit


@pytest.mark.parametrize("runtime", RUNTIMES)
def test_a_renewed_file_applies_to_the_next_hit_and_a_broken_one_changes_nothing(
    shared_site: Site, ports: dict[str, int], runtime: str
) -> None:
    address, own = f"tls://localhost:{ports['many']}", shared_site.folder / "own.pfx"
    first, second = ((shared_site.folder / f"{name}.pfx").read_bytes() for name in ("web1", "renewed"))
    own.write_bytes(first)
    hit = client(shared_site, runtime, own.name)
    assert hit(address) == "web1"
    for content in (b"", second[: len(second) // 2]):
        own.write_bytes(content)
        assert hit(address) == "web1"
    own.unlink()
    assert hit(address) == "web1"
    own.write_bytes(second)
    assert hit(address) == "renewed"


@pytest.mark.parametrize("runtime", RUNTIMES)
@pytest.mark.parametrize(
    ("loaded", "stranger", "renewal"),
    [("web1", "web2", "renewed"), ("renewed", "web1", "renewed"), ("nameless", "bob", "ann")],
    ids=["another name", "fewer names", "another subject"],
)
def test_the_files_of_another_identity_are_ignored(
    shared_site: Site, ports: dict[str, int], runtime: str, loaded: str, stranger: str, renewal: str
) -> None:
    def install(name: str, ca: str) -> None:
        shutil.copy(shared_site.folder / f"{name}.pfx", shared_site.folder / "tenant.pfx")
        shutil.copy(shared_site.folder / ca, shared_site.folder / "tenant-ca.pem")

    address, caller = f"tls://localhost:{ports['many']}", "127.0.0.1" if loaded == "nameless" else loaded
    install(loaded, "ca.pem")
    hit = client(shared_site, runtime, "tenant.pfx", "tenant-ca.pem")
    assert hit(address) == caller
    install(stranger, "ca.pem")
    assert hit(address) == caller
    install(stranger, "other.pem")
    assert hit(address) == caller
    install(renewal, "ca.pem")
    assert hit(address) == renewal
    install(renewal, "other.pem")
    assert "has a CA that you trust" in hit(address)


@pytest.mark.parametrize("runtime", RUNTIMES)
@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
def test_the_listeners_certificate_must_name_the_host(shared_site: Site, ports: dict[str, int], runtime: str, host: str) -> None:
    hit = client(shared_site, runtime, "web1.pfx")
    assert hit(f"tls://{host}:{ports['many']}") == "web1"
    assert f"names {host}" in hit(f"tls://{host}:{ports['other']}")


@pytest.mark.parametrize("certificate", ["web1.pfx", "-"])
def test_a_certificate_or_ca_is_refused_if_any_address_is_tcp(shared_site: Site, ports: dict[str, int], certificate: str) -> None:
    error = client(shared_site, "dotnet", certificate)(f"tls://localhost:{ports['many']}, tcp://localhost:{ports['many']}")
    assert error.startswith("System.ArgumentException: cannot use a certificate or CA with tcp://")


@pytest.mark.usefixtures("ports")
def test_pem_text_in_place_of_a_path_is_not_quoted(shared_site: Site) -> None:
    key = (shared_site.folder / "own.key").read_text()
    error = client(shared_site, "dotnet", key)("app.sock")
    assert "it is PEM text" in error
    assert key.splitlines()[1] not in error
