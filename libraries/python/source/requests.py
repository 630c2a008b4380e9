# Reads a connection's options and requests from its frames.

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator

from .connection import _Connection
from .constants import BODY_FRAME_BYTES, HEAD, INVALID, NO_SIGPIPE, PAYLOAD_BYTES, PIECE
from .replies import _end_frame, reply_to
from .state import Disconnected, Reply, thread


def read_options(connection: socket.socket) -> dict[str, str]:
    """Reads the connection's options frame, if there is one, without consuming any of the first request."""
    thread.is_broadcast = False
    if (kind := connection.recv(1, socket.MSG_PEEK)) in (b"H", b"N"):
        size = int.from_bytes(_receive_exactly(connection, HEAD.size)[1:], "big")
        if problem := _problem_of(kind, size):
            connection.sendall(_end_frame(INVALID, 0, 0, problem), NO_SIGPIPE)
            raise Disconnected(problem)
        options = _parse_options(kind, _receive_exactly(connection, size))
        thread.is_broadcast = "broadcast" in options
        threading.current_thread().name = options.get("slot", "broadcast" if thread.is_broadcast else "Hit")  # py-spy shows it.
        return options
    return {}


def _parse_options(kind: bytes, payload: bytes) -> dict[str, str]:
    """Parses a first frame. With `--connect`, the worker sends no H, and so the label comes in an N frame."""
    text = payload.decode(errors="replace")
    if kind == b"N":
        return {"label": text}
    options: dict[str, str] = {}
    for line in text.split("\n"):
        name, _, options[name] = line.partition("=")
    return options


def _receive_exactly(connection: socket.socket, size: int) -> bytes:
    result = bytearray()
    while len(result) < size:
        received = connection.recv(size - len(result))
        if not received:
            raise Disconnected("the client disconnected before the end of its options")
        result += received
    return bytes(result)


def answer_requests(connection: _Connection, answer: Callable[[Iterator[bytes]], Reply]) -> None:
    """Answers the requests of a connection until it ends."""
    frames = read_frames(connection)
    try:
        for kind, payload in frames:
            if kind == b"E":
                connection.begin_request()
                connection.reply(reply_to(answer, iter((payload,))))
            elif kind == b"D":
                connection.begin_request()
                request = read_request(kind, payload, frames)
                connection.reply(reply_to(answer, connection.in_turn(request)))
                for _ in () if connection.is_ending else connection.in_turn(request):  # Discard whatever `call` left unread.
                    pass
            else:
                if kind == b"N":  # A session is starting its next web request.
                    connection.label = payload.decode(errors="replace")
                continue
            if connection.is_ending:
                return
    except _InvalidFrame as error:
        connection.write(_end_frame(INVALID, connection.request - connection.is_answering, connection.request, str(error)))
        connection.flush()
    finally:
        connection.is_answering = False


class _InvalidFrame(Disconnected):
    """The client has sent a frame after which the stream cannot be read."""


def read_frames(connection: _Connection) -> Iterator[tuple[bytes, bytes]]:
    """Yields the type and the payload of each frame. A long D or E frame comes in pieces."""
    while True:
        if (short := connection.read_short()) is not None:
            yield b"E", short
            continue
        if len(head := connection.read(HEAD.size)) < HEAD.size:
            return
        kind, size = HEAD.unpack(head)
        if (size > PAYLOAD_BYTES or kind == b"C") and (problem := _problem_of(kind, size)):
            raise _InvalidFrame(problem)
        while size > PIECE and kind in b"DE":
            piece = connection.read(PIECE)
            if len(piece) < PIECE:
                return
            yield b"D", piece
            size -= PIECE
        payload = connection.read(size)
        if len(payload) < size:
            return
        yield kind, payload


def _problem_of(kind: bytes, size: int) -> str | None:
    """Returns why a frame with this head is invalid."""
    limit = BODY_FRAME_BYTES if kind in b"DE" else PAYLOAD_BYTES
    if size > limit:
        return f"cannot read a frame of type {kind.decode('latin-1')!r}: it has {size} bytes, and the limit is {limit}"
    if kind == b"C" and size != 8:
        return f"cannot read a frame of type 'C': it has {size} bytes instead of 8"
    return None


def read_request(kind: bytes, piece: bytes, frames: Iterator[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yields the pieces of the request that begins with this frame. An incomplete request must not run, so it ends with an exception."""
    while kind != b"E":
        if kind == b"D":
            yield piece
        kind, piece = next(frames, (b"", b""))
        if not kind:
            raise Disconnected("the client disconnected before the end of its request")
    yield piece
