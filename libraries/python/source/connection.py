# Buffers a connection's input and output, and detects cancellations.

from __future__ import annotations

import contextlib
import select
import socket
import threading
import time
from collections.abc import Iterator

from .constants import (
    BACKLOG_BYTES,
    BACKLOG_SECONDS,
    CLOSE_ON_EXEC,
    FINISHED,
    FLUSH_SECONDS,
    HEAD,
    NO_SIGPIPE,
    OPTIONS_BYTES,
    PEEK_NOW,
    PIECE,
    REQUESTS_AHEAD,
    RIGHTS_BYTES,
)
from .frost import _frost
from .loan import _OFFER, _Loan
from .memory import _shared
from .process import _exit_if_child
from .requests import _parse_options
from .state import _process, _sockets


class _Connection:
    """A buffered socket that spots cancellations (C frames) ahead of the reader. Writes are dropped once the client has disconnected.

    Another thread may read a long request while the Hit's thread writes the reply."""

    slot = "Hit"  # The name for its thread.
    label = ""  # The label that the caller gave its Hit.
    timeout = float("inf")  # The seconds that the worker allows for the first request.
    is_ending = False  # Set when the server is shutting down.
    _scanned = 0  # The offset in `_input` of the first frame that has not been checked for a cancellation.
    _has_left = False  # Unlike `_has_ended`: a client that has finished sending may still be waiting for its reply.
    _awaits_end = False  # Whether the last frame of a body that has arrived is a D.
    _has_request = False  # Whether `begins_hit` has seen the first byte after the options.
    _must_announce = False  # Whether a client that calls this server directly is waiting for a G frame.
    _has_finished_loan = False

    def __init__(self, client: socket.socket) -> None:
        self.socket, self.owner = client, _process
        self.loan: _Loan | None = None  # While it is set, the socket is idle. `_sending` guards it during a request.
        self.request = 0  # The number of the running request.
        self.is_answering = self._has_ended = False
        self.may_be_cut = False  # Whether `cancelled` has returned true during this request. Then the reply may be incomplete.
        self._input, self._output = bytearray(), bytearray()
        self._cancelled: set[int] = set()  # The numbers of cancelled requests. Missed deadlines can queue several.
        self._flush_at = 0.0
        self._reading, self._sending = threading.Lock(), threading.RLock()

    def begins_hit(self) -> bool:
        """Reads the options and returns true if the bytes that have arrived prove that this is a Hit. Otherwise reads nothing."""
        try:
            start = self.socket.recv(OPTIONS_BYTES, PEEK_NOW)
            if not start.startswith((b"H", b"N")):
                return bool(start)
            end = HEAD.size + int.from_bytes(start[1 : HEAD.size], "big")
            if len(start) < end or "broadcast" in (options := _parse_options(start[:1], start[HEAD.size : end])):
                return False
            if start[end : end + 1] == b"L" and _shared.takes_loans:  # One read takes the offer, and any copy of the first request.
                start, rights, _, _ = self.socket.recvmsg(PIECE, RIGHTS_BYTES, CLOSE_ON_EXEC)
                loan = _Loan(self.socket, start[end:], rights)
                self.loan, end = loan if loan.is_open else None, end + _OFFER.size
            else:
                self.socket.recv(end)
            self._has_request = len(start) > end
        except OSError:
            return False
        self.take_options(options)
        return True

    def _follow_loan(self, loan: _Loan) -> None:
        """Returns to the socket if the loan has ended."""
        if not loan.is_open:
            self.loan, self._has_finished_loan, self._has_ended = None, loan.is_finished, loan.is_finished or loan.is_cut
            if loan.is_cancelled:
                self._cancelled.add(self.request)

    def take_options(self, options: dict[str, str]) -> None:
        self.slot, self.label = options.get("slot", self.slot), options.get("label", "")
        self._must_announce = options.get("announce") == "1"
        if (timeout := options.get("timeout", "")).endswith("ms") and timeout[:-2].isdecimal():
            self.timeout = float(timeout[:-2]) / 1000

    def has_input(self) -> bool:
        """Waits for the first byte, and leaves it in the socket. Returns false if the stream ends instead."""
        if self._must_announce:  # The client sends nothing before it has this frame.
            self._must_announce = False
            self._send(HEAD.pack(b"G", 0))
        if self._has_request:
            return True
        if loan := self.loan:
            if (has_input := loan.has_input()) is not None:
                return has_input
            self._follow_loan(loan)
        if _frost.is_frozen:
            _frost.await_input(self.socket)
        try:
            return bool(self.socket.recv(1, socket.MSG_PEEK))
        except ConnectionError:
            return False

    def read(self, size: int) -> bytes:
        """Returns fewer bytes only if the stream has ended."""
        if not self._input and not self._output and self._scanned >= size == PIECE:  # The middle of a long frame needs no buffer.
            if len(piece := self._recv(socket.MSG_WAITALL)) == size:
                self._scanned -= size
                return piece
            self._add(piece)
        while (len(self._input) < size or self._scanned < size) and not self._has_ended:
            if self._output:  # The client may wait for the reply before it sends more.
                self.flush()
            if _frost.is_frozen:
                _frost.await_input(self.socket)
            self._receive()
        result = bytes(self._input[:size])
        del self._input[:size]
        self._scanned -= len(result)
        return result

    def read_short(self) -> bytes | None:
        """A fast path: returns the payload if exactly one complete E frame arrives. Any other input is buffered for `read`."""
        if loan := self.loan:
            if (request := loan.receive()) is not None:
                return request
            self._follow_loan(loan)
        if self._input or self._output or self._has_ended:
            return None
        if _frost.is_frozen:
            _frost.await_input(self.socket)
        received = self._recv()
        if len(received) >= HEAD.size and HEAD.unpack_from(received) == (b"E", len(received) - HEAD.size):
            self._awaits_end = False
            return received[HEAD.size :]
        self._add(received)
        return None

    def in_turn(self, request: Iterator[bytes]) -> Iterator[bytes]:
        """Yields the pieces of a long request. Several threads may each have such an iterator."""
        while True:
            with self._reading:
                piece = next(request, None)
            if piece is None:
                return
            yield piece

    def write(self, data: bytes | memoryview) -> None:
        if len(data) > PIECE:
            self.flush()
            self._send(data)
            return
        self._output += data
        if len(self._output) >= PIECE:
            self.flush()

    def reply(self, frames: bytes | Iterator[bytes | memoryview]) -> None:
        """Sends the result of `reply_to`, which ends the running request."""
        if not isinstance(frames, bytes):
            for part in frames:
                self.write(part)
            frames = b""
        self.is_answering = False
        with self._sending:
            if self._output or not frames:
                self._output += frames
                self.flush()
            elif not ((loan := self.loan) and frames[:1] == b"E" and loan.send(frames)):
                self._send(frames)
            elif not loan.is_open:
                self._follow_loan(loan)

    def flush(self) -> None:
        if self._output:
            with self._sending:
                # Without the GIL, another thread's `write` raises BufferError while `bytes()` reads the buffer. A slice is atomic.
                self._send(data := self._output[:])
                del self._output[: len(data)]  # `write` may have added more.

    def _send(self, data: bytes | bytearray | memoryview) -> None:
        if self.owner != _process:
            _exit_if_child()
        if self.loan and not self._end_loan():
            return
        try:
            self.socket.sendall(data, NO_SIGPIPE)
        except OSError:
            self._has_left = True

    def _end_loan(self) -> bool:
        """Returns whether a frame may now take the socket. Between two requests, the worker would not read it."""
        with self._sending:
            if loan := self.loan:
                if loan.is_open and loan.is_running():
                    loan.give_back()
                self._follow_loan(loan)
            return not (loan and (loan.is_open or loan.is_cut))

    def should_stop(self) -> bool:
        """Call this after each piece of a reply. Flushes the output periodically, and returns whether the request was cancelled."""
        if time.monotonic() < self._flush_at:
            if self._reading.locked():  # The client may wait for this piece before it sends more.
                self.flush()
            return self._has_left
        self.flush()
        self._flush_at = time.monotonic() + FLUSH_SECONDS
        return self.is_cancelled()

    def is_cancelled(self, most: int = 2 * PIECE) -> bool:
        """Reads ahead until `most` bytes are buffered."""
        if self.loan and self.owner == _process:
            with self._sending:
                if (loan := self.loan) and loan.is_open and loan.is_running():
                    loan.look(self.request)
                    self._follow_loan(loan)
        if not self.loan and self.owner == _process and self._reading.acquire(blocking=False):  # Or the reader will see a C frame.
            try:
                self._receive_arrived(most)
            finally:
                self._reading.release()
        return self._has_left or self.request in self._cancelled

    def read_backlog(self) -> None:
        """Lets `is_cancelled` see what follows the part of a request that `call` has left unread: a cancellation, or a premature end.

        It does not wait for the request's E frame, because an endless upload stops only at the reply."""
        if not self.is_cancelled() and len(self._input) >= 2 * PIECE:
            end = time.monotonic() + BACKLOG_SECONDS
            while not self.is_cancelled(BACKLOG_BYTES) and len(self._input) < BACKLOG_BYTES and time.monotonic() < end:
                time.sleep(0.001)
        self._has_left |= self._has_ended and (self._awaits_end or self._scanned > len(self._input))

    def _receive_arrived(self, most: int) -> None:
        poll = select.poll()
        poll.register(self.socket, select.POLLIN)
        while ready := poll.poll(0):
            self._has_left |= bool(ready[0][1] & (select.POLLHUP | select.POLLERR))
            if self._has_ended or len(self._input) >= most:
                break
            self._receive()

    def begin_request(self) -> None:
        self._cancelled.discard(self.request)
        self.request, self.is_answering, self._flush_at = self.request + 1, True, 0.0
        self.may_be_cut = False

    def end_after_request(self) -> None:
        """Makes `answer_requests` return as soon as no request runs. Any thread may call this."""
        self.is_ending = True
        if not self.is_answering:
            with contextlib.suppress(OSError):
                self.socket.shutdown(socket.SHUT_RD)

    def close(self) -> None:
        with self._sending:
            if self.loan:
                self.loan.close()
        try:  # Every Hit runs this, and `suppress` would double the cost.
            if self._has_finished_loan:
                self.socket.send(FINISHED, NO_SIGPIPE)
            self.socket.shutdown(socket.SHUT_RDWR)  # A child process may have a copy of the connection.
        except OSError:
            pass
        _sockets.discard(self.socket)
        self.socket.close()

    def _receive(self) -> None:
        self._add(self._recv())

    def _recv(self, flags: int = 0) -> bytes:
        try:
            received = self.socket.recv(PIECE, flags)
        except OSError:
            received, self._has_left = b"", True
        self._has_ended = not received
        return received

    def _add(self, received: bytes) -> None:
        self._input += received
        while len(self._input) >= (start := self._scanned + HEAD.size):
            kind, size = HEAD.unpack_from(self._input, self._scanned)
            if kind in b"DE":
                self._awaits_end = kind == b"D"
            elif kind == b"C" and size == 8:
                if len(self._input) < start + size:
                    return
                number = int.from_bytes(self._input[start : start + size], "big")
                if self.request <= number <= self.request + REQUESTS_AHEAD:
                    self._cancelled.add(number)
            self._scanned = start + size
