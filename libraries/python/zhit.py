"""A client of zhit. `zhit client --wait 5s --listen tcl.sock` creates the socket. Then:
    with Hit("tcl.sock") as hit: hit.ask("set x 20")
Copy this file into your application, or install the Python package of zhit, which contains it.
To reach listeners on other machines, name all of them. If one is unreachable or busy, the client tries the next one:
    Hit("tls://alpha:7000,tls://beta:7000", certificate="web1.pem", ca="ca.pem")  # web1.pem has the certificate and its key
On the command line: python3 zhit.py ADDRESSES REQUEST..., for tls:// with the paths of both files in $ZHIT_CERTIFICATE and $ZHIT_CA."""

from __future__ import annotations

import contextlib
import io
import os
import random
import re
import selectors
import socket
import ssl
import struct
import sys
import threading
import weakref
from collections.abc import Iterable, Iterator
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, Union

if TYPE_CHECKING:
    from typing_extensions import Buffer, Self

CONNECT_SECONDS = 3  # After that, the client tries the next address.
LABEL_BYTES = 256  # The listener keeps no more of a label.
PIECE = 1 << 16  # So many bytes are sent or read at a time.
SHORT = 1 << 12  # The kernel always has room for the first bytes of a request.
# A dead host is noticed within a minute.
TCP_OPTIONS = {"NODELAY": 1, "KEEPIDLE": 15, "KEEPINTVL": 15, "KEEPCNT": 3, "USER_TIMEOUT": 60000}
WOULD_WAIT = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)

# A request: text, a buffer such as bytes or an array, or the pieces of a large one. A binary file is read in pieces, too.
Request = Union[str, "Buffer", "Iterable[Buffer]"]
Duration = Union[float, timedelta, str]  # A number is in seconds. A text has a unit, such as "250ms".


class Error(Exception):
    """The base of the three errors of a Hit."""


class Failed(Error):
    """This request has failed, for the `reason`. The Hit goes on. With the `code` 124, the request took too long."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(code, reason)
        self.code, self.reason = code, reason

    def __str__(self) -> str:
        return self.reason


class Busy(Error):
    """No slot was free in time. Nothing ran, so you may send the request again on a new Hit."""


class Lost(Error):
    """The Hit has ended. Requests up to number `answered` have a reply. Requests up to `may_have_run` ran, or may have run. You may send
    later ones again on a new Hit. The first request has the number 1."""

    def __init__(self, reason: str, answered: int = 0, may_have_run: int = 0) -> None:
        super().__init__(reason)
        self.answered, self.may_have_run = answered, may_have_run


class Hit:
    """A connection to one thread of a worker. All requests run on this thread, in order, until the Hit is closed.

    `addresses` is the socket of `zhit client --listen`, or TCP addresses with commas between them.

    - `label` names the Hit in logs and in `zhit ping`. It may be any text, such as the path of the page.
    - `pool` chooses the pool, if the listener has no `--pool`.
    - `wait` is how long to wait for a slot, before `Busy` is raised. `timeout` is the deadline of each request, after which `Failed` is
      raised. Without them, the flags of the listener apply.
    - `ttl` keeps the Hit for so long after this page. Another page continues it with `hit`, the `key` of this Hit.
    - `options` has the same options as text, one `key=value` on each line. Never put a visitor's text there: it could add options.

    Threads that call `ask` at the same time wait in turn. After a fork, the first process that sends a request keeps the Hit, and the
    other processes get `Lost`."""

    def __init__(
        self,
        addresses: str | bytes | os.PathLike[str],
        options: str = "",
        certificate: str | None = None,
        ca: str | None = None,
        *,
        label: str | None = None,
        pool: str | None = None,
        ttl: Duration | None = None,
        hit: str | None = None,
        wait: Duration | None = None,
        timeout: Duration | None = None,
    ) -> None:
        self.addresses, self.asked = os.fsdecode(addresses).split(","), 0
        self.over: Error | None = None  # Why this Hit takes no more requests.
        self._is_asking = False
        self._turn = threading.RLock()
        self._user: int | None = os.getpid()  # The process that may use the connection.
        self._token: io.FileIO | None = None  # After a fork: a pipe with one byte. The process that reads it becomes the user.
        self.key: str | None = None  # With `ttl`, this key lets another page continue the Hit: hit=KEY.
        named = {"label": label, "pool": pool, "ttl": ttl, "hit": hit, "wait": wait, "timeout": timeout}
        lines = [options, *(_option(name, value) for name, value in named.items() if value is not None)]
        self.options = "\n".join(filter(None, lines)).encode()
        for address in self.addresses:
            if "://" in address and not re.fullmatch(r"(tcp|tls)://.+:\d+", address):
                raise ValueError(f"cannot connect to {address}: write tcp://HOST:PORT or tls://HOST:PORT")
        if any("tls://" in address for address in self.addresses):
            self.tls = ssl.create_default_context(cafile=ca)
            if certificate:
                self.tls.load_cert_chain(certificate)
        random.shuffle(self.addresses)
        self._connect()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the Hit. In a forked child, it closes only the child's copy of the connection."""
        _open_hits.pop(id(self), None)
        if self._token:
            self._token.close()
            self._token = None
        if self.owner == os.getpid():
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()

    def ask(self, request: Request) -> bytes:
        """Sends a request, and returns the reply."""
        with self._turn:
            return b"".join(self.stream(request))

    def stream(self, request: Request) -> Iterator[bytes]:
        """Sends a request, and yields the reply in pieces. So neither must fit into the memory. If you stop before the last piece, or if an
        error is raised, the reply is incomplete. After you have stopped, the Hit takes no more requests."""
        with self._turn:
            if self.over:
                raise self.over
            if self._is_asking:
                raise Lost("the last request was interrupted, or its reply has not been read to the end", self.asked - 1, self.asked)
            self._is_asking = True  # Before the claim, so that a child that another thread forks now cannot use the Hit, too.
            self._claim(self.asked)
            self.asked += 1
        while True:
            try:
                yield from self._exchange(_frames(request))
                return
            except Busy as busy:
                # Nothing ran, so another listener gets the request, unless a part of it has been consumed.
                if self.asked > 1 or _whole(request) is None:
                    raise
                self.close()
                self._connect(busy)
                self.over = None

    def _claim(self, answered: int) -> None:
        """Raises `Lost` if another process may use the connection."""
        token, self._token = self._token, None
        if token:
            with token:
                self._user = os.getpid() if token.read(1) else None
        if self._user != os.getpid():
            self.over = Lost("cannot use this Hit: another process has it since a fork; open a Hit in each process", answered, self.asked)
            raise self.over

    def _connect(self, error: Exception | None = None) -> None:
        """Connects to one of the remaining addresses. If none of them answers, raises the first error."""
        while self.addresses:
            address = self.addresses.pop()
            try:
                self.socket = self._open(address)
                self.socket.setblocking(True)
                self._input, self._is_blocking = bytearray(), True
                self.owner, _open_hits[id(self)] = os.getpid(), self
                return
            except OSError as why:
                why.filename = address
                error = error or (ConnectionError(f"{address}: {why}") if "://" in address else why)
        raise error or ValueError("no address")

    def _open(self, address: str) -> socket.socket:
        tcp = re.fullmatch(r"(\w+)://\[?(.+?)\]?:(\d+)", address)
        if not tcp:
            connection = socket.socket(socket.AF_UNIX)
            connection.connect(address)
            return connection
        scheme, host, port = tcp.groups()
        connection = socket.create_connection((host, int(port)), CONNECT_SECONDS)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in TCP_OPTIONS.items():
            if hasattr(socket, "TCP_" + name):  # Some systems lack some of them.
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, "TCP_" + name), value)
        return self.tls.wrap_socket(connection, server_hostname=host) if scheme == "tls" else connection

    def _exchange(self, frames: Iterator[bytes]) -> Iterator[bytes]:
        """Sends the frames of a request, and yields the reply."""
        options = _frame(b"H", self.options) if self.options and self.asked == 1 else b""
        self._frames, self._sent = frames, 0
        self._next_frame(options)
        while True:
            head = self._read(5)
            kind, size = head[:1], int.from_bytes(head[1:], "big")
            if kind in b"DE":
                for start in range(0, size, PIECE):
                    yield self._read(min(size - start, PIECE))
                    self._claim(self.asked - 1)  # The caller may have forked.
                if kind == b"E":
                    return self._finish()
                continue
            payload = self._read(size)
            if kind == b"K":
                self.key = payload.decode()
            if kind == b"F":
                self._finish()
                raise Failed(int.from_bytes(payload[:4], "big"), payload[4:].decode(errors="replace"))
            if kind == b"X":
                reason, numbers = payload[20:].decode(errors="replace"), struct.unpack(">QQ", payload[4:20])
                self.over = Busy(reason) if payload[3] in (4, 5) else Lost(reason, *numbers)
                raise self.over

    def _next_frame(self, before: bytes = b"") -> None:
        frame = next(self._frames, b"")
        self._unsent, self._is_last = memoryview(before + frame), frame[:1] == b"E"

    def _read(self, size: int) -> bytes:
        while len(self._input) < size:
            received = self._receive()
            if not received:  # Never use an incomplete frame.
                reason = "the connection ended: this request " + ("may have run" if self._sent else "did not run")
                self.over = Lost(reason, self.asked - 1, self.asked - (not self._sent))
                raise self.over
            self._input += received
        result = bytes(self._input[:size])
        del self._input[:size]
        return result

    def _receive(self) -> bytes:
        """Waits for bytes from the server. Meanwhile it sends the request, because the server may answer before it has read all of it."""
        while self._unsent:
            sent = 0
            try:
                self._block(self._is_last and not self._sent and len(self._unsent) <= SHORT)
                sent = self.socket.send(self._unsent)
            except WOULD_WAIT:
                pass
            except OSError as error:  # The connection still holds the reason.
                _raise_if_foreign(error)
                self._unsent = memoryview(b"")
                break
            self._sent += sent
            self._unsent = self._unsent[sent:]
            if not self._unsent:
                self._next_frame()
            if not self._unsent:
                break
            try:
                return self.socket.recv(PIECE)
            except WOULD_WAIT:
                if not sent:
                    with selectors.DefaultSelector() as either:
                        either.register(self.socket, selectors.EVENT_READ | selectors.EVENT_WRITE)
                        either.select()
            except OSError as error:
                _raise_if_foreign(error)
                return b""
        try:
            self._block(True)
            return self.socket.recv(PIECE)
        except OSError as error:
            _raise_if_foreign(error)
            return b""

    def _block(self, is_blocking: bool) -> None:
        if is_blocking != self._is_blocking:
            self.socket.setblocking(is_blocking)
            self._is_blocking = is_blocking

    def _finish(self) -> None:
        """The reply is complete. If the rest of the request is still unsent, the server does not need it any more, but its end."""
        if self._unsent:
            try:
                self._block(True)
                self.socket.sendall(self._unsent)
                if not self._is_last:
                    self.socket.sendall(_frame(b"E", b""))
            except (ConnectionError, ssl.SSLError):  # The connection still holds the reason, and the next request reads it.
                pass
            except OSError as error:  # The next request must not become the rest of this one.
                _raise_if_foreign(error)
                self.over = Lost("the connection ended: this request did not run", self.asked, self.asked)
        self._is_asking = False


_open_hits: weakref.WeakValueDictionary[int, Hit] = weakref.WeakValueDictionary()


def _hits() -> list[Hit]:
    """Returns the open Hits. Other threads may open and close Hits meanwhile."""
    return [hit for reference in _open_hits.valuerefs() if (hit := reference()) is not None]


def _before_fork() -> None:
    for hit in _hits():
        if hit._user == os.getpid() and not hit._token:
            reader, writer = os.pipe()
            os.write(writer, b".")
            os.close(writer)
            token = io.FileIO(reader)
            hit._token = hit._token or token  # Another thread may have forked meanwhile.


def _after_fork() -> None:
    for hit in _hits():
        hit._turn = threading.RLock()  # The thread that held the lock does not exist in the child.


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(before=_before_fork, after_in_child=_after_fork)


def _raise_if_foreign(error: OSError) -> None:
    """Raises an error that does not come from the socket, such as the TimeoutError of a signal handler."""
    if error.errno is None:
        raise error


def _option(name: str, value: Any) -> str:
    """Returns the line of an option."""
    if name == "label":
        value = re.sub(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]", " ", str(value)[:LABEL_BYTES])
        value = value.encode(errors="replace")[:LABEL_BYTES].decode(errors="ignore")
    elif name in ("ttl", "wait", "timeout") and not isinstance(value, str):
        value = f"{(value.total_seconds() if isinstance(value, timedelta) else value) * 1000:.0f}ms"
    line = f"{name}={value}"
    if "\n" in line or "\r" in line:
        raise ValueError(f"cannot use the option {name}: it contains a line break")
    return line


def _frame(kind: bytes, payload: bytes | memoryview) -> bytes:
    return b"".join((kind, len(payload).to_bytes(4, "big"), payload))


def _bytes_of(value: Any) -> memoryview | None:
    """Returns all bytes of a buffer, such as an array of numbers, in the order of its items. Returns None for other values."""
    try:
        view = memoryview(value)
    except TypeError:
        return None
    # An array of objects holds only their addresses, and an array of byte strings pads them with zeros.
    if "O" in re.sub(":.*?:", "", view.format) or view.format.endswith("s"):
        return None
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def _whole(request: Request) -> bytes | memoryview | None:
    """Returns the bytes of a request, or None if it comes in pieces."""
    if isinstance(request, (str, bytes)):
        return request.encode() if isinstance(request, str) else request
    return None if hasattr(request, "read") else _bytes_of(request)


def _frames(request: Any) -> Iterator[bytes]:
    """Yields the frames of a request: E if it is short, and otherwise D for each piece, and an empty E."""
    whole = _whole(request)
    if whole is not None:
        if len(whole) <= PIECE:
            yield _frame(b"E", whole)
            return
        pieces: Iterable[object] = [whole]
    elif hasattr(request, "read"):  # The lines of a file can have any length.
        pieces = iter(partial(request.read, PIECE), b"")
    else:
        pieces = request
    for piece in pieces:
        view = _bytes_of(piece)
        if view is None:
            raise TypeError(f"cannot send {type(piece).__name__} as a piece of a request: use bytes")
        for start in range(0, len(view), PIECE):
            yield _frame(b"D", view[start : start + PIECE])
    yield _frame(b"E", b"")


if __name__ == "__main__":
    sys.tracebacklimit = 0
    hit = Hit(sys.argv[1], "", os.getenv("ZHIT_CERTIFICATE"), os.getenv("ZHIT_CA"))
    for word in sys.argv[2:]:
        print(hit.ask(word).decode())
