"""Rebuilds a list from a table (libraries/call-extensions.md). The sender may be hostile, so every row is paid for before it is built."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import chain, repeat
from typing import Any

from zhit._wire.columns import WRONG_SIZE, Take, read_cells, with_nulls
from zhit._wire.keys import Fields
from zhit._wire.values import TIMES, VALUE_BYTES

CELL_TEXT = 2  # The shortest JSON for a value and its comma.
SHORT_NAME = 32  # Rows share their keys, so only a key's further characters count towards `max_reply`.
# For each kind of row: the length of its JSON without items, what that counts towards `max_reply`, and what a table's row counts.
_ROWS = {"list": (2, 34, 32), "dict": (2, 34, 34), "tuple": (20, 116, 64), "dataclass": (36, 164, 128), "namedtuple": (36, 164, 128)}
_WIDTHS = {"int64": 8, "double": 8, "bool": 1, "text": 1}


def row_sizes(kind: str, names: Sequence[str]) -> tuple[int, int, int]:
    """Returns the three sizes of `_ROWS` for a row with these keys or fields."""
    (text, plain, weight), keys = _ROWS[kind], sum(len(name) + 3 for name in names)
    return text + keys, plain + keys, weight + sum(len(name[SHORT_NAME:]) for name in names)


class Table:
    """Reads one table. `spend` takes the JSON length and the weight of the values that are about to be built, and raises at a limit."""

    def __init__(self, rows: int, take: Take, decode: Callable[[Any], Any], spend: Callable[[int, int], None]) -> None:
        if type(rows) is not int or rows < 1:
            raise ValueError("it has no rows")
        self._rows, self._take, self._decode, self._spend = rows, take, decode, spend

    def read(self, first: Any, root: Fields) -> list[Any]:
        """Decodes `first` and all `values` row by row, so that errors and handles arise in the same order as in a plain list."""
        first, plain = self._decode(first), [column for column in _columns(root) if "values" in column]
        if not all(type(column["values"]) is list and len(column["values"]) == self._rows for column in plain):
            raise ValueError(WRONG_SIZE)
        values = self._decode(list(chain.from_iterable(zip(*(column["values"] for column in plain)))))
        for number, column in enumerate(plain):
            column["values"] = values[number :: len(plain)]
        del values
        return [first, *self._column(root)]

    def _column(self, column: Fields) -> Sequence[Any]:
        if "values" in column:
            return column.pop("values")  # type: ignore[no-any-return]
        if "row" in column:
            return list(self._nested(column["row"], column))
        kind, name, data = column["type"], column.get("marker"), self._take(column["cells"]).getvalue()
        text = len(data) + self._rows if kind == "text" else CELL_TEXT * self._rows
        self._spend(text, self._rows * (VALUE_BYTES - _WIDTHS[kind] - ("nulls" in column)))  # The buffers have counted already.
        cells = with_nulls(read_cells(self._rows, kind, data), column, self._take)
        if name is None:
            return cells
        if name not in (*TIMES, "decimal", "uuid", "enum") or kind != "text":
            raise ValueError("a column's marker is invalid")
        parse = TIMES[name].fromisoformat if name in TIMES else lambda cell: self._checked(name, cell, column)
        if name == "enum":
            parse = {cell: parse(cell) for cell in dict.fromkeys(cells) if cell is not None}.__getitem__
        return [None if cell is None else parse(cell) for cell in cells]

    def _checked(self, name: str, content: Any, column: Fields) -> Any:
        """Builds a value from its own marker, so that all the usual checks apply."""
        if (value := self._decode({"$": name, "v": content, "class": column.get("class")})) is None:
            raise ValueError("a column is invalid")
        return value

    def _nested(self, kind: str, column: Fields) -> Iterator[Any]:
        parts, names = column["v"], () if kind in ("list", "tuple") else column["names"]
        if names != () and (type(names) is not list or set(map(type, names)) != {str} or not len(parts) == len(set(names)) == len(names)):
            raise ValueError("each of a row's columns needs its own name")
        text, _, weight = row_sizes(kind, names)
        self._spend(self._rows * text, self._rows * weight)
        cls: Any = type(self._checked(kind, dict.fromkeys(names), column)) if kind in ("dataclass", "namedtuple") else None
        columns = list(map(self._column, parts))
        if kind == "namedtuple":  # This side's class may list its fields in another order.
            return map(tuple.__new__, repeat(cls), zip(*map(dict(zip(names, columns)).__getitem__, cls._fields)))
        if kind == "dataclass":
            return map(self._dataclass, repeat(cls), repeat(names), zip(*columns))
        if kind == "dict":
            return map(dict, map(zip, repeat(names), zip(*columns)))
        return zip(*columns) if kind == "tuple" else map(list, zip(*columns))

    def _dataclass(self, cls: type, names: Sequence[str], row: tuple[Any, ...]) -> object:
        self._spend(0, 0)  # Checks the clock, because a field may be a descriptor.
        instance: object = object.__new__(cls)
        for name, value in zip(names, row):
            object.__setattr__(instance, name, value)
        return instance


def _columns(root: Fields) -> Iterator[Fields]:
    """Yields all columns, from left to right."""
    stack = [root]
    while stack:
        if type(column := stack.pop()) is not dict or ("row" in column and (type(column["v"]) is not list or not column["v"])):
            raise ValueError("a column is invalid")
        stack += column["v"][::-1] if "row" in column else ()
        yield column
