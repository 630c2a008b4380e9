"""The client refuses a certificate for another host even if the runtime accepts it, as some releases of Bun do."""
# needs: node openssl

from support import LIBRARIES, Site, equal

CARELESS_RUNTIME = """
const tls = require("node:tls");
const { connect } = tls;
tls.connect = (options) => connect({ ...options, checkServerIdentity() {} });
"""

with Site() as site:
    site.worker("--builtin", "echo")
    address = site.tls_listener("--wait", "30s")
    client = ("node", "--require", site.write("runtime.cjs", CARELESS_RUNTIME), LIBRARIES / "node/zhit.mjs")
    files = {"ZHIT_CERTIFICATE": "own.pem", "ZHIT_CA": "ca.pem"}
    equal(site.run(*client, address, "hello", env=files), "hello\n")
    site.run(*client, address.replace("localhost", "127.0.0.1"), "hello", env=files, code=1)
    assert "ERR_TLS_CERT_ALTNAME_INVALID" in site.log("run")
