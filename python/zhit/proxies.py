"""The objects through which a page calls its instance, its handles and its generators."""

from __future__ import annotations

import functools
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar, overload

from zhit.client import Lost
from zhit.errors import rebuild
from zhit.links import AsyncLink, Link
from zhit.messages import Message, Packed, Reader, pack, unpack
from zhit.values import DEPTH, Encoder, Marker

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")

T = TypeVar("T")
R = TypeVar("R")


class _Caller:
    """What blocking and asynchronous pages share: they write requests, and read replies."""

    def __init__(self) -> None:
        self.released: list[int] = []  # Handles that the page has dropped. The next request tells the server.
        self._owner = os.getpid()
        self.needs_close = False  # Whether the class has a method `close`.
        self.is_stuck = False  # Whether the last request has no reply. Then the end of the page must not wait for the server.

    def request(self, message: Message, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Packed:
        encoder = Encoder(self._refer)
        if args:
            message["args"] = encoder.encode(list(args), DEPTH + 1)
        if kwargs:
            message["kwargs"] = encoder.encode(kwargs, DEPTH + 1)
        if self.released:
            message["release"], self.released = self.released, []
        return pack(message, encoder.buffers)

    def reply(self, reader: bytes | Reader) -> Message:
        return checked(unpack(reader, self._resolve))

    def _waits_for_close(self) -> bool:
        """A forked child that leaves the block must not close the instance of its parent."""
        return self.needs_close and not self.is_stuck and self._owner == os.getpid()

    def _refer(self, value: object) -> Marker | None:
        if not isinstance(value, _Remote):
            return None
        if value._caller is not self:
            raise TypeError(f"cannot send {value!r}: it belongs to another page; a handle works only in the with block that has created it")
        if value._number is None:
            raise TypeError(f"cannot send {value!r} to itself: its methods have it as self")
        return {"$": "handle", "v": value._number}

    def _resolve(self, marker: Marker) -> object:
        raise NotImplementedError


def checked(reply: Message) -> Message:
    """Raises the exception of a reply."""
    if "error" in reply:
        raise rebuild(reply["error"])
    if "value" not in reply:
        raise ValueError("cannot read the reply: it has neither value nor error; serve the class with python -m zhit.host")
    return reply


class Caller(_Caller):
    def __init__(self, link: Link) -> None:
        super().__init__()
        self.link: Link | None = link

    def ask(self, message: Message, args: tuple[Any, ...] = (), kwargs: dict[str, Any] = {}) -> Message:  # noqa: B006 - never changed
        link, request = self.link or _ended(), self.request(message, args, kwargs)
        try:
            reader = link.exchange(request)
        except BaseException:
            self.is_stuck = True
            raise
        self.is_stuck = False
        del request  # It may have a copy of a long text.
        return self.reply(reader)

    def call(self, remote: _Remote, method: str, /, *args: Any, **kwargs: Any) -> Any:
        return self.ask(remote._message(method), args, kwargs)["value"]

    def close(self, has_failed: bool = False) -> None:
        """If the block `has_failed`, the loss of the server does not replace its exception."""
        if link := self.link:
            try:
                if self._waits_for_close():
                    self.reply(link.exchange(self.request({"do": "close"}, (), {})))
            except Lost:
                if not (has_failed or self.is_stuck):
                    raise
            finally:
                self.link = None
                link.close()

    def _resolve(self, marker: Marker) -> object:
        return (RemoteGenerator if marker["$"] == "generator" else Proxy)(self, marker["v"], marker.get("class", "generator"))


class AsyncCaller(_Caller):
    def __init__(self, link: AsyncLink) -> None:
        super().__init__()
        self.link: AsyncLink | None = link

    async def ask(self, message: Message, args: tuple[Any, ...] = (), kwargs: dict[str, Any] = {}) -> Message:  # noqa: B006
        link, request = self.link or _ended(), self.request(message, args, kwargs)
        try:
            reader = await link.exchange(request)
        except BaseException:
            self.is_stuck = True
            raise
        self.is_stuck = False
        del request  # It may have a copy of a long text.
        return self.reply(reader)

    async def call(self, remote: _Remote, method: str, /, *args: Any, **kwargs: Any) -> Any:
        return (await self.ask(remote._message(method), args, kwargs))["value"]

    async def close(self, has_failed: bool = False) -> None:
        if link := self.link:
            try:
                if self._waits_for_close():
                    self.reply(await link.exchange(self.request({"do": "close"}, (), {})))
            except Lost:
                if not (has_failed or self.is_stuck):  # The call of another task may have been cancelled meanwhile.
                    raise
            finally:
                self.link = None
                await link.close()

    def _resolve(self, marker: Marker) -> object:
        return (AsyncRemoteGenerator if marker["$"] == "generator" else AsyncProxy)(self, marker["v"], marker.get("class", "generator"))


def _ended() -> NoReturn:
    raise Lost("cannot call the server: the page has ended; use its objects and generators inside of the with block")


class _Remote:
    """An object in the server. The instance of the page has no number."""

    __slots__ = ("_caller", "_name", "_number")

    def __init__(self, caller: Any, number: int | None, name: str) -> None:
        self._caller, self._number, self._name = caller, number, name

    def __repr__(self) -> str:
        return f"<{self._name} in a server>"

    def __del__(self) -> None:
        if self._number is not None:
            self._caller.released.append(self._number)

    def __reduce__(self) -> NoReturn:
        raise TypeError(f"cannot copy or pickle {self!r}: it works only in its page")

    def _message(self, method: str) -> Message:
        return {"method": method} if self._number is None else {"method": method, "object": self._number}


class Proxy(_Remote):
    """Each public attribute is a method that runs in the server."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if name.startswith("_"):
            raise AttributeError(f"cannot call {name}: it is private; pages can call only names without a leading underscore")
        return _Method(self._caller.call, self, name)


class _Method(functools.partial):  # type: ignore[type-arg]
    __slots__ = ()

    def __repr__(self) -> str:
        return f"<method {self.args[1]} of {self.args[0]!r}; a page can call methods, but cannot read attributes>"


class AsyncProxy(Proxy, Generic[T]):
    """The object of `async with pool.open()`. Write `await doc.render(page=3)`, or, with types, `await doc(Pdf.render, page=3)`.

    A handle has the type of its class, so the typed form of its calls is `await doc(handle.method, ...)`."""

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
        return (method if isinstance(method, _Method) else getattr(self, method_name(method)))(*args, **kwargs)


def method_name(method: object) -> str:
    name = method if isinstance(method, str) else getattr(method, "__name__", None)
    if not isinstance(name, str):
        raise TypeError(f"cannot call {method!r}: pass a method of the class, such as Pdf.render, or its name")
    return name


class RemoteGenerator(_Remote):
    """The generator in the server runs only while the page waits for an item, so the page can make other calls between two items."""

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


class AsyncRemoteGenerator(_Remote):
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
