"""Fast paths for the messages of a plain job: a function call with small built-in values.

The bytes are identical to those of `pickles.pack_call` and `pickles.pack_result`, so either side may use the general path instead, and
recordings and older releases see no difference. Only the pickle's size varies in the JSON line, so the line needs no parsing."""

from __future__ import annotations

import functools
import json
import pickle
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any

from zhit._wire.markers import CannotReceive
from zhit._wire.messages import JOIN_BYTES, read_json
from zhit._wire.pickles import PROTOCOL, load
from zhit._wire.senders import CannotCopy, Sender, is_passing

PICKLE_BYTES = JOIN_BYTES - 1024  # Leaves room for the JSON line, so that the message is sent as one piece.
KEPT_HEADS = 64

_PICKLE = b'{"$":"pickle","v":[{"$":"bytes","v":0}]},"buffers":['
RESULT = b'{"value":' + _PICKLE
_MORE = b'{"more":true,"value":'
NOT_PLAIN = object()


@functools.lru_cache(KEPT_HEADS)
def job_head(key: str, wants_more: bool) -> bytes:
    """Returns the start of an executor's request, up to the size of its pickle."""
    return b'{"method":"run","last":true,"key":%b,%b"pickled":%b' % (json.dumps(key).encode(), b'"more":true,' * wants_more, _PICKLE)


def pack(head: bytes, value: object, sender: Sender | None = None) -> bytes | None:
    """Packs a plain value, or returns None. It calls none of the value's methods, so the general path can safely start over."""
    pickler = _Pickler(file := _SmallFile(), PROTOCOL)
    pickler.sender = sender
    try:
        pickler.dump(value)
    except CannotCopy as error:
        raise TypeError(str(error)) from error.__cause__
    except Exception:  # noqa: BLE001 - the general path explains the error
        return None
    return b"%b%d]}\n%b" % (head, len(file.data), file.data)


def _pickle_in(message: object, head: bytes) -> bytes | None:
    """Returns the pickle from a complete message that starts with `head`, or None for any other message."""
    if type(message) is not bytes or not message.startswith(head):
        return None
    size, _, data = message[len(head) :].partition(b"]}\n")
    return data if size == b"%d" % len(data) else None


def read_job(message: object, head: bytes) -> Any:
    """Returns the decoded request, or None if the message needs the general path."""
    try:
        return {"method": "run", "last": True, **load([data])} if (data := _pickle_in(message, head)) else None
    except CannotReceive as error:
        raise TypeError(str(error)) from None


def read_result(message: object) -> Any:
    """Returns the result from a plain reply that offers to take another job, or `NOT_PLAIN` for any other message."""
    if type(message) is not bytes or not message.startswith(_MORE):
        return NOT_PLAIN
    if not message.startswith((b"{", b"["), len(_MORE)):
        value, end = read_json(text := message.decode("utf-8", "surrogatepass"), len(_MORE))
        return value if text[end:] == "}\n" else NOT_PLAIN
    try:
        return load([data]) if (data := _pickle_in(message, _MORE + _PICKLE)) else NOT_PLAIN
    except CannotReceive as error:
        raise TypeError(f"{error}. The job has run") from None


class _SmallFile:
    data = b""

    def write(self, data: bytes) -> None:
        if self.data or len(data) > PICKLE_BYTES:
            raise pickle.PicklingError
        self.data = data


class _Pickler(pickle.Pickler):
    sender: Sender | None

    def reducer_override(self, value: Any) -> Any:
        """pickle calls this for everything but scalars and built-in containers."""
        if self.sender and type(value) is FunctionType and not is_passing(value):
            return self.sender.reduce(value)
        if type(value) is BuiltinFunctionType and type(value.__self__) is ModuleType:
            return NotImplemented
        raise pickle.PicklingError
