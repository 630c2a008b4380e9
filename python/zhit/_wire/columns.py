"""Rebuilds a list of records from its columns (libraries/call-extensions.md)."""

from __future__ import annotations

import io
import struct
from collections.abc import Callable, Sequence
from itertools import repeat
from typing import Any

_FORMATS = {"int64": "q", "double": "d", "bool": "?"}
WRONG_SIZE = "the size of a column does not match its rows"

Take = Callable[[object], io.BytesIO]  # Returns the buffer with this index.


def rebuild(rows: int, columns: list[Any], take: Take, decode: Callable[[Any], Any]) -> list[dict[str, Any]]:
    fields = {column["name"]: _values(rows, column, take, decode) for column in columns}
    if len(fields) != len(columns) or set(map(type, fields)) != {str}:
        raise ValueError("it needs at least one column, and each needs a name of its own")
    records = list(map(dict.copy, repeat(dict.fromkeys(fields), rows)))  # Filling in copies is faster than `dict(zip(...))` per row.
    for name, values in fields.items():
        for record, value in zip(records, values):
            record[name] = value
    return records


def _values(rows: int, column: dict[str, Any], take: Take, decode: Callable[[Any], Any]) -> Sequence[Any]:
    values: Sequence[Any]
    if "values" in column:
        if type(column["values"]) is not list or len(column["values"]) != rows:
            raise ValueError(WRONG_SIZE)
        values = decode(column["values"])
    else:
        values = read_cells(rows, column["type"], take(column["cells"]).getvalue())
    return with_nulls(values, column, take)


def with_nulls(values: Sequence[Any], column: dict[str, Any], take: Take) -> Sequence[Any]:
    nulls = read_cells(len(values), "bool", take(column["nulls"]).getvalue()) if "nulls" in column else None
    return values if nulls is None else [None if is_null else value for value, is_null in zip(values, nulls)]


def read_cells(rows: int, kind: str, cells: bytes) -> Sequence[Any]:
    if kind == "text":
        if cells.count(0) != rows or any(cells[-1:]):
            raise ValueError(WRONG_SIZE)
        return cells.decode().split("\0")[:-1]
    if len(cells) != rows * struct.calcsize(_FORMATS[kind]):
        raise ValueError(WRONG_SIZE)
    return struct.unpack(f"<{rows}{_FORMATS[kind]}", cells)
