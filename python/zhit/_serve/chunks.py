"""Collects the outcomes of a `map` chunk's items into one reply. python/README.md describes its format."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

from zhit._wire.messages import Packed, joined
from zhit.client import Lost

CHECK_SECONDS = 0.01  # How often a chunk checks, between items, for an expired deadline or a disconnected caller.


class Results:
    def __init__(self) -> None:
        self._values: list[Any] = []
        self._encoded: list[int] = []  # The positions of the values that are a whole reply, or a bare pickle that names classes.
        self._builtin: list[int] = []  # The positions of the other bare pickles.

    def collect(self, outcomes: Iterator[Any], is_cancelled: Callable[[], bool] | None) -> None:
        """Runs the items. Each outcome is a scalar, a `BarePickle`, or a list with the parts of a whole reply."""
        values, check_at = self._values, time.monotonic() + CHECK_SECONDS
        for outcome in outcomes:
            if type(outcome) is tuple:
                outcome, is_builtin = outcome
                (self._builtin if is_builtin else self._encoded).append(len(values))
            elif type(outcome) is list:
                self._encoded.append(len(values))
                outcome = joined(outcome)  # The parts may point into memory that the next item changes.
            values.append(outcome)
            if is_cancelled and (now := time.monotonic()) > check_at:
                check_at = now + CHECK_SECONDS
                if is_cancelled():
                    raise Lost("cannot finish the chunk: its caller has stopped waiting")

    def pack(self, encode: Callable[[object], Packed], error_reply: Callable[[Exception], Packed], has_bare_pickles: bool) -> Packed:
        if not has_bare_pickles:
            return encode([self._values, self._encoded])
        try:
            return encode([self._values, self._encoded, self._builtin])
        except ValueError:  # The reply is too large. A scalar that exceeds the limit by itself must not fail the other items.
            scalars = set(range(len(self._values))).difference(self._encoded, self._builtin)
        for position in scalars:
            try:
                encode(self._values[position])
            except ValueError as error:
                self._values[position] = joined(error_reply(error))
                self._encoded.append(position)
        return encode([self._values, self._encoded, self._builtin])
