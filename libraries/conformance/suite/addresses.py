"""The addresses at which a tested client finds the other side."""

from __future__ import annotations

import contextlib
import socket
from pathlib import Path

from .certificates import server_context
from .notation import NotationError

BUFFER = 1 << 16  # With larger buffers, the kernel would hide that a client does not read while it writes.

# The start of each kind of TCP address, and the certificate of its listener.
TCP = {
    "tcp": ("tcp://127.0.0.1", None),
    "tcp-by-name": ("tcp://localhost", None),
    "tcp-refusing": ("tcp://127.0.0.1", None),
    "unknown-scheme": ("ftp://127.0.0.1", None),
    "tls": ("tls://localhost", "server"),
    "tls-by-number": ("tls://127.0.0.1", "server"),
    "tls-chain": ("tls://localhost", "server-chain"),
    "tls-second-ca": ("tls://localhost", "server-other-ca"),
    "tls-other-ca": ("tls://localhost", "server-other-ca"),
    "tls-other-name": ("tls://localhost", "server-other-name"),
    "tls-other-number": ("tls://127.0.0.1", "server-other-name"),
}


class Address:
    """A socket of one of the kinds in `TCP`, or `unix` or `unix-missing`."""

    def __init__(self, kind: str, folder: Path, number: int) -> None:
        self.is_listening = kind not in ("unix-missing", "tcp-refusing")
        # A client must send no request there, but it may finish the handshake before it checks the certificate.
        self.is_wrong = kind.startswith("tls-other-")
        self.tls = None
        self._resources = contextlib.ExitStack()
        if kind in ("unix", "unix-missing"):
            path = folder / f"{number}.sock"
            path.unlink(missing_ok=True)
            self.socket, self.text = self._socket(socket.AF_UNIX), str(path)
            if self.is_listening:
                self.socket.bind(self.text)
        elif kind in TCP:
            start, certificate = TCP[kind]
            self.tls = server_context(folder, certificate) if certificate else None
            self.text = f"{start}:{self._bind_port()}"
        else:
            raise NotationError(f"cannot listen at `{kind}`: the kinds of addresses are unix, unix-missing, {', '.join(TCP)}")
        if self.is_listening:
            self.socket.listen()
            self.socket.setblocking(False)

    def _socket(self, family: socket.AddressFamily) -> socket.socket:
        return self._resources.enter_context(socket.socket(family))

    def _bind_port(self) -> int:
        self.socket = self._socket(socket.AF_INET)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            self.socket.setsockopt(socket.SOL_SOCKET, option, BUFFER)
        self.socket.bind(("127.0.0.1", 0))
        port: int = self.socket.getsockname()[1]
        with contextlib.suppress(OSError):  # The name localhost may also stand for ::1. No other program should get the port there.
            self._socket(socket.AF_INET6).bind(("::1", port))
        return port

    def fileno(self) -> int:
        return self.socket.fileno()

    def accept(self, patience: float) -> socket.socket:
        stream = self.socket.accept()[0]
        stream.settimeout(patience)
        return self.tls.wrap_socket(stream, server_side=True) if self.tls else stream

    def close(self) -> None:
        self._resources.close()
