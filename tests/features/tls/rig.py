"""CAs that are run with openssl, a listener that trusts them, and callers that use only Python's `ssl`."""

from __future__ import annotations

import socket
import ssl
import struct
from dataclasses import dataclass

from support import PATIENCE, Site, eventually, free_port

KEYS = {
    "RSA": "RSA -pkeyopt rsa_keygen_bits:2048",
    "P-256": "EC -pkeyopt ec_paramgen_curve:P-256",
    "P-384": "EC -pkeyopt ec_paramgen_curve:P-384",
}
CA = "-addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign,cRLSign"
REVOKED = "has been revoked"


@dataclass(frozen=True)
class Certificate:
    """The files NAME.pem and NAME.key. A caller sends `chain`."""

    site: Site
    name: str
    chain: str

    @property
    def text(self) -> str:
        return (self.site.folder / f"{self.name}.pem").read_text()

    def issue(self, name: str, flags: str = "", key: str = "P-256") -> Certificate:
        """Issues a caller's certificate, or with the flags `CA` that of another CA."""
        flags = flags or f"-addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{name}"
        issued = create(self.site, name, f"-CA {self.name}.pem -CAkey {self.name}.key {flags}", key)
        return Certificate(self.site, name, issued.text + self.chain)

    def revoke(self, *revoked: Certificate, digest: str = "sha256", settings: str = "crlnumber=number") -> str:
        """Returns a new list that names only these certificates."""
        self.site.write("index", "")
        self.site.write("number", "01\n")
        self.site.write("ca.cnf", f"[own]\ndatabase=index\ndefault_md={digest}\ndefault_crl_days=1\n{settings}\n")
        command = f"openssl ca -config ca.cnf -name own -cert {self.name}.pem -keyfile {self.name}.key".split()
        for one in revoked:
            self.site.run(*command, "-revoke", f"{one.name}.pem")
        return self.site.run(*command, "-gencrl")


def create(site: Site, name: str, flags: str = CA, key: str = "P-256") -> Certificate:
    """Creates a certificate, by default a self-signed CA's. It keeps a key that already exists."""
    if not (site.folder / f"{name}.key").exists():
        site.run(*f"openssl genpkey -algorithm {KEYS[key]} -out {name}.key".split())
    site.run(*f"openssl req -x509 -config /dev/null -key {name}.key -subj /CN={name} -out {name}.pem {flags}".split())
    return Certificate(site, name, "")


class Listener:
    """A TLS listener for an echo, whose `--tls-clients` is clients.pem."""

    def __init__(self, site: Site, *authorities: Certificate, slots: int = 4) -> None:
        self.site, self.port = site, free_port()
        self.file = site.write("clients.pem", "".join(one.text for one in authorities))
        create(site, "door", "-addext subjectAltName=DNS:door")
        site.worker("--builtin", "echo", "--slots", str(slots))
        files = "--tls-cert", "door.pem", "--tls-key", "door.key", "--tls-clients", "clients.pem"
        site.listener(*files, "--wait", f"{PATIENCE}s", address=f"127.0.0.1:{self.port}")
        eventually("the broker knows the listener", lambda: str(self.port) in site.run("zhit", "ping", "--json"))

    def append(self, part: str | bytes) -> None:
        with self.file.open("ab") as file:
            file.write(part.encode() if isinstance(part, str) else part)

    def reload(self, code: int = 0) -> str:
        return self.site.run("zhit", "reload", "--layout-only", "--wait", f"{PATIENCE}s", code=code)

    def answer(self, certificate: Certificate) -> str:
        """Returns "echo", or why a new connection is refused."""
        with Connection(self, certificate) as connection:
            return connection.ask()


class Connection:
    """A caller that may keep its connection. It resumes the TLS session of `earlier`, if that is given."""

    def __init__(self, listener: Listener, certificate: Certificate, earlier: Connection | None = None, shakes_hands: bool = True) -> None:
        self.context: ssl.SSLContext = earlier.context if earlier else _context(certificate)
        plain = socket.create_connection(("127.0.0.1", listener.port), PATIENCE)
        session = earlier.session if earlier else None
        self.socket = self.context.wrap_socket(plain, session=session, do_handshake_on_connect=shakes_hands)
        self.session: ssl.SSLSession | None = None
        self.key = ""

    def __enter__(self) -> Connection:  # noqa: PYI034
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def send(self, kind: bytes, payload: bytes = b"") -> None:
        self.socket.sendall(kind + struct.pack(">I", len(payload)) + payload)

    def ask(self, options: str = "") -> str:
        """Returns "echo", "closed", or the text with which the Hit has ended."""
        try:
            if options:
                self.send(b"H", options.encode())
            self.send(b"E", b"echo")
        except OSError:
            pass  # A refusal may be waiting to be read.
        reply = b""
        while (frame := self._receive())[0] not in (b"E", b"X", b""):
            reply += frame[1] if frame[0] == b"D" else b""
            self.key = frame[1].decode() if frame[0] == b"K" else self.key
        self.session = self.socket.session
        return {b"E": reply + frame[1], b"X": frame[1][20:], b"": b"closed"}[frame[0]].decode()

    def keep(self) -> None:
        """Runs a Hit, and ends it without disconnecting."""
        assert self.ask("label=\tkeep\nlabel=") == "echo"
        self.send(b"Q")

    def ask_again(self) -> str:
        """Like `ask`, in a new Hit on the kept connection."""
        self.send(b"A", b"12345678")
        return self.ask() if self._receive() == (b"A", b"12345678") else "closed"

    def _receive(self) -> tuple[bytes, bytes]:
        head = self._read(5)
        return (head[:1], self._read(int.from_bytes(head[1:], "big"))) if len(head) == 5 else (b"", b"")

    def _read(self, count: int) -> bytes:
        found = b""
        try:
            while len(found) < count and (more := self.socket.recv(count - len(found))):
                found += more
        except (ConnectionError, ssl.SSLEOFError):
            pass
        return found


def _context(certificate: Certificate) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    chain = certificate.site.write("chain.pem", certificate.chain)
    context.load_cert_chain(chain, certificate.site.folder / f"{certificate.name}.key")
    return context
