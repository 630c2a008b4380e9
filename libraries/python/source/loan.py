# Serves a caller's own connection, which the worker lends to this thread. See "Lending" in src/worker/README.md for the rules.

from __future__ import annotations

import _socket
import contextlib
import select
import socket
import struct
import sys
import time
from bisect import bisect_left
from collections.abc import Callable
from typing import Any

from .constants import HEAD, NO_SIGPIPE, NO_WAIT, PAYLOAD_BYTES, PEEK_NOW
from .frost import _frost
from .memory import _IN_ORDER, _PAGE_WORDS, _RUNNING, _SLOT_WORDS, _TOTALS_WORDS, _shared
from .replies import frame
from .state import _sockets

_OVER, _OFFERED, _IDLE, _READ, _RUN, _WRITE, _BACK, _GIVEN = range(8)  # The phases, in the lowest bits of a page's first word.
_PHASE, _NEXT_REQUEST = 7, 8
_BEGAN, _ENDED, _BYTES_IN, _FINISHED, _ALL_IN, _ALL_OUT, _LINES, _TIMES, _MICROS = 1, 2, 3, 7, 8, 9, 11, 512, 535  # The page's other words.
_LINES_KEPT, _LINE_WORDS, _LINE = 64, 6, struct.Struct("=8x5Q")
_TIME_STEPS = [size * 10**power for power in range(2, 10) for size in (1, 2, 5)][:22]
_OFFER, _CANCEL = struct.Struct(">5xIQ"), struct.Struct(">cIQ")
_LENT_BYTES, _SMALL_BYTES = 1 << 15, 2000  # The kernel takes such a frame whole or not at all (rule C2): usually, and with any buffer size.
_CLOCK_BOOTTIME = 7


class _Loan:
    """Carries requests and replies that are one short frame each. For anything else, the connection goes back to the worker, and the Hit
    continues over the line. Only the Hit's thread may use a loan, except while `is_running`."""

    is_open = True
    is_finished = False  # Set if the caller has ended the Hit between two requests.
    is_cut = False  # Set if the Hit is over, and the worker expects nothing more on the line.
    is_cancelled = False  # Set if the caller has left, or has cancelled the running request.

    def __init__(self, line: socket.socket, offer: bytes, rights: list[tuple[int, int, bytes]]) -> None:
        slot, self._word = _OFFER.unpack_from(offer)
        self._line, self._found = line, _shared.new_word()
        self._page, self._address = _shared.words[slot * _PAGE_WORDS :], _shared.address + slot * _PAGE_WORDS * 8
        self._calls_at = _shared.calls_at + _TOTALS_WORDS + slot * _SLOT_WORDS
        self._client: Any = None
        if not (rights and rights[0][2]):  # This process has too many open files.
            self.give_back()
            return
        self._file = int.from_bytes(rights[0][2], sys.byteorder)
        self._client = client = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM, 0, self._file)
        _sockets.add(self._client)
        if client.gettimeout() is not None:  # The program has called setdefaulttimeout().
            client.setblocking(True)
        ends = _shared.new_poll()
        ends.register(line, select.POLLIN)
        ends.register(self._file, select.POLLIN)
        self._poll: Callable[..., list[tuple[int, int]]] = ends.poll

    def is_running(self) -> bool:
        return bool(self._word & _PHASE == _RUN)

    def has_input(self) -> bool | None:
        """Waits for the caller's first byte, and returns whether there is one. Returns None if the line has the answer."""
        events = self._wait()
        return self._peek() != b"" if events and events[0][0] == self._file else None

    def receive(self) -> bytes | None:
        """Returns the next request, or None if the loan has ended instead."""
        if not (events := self._wait()):
            return None
        if len(events) > 1 or events[0][0] != self._file:  # The worker has ended the loan or died, or this server is stopping.
            self.is_cut = self._word & _PHASE != _OFFERED
            self.close()
            return None
        if self._word & _PHASE == _OFFERED:  # Until now, another server could still get the Hit.
            if not self._step(_IDLE - _OFFERED):
                return None
            self._client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # Tells the listener that the Hit has begun.
        try:
            data: bytes = self._client.recv(PAYLOAD_BYTES - 1, NO_WAIT)
        except (ConnectionError, BlockingIOError):
            data = b""
        if (size := len(data) - HEAD.size) >= 0 and HEAD.unpack_from(data) == (b"E", size):
            self._page[_BEGAN], self._page[_BYTES_IN] = time.clock_gettime_ns(_CLOCK_BOOTTIME) // 1000, size
            return data[HEAD.size :] if self._step(_NEXT_REQUEST + _RUN - _IDLE) else None  # Rule C1.
        if data:
            self.give_back(data)
        elif self._step(_OVER - _IDLE):
            self.is_finished = True
            self._client.shutdown(socket.SHUT_RDWR)
            self.close()
        return None

    def send(self, reply: bytes) -> bool:
        """Sends an E frame. Returns false if it must take the line instead."""
        page, words, running_at, data = self._page, _shared.words, self._calls_at + _RUNNING, reply + _shared.confirmation
        if len(data) > _SMALL_BYTES and len(data) > min(
            self._client.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) // 2 - 64, _LENT_BYTES
        ):
            return False
        began, size_in, size_out = page[_BEGAN], page[_BYTES_IN], len(reply) - HEAD.size
        ended = time.clock_gettime_ns(_CLOCK_BOOTTIME) // 1000
        if not self._step(_WRITE - _RUN):
            return False
        page[_ENDED], stamp, words[running_at] = ended, words[running_at], 0
        try:
            self._client.send(data, NO_SIGPIPE | NO_WAIT)
        except ConnectionError:
            pass
        except OSError as error:
            if error.errno is None:  # A signal handler has raised it, perhaps after the frame was sent.
                raise
            if self._step(_RUN - _WRITE):
                words[running_at] = stamp
            return False
        if self._step(_IDLE - _WRITE):  # Rule C3.
            micros, finished = max(ended - began, 0), page[_FINISHED]
            page[_TIMES + bisect_left(_TIME_STEPS, micros)] += 1
            page[_MICROS] += micros
            page[_ALL_IN] += size_in
            page[_ALL_OUT] += size_out
            if stamp:
                _shared.count_call(self._calls_at, stamp, micros)
            line = _LINES + finished % _LINES_KEPT * _LINE_WORDS
            _LINE.pack_into(page, line * 8, began, ended, size_in, size_out, 0)
            page[line], page[_FINISHED] = self._word, finished + 1  # Last, because the worker then reads all of the above.
        return True

    def look(self, request: int) -> None:
        """Ends the loan of a running request if the worker has done so, or if the caller has left or sent something."""
        if self._page[0] != self._word:
            self.give_back()
        for file, events in self._poll(0) if self.is_open else ():
            is_caller, has_left = file == self._file, bool(events & (select.POLLHUP | select.POLLERR))
            sent = self._peek() if is_caller else None
            if has_left or sent != b"":  # A caller may close its writing side after its last request.
                # The worker will confirm a cancellation on the line, but too late for a call that asks only once.
                self.is_cancelled = has_left or sent in (_CANCEL.pack(b"C", 8, request), _CANCEL.pack(b"S", 8, request))
                self.give_back()
                return

    def give_back(self, unread: bytes = b"") -> None:
        phase = self._word & _PHASE
        if self._step(_GIVEN - phase):
            self.close()
            with contextlib.suppress(OSError):  # The worker has died.
                self._line.sendall(frame(b"L", bytes([phase]) + unread), NO_SIGPIPE)

    def close(self) -> None:
        """Leaves the phase as it is, so that it still proves which requests never ran. A relayed request would have no such proof."""
        self.is_open = False
        if self._client:
            _sockets.discard(self._client)
            self._client.close()

    def _wait(self) -> list[tuple[int, int]]:
        """Gives the connection back instead if a full collection is due, because the next request's deadline may pass during that."""
        if not _frost.is_frozen:
            return self._poll()
        if (seconds := _frost.seconds_left()) > 0 and (events := self._poll(seconds * 1000)):
            return events
        self.give_back()
        return []

    def _peek(self) -> bytes | None:
        try:
            return bytes(self._client.recv(_CANCEL.size, PEEK_NOW))
        except BlockingIOError:  # The worker has taken the connection back, and has read it.
            return None
        except ConnectionError:
            return b""

    def _step(self, change: int) -> bool:
        """Adds `change` to the shared word, unless the worker has changed it. That ends the loan."""
        self._found[0] = word = self._word
        if _shared.swap(self._address, self._found, word + change, _IN_ORDER, _IN_ORDER):
            self._word = word + change
            return True
        if self._found[0] != word & ~_PHASE | _BACK:
            self.is_cancelled, self.is_cut = True, word & _PHASE != _RUN  # The worker still awaits the reply to a running request.
        self.close()
        return False
