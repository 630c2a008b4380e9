"""Generators in a C server, which the caller reads in batches."""

from __future__ import annotations

import collections
import time
from typing import Any

from zhit._caller.proxies import AsyncRemoteGenerator, RemoteGenerator
from zhit._wire.keys import Reply, Request

FIRST_BATCH_ITEMS = 16  # Kept small, so that little work is wasted if the loop exits early.
MAX_BATCH_ITEMS = 512
QUICK_BATCH_SECONDS = 0.05  # The batch size doubles after a batch that was faster than this, and halves otherwise.


class _Ahead:
    """Items that have arrived but have not been consumed yet. Dropping an item releases its handles."""

    def __init__(self) -> None:
        self.items: collections.deque[Any] = collections.deque()
        self.is_done = False
        self._size = FIRST_BATCH_ITEMS
        self._asked_at = 0.0
        self._is_unanswered = False

    def request(self) -> Request:
        if self._is_unanswered:
            raise ValueError(
                "cannot continue reading: the generator's last batch did not arrive, so items may be missing; call its method again"
            )
        self._is_unanswered = True
        self._asked_at = time.monotonic()
        return {"do": "next", "batch": self._size}

    def add(self, reply: Reply) -> None:
        if type(reply["value"]) is not list:
            raise ValueError("cannot read the reply: its batch is not an array")
        self._is_unanswered = False
        is_quick = time.monotonic() - self._asked_at < QUICK_BATCH_SECONDS
        self._size = min(2 * self._size, MAX_BATCH_ITEMS) if is_quick else max(self._size // 2, 1)
        self.items.extend(reply["value"])
        if reply.get("done"):
            self.is_done = True

    def drop(self) -> None:
        self.items.clear()
        self.is_done = True


class BatchedGenerator(RemoteGenerator):
    __slots__ = ("_ahead",)

    def __init__(self, caller: Any, number: int, name: str) -> None:
        super().__init__(caller, number, name)
        self._ahead = _Ahead()

    def __next__(self) -> Any:
        ahead = self._ahead
        while not ahead.items:
            if ahead.is_done:
                raise StopIteration
            ahead.add(self._caller.ask(self._message(ahead.request())))
        return ahead.items.popleft()

    def close(self) -> None:
        self._ahead.drop()
        super().close()


class AsyncBatchedGenerator(AsyncRemoteGenerator):
    __slots__ = ("_ahead",)

    def __init__(self, caller: Any, number: int, name: str) -> None:
        super().__init__(caller, number, name)
        self._ahead = _Ahead()

    async def __anext__(self) -> Any:
        ahead = self._ahead
        while not ahead.items:
            if ahead.is_done:
                raise StopAsyncIteration
            ahead.add(await self._caller.ask(self._message(ahead.request())))
        return ahead.items.popleft()

    async def aclose(self) -> None:
        self._ahead.drop()
        await super().aclose()
