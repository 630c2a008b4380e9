"""What a TLS listener says about certificates that it cannot use."""

import pytest
from support import ROOT

pytestmark = pytest.mark.needs("openssl")


@pytest.mark.needs("node")
@pytest.mark.parametrize(
    ("flags", "explanation"),
    [
        ("-addext basicConstraints=CA:FALSE", "is self-signed: use"),
        ("-addext basicConstraints=CA:TRUE", "is self-signed and marked as a CA"),
        ("-addext basicConstraints=CA:TRUE -CA ca.pem -CAkey ca.key", "is marked as a CA"),
    ],
)
def test_a_client_learns_why_its_certificate_is_refused(site, flags, explanation):
    site.worker("--builtin", "echo")
    client = ("node", ROOT / "tests/libraries/node/command.mjs", site.tls_listener("--wait", "30s"), "hello")
    site.write("web.pem", site.run(*f"openssl req -x509 -newkey ed25519 -nodes -subj /CN=web -keyout - {flags}".split()))
    site.run(*client, env={"ZHIT_CERTIFICATE": "web.pem", "ZHIT_CA": "ca.pem"}, code=1)
    assert f"your certificate {explanation}" in site.log("run")
