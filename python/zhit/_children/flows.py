"""Carries a stream and its reply between a caller and its server's thread. Only the caller touches its own files."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator

from zhit._children.frames import CUT
from zhit.client import _frame

WAITING_PARTS = 8  # The number of parts buffered in each direction before the faster side has to wait.


class Flow:
    def __init__(self) -> None:
        self.wake: Callable[[], None] = lambda: None  # Wakes the caller.
        self.arrived: deque[bytes] = deque()
        self._unsent: deque[bytes | memoryview | None] = deque()  # None ends the request.
        self._is_whole = self._is_over = False
        self._changed = threading.Condition()

    def wants_part(self) -> bool:
        return not (self._is_whole or self._is_over) and len(self._unsent) < WAITING_PARTS

    def send(self, part: bytes | memoryview | None) -> None:
        with self._changed:
            self._unsent.append(part)
            self._is_whole = part is None
            self._changed.notify_all()

    def take(self) -> bytes:
        with self._changed:
            self._changed.notify_all()
            return self.arrived.popleft()

    def end(self) -> None:
        with self._changed:
            self._is_over = True
            self._changed.notify_all()

    def frames(self) -> Iterator[bytes]:
        """Yields the request's frames, waiting for the caller to supply each part."""
        yield _frame(b"D", b"")  # The server must count the request even if it is cut off immediately.
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._unsent or self._is_over)
            if self._is_over or (part := self._unsent.popleft()) is None:
                break
            self.wake()
            yield _frame(b"D", part)
        yield _frame(CUT if self._is_over else b"E", b"")

    def feed(self, piece: bytes, /) -> None:
        if not self._is_over:
            self.arrived.append(piece)
            self.wake()

    def has_room(self, seconds: float) -> bool:
        with self._changed:
            return self._changed.wait_for(lambda: len(self.arrived) < WAITING_PARTS or self._is_over, seconds)
