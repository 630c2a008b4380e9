"""A listener explains a self-signed certificate to its client, and warns that it ignores a revocation list."""
# needs: node openssl

from support import LIBRARIES, Site, eventually

with Site() as site:
    site.worker("--builtin", "echo")
    client = ("node", LIBRARIES / "node/zhit.mjs", site.tls_listener("--wait", "30s"), "hello")
    for flags, explanation in (
        ("-addext basicConstraints=CA:FALSE", "is self-signed: use"),
        ("-addext basicConstraints=CA:TRUE", "is self-signed and marked as a CA"),
        ("-addext basicConstraints=CA:TRUE -CA ca.pem -CAkey ca.key", "is marked as a CA"),
    ):
        site.write("web.pem", site.run(*f"openssl req -x509 -newkey ed25519 -nodes -subj /CN=web -keyout - {flags}".split()))
        site.run(*client, env={"ZHIT_CERTIFICATE": "web.pem", "ZHIT_CA": "ca.pem"}, code=1)
        assert f"your certificate {explanation}" in site.log("run")

    assert "CRL" not in site.log("listener")
    site.write("index", "")
    site.write("ca.conf", "[own]\ndatabase = index\ndefault_md = sha256\ndefault_crl_days = 1\n")
    revoked = site.run("openssl", "ca", "-gencrl", "-config", "ca.conf", "-name", "own", "-cert", "ca.pem", "-keyfile", "ca.key")
    site.write("ca.pem", (site.folder / "ca.pem").read_text() + revoked)
    eventually("the warning", lambda: "ignoring the revocation list (CRL)" in site.log("listener"))
