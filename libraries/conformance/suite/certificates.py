"""Creates certificates with the program openssl, each at its first use."""

from __future__ import annotations

import ssl
import subprocess
from functools import cache
from pathlib import Path

from .driver import SetupError

AUTHORITY = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign"
LEAF = "basicConstraints=CA:FALSE\nkeyUsage=critical,digitalSignature\nextendedKeyUsage="
CLIENT = LEAF + "clientAuth"
SERVER = LEAF + "serverAuth\nsubjectAltName=DNS:localhost,IP:127.0.0.1"

# The issuer and the extensions of each certificate.
CERTIFICATES = {
    "ca": (None, AUTHORITY),
    "other-ca": (None, AUTHORITY),
    "intermediate": ("ca", AUTHORITY),
    "client": ("ca", CLIENT),
    "client-rsa": ("ca", CLIENT),
    "client-chain": ("intermediate", CLIENT),
    "server": ("ca", SERVER),
    "server-chain": ("intermediate", SERVER),
    "server-other-ca": ("other-ca", SERVER),
    "server-other-name": ("ca", LEAF + "serverAuth\nsubjectAltName=DNS:other.invalid"),
}


def pem(folder: Path, name: str) -> Path:
    """Returns a file with a CA, with a chain and its key, or with a bundle of CAs such as `other-ca+ca`."""
    path = folder / f"{name}.pem"
    if not path.exists():
        issuer, extensions = CERTIFICATES.get(name, (None, AUTHORITY))
        parts = [_certificate(folder, part) for part in name.split("+")]
        if issuer == "intermediate":
            parts.append(_certificate(folder, issuer))
        if extensions != AUTHORITY:
            parts.append(folder / f"{name}.key")
        path.write_bytes(b"".join(part.read_bytes() for part in parts))
    return path


@cache
def server_context(folder: Path, name: str) -> ssl.SSLContext:
    """Returns the settings of a listener that, like zhit's, demands a certificate of its clients."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem(folder, name))
    context.load_verify_locations(pem(folder, "ca"))
    context.verify_mode = ssl.CERT_REQUIRED
    return context


def _certificate(folder: Path, name: str) -> Path:
    path = folder / f"{name}.crt"
    if path.exists():
        return path
    issuer, extensions = CERTIFICATES[name]
    identifiers = "subjectKeyIdentifier=hash\n" + ("authorityKeyIdentifier=keyid\n" if issuer else "")
    (folder / f"{name}.cnf").write_text(f"[req]\ndistinguished_name=names\n[names]\n[own]\n{extensions}\n{identifiers}")
    key = "rsa:2048" if name.endswith("-rsa") else "ec -pkeyopt ec_paramgen_curve:P-256"
    signer = f"-CA {_certificate(folder, issuer).name} -CAkey {issuer}.key" if issuer else f"-signkey {name}.key"
    serial = list(CERTIFICATES).index(name) + 1
    _openssl(folder, f"req -new -config {name}.cnf -newkey {key} -nodes -keyout {name}.key -subj /CN={name} -out {name}.csr")
    _openssl(folder, f"x509 -req -in {name}.csr {signer} -set_serial {serial} -days 2 -extfile {name}.cnf -extensions own -out {path.name}")
    return path


def _openssl(folder: Path, arguments: str) -> None:
    command = ["openssl", *arguments.split()]
    try:
        subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True)
    except FileNotFoundError:
        raise SetupError("cannot create certificates: install openssl, or pass --skip tls") from None
    except subprocess.CalledProcessError as error:
        raise SetupError(f"cannot create certificates: `{' '.join(command)}` has failed:\n{error.stderr}") from None
