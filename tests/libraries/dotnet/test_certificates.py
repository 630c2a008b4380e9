"""The manual's certificates work on mono."""

import re

import fixtures
import pytest
from support import ROOT, free_port

pytestmark = pytest.mark.needs("mono", "mcs", "openssl")

PAGE = """
class Page
{
    static void Main(string[] words)
    {
        using (var hit = new Zhit(words[0], credentials: Zhit.Credentials.FromFiles("web1.pfx", "ca.pem")))
            System.Console.WriteLine(hit.Ask(new byte[3]).Length);
    }
}
"""


def test_mono_connects_with_the_certificates_from_the_manual(site):
    manual = (ROOT / "docs/security.md").read_text(encoding="utf-8")
    guide = (ROOT / "docs/hosts.md").read_text(encoding="utf-8")
    (commands,) = re.findall(r"```sh continued\n(certify.*?)```", guide, re.DOTALL)
    (export,) = re.findall(r"`(openssl pkcs12 .*?)`", manual, re.DOTALL)
    site.run("bash", "-ec", "mkdir alpha beta web1\n" + commands.replace("DNS:alpha", "DNS:localhost") + " ".join(export.split()))
    port = free_port()
    site.worker("--builtin", "echo")
    tls = ["--tls-cert", "alpha/host.pem", "--tls-key", "alpha/host.key", "--tls-clients", "ca.pem"]
    site.listener("--wait", "30s", *tls, address=f"127.0.0.1:{port}")
    page = fixtures.csharp(fixtures.ZHIT_CS, PAGE, flags=["-define:ZHIT_NO_MAIN"], runtime="mono")
    assert site.run(*page, f"tls://localhost:{port}") == "3\n"
