"""Collects the outcomes of a `map` chunk's items into one reply. python/README.md describes its format."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from zhit._wire import pickles, rows
from zhit._wire.messages import Packed, joined

Outcome = Any  # A scalar, a list with the parts of a whole reply, or a tuple: a pickle, and the list that gets its position.


class Results:
    def __init__(self, accepted: Sequence[str]) -> None:
        self.values: list[Any] = []
        self.encoded: list[int] = []  # The positions of the values that are a whole reply, or a bare pickle that names classes.
        self.builtin: list[int] = []  # The positions of the other bare pickles.
        self.pickler = pickles.ChunkPickler() if pickles.BARE in accepted else None
        self._rows = rows.Packer(self.pickler if rows.ROWS in accepted else None, self.builtin if self.pickler else None)
        self.pack_row = self._rows.pack

    def add(self, outcome: Outcome) -> None:
        if type(outcome) is tuple:
            outcome, positions = outcome
            positions.append(len(self.values))
        elif type(outcome) is list:
            self.encoded.append(len(self.values))
            outcome = joined(outcome)  # The parts may point into memory that the next item changes.
        self.values.append(outcome)

    def pack(self, encode: Callable[[object], Packed], error_reply: Callable[[Exception], Packed]) -> Packed:
        if not self.pickler:
            return encode([self.values, self.encoded])
        groups = self._rows.groups
        whole = [self.values, self.encoded, self.builtin, *([groups] if groups else ())]
        try:
            return encode(whole)
        except ValueError:  # The reply is too large. A scalar that exceeds the limit by itself must not fail the other items.
            scalars = set(range(len(self.values))).difference(self.encoded, self.builtin, *(group[-1] for group in groups))
        for position in scalars:
            try:
                encode(self.values[position])
            except ValueError as error:
                self.values[position] = joined(error_reply(error))
                self.encoded.append(position)
        return encode(whole)
