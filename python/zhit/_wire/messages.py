"""Packs and unpacks messages: one line of JSON followed by raw buffers (docs/calls.md)."""

from __future__ import annotations

import binascii
import io
import itertools
import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NoReturn, Optional, Union, cast

from zhit._wire.keys import Fields, Reply, Request
from zhit._wire.markers import CannotReceive, Decoder, Load, Resolve
from zhit._wire.values import DEPTH, check_buffers, check_line

LINE_DEPTH = 3 * DEPTH + 10  # A marker needs up to three levels of brackets.
JOIN_BYTES = 1 << 15  # A message up to this size is sent as one piece.
ANY_KEY = ""  # As a server's key, this enables pickles for any caller that asks.
INSTANCE = 0  # The handle number of the Hit's own instance.
NATIVE_FORMS = ("ndarray", "columns")  # The forms that a pool without a class accepts in its replies.

_SEND_JSON = "send one line of JSON, as docs/calls.md describes"

_ONE_PICKLE = {"$": "pickle", "v": [{"$": "bytes", "v": 0}]}  # The marker for a pickle that is its message's only buffer.

Packed = Union[bytes, list[Union[bytes, memoryview]]]  # A short message, or the parts of a long one.
Buffers = Optional[list[io.BytesIO]]  # None if the message has neither markers nor buffers.

_NOT_STRUCTURE = bytes(set(range(256)) - set(b'"[]{}'))
_DOLLAR, _BACKSLASH = b"$\\"
_STEPS = {ord("["): 1, ord("{"): 1, ord("]"): -1, ord("}"): -1}


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


def _json_writer() -> Callable[[object, int], Iterable[str]]:
    """Creates the C encoder once, up front.

    `JSONEncoder` looks up its helpers in `json.encoder` for every message, and some applications patch them later to round floats."""
    encoder = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":"))
    internals: Any = json.encoder
    try:
        writer = internals.c_make_encoder(None, encoder.default, internals.encode_basestring, None, ":", ",", False, False, False)
    except (AttributeError, TypeError):  # Not CPython.
        return lambda message, _: [encoder.encode(message)]
    return cast("Callable[[object, int], Iterable[str]]", writer)


_write_json = _json_writer()
_decoder: Any = json.JSONDecoder(parse_constant=_refuse_constant)
read_json, _scan_json = _decoder.raw_decode, _decoder.scan_once


def pack(message: Request | Reply | Fields, buffers: Sequence[bytes | memoryview] = ()) -> Packed:
    """Serializes a message. Its values and `buffers` must come from the same `Encoder`."""
    room = JOIN_BYTES
    if buffers:
        message["buffers"] = sizes = [*map(len, buffers)]  # type: ignore[typeddict-unknown-key]
        room -= sum(sizes)
    line = "".join(_write_json(message, 0)).encode("utf-8", "surrogatepass") + b"\n"
    if len(line) <= room:
        return b"".join([line, *buffers]) if buffers else line
    check_line("send", len(line) - 1)
    return [line, *buffers]


def joined(packed: Packed) -> bytes:
    return packed if isinstance(packed, bytes) else b"".join(packed)


def to_base64(packed: Packed) -> bytes:
    return binascii.b2a_base64(joined(packed), newline=False)


def marked(reply: Packed, key: bytes) -> Packed:
    """Adds `key` to a packed reply, with the value true."""
    start = b'{"%b":true,' % key
    return start + reply[1:] if isinstance(reply, bytes) else [start + reply[0][1:], *reply[1:]]


def unpack(source: bytes | Reader, resolve: Resolve | None = None, load: Load | None = None, is_native: bool = False) -> Reply:
    """Returns a reply with its values decoded. Set `is_native` if the call accepted `NATIVE_FORMS`."""
    reply: Reply = decode(*read(source), resolve, load, is_native, is_native)
    return reply


def read(source: bytes | Reader) -> tuple[Any, Buffers]:
    """Returns a `Request` or `Reply` whose markers are not decoded yet, and its buffers."""
    if not isinstance(source, bytes):
        return source.finish()
    line, has_end, rest = source.partition(b"\n")
    if not has_end:
        return collect([source]).finish()
    message = parse(line)
    if rest or "buffers" in message:
        buffers, end = [], 0
        for size in _sizes(message):
            buffers.append(io.BytesIO(rest[end : (end := end + size)]))
        if end != len(rest):
            raise ValueError(f"cannot read the message: it is {'longer' if end < len(rest) else 'shorter'} than its buffers")
        if buffers:
            return message, buffers
    return message, [] if _has_markers(line) else None


def decode(
    message: Any,
    buffers: Buffers,
    resolve: Resolve | None = None,
    load: Load | None = None,
    plain_arrays: bool = False,
    takes_columns: bool = False,
    takes_tables: bool = False,
) -> Any:
    """Replaces markers with their values. In an error reply, parts that fail to decode are dropped instead of raising."""
    if buffers is None:
        return message
    try:
        if load and len(buffers) == 1 and message.get(key := "pickled" if "pickled" in message else "value") == _ONE_PICKLE:
            message[key] = load([buffers.pop().getvalue()])
        else:
            decode_with(Decoder(buffers, resolve, load, plain_arrays, takes_columns), message, buffers, takes_tables)
    except CannotReceive as error:
        raise TypeError(str(error)) from None
    except RecursionError:
        raise ValueError("cannot read the message: it is nested too deeply for this thread's stack") from None
    if load and "pickled" in message:
        message.update(message.pop("pickled"))
    return message


def decode_with(decoder: Decoder, message: Any, buffers: list[io.BytesIO], takes_tables: bool) -> None:
    decoder.takes_tables = takes_tables and "error" not in message
    buffers.clear()  # This lets the decoder free each buffer once it has been used.
    decoder.decode(message)
    if decoder.problem and "error" not in message:
        raise decoder.problem


def collect(pieces: Iterable[bytes | memoryview]) -> Reader:
    reader = Reader()
    for piece in pieces:
        reader.feed(piece)
    return reader


def _has_markers(line: bytes) -> bool:
    """Looks for a single byte first, which is many times faster than a substring search."""
    return (_DOLLAR in line and b'"$"' in line) or (_BACKSLASH in line and b"\\u0024" in line)


def parse(line: bytes) -> Fields:
    if len(line) > LINE_DEPTH:
        check_line("read", len(line))
        _check_depth(line)
    try:
        text = line.decode("utf-8", "surrogatepass").strip(" \t\r")
        message, end = _scan_json(text, 0)
        if end < len(text):
            raise ValueError("the line goes on after its JSON")
    except (ValueError, StopIteration) as error:
        problem = json.JSONDecodeError("Expecting value", text, error.value) if isinstance(error, StopIteration) else error
        raise ValueError(f"cannot read the message: {problem}; {_SEND_JSON}") from None
    if type(message) is not dict or "$" in message:
        raise ValueError("cannot read the message: its line must be a JSON object without the key $")
    return message


class Reader:
    """Assembles one message from pieces of any size. Each buffer is written straight into the memory that its value will use."""

    def __init__(self) -> None:
        self._start = bytearray()  # The beginning of a line that is still incomplete.
        self._has_markers = False
        self._message: Fields | None = None  # Its markers are not decoded yet.
        self._sizes: list[int] = []  # The sizes of the buffers still to come, in reverse order.
        self._buffers: list[io.BytesIO] = []
        self._missing = 0  # The number of bytes that the current buffer still needs.
        self._problem: ValueError | None = None

    def feed(self, piece: bytes | memoryview) -> None:
        """Adds a piece. After an error, pieces are discarded, so the whole message is still consumed and the connection stays usable."""
        if self._problem:
            return
        try:
            if self._message is not None:
                self._fill(memoryview(piece))
            elif (end := (piece := bytes(piece)).find(b"\n")) < 0:
                check_line("read", len(self._start) + len(piece))
                self._start += piece
            else:
                self._read_line(bytes(self._start) + piece[:end])
                self._fill(memoryview(piece)[end + 1 :])
        except ValueError as error:
            self._problem = error

    def finish(self) -> tuple[Fields, Buffers]:
        if self._problem:
            raise self._problem
        if self._message is None:
            raise ValueError(f"cannot read the message: it has no line feed; {_SEND_JSON}")
        if self._missing or self._sizes:
            raise ValueError("cannot read the message: it is shorter than its buffers")
        return self._message, self._buffers if self._buffers or self._has_markers else None

    def _read_line(self, line: bytes) -> None:
        self._start.clear()
        message = self._parse(line)
        self._sizes = _sizes(message)[::-1]
        self._message, self._has_markers = message, _has_markers(line)

    def _parse(self, line: bytes) -> Fields:
        return parse(line)

    def _new_buffer(self, size: int) -> io.BytesIO:
        return io.BytesIO(bytes(size))  # Large zeroed blocks use no memory until they are written to.

    def _fill(self, piece: memoryview) -> None:
        while True:
            while not self._missing and self._sizes:
                self._missing = self._sizes.pop()
                self._buffers.append(self._new_buffer(self._missing))
            if not piece:
                return
            if not self._missing:
                self._add_excess(piece)
                return
            written = self._buffers[-1].write(piece[: self._missing])
            self._missing -= written
            piece = piece[written:]

    def _add_excess(self, piece: memoryview) -> None:
        """Handles any bytes that follow the last buffer."""
        raise ValueError("cannot read the message: it is longer than its buffers")


def _sizes(message: Fields) -> list[int]:
    sizes: list[int] = message.get("buffers", [])
    for size in sizes if type(sizes) is list else (None,):
        if type(size) is not int or size < 0:
            raise ValueError("cannot read the message: buffers must be an array of sizes")
    check_buffers("read", len(sizes), sum(sizes))
    return sizes


def _check_depth(line: bytes) -> None:
    """Rejects deeply nested JSON. This must run before the parser, which is recursive."""
    structure = line.translate(None, _NOT_STRUCTURE)
    if len(structure) - structure.count(b'"') <= LINE_DEPTH:
        return
    if _BACKSLASH in line:
        structure = line.replace(b"\\\\", b"").replace(b'\\"', b"").translate(None, _NOT_STRUCTURE)
    brackets = b"".join(structure.replace(b'""', b"").split(b'"')[::2])
    if len(brackets.replace(b"[]", b"").replace(b"{}", b"")) + 2 <= LINE_DEPTH:  # Each `replace` strips at most one level.
        return
    if max(itertools.accumulate(map(_STEPS.__getitem__, brackets)), default=0) > LINE_DEPTH:
        raise ValueError(f"cannot read the message: it has more than {LINE_DEPTH} levels of brackets (LINE_DEPTH)")
