"""The proxies through which a caller uses its instance, handles and generators."""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from zhit._caller import operators
from zhit._caller.members import CallableAttribute, Method
from zhit._caller.methods import method_name
from zhit._caller.remotes import Remote, set_slot
from zhit._wire.classes import NATIVE
from zhit._wire.keys import Request

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec, Self

    P = ParamSpec("P")

PROXY_CLASSES = 1024  # The maximum number of cached proxy classes, one per combination of special methods.

T = TypeVar("T")
R = TypeVar("R")


class Proxy(Remote):
    """A proxy whose methods run in the server. With pickle, you can also read and assign the object's attributes there."""

    __slots__ = ()
    _why_read_only: str | None = operators.WITHOUT_PICKLE

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise _private(name)
        caller = self._caller
        if caller.unknown_member:
            return caller.unknown_member(caller.call, self, name)
        if caller.hides_method or not (
            (name in caller.listed and self._number is None) or (self._class_name, name) in caller.served.methods
        ):
            reply = caller.ask(self._message({"do": "get", "name": name}))
            if "callable" not in reply:
                return reply["value"]
            if reply["callable"] != "method":
                return CallableAttribute(caller.call, self, name)
            caller.served.methods.add((self._class_name, name))
        return Method(caller.call, self, name)

    def __setattr__(self, name: str, value: object) -> None:
        _change(self, "assign", "__setattr__", name, value)

    def __delattr__(self, name: str) -> None:
        _change(self, "delete", "__delattr__", name)


def _private(name: str) -> AttributeError:
    return AttributeError(f"cannot use {name}: it is private; callers can use only names without a leading underscore")


def _change(proxy: Proxy, verb: str, method: str, name: str, *value: object) -> None:
    if name.startswith("_"):
        raise _private(name)
    if reason := proxy._why_read_only:
        operators.refuse(proxy, f"{verb} {name}", reason, AttributeError)
    proxy._caller.call(proxy, method, name, *value)


def make(caller: Any, number: int | None, name: str, description: Mapping[str, Any]) -> Proxy:
    """Returns a proxy with the special methods that the remote object defines. The rest keep Python's default behavior."""
    if number is not None and caller.served.is_classless and name.startswith(NATIVE):
        return NativeHandle(caller, number, name)
    defined = (*description.get("special", ()), *description.get("defines", ()))
    cls = _proxy_class(caller.is_async, caller.served.uses_pickle, defined)
    return cls(caller, number, name, description.get("id"))


@functools.lru_cache(PROXY_CLASSES)
def _proxy_class(is_async: bool, uses_pickle: bool, defined: tuple[str, ...]) -> type[Proxy]:
    reason: str | None
    if is_async:
        members, reason = operators.for_asyncio(defined, uses_pickle), operators.WITH_ASYNCIO
    elif not uses_pickle:
        members, reason = operators.for_json(defined), operators.WITHOUT_PICKLE
    else:
        members, reason = operators.for_blocking(defined), None
    base = AsyncProxy if is_async else Proxy
    return type(base.__name__, (base,), {"__slots__": (), "__hash__": Remote.__hash__, "_why_read_only": reason, **members})


class AsyncProxy(Proxy, Generic[T]):
    """The proxy that `async with pool.open()` gives you.

    Call a method with `await doc.render(page=3)`, or with `await doc(Pdf.render, page=3)` to have the call type-checked. Type checkers see
    a handle as an instance of its class, so write `await doc(handle.method, ...)` for a type-checked call on a handle."""

    __slots__ = ()

    @overload
    def __call__(
        self, method: Callable[Concatenate[T, P], Iterator[R]], /, *args: P.args, **kwargs: P.kwargs
    ) -> Awaitable[AsyncIterator[R]]: ...
    @overload
    def __call__(self, method: Callable[Concatenate[T, P], R], /, *args: P.args, **kwargs: P.kwargs) -> Awaitable[R]: ...
    @overload
    def __call__(self, method: Callable[P, R], /, *args: P.args, **kwargs: P.kwargs) -> Awaitable[R]: ...
    def __call__(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        return (method if isinstance(method, Method) else getattr(self, method_name(method)))(*args, **kwargs)


class NativeHandle(Proxy):
    """A handle to an object in a C server. Once its `with` block exits or its last reference is dropped, the next request releases it.

    Handles to Python objects don't support `with`, because the block would not run the object's own `__enter__` and `__exit__`."""

    __slots__ = ()
    _number: int
    _why_read_only = "in a C server: it has only methods; call one of them"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._release is not None:
            set_slot(self, "_release", None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()

    def _message(self, message: Request) -> Request:
        if self._release is None:
            raise ValueError(f"cannot use {self!r}: its with block has released it")
        message["object"] = self._number
        return message


class RemoteGenerator(Remote):
    """A generator in the server. It runs only while the caller waits for an item, so you can make other calls between items."""

    __slots__ = ()

    def __iter__(self) -> RemoteGenerator:
        return self

    def __next__(self) -> Any:
        reply = self._caller.ask({"do": "next", "object": self._number})
        if reply.get("done"):
            raise StopIteration(reply["value"])
        return reply["value"]

    def close(self) -> None:
        if self._caller.link:
            self._caller.call(self, "close")


class AsyncRemoteGenerator(Remote):
    __slots__ = ()

    def __aiter__(self) -> AsyncRemoteGenerator:
        return self

    async def __anext__(self) -> Any:
        reply = await self._caller.ask({"do": "next", "object": self._number})
        if reply.get("done"):
            raise StopAsyncIteration
        return reply["value"]

    async def aclose(self) -> None:
        if self._caller.link:
            await self._caller.call(self, "close")
