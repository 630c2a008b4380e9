"""The three places where the class of a `Pool` can run: in a pool that runs by itself, behind an address, or in the caller."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol

from zhit import classes
from zhit.client import Busy, _addresses, _raise_if_foreign, _raise_if_from_handler
from zhit.links import AsyncHitLink, AsyncLink, AsyncLocalLink, HitLink, Link, LocalLink
from zhit.session import ANY_KEY, call_classmethod

if TYPE_CHECKING:
    from zhit.everywhere import Answers
    from zhit.launcher import Launcher

NO_LISTENER = 4  # The code of `Busy` if no address answers. A listener that finds no broker has the same one.

Request = Callable[[str], bytes]  # Returns a broadcast with this key.
Decode = Callable[[bytes], Any]


class Place(Protocol):
    @property
    def key(self) -> str:
        """What a page sends to use pickle. It is valid after `connect`."""

    def start(self) -> None: ...
    def close(self) -> None: ...
    def connect(self, options: str) -> Link: ...
    async def connect_async(self, options: str) -> AsyncLink: ...
    def ask_all(self, request: Request, decode: Decode) -> Answers[Any]: ...


class Launched:
    """If the pool has died, the next page starts it again."""

    def __init__(self, launcher: Launcher) -> None:
        self._launcher = launcher

    @property
    def key(self) -> str:
        return self._launcher.key

    def start(self) -> None:
        self._launcher.start()

    def close(self) -> None:
        self._launcher.close()

    def connect(self, options: str) -> Link:
        address = self._launcher.address()
        try:
            return _connect(address, options)
        except Busy:
            self._launcher.on_unreachable()
        return _connect(self._launcher.address(), options)

    async def connect_async(self, options: str) -> AsyncLink:
        import asyncio

        address = self._launcher.running_address() or await asyncio.to_thread(self._launcher.address)
        try:
            return await _connect_async(address, options)
        except Busy:
            self._launcher.on_unreachable()
        return await _connect_async(await asyncio.to_thread(self._launcher.address), options)

    def ask_all(self, request: Request, decode: Decode) -> Answers[Any]:
        from zhit import everywhere

        name = self._launcher.pool_name()
        return everywhere.ask_all(name, request(self.key), decode)


class Elsewhere:
    """Others start and stop these servers."""

    key = ANY_KEY

    def __init__(
        self, address: str, pool: str | None, certificate: str | os.PathLike[str] | None, ca: str | os.PathLike[str] | None
    ) -> None:
        if not address:
            raise ValueError("cannot use an empty address: write the socket of zhit serve, or None for a pool that runs by itself")
        _addresses(address)
        for path in filter(None, (certificate, ca)):
            os.stat(path)  # Later, a missing file would look like a listener that does not answer.
        self._address, self._pool, self._files = address, pool, (certificate, ca)

    def start(self) -> None:
        pass

    def close(self) -> None:
        pass

    def connect(self, options: str) -> Link:
        return _connect(self._address, options, *self._files)

    async def connect_async(self, options: str) -> AsyncLink:
        return await _connect_async(self._address, options, *self._files)

    def ask_all(self, request: Request, decode: Decode) -> Answers[Any]:
        from zhit import everywhere

        if not self._pool:
            raise ValueError(
                "cannot ask all servers: an address does not name their pool; add pool=NAME here, and --pool NAME to zhit serve"
            )
        return everywhere.ask_all(self._pool, request(self.key), decode)


class Here:
    """As in a server, `setup` runs once on each thread that serves pages."""

    key = ANY_KEY

    def __init__(self, target: type | str) -> None:
        self._target, self._thread = target, threading.local()

    def start(self) -> None:
        self._class()

    def close(self) -> None:
        pass

    def connect(self, options: str) -> Link:
        return LocalLink(self._class())

    async def connect_async(self, options: str) -> AsyncLink:
        return AsyncLocalLink(self._class())

    def ask_all(self, request: Request, decode: Decode) -> Answers[Any]:
        from zhit.everywhere import Answers

        reply, name = call_classmethod(self._class(), request(self.key), ANY_KEY), f"in_process/{os.getpid()}"
        try:
            return Answers(results={name: decode(reply)}, failed={}, hung=[])
        except Exception as error:  # noqa: BLE001 - the caller finds it in `failed`
            return Answers(results={}, failed={name: error}, hung=[])

    def _class(self) -> type:
        cls: type | None = getattr(self._thread, "cls", None)
        if cls is None:
            cls = classes.load(classes.add_to_path(self._target)) if isinstance(self._target, str) else self._target
            classes.check(cls)
            classes.set_up(cls)
            self._thread.cls = cls
        return cls


def _connect(address: str, options: str, *files: Any) -> Link:
    try:
        return HitLink(address, options, *files)
    except OSError as error:
        raise _busy(error) from error


async def _connect_async(address: str, options: str, *files: Any) -> AsyncLink:
    try:
        return await AsyncHitLink(address, options, *files).connect()
    except OSError as error:
        raise _busy(error) from error


def _busy(error: OSError) -> Busy:
    """A page must be able to tell this from an `OSError` of its class."""
    if isinstance(error, ConnectionError):
        _raise_if_from_handler(error)
    else:
        _raise_if_foreign(error)
    return Busy(f"cannot reach the pool: {error}", NO_LISTENER)
