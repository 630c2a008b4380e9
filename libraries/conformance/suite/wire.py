"""One connection to the tested library. No function waits longer than the patience."""

from __future__ import annotations

import contextlib
import fcntl
import socket
import ssl
import termios
import time
from collections.abc import Iterator
from dataclasses import dataclass

from .notation import NUMBERS, show

HEAD = 5
BODY_FRAME_MAX = (1 << 31) - 1
OTHER_FRAME_MAX = 65536
PIECE = 1 << 18
QUIET_SECONDS = 0.05  # So long `receive nothing` listens. On a slow machine it may miss a fault, but it never reports a false one.
SPLIT_SECONDS = 0.02  # So long `split` waits at most until the first part has been read.
SHOWN_BYTES = 48


class Mismatch(Exception):
    """The library has not done what the step expects. The text says what it has done instead."""


class Silence(Mismatch):
    """The library has done nothing for the whole patience."""


@dataclass(frozen=True)
class Frame:
    kind: str
    numbers: tuple[int, ...]
    data: bytes

    def __str__(self) -> str:
        return " ".join(["the frame", self.kind, *map(str, self.numbers), show(self.data)])


class Transcript:
    """The bytes and lines of one conversation, for the report of a failure."""

    def __init__(self) -> None:
        self.lines: list[str] = []

    def note(self, label: str, text: str) -> None:
        self.lines.append(f"{label:9}{text}")

    def note_bytes(self, label: str, data: bytes) -> None:
        more = f" ... ({len(data):,} bytes)" if len(data) > SHOWN_BYTES else ""
        self.note(label, data[:SHOWN_BYTES].hex(" ") + more if data else "the end of the stream")


class Connection:
    def __init__(self, stream: socket.socket, transcript: Transcript, patience: float) -> None:
        self.stream, self.transcript, self.patience = stream, transcript, patience
        self.input = bytearray()
        self.has_ended = False
        stream.settimeout(patience)

    def close(self) -> None:
        self.stream.close()

    def shut_down(self) -> None:
        with contextlib.suppress(OSError):
            self.stream.shutdown(socket.SHUT_WR)

    def send(self, data: bytes) -> None:
        """Sends bytes. If the other side has disconnected, a later step shows whether it was allowed to."""
        if data:
            self.transcript.note_bytes("sent", data)
        rest = memoryview(data)
        try:
            while rest:
                rest = rest[self.stream.send(rest[:PIECE]) :]
        except socket.timeout:
            raise Silence(f"the other side has read nothing for {self.patience:g} s, with {len(rest):,} bytes left") from None
        except OSError as error:
            self.transcript.note("not sent", f"the last {len(rest):,} bytes: {error}")

    def send_split(self, data: bytes, position: int) -> None:
        """Sends bytes so that the other side needs two reads for them."""
        self.send(data[:position])
        end = time.monotonic() + SPLIT_SECONDS
        while self._has_unread_output() and time.monotonic() < end:
            time.sleep(0.0002)
        self.send(data[position:])

    def _has_unread_output(self) -> bool:
        try:
            return any(fcntl.ioctl(self.stream, termios.TIOCOUTQ, bytes(4)))
        except OSError:  # Only Linux can tell.
            return True

    def listen(self, seconds: float) -> bool:
        """Adds the next bytes to the input. Returns whether bytes or the end of the stream have come in time."""
        if self.has_ended:
            return True
        self.stream.settimeout(seconds)
        try:
            data = self.stream.recv(PIECE)
        except (socket.timeout, BlockingIOError, ssl.SSLWantReadError):
            return False
        except OSError:
            data = b""
        finally:
            self.stream.settimeout(self.patience)
        self.transcript.note_bytes("received", data)
        self.input += data
        self.has_ended = not data
        return True

    def fill(self, size: int) -> bool:
        """Waits until the input has so many bytes. Returns False if the stream ends before."""
        while len(self.input) < size and not self.has_ended:
            if not self.listen(self.patience):
                raise Silence(f"nothing for {self.patience:g} s")
        return len(self.input) >= size

    def expect_nothing(self) -> None:
        if self.input or self.listen(QUIET_SECONDS):
            raise Mismatch(show(bytes(self.input)) if self.input else "the end of the stream")

    def frame(self) -> Frame | None:
        """Returns the next frame, or None at the end of the stream."""
        if not self.fill(1):
            return None
        if not self.fill(HEAD):
            raise Mismatch("the end of the stream within the head of a frame")
        kind, size = chr(self.input[0]), int.from_bytes(self.input[1:HEAD], "big")
        sizes = NUMBERS.get(kind, ())
        least, most = sum(sizes), BODY_FRAME_MAX if kind in "DE" else OTHER_FRAME_MAX
        if not least <= size <= most:
            raise Mismatch(f"a frame {kind!r} of {size:,} bytes, but it must have {least} to {most:,}")
        if not self.fill(HEAD + size):
            raise Mismatch(f"the end of the stream within a frame {kind!r} of {size:,} bytes")
        numbers, start = [], HEAD
        for length in sizes:
            numbers.append(int.from_bytes(self.input[start : start + length], "big"))
            start += length
        data = bytes(self.input[start : HEAD + size])
        del self.input[: HEAD + size]
        return Frame(kind, tuple(numbers), data)

    def next_frame(self) -> Frame:
        frame = self.frame()
        if not frame:
            raise Mismatch("the end of the stream")
        return frame

    def waiting_kinds(self) -> Iterator[str]:
        """Yields the type of each frame that has begun to arrive, and leaves it in the input."""
        self.listen(0)
        start = 0
        while start < len(self.input):
            yield chr(self.input[start])
            start += HEAD + int.from_bytes(self.input[start + 1 : start + HEAD], "big")
