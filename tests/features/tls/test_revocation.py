"""After a successful reload, a certificate on a revocation list is out, and no other one is."""

import base64
import json
import subprocess
import textwrap

import pytest
from support import eventually

from .rig import CA, KEYS, REVOKED, Connection, Listener, create

pytestmark = pytest.mark.needs("openssl")

DIGESTS = "sha1", "sha224", "sha256", "sha384", "sha512"


@pytest.fixture
def ca(site):
    return create(site, "ca")


def der_of(text):
    return base64.b64decode("".join(text.splitlines()[1:-1]))


def trouble(site):
    """The exit code of a ping, and the listener's trouble."""
    ping = site.start("zhit", "ping", "--json", stdout=subprocess.PIPE)
    text = ping.communicate()[0].decode()
    return ping.returncode, json.loads(text.splitlines()[0])["listeners"][0]["trouble"]


@pytest.mark.parametrize("key", KEYS)
def test_a_list_with_any_signature_applies_to_every_kind_of_connection(site, key):
    ca = create(site, "ca", key=key)
    listener, valid = Listener(site, ca), ca.issue("valid")
    for digest in DIGESTS:
        revoked = ca.issue(digest)
        connections = {one: (Connection(listener, one), Connection(listener, one)) for one in (valid, revoked)}
        for running, kept in connections.values():
            assert running.ask() == "echo"
            kept.keep()
        listener.append(ca.revoke(revoked, digest=digest))
        listener.reload()
        for one, (running, kept) in connections.items():
            with running, kept, Connection(listener, one, earlier=kept) as resumed:
                assert resumed.socket.session_reused
                assert running.ask() == ("echo" if one is valid else "closed"), digest
                assert kept.ask_again() == "closed", "the files have changed, so it needs a new handshake"
                for answer in resumed.ask(), listener.answer(one):
                    assert answer == "echo" if one is valid else REVOKED in answer, (digest, answer)


@pytest.mark.parametrize(
    "settings",
    [
        "",
        "crlnumber=number\ncrl_extensions=list\n[list]\nissuingDistributionPoint=critical,fullname:URI:http://ca.invalid/1.crl",
        "crlnumber=number\ncrl_extensions=list\n[list]\nissuingDistributionPoint=critical,onlyuser:TRUE",
    ],
    ids=["version 1", "another distribution point", "only users"],
)
def test_the_form_of_a_list_does_not_matter(site, ca, settings):
    flags = "-addext subjectAltName=DNS:web -addext crlDistributionPoints=URI:http://ca.invalid/2.crl"
    listener, web = Listener(site, ca), ca.issue("web", flags)
    listener.append(ca.revoke(web, settings=settings))
    listener.reload()
    assert REVOKED in listener.answer(web)


def test_a_joined_file_is_read_like_a_clean_one(site, ca):
    listener, web = Listener(site, ca), ca.issue("web")
    revocation = ca.revoke(web)
    for content in (
        (ca.text.strip() + revocation).encode(),
        (ca.text + "\ufeff" + revocation).encode(),
        textwrap.indent(ca.text + revocation, "    ").encode(),
        (ca.text + revocation).replace("\n", "\r\n").encode("utf-16"),
        ((site.folder / "ca.key").read_text() + ca.text + revocation).encode(),
    ):
        for text, answer in (content, REVOKED), (ca.text.encode(), "echo"):
            listener.file.write_bytes(text)
            listener.reload()
            assert answer in listener.answer(web), text


def test_an_unusable_file_fails_reload_ping_and_check_until_it_is_repaired(site, ca):
    listener, web = Listener(site, ca), ca.issue("web")
    revocation, line = ca.revoke(web), f"line {len(ca.text.splitlines()) + 1}: "
    files = "tls_cert: door.pem, tls_key: door.key, tls_clients: clients.pem"
    site.write("other.yaml", f"cluster: demo\npools: {{p: {{handler: [cat], listen: {{address: '127.0.0.1:1', {files}}}}}}}")
    for part, cause in (
        (der_of(revocation), line + "this is DER"),
        (revocation.encode("utf-16-le"), line + "the encoding changes"),
        (revocation.replace("X509 CRL", "CERTIFICATE"), line + "this revocation list is labelled CERTIFICATE"),
        (revocation.replace("X509 CRL", "CRL"), line + "this revocation list is labelled CRL"),
        (revocation[:100], line + "this block has no END line"),
        (create(site, "gone", f"{CA} -subj /CN=ca").revoke(web), line + "no CA in the file has signed this"),
        (None, "cannot read"),
    ):
        if part:
            listener.append(part)
        else:
            listener.file.unlink()
        assert cause in listener.reload(code=3)
        code, text = trouble(site)
        assert code == 3 and cause in text, text
        before = len(site.log("run"))
        site.run("zhit", "check", "other.yaml", code=3)
        assert cause in " ".join(site.log("run")[before:].split())
        assert listener.answer(web) == "echo", "the last usable file stays in use"
        listener.file.write_text(ca.text)
        listener.reload()
        assert trouble(site) == (0, None)


def test_ping_follows_the_file_without_a_reload(site, ca):
    listener = Listener(site, ca)
    listener.file.write_text("")
    eventually("ping fails", lambda: trouble(site)[0] == 3)
    listener.reload(code=3)
    listener.file.write_text(ca.text)
    eventually("ping succeeds", lambda: trouble(site) == (0, None))


def test_a_list_ends_open_hits_without_a_reload_and_during_a_renewal(site, ca):
    listener, web = Listener(site, ca), ca.issue("web")
    with Connection(listener, web) as running:
        assert running.ask() == "echo"
        site.write("door.pem", "-----BEGIN CERTIFICATE-----\n")
        listener.append(ca.revoke(web))
        eventually("the Hit ends", lambda: running.ask() == "closed")
    listener.reload()


def test_a_handshake_that_began_before_the_reload_gets_the_new_list(site, ca):
    listener, web, other = Listener(site, ca), ca.issue("web"), ca.issue("other")
    with Connection(listener, web, shakes_hands=False) as slow:
        assert listener.answer(other) == "echo", "the listener has accepted both connections"
        listener.append(ca.revoke(web))
        listener.reload()
        slow.socket.do_handshake()
        assert REVOKED in slow.ask()


def test_a_revoked_certificate_loses_the_session_that_it_is_using(site, ca):
    listener, web = Listener(site, ca, slots=1), ca.issue("web")
    with Connection(listener, web) as running:
        assert running.ask("ttl=1h") == "echo"
        listener.append(ca.revoke(web))
        listener.reload()
        assert listener.answer(ca.issue("other")) == "echo"


@pytest.mark.parametrize("trusted", ["root", "root upper lower", "root lower upper", "upper lower", "root lower"])
def test_a_revoked_ca_takes_everything_below_it_along(site, trusted):
    root = create(site, "root")
    upper, sibling = root.issue("upper", CA), root.issue("sibling", CA)
    lower = upper.issue("lower", CA)
    web, other = lower.issue("web"), sibling.issue("other")
    listener = Listener(site, sibling, *({"root": root, "upper": upper, "lower": lower}[name] for name in trusted.split()))
    with Connection(listener, web) as running:
        assert running.ask() == "echo"
        # A root cannot revoke itself.
        listener.append(root.revoke(upper, root))
        listener.reload()
        assert running.ask() == "closed"
    assert REVOKED in listener.answer(web) and listener.answer(other) == "echo"


def test_a_ca_that_was_issued_again_keeps_its_callers(site):
    root = create(site, "root")
    issuing = root.issue("issuing", CA)
    listener, web = Listener(site, root, issuing), issuing.issue("web")
    with Connection(listener, web) as running:
        assert running.ask() == "echo"
        listener.append(root.revoke(issuing) + root.issue("issuing", CA).text)
        listener.reload()
        assert running.ask() == listener.answer(web) == "echo"


@pytest.mark.parametrize(("key", "digest", "answer"), [("P-256", "sha256", "echo"), ("RSA", "sha256", "echo"), ("P-256", "sha1", REVOKED)])
def test_a_list_is_ignored_only_if_it_is_provably_a_namesakes(site, ca, key, digest, answer):
    old, web = create(site, "old", f"{CA} -subj /CN=ca", key), ca.issue("web")
    listener = Listener(site, old, ca)
    listener.append(old.revoke(web, digest=digest))
    listener.reload()
    assert answer in listener.answer(web)


def test_a_list_applies_although_its_renewed_ca_encodes_its_name_differently(site, ca):
    listener, web = Listener(site, ca), ca.issue("web")
    site.write("printable.cnf", "[req]\nstring_mask=default\ndistinguished_name=req\n")
    renewed = create(site, "ca", f"{CA} -config printable.cnf")
    listener.append(renewed.revoke(web))
    listener.reload()
    assert REVOKED in listener.answer(web)


def test_a_removed_guest_does_not_take_along_a_session_that_another_one_has_resumed(site, ca):
    site.env["ZHIT_LAYOUT"] = str(site.write("layout.yaml", "cluster: demo\naccess: {one: {pools: [default]}, two: {pools: [default]}}"))
    listener, one, two = Listener(site, ca), ca.issue("one"), ca.issue("two")
    with Connection(listener, one) as first:
        assert first.ask("ttl=1h") == "echo"
    with Connection(listener, two) as second:
        assert second.ask(f"hit={first.key}") == "echo"
        site.write("layout.yaml", "cluster: demo\naccess: {two: {pools: [default]}}")
        listener.reload()
        assert second.ask() == "echo"


def test_removing_a_ca_disconnects_nobody(site, ca):
    listener, web = Listener(site, ca), ca.issue("web")
    with Connection(listener, web) as running:
        assert running.ask() == "echo"
        listener.file.write_text(create(site, "next").text)
        listener.reload()
        assert running.ask() == "echo" and "another CA" in listener.answer(web)
