"""Large data in a call: the request's stream and the reply's pieces (docs/calls.md)."""

from __future__ import annotations

import io
import re
from collections.abc import Generator, Iterator
from typing import Any

from zhit._wire.keys import Fields
from zhit._wire.messages import JOIN_BYTES, Packed, Reader
from zhit.server import PIECE, Disconnected, bytes_of

may_have_stream = re.compile(rb'"stream"|\\u00').search

_ENDED = (
    "cannot read the stream: its call has ended; read it before the method returns, "
    "or let the caller accept pieces (in Python, pass zhit.Into(file) beside zhit.Stream), so that a generator runs during the call"
)


class Stream(io.RawIOBase):
    """The rest of a request as a file, which reports EOF only after the E frame.

    The method may read it from another thread, and that thread may outlive the call."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self.unread = memoryview(b"")  # The unread part of the latest piece.
        self._pieces: Iterator[bytes] | None = pieces  # None once the call has ended.
        self._is_whole = False
        self._cut: Disconnected | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while not (unread := self.unread) and not self._is_whole:
            self._receive()
        size = min(len(buffer), len(unread))
        buffer[:size], self.unread = unread[:size], unread[size:]
        return size

    def _receive(self) -> None:
        self.raise_if_cut()
        try:
            piece = next(pieces, None) if (pieces := self._pieces) else None
        except BaseException as error:  # After any exception, the iterator would look exhausted, as if the stream were complete.
            if self._pieces is None and isinstance(error, Disconnected):  # A caller that already has its reply may abort the request.
                raise ValueError(_ENDED) from None
            self._cut = error if isinstance(error, Disconnected) else Disconnected(f"cannot read the stream: {error!r}")
            raise
        if self._pieces is None:  # A caller that already has its reply ends the request early.
            raise ValueError(_ENDED)
        self.unread, self._is_whole = memoryview(piece or b""), piece is None

    def raise_if_cut(self) -> None:
        """Raises the stream's error again, since the method may have swallowed it the first time."""
        if self._cut:
            raise self._cut

    def end_call(self) -> None:
        """Detaches the stream from the connection, which now belongs to later requests."""
        self._pieces = None
        if not self._is_whole:
            self.unread = memoryview(b"")


class RequestReader(Reader):
    """Reads a request to its end, or to the start of its stream. The stream's marker is replaced with a file object."""

    def __init__(self, first: bytes, pieces: Iterator[bytes]) -> None:
        super().__init__()
        self.stream: Stream | None = None
        self._pieces = pieces
        self.feed(first)
        while (not self.stream or self._missing) and (piece := next(pieces, None)) is not None:
            self.feed(piece)

    def _read_line(self, line: bytes) -> None:
        super()._read_line(line)
        if self._message and self._has_markers and may_have_stream(line):
            for holder, key in _arguments(self._message):
                if type(marker := holder[key]) is dict and marker.get("$") == "stream" and repr(marker.get("v")) == "0":
                    self.stream = Stream(self._pieces)
                    holder[key] = io.BufferedReader(self.stream, PIECE)
                    break

    def _add_excess(self, piece: memoryview) -> None:
        if self.stream:
            self.stream.unread = piece
        elif self._has_markers:
            raise ValueError("cannot read the message: it is longer than its buffers, and no argument of a call is a stream")
        else:
            super()._add_excess(piece)


def _arguments(request: Fields) -> Iterator[tuple[Any, int | str]]:
    """For each argument of a call, yields the list or dict that holds it, along with its index or key."""
    if request.get("do", "call") != "call":
        return
    args, kwargs = request.get("args"), request.get("kwargs")
    if type(pickled := request.get("pickled")) is dict:  # The stream is one of the parts that are sent outside the pickle.
        args = pickled.get("v")
    if type(args) is list:
        yield from ((args, index) for index in range(len(args)))
    if type(kwargs) is dict and "$" not in kwargs:
        yield from ((kwargs, name) for name in kwargs)
    elif type(kwargs) is dict and kwargs["$"] == "dict" and type(kwargs.get("v")) is list:
        yield from ((pair, 1) for pair in kwargs["v"] if type(pair) is list and len(pair) == 2)


def as_pieces(generator: Generator[Any, None, Any]) -> Generator[Packed, None, Any]:
    """Yields the items of a method's generator as pieces, and returns its result.

    An empty generator sends an empty piece, which lets the caller empty its file. Its result must agree, because a method may also
    report a failure by returning False, a code or a message before its first item."""
    is_empty = True
    try:
        while True:
            try:
                data = _bytes(next(generator))
            except StopIteration as end:
                result = end.value
                break
            is_empty = False
            line = b'{"piece":%d}\n' % len(data)
            yield line + data if len(data) <= JOIN_BYTES else [line, data]
    finally:
        generator.close()
    if is_empty and (result is None or result is True or (type(result) is int and result == 0)):
        yield b'{"piece":0}\n'
    return result


def _bytes(item: object) -> bytes:
    """Copies any buffer other than `bytes`, because the generator may resize it for the next item."""
    if isinstance(item, bytes):
        return item
    if (view := bytes_of(item)) is None:
        raise TypeError(f"cannot send {type(item).__name__} as a piece: yield bytes, or call the method without accepting pieces")
    return bytes(view)
