"""The client sends the intermediate CA of its .pfx file, and trusts the second CA of a bundle. A last page ends its session over TLS."""
# needs: dotnet openssl

import fixtures
from support import Site, equal, free_port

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

with Site() as site:
    site.run("sh", "-c", CERTIFICATES)
    port = free_port()
    site.worker("--slots", "1", "--builtin", "echo")
    tls = ["--tls-cert", "host.pem", "--tls-key", "host.key", "--tls-clients", "root.pem"]
    site.listener("--wait", "30s", *tls, address=f"127.0.0.1:{port}")
    page = fixtures.dotnet_page(PAGE)
    equal(site.run(*page, f"tls://localhost:{port}", "bundle.pem"), "3\n")
    equal(site.run(*page, f"tls://localhost:{port}", "other.pem"), "refused\n")
