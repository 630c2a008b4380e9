"""Reads the reply to the request `all`, and knows afterwards what became of each call."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from typing import Any, Union

from zhit._wire import failures
from zhit._wire.exception_parts import dict_of
from zhit._wire.keys import Reply
from zhit._wire.messages import JOIN_BYTES, Reader, read
from zhit._wire.notes import Notes

Source = Union[bytes, Reader]

# Servers with an older library still run (docs/compatibility.md), but they refuse `all`.
_UPGRADE = "cannot run later: the server does not know the request `all`; upgrade its library to zhit 0.18.0 or newer"
_piece_line = re.compile(rb'\{ *"piece" *: *(\d{1,18}) *\}\n').match


class Outcome:
    """A result is decoded when it is first read, because most blocks read only a few. As a context manager, this notes the error."""

    __slots__ = ("_cause", "_count", "_decode", "_errors", "_lock", "_replies", "_values", "calls", "may_have_run")

    _decode: Callable[[Source], Reply]

    def __init__(self, calls: list[bytes], cause: BaseException | None) -> None:
        self.calls, self._count = calls, len(calls)
        self.may_have_run = False  # Whether a call without a reply may have run.
        self._cause = cause  # Why there are such calls.
        self._replies: list[Source] = []
        self._values: dict[int, Any] = {}
        self._errors: dict[int, BaseException] = {}
        self._lock = threading.RLock()  # A `Reader` can be decoded only once.

    def __enter__(self) -> Outcome:  # noqa: PYI034
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.calls.clear()
        if error is not None:
            self._cause = error

    def take(self, whole: bytes, notes: Notes, decode: Callable[[Source], Reply]) -> None:
        """Raises the first error. `decode` raises the exception in a reply."""
        *replies, final = _split(whole, self._count, notes)
        last = replies[-1] if replies else None
        has_failed = last is not None and not (type(last) is bytes and last.startswith(b'{"value":')) and "error" in read(last)[0]
        closing = None if final == b'{"value":null,"ran":%d}\n' % len(replies) else _final_error(final, decode)
        if len(replies) < self._count and not has_failed and (closing is None or replies):
            raise ValueError(f"cannot read the reply: it answers {len(replies)} of {self._count} calls")
        self._replies, self._decode, self.may_have_run = replies, decode, False
        if last is not None and has_failed:
            error = self._errors[len(replies) - 1] = _error_in(last, decode)
            if closing is not None:
                dict_of(error)["__notes__"] = [
                    *failures.notes_of(error),
                    f"zhit: closing the instance failed too: {failures.summary(closing)}",
                ]
            raise error
        if closing is not None:
            raise closing

    def result(self, index: int, method: str) -> Any:
        if index >= len(self._replies):
            fate = "may have run, but its reply did not arrive" if self.may_have_run else "did not run"
            raise RuntimeError(f"cannot read the result of {method}: it {fate}") from self._cause
        with self._lock:
            if index not in self._values and index not in self._errors:
                try:
                    self._values[index] = self._decode(self._replies[index])["value"]
                except Exception as error:
                    self._errors[index] = error
                    raise
                self._replies[index] = b""
        if index in self._errors:
            raise RuntimeError(f"cannot read the result of {method}: it failed") from self._errors[index]
        return self._values[index]


def _split(whole: bytes, count: int, notes: Notes) -> list[Source]:
    """Returns up to `count` pieces, and then the final message."""
    messages: list[Source] = []
    at = 0
    for _ in range(count):
        if not (line := _piece_line(whole, at)):
            break
        start = line.end()
        at = start + int(line[1])
        messages.append(whole[start:at] if at - start <= JOIN_BYTES else _long(whole, start, at, notes))
    return [*messages, whole[at:] if len(whole) - at <= JOIN_BYTES else _long(whole, at, len(whole), notes)]


def _long(whole: bytes, start: int, end: int, notes: Notes) -> Source:
    reader, buffers_at = notes.new_reader(), whole.find(b"\n", start, end) + 1 or end
    reader.feed(whole[start:buffers_at])
    reader.feed(memoryview(whole)[buffers_at:end])
    return reader


def _final_error(final: Source, decode: Callable[[Source], Reply]) -> BaseException | None:
    message, _ = read(final)
    if "error" not in message:
        if "ran" not in message:
            raise ValueError("cannot read the reply: it has neither ran nor error; serve the class with python -m zhit.host")
        return None
    is_older = "ran" not in message
    error = _error_in(final, decode)
    return ValueError(f"{_UPGRADE}: {error}") if is_older else error


def _error_in(source: Source, decode: Callable[[Source], Reply]) -> BaseException:
    try:
        decode(source)
    except BaseException as error:  # noqa: BLE001 - a method may raise any exception
        return error
    raise AssertionError("the reply has no error")
