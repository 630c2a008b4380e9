"""Answers the request `all`: runs its calls in order, closes the instance, and commits only if each call has returned (docs/calls.md)."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator
from typing import Any

from zhit._serve.handles import Handles
from zhit._serve.naming import Namer
from zhit._wire import pickles, values
from zhit._wire.keys import Fields, Request
from zhit._wire.markers import Decoder, Result
from zhit._wire.messages import JOIN_BYTES, Buffers, Packed, collect, decode_with, joined, read
from zhit.client import Lost
from zhit.server import _exit_if_child, cancelled, thread

Run = Callable[[Request, Buffers], tuple[object, Packed]]  # Runs one call, and returns its result and its reply.


class Calls:
    """One request's calls. Their replies go out together, because a caller can use none of them before the final message."""

    __slots__ = ("_copier", "_error_reply", "_failure", "_handles", "_has_opened", "_namer", "_pieces", "_ran", "_results")

    def __init__(self, handles: Handles, namer: Namer, error_reply: Callable[[BaseException], Packed]) -> None:
        self._handles, self._namer, self._error_reply = handles, namer, error_reply
        self._results: list[tuple[str, int | None]] = []  # Each call's method, and the number of its result if that is one handle.
        self._pieces, self._ran = io.BytesIO(), 0
        self._failure: BaseException | None = None
        self._copier: _Copier | None = None
        self._has_opened = False
        handles.is_in_block = True

    def run(self, messages: list[io.BytesIO], run: Run) -> None:
        """Stops at the first error or cancellation. Empties `messages`, so that each is freed after its call."""
        messages.reverse()
        while self._failure is None:
            if is_abandoned():
                self._failure = Lost("the caller stopped waiting before the end of its block")
            elif not messages:
                return
            else:
                self._namer.next_call()
                try:
                    reply = self._run_one(*_read(messages.pop().getvalue()), run)
                except KeyboardInterrupt:
                    raise
                except BaseException as error:  # noqa: BLE001 - sent to the caller
                    self._failure, reply = error, self._error_reply(error)
                self._add_piece([reply] if isinstance(reply, bytes) else reply)
                del reply  # A view would keep the next call from resizing its buffer.

    def _add_piece(self, parts: list[bytes | memoryview]) -> None:
        """Copies the parts, which may point into memory that the next call changes."""
        self._pieces.writelines([b'{"piece":%d}\n' % sum(map(len, parts)), *parts])
        self._ran += 1

    def finish(self, name: str, close: Callable[[BaseException | None], None], destroy: Callable[[], None]) -> Packed:
        """Closes the instance with its method `name`, runs the destructors, and returns the whole reply."""
        last_call = self._namer.begin_closing(name)
        stays_named = self._failure is not None  # Reports show the request's first error.
        try:
            close(self._failure)
            final, stays_named = b'{"value":null}\n', True
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # noqa: BLE001 - sent to the caller
            final = joined(self._error_reply(error))
        _exit_if_child()
        self._failure = None  # Its traceback refers to the objects.
        destroy()
        if stays_named:
            self._namer.restore(last_call)
        self._pieces.write(counted(final, self._ran))
        return self._pieces.getvalue()

    def _run_one(self, call: Request, buffers: Buffers, run: Run) -> Packed:
        action = call.get("do", "call")
        if action != "call" and (action != "open" or self._results):
            raise ValueError(f"cannot do {action!r:.50} in the request all: write call, or open as its first message")
        if call.get("last"):
            raise ValueError("cannot use last in the request all: that request closes the instance itself; leave the key out")
        method = f"{call.get('method', action)!s:.100}"
        if action == "open":
            self._has_opened = True
        if "of" in call:
            if "object" in call or action == "open":
                raise ValueError(f"cannot use of in {method}: it replaces the key object of a call; send only one of them")
            call["object"] = self._handle_of(call.pop("of"), f"call {method} on")
        if buffers is not None:
            for marker in _result_markers(call):
                self._fill_in(marker, f"pass to {method}")
        handles, before = self._handles, self._handles.last
        value, reply = run(call, buffers)
        created = [handles.find(number) for number in range(before + 1, handles.last + 1)]
        if any(map(handles.is_generator, created)):
            raise TypeError(f"cannot return a generator from {method} in later: it would never run; return a list, or use open")
        self._results.append((method, handles.last if len(created) == 1 and created[0] is value else None))
        if action == "call":
            self._namer.returned()
        return reply

    def _fill_in(self, marker: Fields, use: str) -> None:
        method, number = self._earlier(marker.get("v"), use)
        if number is not None:
            marker.update({"$": "handle", "v": number})
        elif marker["v"] == 0 and self._has_opened:
            raise TypeError(f"cannot {use} the result of open: it has none; methods have the instance as self")
        else:
            self._copier = self._copier or _Copier(self._pieces, self._handles)
            marker["v"] = Result(self._copier.copy(marker["v"], self._ran, f"{use} the result of {method}"))

    def _earlier(self, index: object, use: str) -> tuple[str, int | None]:
        if type(index) is not int or not 0 <= index < len(self._results):
            raise ValueError(f"cannot {use} the result of call {index!r:.50}: there is no such earlier call; count from 0, including open")
        return self._results[index]

    def _handle_of(self, index: object, use: str) -> int:
        method, number = self._earlier(index, use)
        if number is None:
            raise TypeError(
                f"cannot {use} the result of {method}: it is not one handle; read it after the block, or add its type to `handles`"
            )
        return number


class _Copier:
    """Copies an earlier result by decoding its reply, which is still waiting to be sent.

    The copies count towards the limits as if the caller had sent them. Otherwise, a short request could exhaust memory."""

    def __init__(self, pieces: io.BytesIO, handles: Handles) -> None:
        self._pieces, self._handles = pieces, handles
        self._starts = [0]  # Where each piece begins, as far as any was needed.
        self._bytes = 0  # Copied for the whole request.
        self._user = self._line_bytes = self._buffers = 0  # The latest call that used a result, and what was copied for it.

    def copy(self, index: int, user: int, use: str) -> object:
        if user != self._user:
            self._user, self._line_bytes, self._buffers = user, 0, 0
        message = self._reply(index)
        self._spend(use, len(message), message.index(b"\n"), 0)
        reply, buffers = _read(message)
        del message
        if buffers is not None:
            self._spend(use, 0, 0, len(buffers))
            decoder = Decoder(buffers, self._handles.resolve, pickles.load if self._handles.is_trusted else None)
            decode_with(decoder, reply, buffers, takes_tables=True)
            self._spend(use, decoder.table_text, decoder.table_text, 0)
        return reply["value"]

    def _reply(self, index: int) -> bytes:
        pieces = self._pieces
        try:
            while True:
                known = min(index, len(self._starts) - 1)
                pieces.seek(self._starts[known])
                size = int(pieces.readline().removeprefix(b'{"piece":')[:-2])
                if known == index:
                    return pieces.read(size)
                self._starts.append(pieces.tell() + size)
        finally:
            pieces.seek(0, io.SEEK_END)

    def _spend(self, use: str, size: int, line_bytes: int, buffers: int) -> None:
        self._bytes, self._line_bytes, self._buffers = self._bytes + size, self._line_bytes + line_bytes, self._buffers + buffers
        if self._line_bytes > values.LINE_BYTES:
            excess = f"one call would get more than {values.LINE_BYTES} bytes of JSON (LINE_BYTES)"
        elif self._buffers > values.BUFFERS:
            excess = f"one call would get more than {values.BUFFERS} buffers (BUFFERS)"
        elif self._bytes > values.MESSAGE_BYTES:
            excess = f"the block would copy more than {values.MESSAGE_BYTES} bytes (MESSAGE_BYTES)"
        else:
            return
        raise values.LimitError(f"cannot {use}: {excess}; keep the value in the server, and pass its handle")


def is_abandoned() -> bool:
    """Returns whether the caller has cancelled or left, or the deadline has passed. If so, the reply becomes a failure with code 125."""
    return bool(thread.caller or thread.connection) and cancelled()


def counted(final: Packed, ran: int) -> bytes:
    """Adds the key `ran` to a final message. Without it, a caller would conclude that this server does not know `all`."""
    line, _, buffers = joined(final).partition(b"\n")
    return b'%b,"ran":%d}\n%b' % (line[:-1], ran, buffers)


def _read(message: bytes) -> tuple[Any, Buffers]:
    return read(message if len(message) <= JOIN_BYTES else collect([message]))  # `collect` copies a large buffer only once.


def _result_markers(call: Request) -> Iterator[Fields]:
    pending: list[Any] = [call]
    while pending:
        if type(part := pending.pop()) is dict and part.get("$") == "result":
            yield part
        else:
            pending += [item for item in (part.values() if type(part) is dict else part) if type(item) in (list, dict)]
