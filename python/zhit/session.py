"""Runs the requests of one page on an instance of the class. Servers and `in_process` share this."""

from __future__ import annotations

import binascii
import contextlib
import itertools
from collections.abc import Iterator
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

from zhit.classes import HOOKS, check_classmethod, check_method
from zhit.errors import pack_error
from zhit.messages import Message, Packed, Reader, collect, pack, unpack
from zhit.server import _exit_if_child
from zhit.values import Encoder, Marker

HANDLES = 10_000  # So many handles and generators can a page hold at a time.

_REQUEST = {"do": str, "method": str, "object": int, "args": list, "kwargs": dict, "release": list}


class Session:
    """The instance of one page, and the objects to which the page has handles."""

    __slots__ = ("_cls", "_instance", "_is_closed", "_last", "_objects")

    def __init__(self, cls: type) -> None:
        self._cls = cls
        self._instance: Any = None
        self._is_closed = False
        self._objects: dict[int, Any] = {}
        self._last = 0  # The highest number of a handle so far.

    def answer(self, request: bytes | Reader) -> Packed:
        """Returns the reply, which may be an exception."""
        try:
            return self._run(_checked(unpack(request, self._resolve)))
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # noqa: BLE001 - the page gets it
            _exit_if_child(error)
            return pack_error(error)

    def answer_pieces(self, pieces: Iterator[bytes]) -> Packed:
        first, second = next(pieces, b""), next(pieces, None)
        return self.answer(first if second is None else collect(itertools.chain((first, second), pieces)))

    def close(self) -> None:
        """Closes the generators, the newest first, and then the instance. Each runs even if another one fails."""
        if self._is_closed or self._instance is None:
            return
        self._is_closed = True
        generators = [item for item in self._objects.values() if type(item) is GeneratorType]
        if not generators:
            if hasattr(self._cls, "close"):
                self._instance.close()
            return
        with contextlib.ExitStack() as stack:
            if hasattr(self._cls, "close"):
                stack.callback(self._instance.close)
            for generator in generators:
                stack.callback(generator.close)

    def _run(self, request: Message) -> Packed:
        for number in request.get("release", ()):
            self._objects.pop(number, None)
        action = request.get("do", "call")
        if self._is_closed:
            raise ValueError("cannot run the request: the page has closed its instance")
        if action == "call":
            return self._reply({}, self._method(request)(*request.get("args", ()), **request.get("kwargs", {})))
        if action == "next":
            return self._next(self._object(request.get("object")))
        if action == "open":
            if self._instance is not None:
                raise ValueError("cannot open an instance: this page already has one")
            self._instance = self._cls(*request.get("args", ()), **request.get("kwargs", {}))
            return b'{"value":null,"close":true}\n' if hasattr(self._cls, "close") else b'{"value":null}\n'
        if action == "close":
            self.close()
            return b'{"value":null}\n'
        raise ValueError(f"cannot do {action!r:.50}: write open, call, next or close")

    def _method(self, request: Message) -> Any:
        name = _method_name(request)
        if "object" in request:
            target = self._object(request["object"])
            if type(target) is GeneratorType and name != "close":
                raise AttributeError(f"cannot call {name:.100} of a generator: use next or close")
            check_method(type(target), name, HOOKS if target is self._instance else ())
            return getattr(target, name)
        check_method(self._cls, name, HOOKS)
        if self._instance is None:
            self._instance = self._cls()
        return getattr(self._instance, name)

    def _next(self, generator: object) -> Packed:
        if not isinstance(generator, GeneratorType):
            raise ValueError("cannot get the next item: this object is not a generator")  # noqa: TRY004 - the message is invalid
        try:
            item = next(generator)
        except StopIteration as end:
            return self._reply({"done": True}, end.value)
        return self._reply({}, item)

    def _reply(self, reply: Message, value: object) -> Packed:
        encoder, before = Encoder(self._refer), self._last
        try:
            reply["value"] = encoder.encode(value)
            return pack(reply, encoder.buffers)
        except BaseException:
            for number in range(before, self._last):  # The page never learns of these handles.
                del self._objects[number + 1]
            raise

    def _refer(self, value: object) -> Marker | None:
        if isinstance(value, GeneratorType):
            marker: Marker = {"$": "generator"}
        elif isinstance(value, tuple(getattr(self._cls, "handles", ()))):
            marker = {"$": "handle", "class": f"{type(value).__module__}:{type(value).__qualname__}"}
        else:
            return _refuse_async(value)
        if len(self._objects) >= HANDLES:
            raise ValueError(f"cannot keep more than {HANDLES} handles and generators for a page (HANDLES): drop those that you have used")
        marker["v"] = self._last = self._last + 1
        self._objects[self._last] = value
        return marker

    def _resolve(self, marker: Marker) -> object:
        return self._object(marker["v"])

    def _object(self, number: int | None) -> object:
        if number not in self._objects:
            raise ValueError(f"cannot find the object {number}: this page has no such handle")
        return self._objects[number]


def call_classmethod(cls: type, request: bytes) -> bytes:
    """Answers a broadcast. The request and the reply are in Base64."""
    try:
        message = _checked(unpack(_from_base64(request)))
        check_classmethod(cls, name := _method_name(message))
        encoder = Encoder(_refuse_async)
        value = encoder.encode(getattr(cls, name)(*message.get("args", ()), **message.get("kwargs", {})))
        return to_base64(pack({"value": value}, encoder.buffers))
    except KeyboardInterrupt:
        raise
    except BaseException as error:  # noqa: BLE001 - the page gets it
        _exit_if_child(error)
        return to_base64(pack_error(error))


def to_base64(packed: Packed) -> bytes:
    return binascii.b2a_base64(packed if isinstance(packed, bytes) else b"".join(packed), newline=False)


def _from_base64(request: bytes) -> bytes:
    try:
        return binascii.a2b_base64(request)
    except ValueError:
        raise ValueError("cannot read the broadcast: it is not Base64; use Pool.ask_all") from None


def _checked(request: Message) -> Message:
    for key, value in request.items():
        if key in _REQUEST and type(value) is not _REQUEST[key]:
            raise ValueError(f"cannot read the request: {key} must be {_REQUEST[key].__name__}, not {type(value).__name__}")
    if "error" in request:  # Invalid markers in such a message would have become None.
        raise ValueError("cannot read the request: only a reply may have the key error")
    if "release" in request and not all(type(number) is int for number in request["release"]):
        raise ValueError("cannot read the request: release must be an array of numbers")
    return request


def _method_name(request: Message) -> str:
    if "method" not in request:
        raise ValueError("cannot read the request: a call needs the key method")
    name: str = request["method"]
    return name


def _refuse_async(value: object) -> Marker | None:
    if isinstance(value, (CoroutineType, AsyncGeneratorType)):
        if isinstance(value, CoroutineType):
            value.close()
        raise TypeError(f"cannot run {value.__qualname__}: a server has no event loop; write def instead of async def, and use asyncio.run")
    return None
