"""Packs and unpacks messages: one line of JSON, and then raw buffers (docs/calls.md)."""

from __future__ import annotations

import io
import itertools
import json
import re
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NoReturn, Union, cast

from zhit.values import DEPTH, Decoder, Resolve

LINE_BYTES = 64 << 20  # The longest line. Long text and bytes are not part of it.
MESSAGE_BYTES = 2 << 30  # The buffers of a message together.
BUFFERS = 1_000_000  # The number of buffers of a message.
LINE_DEPTH = 3 * DEPTH + 10  # A marker needs up to three levels of brackets.
JOIN_BYTES = 1 << 15  # A message up to this size is sent as one piece.

Message = dict[str, Any]
Packed = Union[bytes, list[Union[bytes, memoryview]]]  # A short message, or the parts of a long one.

_NOT_STRUCTURE = bytes(set(range(256)) - set(b'"[]{}'))
_has_extras = re.compile(rb'"\$"|"buffers"|\\u00').search
_STEPS = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


def _json_writer() -> Callable[[Message, int], Iterable[str]]:
    """`JSONEncoder` creates a new encoder in C for each message, which takes longer than to write a short one. So this creates it once."""
    encoder = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":"))
    internals: Any = json.encoder
    try:
        writer = internals.c_make_encoder(None, encoder.default, internals.encode_basestring, None, ":", ",", False, False, False)
    except (AttributeError, TypeError):  # Another implementation of Python.
        return lambda message, _: [encoder.encode(message)]
    return cast("Callable[[Message, int], Iterable[str]]", writer)


_write_json = _json_writer()
_read_json = json.JSONDecoder(parse_constant=_refuse_constant).raw_decode


def pack(message: Message, buffers: Sequence[bytes | memoryview] = ()) -> Packed:
    """The values of the message come from an `Encoder`, which also has the buffers."""
    total = 0
    if buffers:
        message["buffers"] = sizes = [len(buffer) for buffer in buffers]
        total = _total("send", sizes)
    line = "".join(_write_json(message, 0)).encode("utf-8", "surrogatepass") + b"\n"
    if len(line) + total <= JOIN_BYTES:
        return b"".join([line, *buffers]) if buffers else line
    _check_line("send", len(line) - 1)
    return [line, *buffers]


def unpack(source: bytes | Reader, resolve: Resolve | None = None) -> Message:
    """Returns a message with its values."""
    if isinstance(source, bytes):
        if source.find(b"\n") == len(source) - 1 > 0 and not _has_extras(source):  # Most calls need no more than this.
            return _parse(source[:-1])[1]
        source = collect([source])
    return source.finish(resolve)


def collect(pieces: Iterable[bytes | memoryview]) -> Reader:
    reader = Reader()
    for piece in pieces:
        reader.feed(piece)
    return reader


def _parse(line: bytes) -> tuple[str, Message]:
    """Returns the text of the line, and the message with markers that are not decoded yet."""
    if len(line) > LINE_DEPTH:
        _check_line("read", len(line))
        _check_depth(line)
    try:
        text = line.decode("utf-8", "surrogatepass").strip(" \t\r")
        message, end = _read_json(text)
        if end < len(text):
            raise ValueError("the line goes on after its JSON")
    except ValueError as error:
        raise ValueError(f"cannot read the message: {error}; send one line of JSON, as docs/calls.md describes") from None
    if type(message) is not dict or "$" in message:
        raise ValueError("cannot read the message: its line must be a JSON object without the key $")
    return text, message


class Reader:
    """Collects one message from pieces of any size. Each buffer goes directly to the memory that its value will have."""

    def __init__(self) -> None:
        self._start = bytearray()  # Of a line whose end has not arrived.
        self._line = ""
        self._message: Message | None = None  # With markers that are not decoded yet.
        self._sizes: list[int] = []  # Of the buffers that have not begun, the next one last.
        self._buffers: list[io.BytesIO] = []
        self._missing = 0  # Bytes of the last buffer.
        self._problem: ValueError | None = None

    def feed(self, piece: bytes | memoryview) -> None:
        """After an error, it drops the pieces. So the caller reads the whole message, and the connection stays usable."""
        if self._problem:
            return
        try:
            if self._message is not None:
                self._fill(memoryview(piece))
            elif (end := (piece := bytes(piece)).find(b"\n")) < 0:
                _check_line("read", len(self._start) + len(piece))
                self._start += piece
            else:
                self._read_line(bytes(self._start) + piece[:end])
                self._fill(memoryview(piece)[end + 1 :])
        except ValueError as error:
            self._problem = error

    def finish(self, resolve: Resolve | None = None) -> Message:
        """Returns the message with its values."""
        if self._problem:
            raise self._problem
        if self._message is None:
            raise ValueError("cannot read the message: it has no line feed; send one line of JSON, as docs/calls.md describes")
        if self._missing or self._sizes:
            raise ValueError("cannot read the message: it is shorter than its buffers")
        if '"$"' not in self._line and "\\u0024" not in self._line:
            return self._message
        self._message = None
        decoder = Decoder(self._buffers, resolve)
        self._buffers = []
        message: Message = json.loads(self._line, object_hook=decoder.decode)
        if decoder.problem and "error" not in message:
            raise decoder.problem
        return message

    def _read_line(self, line: bytes) -> None:
        self._start.clear()
        self._line, message = _parse(line)
        if "buffers" in message:
            sizes = message["buffers"]
            if type(sizes) is not list or not all(type(size) is int and size >= 0 for size in sizes):
                raise ValueError("cannot read the message: buffers must be an array of sizes")
            _total("read", sizes)
            self._sizes = sizes[::-1]
        self._message = message

    def _fill(self, piece: memoryview) -> None:
        while True:
            while not self._missing and self._sizes:
                self._missing = self._sizes.pop()
                self._buffers.append(io.BytesIO(bytes(self._missing)))  # Large zeros take no memory before they are overwritten.
            if not piece:
                return
            if not self._missing:
                raise ValueError("cannot read the message: it is longer than its buffers")
            written = self._buffers[-1].write(piece[: self._missing])
            self._missing -= written
            piece = piece[written:]


def _total(verb: str, sizes: list[int]) -> int:
    if len(sizes) > BUFFERS:
        raise ValueError(f"cannot {verb} a message with {len(sizes)} buffers: the limit is {BUFFERS} (BUFFERS); join them")
    if (total := sum(sizes)) > MESSAGE_BYTES:
        raise ValueError(f"cannot {verb} a message with {total} bytes: the limit is {MESSAGE_BYTES} (MESSAGE_BYTES); use several calls")
    return total


def _check_line(verb: str, size: int) -> None:
    if size > LINE_BYTES:
        raise ValueError(f"cannot {verb} more than {LINE_BYTES} bytes of JSON (LINE_BYTES): use bytes, an array, or several calls")


def _check_depth(line: bytes) -> None:
    """The parser of JSON is recursive, so this check must come first."""
    if line.count(b"[") + line.count(b"{") <= LINE_DEPTH:
        return
    structure = line.replace(b"\\\\", b"").replace(b'\\"', b"").translate(None, _NOT_STRUCTURE).replace(b'""', b"")
    brackets = b"".join(structure.split(b'"')[::2])
    if max(itertools.accumulate(map(_STEPS.__getitem__, brackets)), default=0) > LINE_DEPTH:
        raise ValueError(f"cannot read the message: it has more than {LINE_DEPTH} levels of brackets (LINE_DEPTH)")
