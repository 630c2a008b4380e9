"""Sends the alike results of a chunk as rows: their class and attribute names once, and a pickle of each result's values.

Only built-in values qualify, so C code alone writes and reads a row. No code of the result runs, and `ChunkPickler` can start over."""

from __future__ import annotations

import pickle
import sys
from collections.abc import Callable, Iterator
from typing import Any, NoReturn, Optional

from zhit._wire.pickles import LARGE_BYTES, PROTOCOL, ChunkPickler, is_permanent
from zhit._wire.values import Refer

ROWS = "rows"  # In `accept`.

_CONTAINERS = (dict, list, tuple, set, frozenset)

Group = tuple[bytes, str, tuple[str, ...], list[int]]  # The class's pickle, its layout, the attribute names, and the rows' positions.
_Load = Callable[[bytes], Any]
_Explain = Callable[[TypeError], TypeError]
_Plan = Optional[tuple[str, tuple[str, ...], list[int]]]  # A group without its class. The layout of a built-in container is empty.


class Packer:
    """Packs one chunk's rows. Without a `pickler`, it packs only built-in containers, which are bare pickles listed in `builtin`."""

    def __init__(self, pickler: ChunkPickler | None, builtin: list[int]) -> None:
        self.groups: list[Group] = []
        self._classes = pickler
        self._plans: dict[type, _Plan] = dict.fromkeys(_CONTAINERS, ("", (), builtin))
        self._file = _SmallFile()
        self._pickler = _BuiltinPickler(self._file, PROTOCOL)

    def pack(self, value: Any, refer: Refer | None) -> tuple[bytes, list[int]] | None:
        """Returns the row, and the list that must get its position. After one failure, it no longer tries results of that class."""
        kind, file = type(value), self._file
        if not (plan := self._plans[kind] if kind in self._plans else self._plan_for(value)):
            return None
        layout, names, positions = plan
        try:
            if refer and layout:
                refer(value)
            if layout == "dict":
                if tuple(attributes := value.__dict__) != names:
                    return None
                value = tuple(attributes.values())
            elif layout:
                value = tuple(tuple.__iter__(value) if layout == "tuple" else map(value.__getattribute__, names))
            self._pickler.dump(value)
            return file.data, positions
        except Exception:  # noqa: BLE001 - `ChunkPickler` packs the value, or explains why it cannot
            self._plans[kind] = None
            return None
        finally:
            file.data, self._pickler.memo = b"", {}

    def _plan_for(self, value: object) -> _Plan:
        """Remembers no temporary class, which must be freed with its result."""
        kind = type(value)
        if not (self._classes and is_permanent(kind)):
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
    for group in groups:
        yield from _unpack_group(group, values, load, unreceived)


def _unpack_group(group: Group, values: list[Any], load: _Load, unreceived: _Explain) -> Iterator[tuple[int, Exception]]:
    data, layout, names, positions = group
    kind: Any = None
    names = tuple(map(sys.intern, names))
    for position in positions:
        try:
            if kind is None:
                kind = load(data)
                set_state = getattr(kind, "__setstate__", None)  # This side's release of the class may convert an older state.
            row = _row_in(values[position]) or load(values[position])
        except Exception as error:  # noqa: BLE001 - stored as the item's error
            values[position] = None
            yield position, error
            continue
        try:
            if layout == "tuple":
                value = tuple.__new__(kind, row)
            elif layout == "slots":
                value = object.__new__(kind)
                for name, item in zip(names, row):
                    object.__setattr__(value, name, item)
            elif set_state:
                set_state(value := kind.__new__(kind), dict(zip(names, row)))
            else:
                (value := kind.__new__(kind)).__dict__.update(zip(names, row))
        except Exception as error:  # noqa: BLE001 - this side's class differs from the server's
            value = None
            yield position, unreceived(TypeError(f"cannot receive a value: {type(error).__name__}: {error}"))
        values[position] = value


def _row_in(data: bytes) -> Any:
    try:
        return pickle.loads(data)
    except Exception:  # noqa: BLE001 - for example, out of memory
        return None


class _SmallFile:
    """Stops the pickler as soon as a value needs more than one frame."""

    __slots__ = ("data",)

    def __init__(self) -> None:
        self.data = b""

    def write(self, data: bytes) -> None:
        if self.data or len(data) >= LARGE_BYTES:
            raise pickle.PicklingError
        self.data = data


class _BuiltinPickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> NoReturn:
        """pickle calls this for everything but scalars and built-in containers."""
        raise pickle.PicklingError
