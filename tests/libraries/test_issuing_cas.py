"""A client that trusts only an issuing CA accepts that CA's listeners, and no others below the same root."""

from pathlib import Path

import fixtures
import pytest
from support import LIBRARIES, PATIENCE, Site, Word, free_port

pytestmark = pytest.mark.needs("openssl")

HERE = Path(__file__).parent

# Each listener's chain offers the trusted CA. The impostor has its name, but another key.
CERTIFICATES = """
set -e
make() {
    name=$1; shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name -keyout $name.key -out $name.pem "$@"
}
authority() { name=$1 issuer=$2; shift 2; make $name -CA $issuer.pem -CAkey $issuer.key -addext keyUsage=critical,keyCertSign "$@"; }
leaf() { make $1 -CA $2.pem -CAkey $2.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost; }
make root -addext keyUsage=critical,keyCertSign
make unrelated -addext keyUsage=critical,keyCertSign
authority issuing root
authority sibling root
authority impostor root -subj /CN=issuing
authority branch issuing
leaf web issuing
leaf alone issuing
leaf nested branch
leaf cousin sibling
leaf forged impostor
cat web.key >>web.pem
cat branch.pem issuing.pem root.pem >>nested.pem
cat sibling.pem issuing.pem root.pem >>cousin.pem
cat issuing.pem impostor.pem root.pem >>forged.pem
cat unrelated.pem issuing.pem >bundle.pem
"""

# How each client says that it distrusts a listener.
REFUSALS = {
    "node": "code: 'SELF_SIGNED_CERT_IN_CHAIN'",
    "php": "certificate verify failed",
    "javac": "PKIX path",
    "dotnet": "has a CA that you trust",
}
CLIENTS = pytest.mark.parametrize("tool", [pytest.param(tool, marks=pytest.mark.needs(tool)) for tool in REFUSALS])


@pytest.fixture(scope="module")
def addresses(shared_site: Site) -> dict[str, str]:
    shared_site.run("sh", "-c", CERTIFICATES)
    shared_site.worker("--builtin", "echo")
    found = {}
    for name in ("alone", "nested", "cousin", "forged"):
        port = free_port()
        tls = ["--tls-cert", f"{name}.pem", "--tls-key", f"{name}.key", "--tls-clients", "issuing.pem"]
        shared_site.listener("--wait", f"{PATIENCE}s", *tls, address=f"127.0.0.1:{port}")
        found[name] = f"tls://localhost:{port}"
    return found


def command(tool: str) -> list[Word]:
    if tool == "javac":
        return [*fixtures.java("Command")]
    if tool == "dotnet":
        return fixtures.dotnet("Command")
    return ["node", HERE / "node/command.mjs"] if tool == "node" else ["php", "-d", "display_errors=stderr", HERE / "php/command.php"]


def files(ca: str) -> dict[str, str]:
    return {"ZHIT_CERTIFICATE": "web.pem", "ZHIT_CA": ca}


@CLIENTS
@pytest.mark.parametrize(("listener", "ca"), [("alone", "issuing.pem"), ("nested", "bundle.pem")])
def test_an_issuing_ca_needs_no_root(shared_site: Site, addresses: dict[str, str], tool: str, listener: str, ca: str) -> None:
    assert shared_site.run(*command(tool), addresses[listener], "hello", env=files(ca)) == "hello\n"


@CLIENTS
@pytest.mark.parametrize("listener", ["cousin", "forged"])
def test_another_ca_of_the_same_root_is_refused(shared_site: Site, addresses: dict[str, str], tool: str, listener: str) -> None:
    shared_site.write("run.log", "")
    assert not shared_site.run(*command(tool), addresses[listener], "hello", env=files("issuing.pem"), code=None)
    assert REFUSALS[tool] in shared_site.log("run")


@pytest.mark.needs("php")
def test_php_leaves_no_temporary_file(shared_site: Site, addresses: dict[str, str], tmp_path: Path) -> None:
    env = {**files("issuing.pem"), "TMPDIR": str(tmp_path)}
    assert shared_site.run(*command("php"), addresses["alone"], "hello", env=env) == "hello\n"
    assert not list(tmp_path.iterdir())


@pytest.mark.needs("php")
@pytest.mark.parametrize("setting", [f"open_basedir={LIBRARIES}:{HERE}:web.pem", "sys_temp_dir=/dev/null"], ids=["hidden", "no directory"])
def test_php_accepts_a_marked_ca_or_a_root_if_it_cannot_copy_the_file(shared_site: Site, addresses: dict[str, str], setting: str) -> None:
    shared_site.run("sh", "-ec", "openssl x509 -in issuing.pem -addtrust serverAuth >marked.pem; cat issuing.pem root.pem >whole.pem")
    php, *words = command("php")
    for ca in ("marked.pem", "whole.pem"):
        assert shared_site.run(php, "-d", setting, *words, addresses["alone"], "hello", env=files(ca)) == "hello\n"
