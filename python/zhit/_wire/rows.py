"""Sends the alike results of a chunk as rows: their class and attribute names once, and a pickle of each result's values.

Only built-in values and times qualify, so C code reads a row. No code of the result runs, and `ChunkPickler` can start over."""

from __future__ import annotations

import collections
import contextlib
import datetime
import functools
import pickle
import sys
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any, Optional

from zhit._wire.pickles import PROTOCOL, ChunkPickler, is_permanent
from zhit._wire.values import Refer

ROWS = "rows"  # In `accept`.

_TIMES = {datetime.date, datetime.time, datetime.datetime, datetime.timedelta, datetime.timezone}
_CONTAINERS = (dict, list, tuple, set, frozenset)

Group = tuple[bytes, str, tuple[str, ...], list[int]]  # The class's pickle, its layout, the attribute names, and the rows' positions.
_Load = Callable[[bytes], Any]
_Explain = Callable[[TypeError], TypeError]
_Plan = Optional[tuple[str, tuple[str, ...], list[int]]]  # A group without its class. The layout of a built-in container is empty.


class Packer:
    """Packs one chunk's rows. It needs `pickler` for objects, and `builtin` for containers, whose rows are ordinary bare pickles."""

    def __init__(self, pickler: ChunkPickler | None, builtin: list[int] | None) -> None:
        self.groups: list[Group] = []
        self._classes = pickler
        self._plans: dict[type, _Plan] = dict.fromkeys((*_CONTAINERS, *_TIMES), None if builtin is None else ("", (), builtin))
        self._written: collections.deque[bytes] = collections.deque(maxlen=1)  # `insert` stops a value that needs a second frame.
        self._pickler = _BuiltinPickler(SimpleNamespace(write=functools.partial(self._written.insert, 0)), PROTOCOL)

    def pack(self, value: Any, refer: Refer | None) -> tuple[bytes, list[int]] | None:
        """Returns the row, and the list that must get its position. After one failure, it no longer tries results of that class."""
        kind = type(value)
        try:
            if not (plan := self._plans.get(kind) or self._plan_for(value)):
                return None
            layout, names, positions = plan
            if refer:
                self._pickler.refer = refer
            if layout:
                if refer:
                    refer(value)
                if layout != "dict":
                    value = [*(tuple.__iter__(value) if layout == "tuple" else map(value.__getattribute__, names))]
                elif (*value.__dict__,) == names:
                    value = [*value.__dict__.values()]
                else:
                    return None
            self._pickler.dump(value)
        except Exception:  # noqa: BLE001 - `ChunkPickler` packs the value, or explains why it cannot
            self._plans[kind] = None
            self._written.clear()
            return None
        finally:
            self._pickler.memo = {}
        return self._written.pop(), positions

    def _plan_for(self, value: object) -> _Plan:
        """Remembers no temporary class, which must be freed with its result."""
        kind = type(value)
        if kind in self._plans or not (self._classes and is_permanent(kind)):
            return None
        self._plans[kind] = None
        layout, names = self._classes.layout_of(kind)
        if layout == "dict":
            names = tuple(value.__dict__)
        if layout and all(type(name) is str for name in names) and (data := self._classes.pack_class(kind)):
            self.groups.append((data, layout, names, []))
            self._plans[kind] = self.groups[-1][1:]
        return self._plans[kind]


def unpack(groups: list[Group], values: list[Any], load: _Load, unreceived: _Explain) -> Iterator[tuple[int, Exception]]:
    """Replaces the rows in `values` with their objects, and yields each error with its position. `load` unpickles with checks."""
    for data, layout, names, positions in groups:
        objects = []
        with contextlib.suppress(Exception):  # Each row then gets another try, so that it fails alone.
            objects = _build(load(data), layout, names, [*map(pickle.loads, map(values.__getitem__, positions))])
        for position in positions[len(objects) :]:
            try:
                objects += _build_or_explain(load(data), layout, names, load(values[position]), unreceived)
            except Exception as error:  # noqa: BLE001 - stored as the item's error
                objects.append(None)
                yield position, error
        for position, value in zip(positions, objects):
            values[position] = value


def _build_or_explain(kind: Any, layout: str, names: tuple[str, ...], row: list[Any], unreceived: _Explain) -> list[Any]:
    try:
        return _build(kind, layout, names, [row])
    except Exception as error:  # noqa: BLE001 - this side's class differs from the server's
        raise unreceived(TypeError(f"cannot receive a value: {type(error).__name__}: {error}")) from None


def _build(kind: Any, layout: str, names: tuple[str, ...], rows: list[list[Any]]) -> list[Any]:
    kinds, names = [kind] * len(rows), tuple(map(sys.intern, names))
    if layout == "tuple":
        return [*map(tuple.__new__, kinds, rows)]
    objects = [*map(object.__new__ if layout == "slots" else kind.__new__, kinds)]
    if layout == "slots":
        for name, column in zip(names, zip(*rows)):
            collections.deque(map(object.__setattr__, objects, [name] * len(rows), column), 0)
    elif hasattr(kind, "__setstate__"):  # This side's release of the class may convert an older state.
        for value, row in zip(objects, rows):
            value.__setstate__(dict(zip(names, row)))
    else:
        for value, row in zip(objects, rows):
            value.__dict__.update(zip(names, row))
    return objects


class _BuiltinPickler(pickle.Pickler):
    refer: Refer | None = None  # Raises for a value that must stay in the server.

    def reducer_override(self, value: Any) -> Any:
        """pickle calls this for everything but scalars and built-in containers."""
        if (value if type(value) is type else type(value)) in _TIMES and not (self.refer and self.refer(value)):
            return NotImplemented
        raise pickle.PicklingError
