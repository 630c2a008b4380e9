"""Java reads only PKCS #8 keys."""

import re

import fixtures
import pytest

pytestmark = pytest.mark.needs("javac", "openssl")

KINDS = {"rsa": ["rsa:2048"], "ec": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]}


@pytest.mark.parametrize("name", KINDS)
def test_the_error_for_a_traditional_key_names_a_command_that_converts_it(site, name):
    site.worker("--builtin", "echo")
    client = (*fixtures.java("Command"), site.tls_listener("--wait", "30s"), "hello")
    signer = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    certificate = site.run("openssl", "req", "-x509", "-newkey", *KINDS[name], "-nodes", "-subj", "/CN=web", "-keyout", "web.key", *signer)
    site.write(f"{name}.pem", certificate + site.run("openssl", "pkey", "-in", "web.key", "-traditional"))
    files = {"ZHIT_CERTIFICATE": f"{name}.pem", "ZHIT_CA": "ca.pem"}
    site.run(*client, env=files, code=1)
    command = re.findall(rf"openssl .* {name}\.pem", site.log("run"))[0]
    site.write(f"{name}.pem", certificate + site.run(*command.split()))
    assert site.run(*client, env=files) == "hello\n"
