"""How the Node client names and verifies a TLS server."""

import socket
from pathlib import Path

import pytest
from support import LIBRARIES, Site

pytestmark = pytest.mark.needs("node")

# Accepts any certificate, as some releases of Bun do.
CARELESS_RUNTIME = """
const tls = require("node:tls");
const { connect } = tls;
tls.connect = (options) => connect({ ...options, checkServerIdentity() {} });
"""

NAMES = {
    "pages.shop.test": "pages.shop.test",
    "pages.shop.test.": "pages.shop.test",
    "shop_pages_1": "shop_pages_1",
    "127.0.0.1": "none",
    "127.1": "none",
    "pages-.test": "none",
    "x" * 64 + ".test": "none",
}

# Resolves every name to a router on this machine, which refuses each handshake.
PAGE = """
import dns from "node:dns";
import { once } from "node:events";
import tls from "node:tls";

const [library, ...hosts] = process.argv.slice(2);
const { Hit } = await import(library);
const lookup = dns.lookup;
dns.lookup = (_, options, done) => lookup("127.0.0.1", options, done);
let seen;
const router = tls.createServer({
  SNICallback(name, done) {
    seen = name;
    done(new Error("no route"));
  },
});
await once(router.listen(0, "127.0.0.1"), "listening");
for (const host of hosts) {
  seen = "none";
  const refused = once(router, "tlsClientError");
  await Hit.with(`tls://${host}:${router.address().port}`, {}, (hit) => hit.ask("x")).catch(() => {});
  await refused;
  console.log(seen);
}
router.close();
"""


@pytest.mark.needs("openssl")
def test_a_certificate_for_another_host_is_refused_even_if_the_runtime_accepts_it(site):
    site.worker("--builtin", "echo")
    address = site.tls_listener("--wait", "30s")
    client = ("node", "--require", site.write("runtime.cjs", CARELESS_RUNTIME), Path(__file__).with_name("command.mjs"))
    files = {"ZHIT_CERTIFICATE": "own.pem", "ZHIT_CA": "ca.pem"}
    assert site.run(*client, address, "hello", env=files) == "hello\n"
    site.run(*client, address.replace("localhost", "127.0.0.1"), "hello", env=files, code=1)
    assert "ERR_TLS_CERT_ALTNAME_INVALID" in site.log("run")


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("runtime", ["", CARELESS_RUNTIME], ids=["node", "careless"])
def test_only_hits_with_the_same_address_and_files_resume_a_verified_session(site, runtime):
    site.worker("--builtin", "echo")
    address = site.tls_listener("--wait", "30s")
    with Site() as other:
        other.tls_listener()
        site.run("node", "--require", site.write("runtime.cjs", runtime), Path(__file__).with_name("sessions.mjs"), address, other.folder)


def test_the_error_for_a_silent_address_has_a_code(site):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        site.run("node", Path(__file__).with_name("command.mjs"), f"tls://127.0.0.1:{silent.getsockname()[1]}", "hello", code=1)
    assert "code: 'ETIMEDOUT'" in site.log("run")


def test_the_handshake_names_the_server_only_with_a_valid_dns_name(site):
    seen = site.run("node", site.write("page.mjs", PAGE), LIBRARIES / "node/zhit.mjs", *NAMES)
    assert seen.split() == list(NAMES.values())
