"""A client of zhit. Copy this file into your application, or install the Python package of zhit, which contains it.

`zhit listen tcl.sock --wait 5s` creates the socket. Then:

    with Hit("tcl.sock") as hit:
        hit.ask("set x 20")

    async with AsyncHit("tcl.sock") as hit:
        await hit.ask("set x 20")

To reach listeners on other machines, name all of them. If one is unreachable or busy, the client tries the next one:

    Hit("tls://alpha:7000,tls://beta:7000", certificate="web1.pem", ca="ca.pem")

On the command line: python3 zhit.py ADDRESSES REQUEST..., for tls:// with the paths of both files in $ZHIT_CERTIFICATE and $ZHIT_CA."""

from __future__ import annotations

import contextlib
import errno
import io
import math
import os
import random
import re
import select
import signal
import socket
import ssl
import struct
import sys
import threading
import time
import weakref
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Generator, Iterable, Iterator
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, Union

if TYPE_CHECKING:
    import asyncio  # AsyncHit imports it when it is used, because that takes longer than all other imports together.

    from typing_extensions import Buffer, Self

CONNECT_SECONDS = 3  # After that, the client tries the next address. The TLS handshake has the same time again.
CLOSE_SECONDS = 3  # How long `close` waits for the listener, if it must end a session without a request.
LABEL_BYTES = 256  # The listener keeps no more of a label.
PAYLOAD_BYTES = 1 << 16  # The longest payload of a frame that is not part of a body, such as the options.
BODY_FRAME_BYTES = (1 << 31) - 1  # The longest payload of a D or E frame.
UNIX_PATH_BYTES = 107 if sys.platform == "linux" else 103  # The longest path of a Unix socket.
PIECE = 1 << 16  # So many bytes are sent or read at a time.
SHORT = 1 << 12  # The kernel always has room for the first bytes of a request.
# A dead host is noticed within a minute. KEEPALIVE is the name of KEEPIDLE on macOS.
TCP_OPTIONS = {"NODELAY": 1, "KEEPIDLE": 15, "KEEPALIVE": 15, "KEEPINTVL": 15, "KEEPCNT": 3, "USER_TIMEOUT": 60000}
WOULD_WAIT = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)

# A request: text, a buffer such as bytes or an array, or the pieces of a large one. A binary file is read in pieces, too.
Request = Union[str, "Buffer", "Iterable[Buffer]"]
AsyncRequest = Union[Request, "AsyncIterable[Buffer]"]
Duration = Union[float, timedelta, str]  # A number is in seconds. A text has a unit, such as "250ms".
Progress = Callable[[int, int, str], object]  # Gets done, total (0 if unknown) and a text.

_NO_BROKER, _NO_SLOT, _SERVER_FAILED = 4, 5, 6  # Codes of X frames.
_TIMED_OUT = 124  # A code of F frames.
_HEAD = struct.Struct(">cI")
_NUMBERS = {b"F": struct.Struct(">I"), b"P": struct.Struct(">QQ"), b"X": struct.Struct(">IQQ")}  # They precede the text of a frame.
_READ, _WRITE = getattr(select, "POLLIN", 1), getattr(select, "POLLOUT", 4)
_NO_SIGPIPE = getattr(socket, "MSG_NOSIGNAL", 0)
_NO_WAIT = getattr(socket, "MSG_DONTWAIT", 0) if sys.platform == "linux" else 0
_WAKE_SECONDS = 1  # A thread that waits notices after this time at the latest that another thread has closed the Hit.
_BACKLOG_SECONDS = 0.01  # The pause before another attempt, if too many clients wait at a Unix socket.


class Error(Exception):
    """The base of the three errors of a Hit. Each has a `code` and a `reason`."""

    code: int
    reason: str


class Failed(Error):
    """This request has failed, and the Hit goes on. The `code` is 124 if the request took too long, and 125 if you have cancelled it."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(code, reason)
        self.code, self.reason = code, reason

    def __str__(self) -> str:
        return self.reason


class Timeout(Failed):
    """This request took longer than its `timeout`, and has the code 124. It may still run. If it hangs, zhit replaces its server."""


class Busy(Error):
    """No slot was free in time. Nothing ran, so you may send the request again on a new Hit."""

    def __init__(self, reason: str = "", code: int = _NO_SLOT) -> None:
        super().__init__(reason)
        self.code, self.reason = code, reason


class Lost(Error):
    """The Hit has ended. Requests up to number `answered` have a reply. Requests up to `may_have_run` ran, or may have run. You may send
    later ones again on a new Hit. The first request has the number 1."""

    def __init__(self, reason: str, answered: int = 0, may_have_run: int = 0, code: int = _SERVER_FAILED) -> None:
        super().__init__(reason)
        self.code, self.reason = code, reason
        self.answered, self.may_have_run = answered, may_have_run


class _Wait(NamedTuple):
    """A step of `_Connection`: wait until the socket has one of the events, or the time has passed. An earlier return is harmless."""

    events: int
    seconds: float | None = None


_FOR_INPUT, _FOR_ROOM, _FOR_EITHER = _Wait(_READ), _Wait(_WRITE), _Wait(_READ | _WRITE)


class _Connection:
    """The protocol of `Hit` and `AsyncHit`. Its generators yield a `_Wait` instead of blocking, and the subclass waits in its own way."""

    owner: int | None = None  # The process that has connected.
    _may_block = False  # Whether `recv` may wait for the reply to a short request. This saves a system call.

    def __init__(
        self,
        addresses: str | bytes | os.PathLike[str],
        options: str = "",
        certificate: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        *,
        label: str | None = None,
        pool: str | None = None,
        ttl: Duration | None = None,
        hit: str | None = None,
        wait: Duration | None = None,
        timeout: Duration | None = None,
    ) -> None:
        self.addresses = _addresses(addresses)  # Those that have not been tried yet.
        self.options = _options(options, {"label": label, "pool": pool, "ttl": ttl, "hit": hit, "wait": wait, "timeout": timeout})
        self.asked = 0  # The number of the last request.
        self.key: str | None = None  # With `ttl`, this key lets another page continue the Hit: hit=KEY.
        self.over: Error | None = None  # Why this Hit takes no more requests.
        if any(address.startswith("tls://") for address in self.addresses):
            self.tls = _tls_context(certificate, ca)
        self._is_open = self._is_asking = False
        self._is_last = False  # Whether the E frame of this request is in `_unsent`, or has been sent.
        self._cancelled = self._cancel_sent = 0  # Numbers of requests.
        self._lock = threading.RLock()  # Guards the socket against `cancel` and `close` on other threads.
        self._user: int | None = os.getpid()  # The process that may use the connection.
        self._token: io.FileIO | None = None  # After a fork: a pipe with one byte. The process that reads it becomes the user.
        self._prepare()

    def _prepare(self) -> None:
        """The part of the constructor that belongs to the subclass."""

    def _after_fork(self) -> None:
        self._lock = threading.RLock()  # The thread that held the lock does not exist in the child.

    def cancel(self) -> None:
        """Asks the server to stop the running request, and returns at once. Without a running request, it does nothing.

        The request then raises `Failed` with the code 125, unless its reply was faster, and the Hit goes on. If the request has not been
        sent completely, the server learns of this after its last piece."""
        if self._user != os.getpid():
            return
        with self._lock:
            if self._is_asking and self._is_open and self._cancelled != self.asked:
                self._cancelled = self.asked
                if not self._unsent:
                    self._write()

    # Connecting and closing

    def _dial(self, address: str, places: list[tuple[int, Any]]) -> Generator[_Wait, None, None]:
        """Connects to the first of the places that answers. A host name can have several."""
        for number, (family, place) in enumerate(places, 1):
            try:
                yield from self._dial_place(address, family, place)
                return
            except OSError as error:
                _raise_if_foreign(error)
                if number == len(places):
                    raise

    def _dial_place(self, address: str, family: int, place: Any) -> Iterator[_Wait]:
        self._use(socket.socket(family))
        self._is_tcp, self._is_tls = "://" in address, address.startswith("tls://")
        try:
            if not self._start_connecting(place):
                yield from _limited(self._reach(place), "cannot connect")
            if self._is_tcp:
                _keep_alive(self.socket)
            if self._is_tls:
                self._use(self.tls.wrap_socket(self.socket, server_hostname=_host_and_port(address)[0], do_handshake_on_connect=False))
                yield from _limited(self._shake_hands(), "cannot complete the TLS handshake")
        except BaseException:
            self.socket.close()
            raise
        self._input, self._unsent = bytearray(), b""
        self._cancel_sent = 0
        self._can_read = self._can_write = self._is_open = True
        self.owner, _open_hits[id(self)] = os.getpid(), self

    def _use(self, connection: socket.socket) -> None:
        connection.setblocking(False)  # This also overrides socket.setdefaulttimeout().
        self.socket, self._poller = connection, _Poller(connection)

    def _start_connecting(self, place: Any) -> bool:
        """Returns whether the socket is connected already."""
        try:
            self.socket.connect(place)
        except BlockingIOError:
            return False
        return True

    def _reach(self, place: Any) -> Iterator[_Wait]:
        while not self._is_tcp:  # A Unix socket does not go on connecting by itself.
            yield _Wait(0, _BACKLOG_SECONDS)
            if self._start_connecting(place):
                return
        while not self._poller.wait(_WRITE, 0):
            yield _FOR_ROOM
        if code := self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    def _shake_hands(self) -> Iterator[_Wait]:
        assert isinstance(self.socket, ssl.SSLSocket)
        while True:
            try:
                _without_sigpipe(self.socket.do_handshake)
                return
            except ssl.SSLWantReadError:
                wait = _FOR_INPUT
            except ssl.SSLWantWriteError:
                wait = _FOR_ROOM
            yield wait

    def _end_session(self) -> Iterator[_Wait]:
        """Sends the options of a last page that has asked nothing. Otherwise the listener would not know which session has ended."""
        if self.asked or self.over or not self._is_open or not _is_last_page(self.options) or self.owner != os.getpid() or not self._take():
            return
        self.over = Lost("cannot use this Hit: it is closed")
        self._unsent, end = _frame(b"H", self.options), time.monotonic() + CLOSE_SECONDS
        while self._unsent and (left := end - time.monotonic()) > 0:
            yield _Wait(_WRITE, left)
            self._write()
        if not self._is_tls:
            return
        # Closing with unread session tickets would reset the connection, and the listener could lose the options.
        self._shut_down(socket.SHUT_WR)
        while self._can_read and (left := end - time.monotonic()) > 0:
            yield _Wait(_READ, left)
            self._read()
            self._input.clear()

    def _close(self) -> None:
        self.over = self.over or Lost("cannot use this Hit: it is closed", self.asked - self._is_asking, self.asked)
        self._disconnect()

    def _disconnect(self) -> None:
        _open_hits.pop(id(self), None)
        token, self._token = self._token, None
        if token:
            token.close()
        with self._lock:
            if self._is_open:
                self._is_open = self._can_read = self._can_write = False
                if self.owner == os.getpid():  # A child may have a copy of the connection.
                    self._shut_down(socket.SHUT_RDWR)
                self.socket.close()

    def _shut_down(self, how: int) -> None:
        try:
            self.socket.shutdown(how)
        except OSError as error:
            _raise_if_foreign(error)

    # Requests

    def _begin(self) -> None:
        """Counts a new request, or raises the reason why the Hit takes none."""
        if self.over:
            raise self.over
        if self._is_asking:
            raise self._interruption()
        self._is_last = False
        self._is_asking = True  # Before the claim, so that a child that another thread forks now cannot use the Hit, too.
        if self._token or self._user != os.getpid():
            self._claim(self.asked)
        self.asked += 1

    def _interruption(self) -> Lost:
        return Lost("the last request was interrupted, or its reply has not been read to the end", self.asked - 1, self.asked)

    def _take(self) -> bool:
        """Returns whether this process may use the connection. After a fork, the first process that calls this keeps it."""
        token, self._token = self._token, None
        if token:
            with token:
                self._user = os.getpid() if token.read(1) else None
        return self._user == os.getpid()

    def _claim(self, answered: int) -> None:
        if not self._take():
            self.over = Lost("cannot use this Hit: another process has it since a fork; open a Hit in each process", answered, self.asked)
            raise self.over

    def _may_repeat(self, request: object) -> bool:
        """Returns whether another listener may get this request after `Busy`. The pieces of a request can be read only once."""
        return self.asked == 1 and bool(self.addresses) and _whole(request) is not None

    def _exchange(self, frames: Iterator[bytes], progress: Progress | None) -> Iterator[bytes | _Wait]:
        """Sends the frames of a request, and yields the pieces of the reply. `frames` may yield b"" if it has no frame yet."""
        self._send_first(frames)
        buffer = self._input
        while True:
            while len(buffer) < _HEAD.size:
                if wait := self._receive():
                    yield wait
                    self._transfer()
            kind, size = _HEAD.unpack_from(buffer)
            del buffer[: _HEAD.size]
            is_body = kind in b"DE"
            if size > (limit := BODY_FRAME_BYTES if is_body else PAYLOAD_BYTES):
                raise self._invalid(kind, f"it has {size} bytes, and the limit is {limit}")
            payload = b""
            while size:
                length = min(size, PIECE) if is_body else size
                while len(buffer) < length:
                    if wait := self._receive():
                        yield wait
                        self._transfer()
                payload = bytes(buffer[:length])
                del buffer[:length]
                size -= length
                if is_body:
                    yield payload
                    if self._token:  # The caller has forked.
                        self._claim(self.asked - 1)
            failure = None if is_body else self._handle(kind, payload, progress)
            if failure or kind == b"E":
                break
        if self._unsent or not self._is_last:
            yield from self._send_end()
        self._is_asking = False
        if failure:
            raise failure

    def _handle(self, kind: bytes, payload: bytes, progress: Progress | None) -> Failed | None:
        """Handles a frame that is not part of a body. Returns the error if the request has failed."""
        if kind == b"K":
            self.key = payload.decode(errors="replace")
        layout = _NUMBERS.get(kind)
        if not layout:
            return None
        if len(payload) < layout.size:
            raise self._invalid(kind, f"it has {len(payload)} bytes, and needs at least {layout.size}")
        numbers, text = layout.unpack_from(payload), payload[layout.size :].decode(errors="replace")
        if kind == b"F":
            return (Timeout if numbers[0] == _TIMED_OUT else Failed)(numbers[0], text)
        if kind == b"X":
            code, answered, may_have_run = numbers
            self.over = Busy(text, code) if code in (_NO_BROKER, _NO_SLOT) else Lost(text, answered, may_have_run, code)
            raise self.over
        if progress:
            progress(numbers[0], numbers[1], text)
            self._claim(self.asked - 1)
        return None

    def _invalid(self, kind: bytes, why: str) -> Lost:
        self.over = Lost(f"cannot read a frame of type {kind.decode('latin-1')!r}: {why}", self.asked - 1, self.asked)
        return self.over

    def _send_first(self, frames: Iterator[bytes]) -> None:
        self._frames, self._has_sent, self._is_last = frames, False, False
        if self._is_tcp and self._is_open and self._poller.wait(_READ, 0):  # TCP would accept the request even if the stream has ended.
            self._read()
        self._fetch(_frame(b"H", self.options) if self.options and self.asked == 1 else b"")
        self._blocks = self._may_block and self._is_last and len(self._unsent) <= SHORT
        self._write()

    def _send_end(self) -> Iterator[_Wait]:
        """The reply is complete, so the server needs only the end of the request."""
        self._frames = iter([_frame(b"E", b"")])
        if not self._is_last:
            self._fetch()
        while self._unsent:
            yield _FOR_ROOM
            self._write()

    def _fetch(self, before: bytes = b"") -> None:
        """Adds the next frame of the request to the unsent bytes."""
        frame = next(self._frames)
        self._unsent += before + frame
        self._is_last = frame[:1] == b"E"  # In this order, because `cancel` may run between both lines.

    def _receive(self) -> _Wait | None:
        """Receives more of the reply, or returns what to wait for first. The server may answer before it has read the whole request."""
        if not self._can_read:  # Never use an incomplete frame.
            reason = "the connection ended: this request " + ("may have run" if self._has_sent else "did not run")
            self.over = Lost(reason, self.asked - 1, self.asked - (not self._has_sent))
            raise self.over
        if self._blocks and not self._unsent:
            self._read(0)
            return None
        if not self._is_last and not self._unsent and self._can_write:
            self._fetch()
        return _FOR_EITHER if self._unsent else _FOR_INPUT

    def _transfer(self) -> None:
        if self._unsent:
            self._write()
            if not self._is_open or not self._poller.wait(_READ, 0):
                return
        self._read()

    def _write(self) -> None:
        """Sends as many bytes as the socket accepts. A C frame follows the end of a cancelled request."""
        with self._lock:
            if self._unsent and self._can_write:
                try:
                    if self._is_tls or not _NO_SIGPIPE:
                        sent = _without_sigpipe(self.socket.send, self._unsent)
                    else:
                        sent = self.socket.send(self._unsent, _NO_SIGPIPE | _NO_WAIT)
                    self._has_sent, self._unsent = True, self._unsent[sent:]
                except WOULD_WAIT:
                    return
                except OSError as error:
                    self._raise_unless_lost(error)
                    self._can_write = False
                    self._can_read &= isinstance(error, (ConnectionError, ssl.SSLError))  # The connection may still hold the reason.
            if not self._can_write:
                self._unsent = b""
            elif self._cancel_sent != self._cancelled == self.asked and self._is_last and not self._unsent:
                self._cancel_sent, self._unsent = self.asked, _frame(b"C", self.asked.to_bytes(8, "big"))
                self._write()

    def _read(self, flags: int = _NO_WAIT) -> None:
        """Receives the bytes that have arrived."""
        try:
            if self._is_tls:
                with self._lock:  # OpenSSL cannot read and write on two threads at once.
                    received = _without_sigpipe(self.socket.recv, PIECE)
            else:
                received = self.socket.recv(PIECE, flags)
        except WOULD_WAIT:
            self._blocks = False  # The caller may have made the socket non-blocking.
            return
        except OSError as error:
            self._raise_unless_lost(error)
            received = b""
        self._input += received
        if not received:
            self._can_read = self._can_write = False

    def _raise_unless_lost(self, error: OSError) -> None:
        """If the caller has set a timeout on the socket, its error ends the Hit, although it has no errno."""
        if not (isinstance(error, socket.timeout) and self.socket.gettimeout() and str(error).endswith("timed out")):
            _raise_if_foreign(error)


class Hit(_Connection):
    """A connection to one thread of a worker. All requests run on this thread, in order, until the Hit is closed.

    `addresses` is the socket of `zhit listen`, or addresses such as tcp://HOST:PORT and tls://HOST:PORT with commas between them.

    - `label` names the Hit in logs and in `zhit ping`. It may be any text, such as the path of the page.
    - `pool` chooses the pool, if the listener has no `--pool`.
    - `wait` is how long to wait for a slot, before `Busy` is raised. `timeout` is the deadline of each request, after which `Failed` is
      raised. Without them, the flags of the listener apply.
    - `ttl` keeps the Hit for so long after this page. Another page continues it with `hit`, the `key` of this Hit.
    - `certificate` is a PEM file with the certificate chain and the key of this client. `ca` is a PEM file with one or more CAs.
    - `options` has the same options as text, one `key=value` on each line. Never put a visitor's text there: it could add options.

    Threads that call `ask` at the same time wait in turn. Any thread may call `cancel` and `close`. After a fork, the first process that
    sends a request keeps the Hit, and the other processes get `Lost`."""

    def _prepare(self) -> None:
        self._turn = threading.RLock()
        self._connect()

    def _after_fork(self) -> None:
        super()._after_fork()
        self._turn = threading.RLock()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the Hit, unless it has a `ttl`. In a forked child, it closes only the child's copy of the connection."""
        try:
            for wait in self._end_session():
                self._wait(wait)
        finally:
            self._close()

    def ask(self, request: Request, *, progress: Progress | None = None) -> bytes:
        """Sends a request, and returns the reply. Calls `progress(done, total, text)` for each report of the server."""
        with self._turn:
            pieces = self.stream(request, progress=progress)
            first = next(pieces, b"")
            second = next(pieces, None)
            if second is None:
                return first
            reply = io.BytesIO()  # Unlike a list of pieces, it needs the memory only once.
            reply.writelines((first, second))
            reply.writelines(pieces)
            return reply.getvalue()

    def stream(self, request: Request, *, progress: Progress | None = None) -> Generator[bytes, None, None]:
        """Like `ask`, but yields the reply in pieces. If an error is raised, the pieces are not a complete reply.

        If you stop before the last piece, the Hit takes no more requests. To keep it, call `cancel` and read on."""
        frames = _frames(request)
        with self._turn:
            self._begin()
        while True:
            try:
                for step in self._exchange(frames, progress):
                    if isinstance(step, bytes):
                        yield step
                    else:
                        self._wait(step)
                return
            except Busy as busy:
                if busy is not self.over or not self._may_repeat(request):
                    raise
                self._disconnect()
                self._connect(busy)
                self.over, frames = None, _frames(request)

    def _connect(self, error: Exception | None = None) -> None:
        """Connects to one of the remaining addresses. If none of them answers, raises the first error."""
        while self.addresses:
            address = self.addresses.pop()
            try:
                for wait in self._dial(address, _look_up(address)):
                    self._wait(wait)
                # TLS and the sockets of gevent do not support MSG_DONTWAIT.
                self._may_block = bool(_NO_WAIT) and type(self.socket).__module__ == "socket"
                self.socket.setblocking(self._may_block)
                return
            except OSError as why:
                _raise_if_foreign(why)
                error = error or _with_address(why, address)
        raise error or ValueError("no address")

    def _wait(self, wait: _Wait) -> None:
        events, seconds = wait
        if not events:
            time.sleep(seconds or 0)
        elif events != _READ or not self.socket.gettimeout():  # If the caller has set a timeout on the socket, `recv` waits.
            self._poller.wait(events, _WAKE_SECONDS if seconds is None else seconds)


class AsyncHit(_Connection):
    """A `Hit` for asyncio, with the same arguments. It connects in `async with`, in `connect`, or at its first request.

    Tasks that call `ask` at the same time wait in turn. If a task is cancelled during its request, the Hit ends, and later requests raise
    `Lost`. To stop a request and keep the Hit, call `cancel`. Use the Hit only on the thread of its event loop."""

    def _prepare(self) -> None:
        self._turn: asyncio.Lock | None = None  # Python 3.9 can create it only in the event loop.
        self._woken: asyncio.Future[None] | None = None
        self._watches = contextlib.ExitStack()  # Undoes what the current wait has registered with the event loop.
        self._is_closed = False
        self._dial_error: Exception | None = None

    async def __aenter__(self) -> Self:
        return await self.connect()

    async def __aexit__(self, *error: object) -> None:
        await self.close()

    async def connect(self) -> Self:
        """Connects if the Hit has not connected yet, and returns it. Raises `OSError` if no address answers."""
        async with self._get_turn():
            await self._connect_once()
        return self

    async def close(self) -> None:
        """Ends the Hit, unless it has a `ttl`. If another task waits for a reply, it gets `Lost`."""
        try:
            if not self.owner and not self._is_closed and not self._dial_error and _is_last_page(self.options):
                await self.connect()
            for wait in self._end_session():
                await self._wait(wait)
        finally:
            self._is_closed = True
            self._close()

    def cancel(self) -> None:
        super().cancel()
        self._wake()  # The socket may have had no room for the C frame.

    async def ask(self, request: AsyncRequest, *, progress: Progress | None = None) -> bytes:
        """Sends a request, and returns the reply. Calls `progress(done, total, text)`, a plain function, for each report of the server."""
        async with self._get_turn():
            await self._connect_once()
            reply = io.BytesIO()
            async with _closing(self._run(request, progress)) as pieces:
                async for piece in pieces:
                    reply.write(piece)
            return reply.getvalue()

    async def stream(self, request: AsyncRequest, *, progress: Progress | None = None) -> AsyncGenerator[bytes, None]:
        """Like `ask`, but yields the reply in pieces. If an error is raised, the pieces are not a complete reply.

        If you stop before the last piece, the Hit ends. To keep it, call `cancel` and read on."""
        await self.connect()
        async with _closing(self._run(request, progress)) as pieces:
            async for piece in pieces:
                yield piece

    async def _run(self, request: AsyncRequest, progress: Progress | None) -> AsyncGenerator[bytes, None]:
        frames = self._frames_of(request) if isinstance(request, AsyncIterable) else _frames(request)
        self._begin()
        try:
            while True:
                try:
                    for step in self._exchange(frames, progress):
                        if isinstance(step, bytes):
                            yield step
                        else:
                            await self._wait(step)
                    return
                except Busy as busy:
                    if busy is not self.over or not self._may_repeat(request):
                        raise
                    self._disconnect()
                    await self._connect(busy)
                    self.over, frames = None, _frames(request)
        finally:
            if isinstance(frames, Generator):
                frames.close()
            if self._is_asking:  # The reply must not reach the next request, and the server can stop working on it.
                self.over = self.over or self._interruption()
                if self._user == os.getpid():
                    self._disconnect()

    def _frames_of(self, pieces: AsyncIterable[Buffer]) -> Iterator[bytes]:
        """Yields the frames of a request, or b"" while it waits for a piece. A task reads the pieces, so the reply can arrive meanwhile."""
        import asyncio

        async def read_pieces() -> None:
            async for piece in pieces:
                for frame in _data_frames(piece):
                    await frames.put(frame)
                    self._wake()

        frames: asyncio.Queue[bytes] = asyncio.Queue(1)
        reader = asyncio.ensure_future(read_pieces())
        reader.add_done_callback(lambda _: self._wake())
        try:
            while not (frames.empty() and reader.done()):
                yield b"" if frames.empty() else frames.get_nowait()
            reader.result()
            yield _frame(b"E", b"")
        finally:
            reader.cancel()

    def _get_turn(self) -> asyncio.Lock:
        if not self._turn:
            import asyncio

            self._turn = asyncio.Lock()
        return self._turn

    async def _connect_once(self) -> None:
        if not self.owner:
            if self.over:
                raise self.over
            try:
                await self._connect(self._dial_error)
            except OSError as error:
                self._dial_error = error
                raise

    async def _connect(self, error: Exception | None = None) -> None:
        """Connects to one of the remaining addresses. If none of them answers, raises the first error."""
        import asyncio

        while self.addresses:
            address = self.addresses[-1]  # If the task is cancelled, the next one tries this address again.
            try:
                places = await asyncio.to_thread(_look_up, address) if _has_host_name(address) else _look_up(address)
                with contextlib.closing(self._dial(address, places)) as steps:
                    for wait in steps:
                        await self._wait(wait)
            except OSError as why:
                _raise_if_foreign(why)
                error = error or _with_address(why, address)
            self.addresses.pop()
            if self._is_closed:  # Another task has closed the Hit meanwhile.
                self._disconnect()
                raise self.over or Lost("cannot use this Hit: it is closed")
            if self._is_open:
                return
        raise error or ValueError("no address")

    def _disconnect(self) -> None:
        if self._is_open and self.owner == os.getpid():
            self._watches.close()  # Before another socket can get the same file descriptor.
            self._wake()
        super()._disconnect()

    async def _wait(self, wait: _Wait) -> None:
        import asyncio

        if self.socket.fileno() < 0:
            return
        loop = asyncio.get_running_loop()
        self._woken = loop.create_future()
        with self._watches:
            if wait.seconds is not None:
                self._watches.callback(loop.call_later(wait.seconds, self._wake).cancel)
            try:
                self._watch(loop, wait.events)
            except NotImplementedError:  # The default event loop of Windows cannot watch sockets.
                threading.Thread(target=self._watch_on_thread, args=(loop, _Poller(self.socket), wait.events), daemon=True).start()
            await self._woken

    def _watch(self, loop: asyncio.AbstractEventLoop, events: int) -> None:
        descriptor = self.socket.fileno()
        if events & _READ:
            loop.add_reader(descriptor, self._wake)
            self._watches.callback(loop.remove_reader, descriptor)
        if events & _WRITE:
            loop.add_writer(descriptor, self._wake)
            self._watches.callback(loop.remove_writer, descriptor)

    def _watch_on_thread(self, loop: asyncio.AbstractEventLoop, poller: _Poller, events: int) -> None:
        poller.wait(events, _WAKE_SECONDS)
        with contextlib.suppress(RuntimeError):  # The event loop has ended.
            loop.call_soon_threadsafe(self._wake)

    def _wake(self) -> None:
        if self._woken and not self._woken.done():
            self._woken.set_result(None)


@contextlib.asynccontextmanager
async def _closing(pieces: AsyncGenerator[bytes, None]) -> AsyncGenerator[AsyncIterable[bytes], None]:
    """Python 3.9 has no `contextlib.aclosing`."""
    try:
        yield pieces
    finally:
        await pieces.aclose()


class _Poller:
    """Waits for one socket. `select` cannot watch high file descriptors, but Windows has no `poll`."""

    def __init__(self, connection: socket.socket) -> None:
        self._descriptor, self._events = connection.fileno(), 0
        self._poll = select.poll() if hasattr(select, "poll") else None

    def wait(self, events: int, seconds: float) -> bool:
        """Returns whether the socket has one of the events, or an error."""
        if self._poll:
            if events != self._events:
                self._poll.register(self._descriptor, events)
                self._events = events
            return bool(self._poll.poll(seconds * 1000))
        watched = [self._descriptor]
        try:
            return any(select.select(watched if events & _READ else [], watched if events & _WRITE else [], watched, seconds))
        except OSError as error:  # Another thread has closed the socket.
            _raise_if_foreign(error)
            return True


# Forks

_open_hits: weakref.WeakValueDictionary[int, _Connection] = weakref.WeakValueDictionary()


def _hits() -> list[_Connection]:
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
        hit._after_fork()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(before=_before_fork, after_in_child=_after_fork)


# Signals


def _raise_if_foreign(error: OSError) -> None:
    """Raises an error that does not come from the socket, such as the TimeoutError of a signal handler."""
    if error.errno is None:
        raise error


def _without_sigpipe(function: Callable[..., Any], *arguments: object) -> Any:
    """Calls a function that may write to a socket and cannot pass MSG_NOSIGNAL. Python ignores SIGPIPE, but a program may change that."""
    if not hasattr(signal, "SIGPIPE") or signal.getsignal(signal.SIGPIPE) is signal.SIG_IGN:
        return function(*arguments)
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGPIPE])
    try:
        return function(*arguments)
    finally:
        if signal.SIGPIPE not in blocked:
            if signal.SIGPIPE in signal.sigpending():
                signal.sigwait([signal.SIGPIPE])
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGPIPE])


# Addresses


def _addresses(text: str | bytes | os.PathLike[str]) -> list[str]:
    """Returns the addresses in a random order."""
    addresses = [address.strip() if "://" in address else address for address in os.fsdecode(text).split(",")]
    for address in addresses:
        if "://" in address:
            _host_and_port(address)
    if len(addresses) > 1:
        random.shuffle(addresses)
    return addresses


def _host_and_port(address: str) -> tuple[str, int]:
    parts = re.fullmatch(r"(?:tcp|tls)://\[?(.+?)\]?:(\d+)", address)
    if not parts or int(parts[2]) > 0xFFFF:
        raise ValueError(f"cannot connect to {address}: write tcp://HOST:PORT or tls://HOST:PORT")
    return parts[1], int(parts[2])


def _has_host_name(address: str) -> bool:
    return "://" in address and not re.fullmatch(r"[\d.]+|.*:.*", _host_and_port(address)[0])


def _look_up(address: str) -> list[tuple[int, Any]]:
    """Returns the family and the socket address of each place that the address stands for."""
    if "://" in address:
        return [(family, place) for family, _, _, _, place in socket.getaddrinfo(*_host_and_port(address), type=socket.SOCK_STREAM)]
    if not hasattr(socket, "AF_UNIX"):
        raise OSError(errno.EAFNOSUPPORT, "this system has no Unix sockets; write tcp://HOST:PORT or tls://HOST:PORT")
    if len(os.fsencode(address)) > UNIX_PATH_BYTES:
        raise OSError(errno.ENAMETOOLONG, f"the path of a Unix socket has at most {UNIX_PATH_BYTES} bytes")
    return [(socket.AF_UNIX, address)]


def _with_address(error: OSError, address: str) -> OSError:
    if "://" not in address:
        error.filename = address
        return error
    named = ConnectionError(f"{address}: {error}")
    named.__cause__ = error
    return named


def _limited(steps: Iterator[_Wait], failure: str) -> Iterator[_Wait]:
    """Yields the steps for at most CONNECT_SECONDS."""
    end = time.monotonic() + CONNECT_SECONDS
    for step in steps:
        left = end - time.monotonic()
        if left <= 0:
            raise TimeoutError(errno.ETIMEDOUT, f"{failure}: timed out after {CONNECT_SECONDS} s (CONNECT_SECONDS)")
        yield _Wait(step.events, step.seconds or left)


def _keep_alive(connection: socket.socket) -> None:
    options = [(socket.IPPROTO_TCP, getattr(socket, "TCP_" + name, None), value) for name, value in TCP_OPTIONS.items()]
    for level, option, value in [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1), *options]:
        try:
            if option is not None:
                connection.setsockopt(level, option, value)
        except OSError as error:  # Some systems lack an option although Python has its name.
            _raise_if_foreign(error)


def _tls_context(certificate: str | os.PathLike[str] | None, ca: str | os.PathLike[str] | None) -> ssl.SSLContext:
    for path in filter(None, (certificate, ca)):
        os.stat(path)  # The errors of OpenSSL do not name a missing file.
    context = ssl.create_default_context(cafile=ca)
    if certificate:
        context.load_cert_chain(certificate)
    return context


# Options


def _options(text: str, named: dict[str, Any]) -> bytes:
    """Returns the payload of the H frame."""
    lines = [text] + [_option(name, value) for name, value in named.items() if value is not None]
    options = "\n".join(filter(None, lines)).encode()
    if len(options) > PAYLOAD_BYTES:
        raise ValueError(f"cannot send options of {len(options)} bytes: the limit is {PAYLOAD_BYTES} (PAYLOAD_BYTES)")
    return options


def _option(name: str, value: Any) -> str:
    """Returns the line of an option."""
    if name == "label":
        value = re.sub(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]", " ", str(value)[:LABEL_BYTES])
        value = value.encode(errors="replace")[:LABEL_BYTES].decode(errors="ignore")
    elif name in ("ttl", "wait", "timeout") and not isinstance(value, str):
        value = f"{_milliseconds(name, value)}ms"
    line = f"{name}={value}"
    if "\n" in line or "\r" in line:
        raise ValueError(f"cannot use the option {name}: it contains a line break")
    return line


def _milliseconds(name: str, value: float | timedelta) -> int:
    problem = f"cannot use the option {name}={value!r}: write a number of seconds that is not negative, a timedelta, or text like '250ms'"
    try:
        seconds = value.total_seconds() if isinstance(value, timedelta) else float(value)
    except TypeError:
        raise TypeError(problem) from None
    if not 0 <= seconds < math.inf:
        raise ValueError(problem)
    return max(round(seconds * 1000), 1) if seconds else 0


def _is_last_page(options: bytes) -> bool:
    """Returns whether the options continue a session without keeping it."""
    if b"hit" not in options:
        return False
    names = {line.partition(b"=")[0].strip() for line in options.split(b"\n")}
    return b"hit" in names and b"ttl" not in names


# Frames


def _frame(kind: bytes, payload: bytes | memoryview) -> bytes:
    return _HEAD.pack(kind, len(payload)) + payload


def _bytes_of(value: Any) -> bytes | memoryview | None:
    """Returns all bytes of a buffer, such as an array of numbers, in the order of its items. Returns None for other values."""
    if isinstance(value, bytes):
        return value
    try:
        view = memoryview(value)
    except TypeError:
        return None
    # An array of objects holds only their addresses, and an array of byte strings pads them with zeros.
    if "O" in re.sub(":.*?:", "", view.format) or view.format.endswith("s"):
        return None
    return view.cast("B") if view.c_contiguous and view.nbytes else view.tobytes()


def _whole(request: object) -> bytes | memoryview | None:
    """Returns the bytes of a request, or None if it comes in pieces."""
    if isinstance(request, (str, bytes)):
        return request.encode() if isinstance(request, str) else request
    return None if hasattr(request, "read") else _bytes_of(request)


def _frames(request: Any) -> Iterator[bytes]:
    """Returns the frames of a request: E if it is short, and otherwise D for each piece, and an empty E."""
    whole = request if isinstance(request, bytes) else _whole(request)
    if whole is not None:
        return iter([_frame(b"E", whole)]) if len(whole) <= PIECE else _frames_of_pieces([whole])
    if hasattr(request, "read"):  # The lines of a file can have any length.
        return _frames_of_pieces(iter(partial(request.read, PIECE), b""))
    if not isinstance(request, Iterable) and not hasattr(request, "__getitem__"):
        raise TypeError(f"cannot send {type(request).__name__} as a request: use text, bytes, a binary file or an iterable of bytes")
    return _frames_of_pieces(request)


def _frames_of_pieces(pieces: Iterable[object]) -> Iterator[bytes]:
    for piece in pieces:
        yield from _data_frames(piece)
    yield _frame(b"E", b"")


def _data_frames(piece: object) -> Iterator[bytes]:
    view = _bytes_of(piece)
    if view is None:
        raise TypeError(f"cannot send {type(piece).__name__} as a piece of a request: use bytes")
    for start in range(0, len(view), PIECE):
        yield _frame(b"D", view[start : start + PIECE])


if __name__ == "__main__":
    sys.tracebacklimit = 0
    if len(sys.argv) < 2:
        sys.exit("usage: python3 zhit.py ADDRESSES REQUEST...")
    with Hit(sys.argv[1], "", os.getenv("ZHIT_CERTIFICATE"), os.getenv("ZHIT_CA")) as hit:
        for word in sys.argv[2:]:
            print(hit.ask(word).decode())
