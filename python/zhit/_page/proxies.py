"""The objects through which a page calls its instance, its handles and its generators."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar, overload

from zhit._wire.classes import NATIVE, SPECIAL, find_class, is_method
from zhit._wire.messages import Message

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec, Self

    P = ParamSpec("P")

T = TypeVar("T")
R = TypeVar("R")


class Remote:
    """An object in the server. The instance of the page has no number."""

    __slots__ = ("_caller", "_id", "_name", "_number")

    def __init__(self, caller: Any, number: int | None, name: str, identity: int | None = None) -> None:
        self._caller, self._number, self._name = caller, number, name
        self._id = identity or id(self)  # With pickle, two handles of one object have the same.

    def __repr__(self) -> str:
        return f"<{self._name} in a server>"

    def __del__(self) -> None:
        if self._number is not None:
            self._caller.released.append(self._number)

    def __reduce__(self) -> NoReturn:
        raise TypeError(f"cannot copy or pickle {self!r}: it works only in its page")

    def __eq__(self, other: object) -> bool:
        return (other._caller is self._caller and other._id == self._id) if isinstance(other, Remote) else NotImplemented

    def __hash__(self) -> int:
        return self._id

    def _message(self, message: Message) -> Message:
        if self._number is not None:
            message["object"] = self._number
        return message


class Proxy(Remote):
    """Its methods run in the server. With pickle, its other attributes are read there."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(f"cannot use {name}: it is private; pages can use only names without a leading underscore")
        caller = self._caller
        if caller.is_async or (self._name, name) not in caller.served.methods:
            if caller.is_async or not caller.served.uses_pickle:
                return (_Awaitable if caller.is_async else _Unknown)(caller.call, self, name)
            reply = caller.ask(self._message({"do": "get", "name": name}))
            if "callable" not in reply:
                return reply["value"]
            if reply["callable"] == "method":
                caller.served.methods.add((self._name, name))
        return _Method(caller.call, self, name)


class _Method(functools.partial):  # type: ignore[type-arg]
    __slots__ = ()

    def __repr__(self) -> str:
        return f"<method {self.args[1]} of {self.args[0]!r}>"

    def __getattr__(self, name: str) -> NoReturn:
        raise AttributeError(f"cannot use {name} of {self!r}: a page can only call it; to use other members, add its type to `handles`")


class _Unknown(_Method):
    """A method or another attribute. The page has not asked which, so each answer about its value could be wrong."""

    __slots__ = ()
    _ADVICE = "without pickle, a page can only call methods; add a method that returns it, or pass pickle=True"

    def _refuse(self, *_: object) -> NoReturn:
        raise TypeError(f"cannot use the value of {self.args[1]}: {self._ADVICE}")

    def __repr__(self) -> str:
        return f"<method or attribute {self.args[1]} of {self.args[0]!r}; {self._ADVICE}>"

    def __bool__(self) -> bool:
        """A method is true. A page that has not imported the class asks the server, unless that would block its event loop."""
        proxy, name = self.args
        if cls := find_class(proxy._name):
            return is_method(cls, name) or self._refuse()
        with contextlib.suppress(AttributeError, ValueError):
            if not proxy._caller.is_async:
                return "callable" in proxy._caller.ask(proxy._message({"do": "get", "name": name})) or self._refuse()
        self._refuse()

    __eq__ = __ne__ = __lt__ = __le__ = __gt__ = __ge__ = _refuse
    __hash__ = _Method.__hash__


class _Awaitable(_Unknown):
    __slots__ = ()
    _ADVICE = "it is in the server; write await before it"

    def __await__(self) -> Generator[Any, None, Any]:
        proxy, name = self.args
        reply = yield from proxy._caller.ask(proxy._message({"do": "get", "name": name})).__await__()
        if "callable" in reply:
            raise TypeError(f"cannot await {name}: it is a method; write await {name}()")
        return reply["value"]


def make(caller: Any, number: int | None, name: str, description: Message) -> Proxy:
    """Returns a proxy that has the special methods of the object. For the others, Python's defaults apply."""
    if number is not None and caller.served.is_classless and name.startswith(NATIVE):
        return NativeHandle(caller, number, name)
    cls = _proxy_class(caller.is_async, tuple(description.get("special", ())))
    return cls(caller, number, name, description.get("id"))


@functools.cache
def _proxy_class(is_async: bool, special: tuple[str, ...]) -> type[Proxy]:
    base = AsyncProxy if is_async else Proxy
    members: dict[str, Any] = {name: _forwarded(name) for name in special if name in SPECIAL}
    if is_async:
        members = {name: method if name == "__getitem__" else _refused(name) for name, method in members.items()}
        members.pop("__eq__", None)
        members.pop("__call__", None)
        if "__getitem__" in members:
            members["__iter__"] = _refused("__iter__")  # Python would call `__getitem__` without an end.
    elif "__eq__" in members:
        members.update(__eq__=_equals, __hash__=Remote.__hash__)
    return type(base.__name__, (base,), {"__slots__": (), **members}) if members else base


def _forwarded(name: str) -> Callable[..., Any]:
    return lambda self, /, *args, **kwargs: self._caller.call(self, name, *args, **kwargs)


def _refused(name: str) -> Callable[..., NoReturn]:
    def refuse(self: Proxy, *_: object) -> NoReturn:
        raise TypeError(f"cannot use {name} of {self!r} with asyncio: it would block; add a method, or test `is not None`")

    return refuse


def _equals(self: Proxy, other: object) -> Any:
    if not self._caller.link or (isinstance(other, Remote) and other._caller is not self._caller):
        return Remote.__eq__(self, other)
    try:
        return self._caller.call(self, "__eq__", other)
    except TypeError as error:
        if str(error).startswith(("cannot send", "cannot receive")):  # The server cannot know such an object.
            return NotImplemented
        raise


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


class NativeHandle(Proxy):
    """A handle of a C server. After its `with` block or its last reference, the next request releases it.

    The handles of a class have no block, because it would not run their own `__enter__` and `__exit__`."""

    __slots__ = ("_is_released",)

    def __init__(self, caller: Any, number: int, name: str) -> None:
        super().__init__(caller, number, name)
        self._is_released = False

    def __del__(self) -> None:
        self.__exit__()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if not self._is_released:
            self._is_released = True
            self._caller.released.append(self._number)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()

    def _message(self, message: Message) -> Message:
        if self._is_released:
            raise ValueError(f"cannot use {self!r}: its with block has released it")
        return super()._message(message)


def method_name(method: object, cls: type | None = None) -> str:
    """Returns the name under which the class has this function. A decorator may have given the function another one."""
    if isinstance(method, str):
        return method
    name = getattr(method, "__name__", "")
    if cls and getattr(cls, name, None) != method:
        name = next((key for base in cls.__mro__ for key, member in vars(base).items() if member is method), None) or name
        if getattr(cls, name, None) is method:
            return name
    if not name or name == "<lambda>" or ("." not in getattr(method, "__qualname__", ".") and getattr(cls, name, None) is not method):
        raise TypeError(f"cannot call {method!r:.100}: pass a method of the class, such as Pdf.render, or its name")
    return name


class RemoteGenerator(Remote):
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
