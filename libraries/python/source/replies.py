# Turns replies and errors into frames.

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterable, Iterator
from types import GeneratorType
from typing import Any

from .constants import BAD_REQUEST, BAD_SERVER, CANCELLED, END, FRAME_BYTES, HEAD, PIECE, TEXT_MAX
from .logs import _log
from .process import _exit_if_child
from .state import Disconnected, Failed, Reply, thread


def reply_to(answer: Callable[[Iterator[bytes]], Reply], request: Iterator[bytes]) -> bytes | Iterator[bytes | memoryview]:
    """Returns the only frame of a short reply or of an error, and otherwise the frames of the reply."""
    try:
        reply: Any = answer(request)
        _exit_if_child()
        _fail_if_cut()
        if isinstance(reply, str):
            reply = reply.encode()
        if isinstance(reply, bytes) and len(reply) <= PIECE:
            return HEAD.pack(b"E", len(reply)) + reply
    except (Exception, SystemExit) as error:  # noqa: BLE001 - it ends only this request
        return _failure_frame(error)
    return _long_frames(reply)


def _long_frames(reply: Any) -> Iterator[bytes | memoryview]:
    try:
        whole = bytes_of(reply)
        yield from _frames_of_pieces(reply) if whole is None else _data_frames(whole)
        _fail_if_cut()
        yield END
    except (Exception, SystemExit) as error:  # noqa: BLE001 - it ends only this request
        yield _failure_frame(error)


def _fail_if_cut() -> None:
    if thread.connection and thread.connection.may_be_cut:
        raise Failed(CANCELLED, "cancelled")


def _frames_of_pieces(reply: Any) -> Iterator[bytes | memoryview]:
    """Yields the frames of a reply in pieces, until its request is cancelled."""
    if not isinstance(reply, Iterable) and not hasattr(reply, "__getitem__"):
        name = "None" if reply is None else type(reply).__name__
        raise TypeError(f"the function returned {name}; return text, bytes or an iterable of bytes")
    connection = thread.connection
    try:
        for piece in reply:
            view = bytes_of(piece)
            if view is None:
                raise TypeError(f"cannot send {type(piece).__name__} as a piece of a reply: use bytes")
            yield from _data_frames(view)
            if connection and connection.should_stop():
                raise Failed(CANCELLED, "cancelled")
    finally:
        if isinstance(reply, GeneratorType):
            reply.close()


def _data_frames(view: memoryview) -> Iterator[bytes | memoryview]:
    """Yields the head and the payload of each frame separately, so that a large payload is not copied."""
    for start in range(0, len(view), FRAME_BYTES):
        payload = view[start : start + FRAME_BYTES]
        yield HEAD.pack(b"D", len(payload))
        yield payload


def _failure_frame(error: BaseException) -> bytes:
    """Returns the frame that reports an exception to the caller. The log gets the traceback, unless the exception is `Failed`."""
    if isinstance(error, Disconnected):
        raise error
    _exit_if_child(error)
    names = {kind.__name__ for kind in type(error).__mro__}  # Compare names, because this file cannot import the client's classes.
    if "Failed" not in names:
        _log(error)
    code = None if names & {"Busy", "Lost"} else getattr(error, "code", None)  # Their codes refer to a different Hit.
    if not isinstance(code, int) or not 0 < code < 1 << 32:
        code = BAD_REQUEST if isinstance(error, ValueError) else BAD_SERVER
    try:
        text = str(error)
    except Exception:  # noqa: BLE001 - the caller must get an answer
        text = "(its text cannot be printed)"
    if code == BAD_SERVER and "Failed" not in names:
        text = f"{type(error).__name__}: {text}"
    return frame(b"F", code.to_bytes(4, "big") + _encode(text))


def _end_frame(code: int, answered: int, may_have_run: int, reason: str) -> bytes:
    return frame(b"X", struct.pack(">IQQ", code, answered, may_have_run) + _encode(reason))


def _encode(text: str) -> bytes:
    return text[:TEXT_MAX].encode(errors="replace")


def bytes_of(value: Any) -> memoryview | None:
    """Returns all bytes of a buffer, such as an array of numbers, in the order of its items. Returns None for other values."""
    if isinstance(value, bytes):
        return memoryview(value)
    try:
        view = memoryview(value)
    except TypeError:
        return None
    # An array of objects holds only their addresses, and an array of byte strings pads them with zeros.
    if "O" in re.sub(":.*?:", "", view.format) or view.format.endswith("s"):
        return None
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def frame(kind: bytes, payload: bytes | memoryview) -> bytes:
    return HEAD.pack(kind, len(payload)) + payload
