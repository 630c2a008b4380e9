"""The context manager that opens and closes one Hit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar

from zhit import _warning
from zhit._caller.callers import Served, connect, connect_async, observe
from zhit._caller.links import HitLink
from zhit._caller.places import Options, Place
from zhit._caller.proxies import AsyncProxy

T = TypeVar("T")


class Page(Generic[T]):
    """The context manager that `Pool.open` returns. Enter it with `with` or `async with` to get an instance in a server."""

    __slots__ = ("_args", "_caller", "_kwargs", "_options", "_place", "_served")

    def __init__(self, place: Place, options: Options, served: Served, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self._place, self._options, self._served, self._args, self._kwargs = place, options, served, args, kwargs
        self._caller: Any = None

    def __enter__(self) -> T:
        self._begin()
        caller = self._caller = connect(self._served, self._place, *observe(self._served, self._options))
        if isinstance(caller.link, HitLink):
            caller.link._may_cancel = True
        try:
            instance: T = caller.open(self._args, self._kwargs)
        except BaseException as error:
            caller.close(error)
            raise
        self._args, self._kwargs = (), {}  # Drop the arguments, which may be large.
        return instance

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._caller.close(error)
        if _warning.pending and error is None:
            _warning.raise_pending()

    async def __aenter__(self) -> AsyncProxy[T]:
        self._begin()
        caller = self._caller = await connect_async(self._served, self._place, self._options)
        try:
            instance: AsyncProxy[T] = await caller.open(self._args, self._kwargs)
        except BaseException as error:
            await caller.close(error)
            raise
        self._args, self._kwargs = (), {}
        return instance

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._caller.close(error)
        if _warning.pending and error is None:
            _warning.raise_pending()

    def cancel(self) -> None:
        """Asks the server to stop the running call. Safe to call from any thread or task.

        If the method notices the request through `zhit.cancelled()`, the call raises `Failed` with code 125, and the Hit remains usable.
        A class with `__exit__` then rolls back, unless the block makes another call."""
        if link := self._caller and self._caller.link:
            link.cancel()

    def _begin(self) -> None:
        if self._caller:
            raise RuntimeError("cannot enter the result of open() a second time: call open() for each with block")

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> NoReturn:
            raise AttributeError(f"cannot use {name} outside a with block: write `with pool.open(...) as instance:`")
