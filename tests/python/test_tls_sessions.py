"""Which Hits share loaded certificates and resume TLS sessions, against the real listener."""

import asyncio
import ctypes
import os
import shutil
import socket
import ssl
import sys
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest
import zhit
from support import Site, free_port

pytestmark = pytest.mark.needs("openssl")

client = sys.modules[zhit.Hit.__init__.__module__]
THREADS = 4
PROGRAMS = Path(__file__).parent / "programs/test_tls_sessions"


@pytest.fixture(scope="module")
def address(shared_site):
    shared_site.worker("--builtin", "echo", "--slots", str(THREADS))
    return shared_site.tls_listener("--wait", "60s")


@pytest.fixture(scope="module")
def other_site():
    """Has the files of another CA."""
    with Site() as site:
        site.tls_listener()
        yield site


@pytest.fixture
def files(address, shared_site, tmp_path, monkeypatch):
    """Copies that no Hit has loaded yet. A slow machine or an earlier test must not end the resuming."""
    monkeypatch.setattr(client, "RELOAD_SECONDS", 3600, raising=False)
    monkeypatch.setattr(client, "LEAKED_SESSIONS", sys.maxsize, raising=False)
    return {option: shutil.copy(shared_site.folder / name, tmp_path) for option, name in (("certificate", "own.pem"), ("ca", "ca.pem"))}


def resumes(address, **files):
    with zhit.Hit(address, **files, keep_connection=False) as hit:
        assert hit.ask(b"x") == b"x"
        return hit.socket.session_reused


def two_hits(address, **files):
    return [resumes(address, **files) for _ in range(2)]


@pytest.mark.modes("program", "gevent", "eventlet")
def test_later_hits_resume_without_loading_the_files(address, files, monkeypatch):
    assert not resumes(address, **files)
    monkeypatch.setattr(ssl, "create_default_context", None)
    assert two_hits(address, **files) == [True, True]


def test_async_hits_resume(address, files):
    async def page():
        async with zhit.AsyncHit(address, **files, keep_connection=False) as hit:
            assert await hit.ask(b"x") == b"x"
            return hit.socket.session_reused

    assert [asyncio.run(page()) for _ in range(3)] == [False, True, True]


def test_threads_never_share_a_session(address, files):
    assert not resumes(address, **files)
    with ThreadPoolExecutor(THREADS) as threads:
        resumed = list(threads.map(lambda _: resumes(address, **files), range(10 * THREADS)))
    assert resumed.count(False) < THREADS


def test_a_forked_child_leaves_the_sessions_to_its_parent(address, files):
    assert not resumes(address, **files)
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # Other tests may have left threads.
        child = os.fork()
    if not child:
        is_right = False
        try:
            is_right = two_hits(address, **files) == [False, True]
        finally:
            os._exit(not is_right)
    assert os.waitpid(child, 0)[1] == 0
    assert resumes(address, **files)


@pytest.mark.parametrize("fork", ["python", "c"])
def test_a_forked_child_closes_descriptors_but_frees_no_tls_object(address, shared_site, fork):
    """Freeing one could wait forever for a lock of OpenSSL."""
    assert shared_site.run(sys.executable, PROGRAMS / "forks.py", address, fork) == "closed\nthe parent continues\n"


def test_an_issuing_ca_suffices_without_its_root(address, shared_site):
    def certify(name, signer, extension):
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{name}.key"]
        shared_site.run("openssl", "req", *key, "-subj", f"/CN={name}", "-out", f"{name}.csr")
        extensions = shared_site.write(f"{name}.extensions", f"{extension}\nsubjectKeyIdentifier=hash\nauthorityKeyIdentifier=keyid\n")
        signing = ["-CA", f"{signer}.pem", "-CAkey", f"{signer}.key", "-set_serial", "2", "-extfile", extensions]
        shared_site.run("openssl", "x509", "-req", "-in", f"{name}.csr", *signing, "-out", f"{name}.pem")

    for name in "issuer", "sibling":
        certify(name, "ca", "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign")
    certify("issued", "issuer", "subjectAltName=DNS:localhost")
    port, folder = free_port(), shared_site.folder
    (folder / "issued.key").chmod(0o600)
    flags = ["--wait", "60s", "--tls-cert", "issued.pem", "--tls-key", "issued.key", "--tls-clients", "ca.pem"]
    shared_site.listener(*flags, address=f"127.0.0.1:{port}")
    issued, files = f"tls://localhost:{port}", {"certificate": folder / "own.pem", "ca": folder / "issuer.pem"}

    async def ask():
        async with zhit.AsyncHit(issued, **files) as hit:
            return await hit.ask(b"x")

    assert not resumes(issued, **files)
    assert asyncio.run(ask()) == b"x"
    with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
        resumes(issued, **{**files, "ca": folder / "sibling.pem"})


def test_on_windows_a_failed_connection_has_the_text_of_winsock(monkeypatch):
    address = f"tcp://127.0.0.1:{free_port()}"
    monkeypatch.setattr(ctypes, "WinError", lambda code: OSError(code, "Winsock's text"), raising=False)
    monkeypatch.setattr(client, "sys", SimpleNamespace(**{**vars(sys), "platform": "win32"}))
    with pytest.raises(OSError, match="Winsock's text"):
        zhit.Hit(address)


def test_a_session_never_serves_another_name_and_a_failed_check_leaves_none(address, files):
    assert not resumes(address, **files)
    for _ in range(2):
        with pytest.raises(OSError, match="IP address mismatch"):
            resumes(address.replace("localhost", "127.0.0.1"), **files)
    assert resumes(address, **files)


@pytest.mark.parametrize("how", ["another path", "overwritten", "renamed"])
@pytest.mark.parametrize(
    ("option", "name", "error", "text"),
    [("ca", "ca.pem", OSError, "CERTIFICATE_VERIFY_FAILED"), ("certificate", "own.pem", zhit.Lost, "certificate")],
)
def test_another_file_takes_effect_at_the_next_hit(address, files, other_site, tmp_path, how, option, name, error, text):
    assert two_hits(address, **files) == [False, True]
    other = shutil.copy(other_site.folder / name, tmp_path / "other.pem")
    if how == "another path":
        files[option] = other
    else:
        (shutil.copy if how == "overwritten" else os.replace)(other, files[option])
    for _ in range(2):
        with pytest.raises(error, match=text):
            resumes(address, **files)


def test_a_file_that_is_rewritten_within_one_tick_of_the_clock_takes_effect(address, files, other_site, monkeypatch):
    """Before Linux 6.13, timestamps advance only every few milliseconds, and on some file systems only every second."""
    own = Path(files["certificate"])
    first, second = (path.read_bytes().ljust(4096, b"\n") for path in (own, other_site.folder / "own.pem"))
    own.write_bytes(first)
    stat, unchanged = os.stat, own.stat()
    monkeypatch.setattr(os, "stat", lambda path, **options: unchanged if path == files["certificate"] else stat(path, **options))
    assert two_hits(address, **files) == [False, True]
    own.write_bytes(second)
    with pytest.raises(zhit.Lost, match="certificate"):
        resumes(address, **files)


def test_a_change_to_the_default_cas_takes_effect_at_the_next_hit(address, files, other_site, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", files.pop("ca"))
    assert two_hits(address, **files) == [False, True]
    monkeypatch.setenv("SSL_CERT_FILE", str(other_site.folder / "ca.pem"))
    with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
        resumes(address, **files)


def test_everything_is_reloaded_in_time_even_if_sessions_are_in_use(address, files, monkeypatch):
    assert not resumes(address, **files)
    clock = time.monotonic
    for share, expected in (0.6, [True, True]), (1.2, [False, True]):
        monkeypatch.setattr(time, "monotonic", lambda share=share: clock() + share * client.RELOAD_SECONDS)
        assert two_hits(address, **files) == expected


def test_a_hit_that_changes_its_context_affects_no_other(address, files):
    misnamed = address.replace("localhost", "127.0.0.1")

    async def page():
        hit = zhit.AsyncHit(misnamed, **files)
        hit.tls.check_hostname = False
        async with hit:
            return await hit.ask(b"x")

    assert asyncio.run(page()) == b"x"
    with pytest.raises(OSError, match="IP address mismatch"):
        resumes(misnamed, **files)


def test_only_a_python_that_leaks_sessions_stops_resuming(address, files, monkeypatch):
    monkeypatch.setattr(client, "LEAKED_SESSIONS", 0)
    assert two_hits(address, **files) == [False, not (3, 10) <= sys.version_info < (3, 12, 7)]


def test_only_the_newest_credentials_stay_loaded(address, files, monkeypatch, tmp_path):
    monkeypatch.setattr(client, "KEPT_CREDENTIALS", 2)
    cas = [shutil.copy(files["ca"], tmp_path / f"{number}.pem") for number in range(3)]
    resumed = [resumes(address, certificate=files["certificate"], ca=cas[number]) for number in (0, 1, 2, 1, 0)]
    assert resumed == [False, False, False, True, False]


def test_a_fork_waits_for_openssl_but_not_for_the_network(address, files, monkeypatch):
    """A child would inherit any lock of OpenSSL that another thread holds."""
    delays_forks = {}

    def note(owner, name):
        function = getattr(owner, name)

        def noting(*args, **kwargs):
            delays_forks.setdefault(name, set()).add(client._importing._is_owned())
            return function(*args, **kwargs)

        monkeypatch.setattr(owner, name, noting)

    locking = {ssl.SSLContext: ("load_verify_locations", "load_cert_chain", "wrap_socket"), ssl.SSLSocket: ("do_handshake", "recv")}
    for owner, names in {**locking, zhit.Hit: ("_wait",), socket: ("getaddrinfo",)}.items():
        for name in names:
            note(owner, name)
    resumes(address, **files)
    assert delays_forks.pop("_wait", {False}) == delays_forks.pop("getaddrinfo") == {False}
    assert delays_forks == {name: {True} for names in locking.values() for name in names}


@pytest.mark.parametrize("create", [zhit.Hit, zhit.AsyncHit, lambda address, **files: zhit.Pool(address=address, **files)])
@pytest.mark.parametrize("option", ["certificate", "ca"])
def test_credentials_are_refused_beside_a_plain_address_and_as_text(address, files, create, option):
    with pytest.raises(ValueError, match=r"tcp://127\.0\.0\.1:1: it is not encrypted"):
        create(f"{address},tcp://127.0.0.1:1", **{option: files[option]})
    with pytest.raises(ValueError, match=f"^cannot use {option}: it contains PEM text; save that in a file, and pass its path$"):
        create(address, **{option: Path(files["certificate"]).read_text()})
