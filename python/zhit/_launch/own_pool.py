"""The pages of a pool that runs by itself. If the pool has died, the next page starts it again."""

from __future__ import annotations

import os
import threading
import time
from typing import Any

from zhit._keeper.peers import Line
from zhit._launch.launcher import Launcher
from zhit._page import broadcasts, serve_flags
from zhit._page.links import AsyncHitLink, AsyncLink, HitLink, Link
from zhit._page.places import Decode, Options, Request, busy
from zhit.client import Busy, Lost, _Connection
from zhit.everywhere import Answers

ATTEMPTS = 3  # So many pools may end between the answer of their keeper and the connection of a page.

_GONE = (FileNotFoundError, ConnectionRefusedError)


class _Watched(_Connection):
    """zhit enforces the limits of a page, and extends them for a debugger. So the page gives up by itself only if zhit is stopped."""

    _silence = (0, 0.0)  # The number of a request, and since when it has waited.

    def __init__(self, serves: Line, options: Options) -> None:
        self._serves, self._options, self.pool_key = serves, options, serves["key"]
        super().__init__(serves["address"], options.text)

    def _on_silence(self) -> None:
        if self._silence[0] != self.asked:
            self._silence = (self.asked, time.monotonic())
        names = ("wait", "timeout") if self.asked == 1 else ("timeout",)
        limit = sum(serve_flags.seconds(name, {**self._serves, **self._options.named}[name]) for name in names)
        if time.monotonic() > self._silence[1] + limit and _is_stopped(pid := self._serves["pid"]):
            self.over = Lost(f"zhit serve (pid {pid}) is stopped, and has not answered for {limit:g} s", self.asked - 1, self.asked)
            raise self.over


class _Link(_Watched, HitLink):
    pages: dict[int, int]  # See `Launched`.

    def expect_end(self) -> None:
        self._is_ending = True

    def close(self) -> None:
        self.pages.pop(id(self), None)
        super().close()


class _AsyncLink(_Watched, AsyncHitLink):
    pages: dict[int, int]

    async def close(self) -> None:
        self.pages.pop(id(self), None)
        await super().close()


class Launched:
    def __init__(self, launcher: Launcher) -> None:
        self._launcher = launcher
        self._pages: dict[int, int] = {}  # The thread of each open page. It must not wait for the end of the pool.

    def start(self) -> None:
        self._launcher.start()

    def close(self) -> None:
        self._launcher.close(waits=threading.get_ident() not in self._pages.copy().values())

    def connect(self, options: Options) -> Link:
        for attempts in range(ATTEMPTS, 0, -1):
            serves = self._launcher.running() or self._launcher.wait()
            try:
                link = _Link(serves, options)
                break
            except OSError as error:
                self._on_error(error, serves, attempts)
        link.pages, self._pages[id(link)] = self._pages, threading.get_ident()
        return link

    async def connect_async(self, options: Options) -> AsyncLink:
        for attempts in range(ATTEMPTS, 0, -1):
            serves = self._launcher.running() or await self._launcher.wait_async()
            try:
                link = await _AsyncLink(serves, options).connect()
                break
            except OSError as error:
                self._on_error(error, serves, attempts)
        link.pages, self._pages[id(link)] = self._pages, threading.get_ident()
        return link

    def _on_error(self, error: OSError, serves: Line, attempts: int) -> None:
        refusal: Busy = busy(error)
        if not isinstance(error, _GONE) or attempts == 1:
            raise refusal from error
        self._launcher.on_unreachable(serves)

    def ask_all(self, request: Request, decode: Decode) -> Answers[Any]:
        serves = self._launcher.start() or self._launcher.wait()
        return broadcasts.ask_all(serves["pool"], request(serves["key"]), decode, serves["cluster"])


def _is_stopped(pid: int) -> bool:
    try:
        with open(os.path.join("/proc", str(pid), "stat"), "rb") as file:
            return file.read().rpartition(b")")[2].split()[0] in (b"T", b"t")
    except OSError:
        return False
