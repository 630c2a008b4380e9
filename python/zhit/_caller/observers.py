"""Wraps the calls of a Hit that has `logging=True` or is traced. Other Hits have no observer."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from zhit._caller.spans import Spans
from zhit._wire.keys import Request
from zhit._wire.notes import Notes

if TYPE_CHECKING:
    from zhit._wire.guards import Guard


class Observer:
    __slots__ = ("spans", "wants_records")

    def __init__(self, wants_records: bool, spans: Spans | None) -> None:
        self.wants_records, self.spans = wants_records, spans

    def end(self, error: BaseException | None) -> None:
        spans, self.spans = self.spans, None
        if spans:
            spans.end(error)


class Observed:
    """The context manager around one call. It adds keys to the message, so pack the message inside the block."""

    __slots__ = ("_guard", "_link", "_notes", "_sent_at", "_span", "_spans", "_takes_records")

    def __init__(self, observer: Observer, message: Request, link: object, notes: Notes, guard: Guard | None) -> None:
        self._notes, self._spans, self._link, self._guard = notes, observer.spans, link, guard
        self._takes_records = observer.wants_records or not guard
        if observer.wants_records:
            from zhit._caller import logs  # Already imported by `Pool`.

            message["levels"], message["attached"], message["shapes"] = logs.levels(), logs.attached(), None if guard else True
        if self._spans:
            self._sent_at, self._span = time.time_ns(), self._spans.begin_call(message)

    def __enter__(self) -> Notes:
        return self._notes

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if self._spans:
            failure = None if self._notes.is_ordinary else error
            self._spans.end_call(self._span, self._sent_at, getattr(self._link, "__dict__", {}).pop("_waited", None), failure)
        if self._notes.lines and self._takes_records:
            from zhit._caller import logs

            logs.hand_over(self._notes, self._guard, has_failed=error is not None)
