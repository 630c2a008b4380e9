"""Certificate chains and CA bundles in the .NET client."""

import fixtures
import pytest
from support import free_port

pytestmark = pytest.mark.needs("dotnet", "openssl")

CERTIFICATES = """
set -e
make() { name=$1; shift; openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=$name -keyout $name.key -out $name.pem "$@"; }
leaf='-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost'
make other
make root
make middle -CA root.pem -CAkey root.key
make host -CA root.pem -CAkey root.key $leaf
make web -CA middle.pem -CAkey middle.key $leaf
cat other.pem root.pem >bundle.pem
openssl pkcs12 -export -in web.pem -inkey web.key -certfile middle.pem -out web.pfx -passout pass:
"""

# The first two Hits form a session. Unless the second one ends it, the third gets no slot.
PAGE = """
var files = Zhit.Credentials.FromFiles("web.pfx", args[1]);
try
{
    using var first = new Zhit(args[0], ttl: "10m", credentials: files);
    first.Ask(new byte[1]);
    first.Dispose();
    new Zhit(args[0], hit: first.Key, credentials: files).Dispose();
    using var hit = new Zhit(args[0], credentials: files); // It needs the only slot.
    System.Console.WriteLine(hit.Ask(new byte[3]).Length);
}
catch (System.IO.IOException) { System.Console.WriteLine("refused"); }
"""


@pytest.fixture(scope="module")
def address(shared_site):
    shared_site.run("sh", "-c", CERTIFICATES)
    port = free_port()
    shared_site.worker("--slots", "1", "--builtin", "echo")
    tls = ["--tls-cert", "host.pem", "--tls-key", "host.key", "--tls-clients", "root.pem"]
    shared_site.listener("--wait", "30s", *tls, address=f"127.0.0.1:{port}")
    return f"tls://localhost:{port}"


def test_the_client_sends_its_intermediate_ca_and_trusts_the_second_ca_of_a_bundle(shared_site, address):
    assert shared_site.run(*fixtures.dotnet_page(PAGE), address, "bundle.pem") == "3\n"


def test_a_server_from_another_ca_is_refused(shared_site, address):
    assert shared_site.run(*fixtures.dotnet_page(PAGE), address, "other.pem") == "refused\n"
