"""The client names a working command for a key in PKCS #1 or SEC 1."""
# needs: javac openssl

import re

import fixtures
from support import Site, equal

with Site() as site:
    site.worker("--builtin", "echo")
    client = (*fixtures.java("Zhit"), site.tls_listener("--wait", "30s"), "hello")
    for name, kind in (("rsa", ["rsa:2048"]), ("ec", ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"])):
        signer = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
        certificate = site.run("openssl", "req", "-x509", "-newkey", *kind, "-nodes", "-subj", "/CN=web", "-keyout", "web.key", *signer)
        site.write(f"{name}.pem", certificate + site.run("openssl", "pkey", "-in", "web.key", "-traditional"))
        files = {"ZHIT_CERTIFICATE": f"{name}.pem", "ZHIT_CA": "ca.pem"}
        site.run(*client, env=files, code=1)
        command = re.findall(rf"openssl .* {name}\.pem", site.log("run"))[0]
        site.write(f"{name}.pem", certificate + site.run(*command.split()))
        equal(site.run(*client, env=files), "hello\n")
