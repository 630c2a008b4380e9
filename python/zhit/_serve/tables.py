"""Sends lists of alike items as tables (libraries/call-extensions.md), but only where a plain list would have the same outcome."""

from __future__ import annotations

import enum
import operator
import struct
from collections.abc import Sequence
from itertools import chain, cycle, repeat
from types import MemberDescriptorType
from typing import Any

from zhit._serve.handles import Handles
from zhit._wire import values
from zhit._wire.classes import exact_name_of
from zhit._wire.keys import Fields
from zhit._wire.tables import CELL_TEXT, row_sizes
from zhit._wire.values import LONG_TEXT, Encoder, LimitError, Refer

LEAST_ROWS, LEAST_SCALARS = 16, 300  # A shorter list would count more towards `max_reply` as a table.
COLUMN_WEIGHT = 300  # The most that a column's own JSON counts towards `max_reply`, not including its name.
COLUMN_TEXT = 100  # The most bytes in that JSON.
MARKER_CHARACTERS = 1000  # Longer decimals and names keep their markers, because a sandbox's caller may refuse them.
REPEATED_CELLS = 1 << 18  # Beyond this, rows that occur repeatedly stay plain. `Encoder` converts those once, however often they occur.

_NUMBERS = {int: ("int64", "q"), float: ("double", "d"), bool: ("bool", "?")}


def encode(value: object, refer: Refer | None, handles: Handles, least_bytes: int, may_grow: bool) -> tuple[Any, Encoder]:
    """Uses tables once the plain JSON would exceed `least_bytes`. Without `may_grow`, no table is longer than its plain list."""
    encoder, last = _TableEncoder(refer, handles, least_bytes, may_grow), handles.last
    try:
        return encoder.encode(value), encoder
    except LimitError:
        if not encoder.has_table:
            raise
    handles.release(list(range(last + 1, handles.last + 1)))  # Tables add buffers, so the value may still fit without them.
    return (plain := Encoder(refer)).encode(value), plain


class _Plan:
    def __init__(self) -> None:
        self.plain: list[tuple[Fields, Sequence[Any], int]] = []  # The columns that need `encode`, with their values and `room`.
        self.saved = -COLUMN_WEIGHT  # How much less the table counts towards `max_reply` than the plain list.
        self.text = COLUMN_TEXT  # The length of the table's own JSON.


class _TableEncoder(Encoder):
    """Each column's values begin with that of the first row, which is sent separately and raises any error about a class."""

    __slots__ = ("_handles", "_least_bytes", "_list_ids", "_may_grow", "_repeats", "_row_ids", "has_table")

    def __init__(self, refer: Refer | None, handles: Handles, least_bytes: int, may_grow: bool) -> None:
        Encoder.__init__(self, refer)
        self._handles, self._least_bytes, self._may_grow, self._repeats, self.has_table = handles, least_bytes, may_grow, 0, False
        self._list_ids: set[int] = set()  # A table's buffers cannot be shared, so a list that occurs again stays plain.
        self._row_ids: set[int] = set()

    def _list(self, items: list[Any], room: int) -> Any:
        if (size := len(items)) < LEAST_ROWS or (size < LEAST_SCALARS and type(items[0]) in values.SCALARS) or id(items) in self._list_ids:
            return self._items(items, room)
        self._list_ids.add(id(items))
        items, plan, line, buffers, table = items[:], _Plan(), self._line_bytes, self._buffer_bytes, None  # Threads may change the list.
        with self.optional():
            root = self._column(items, room, plan)
            has_grown = plan.text + self._buffer_bytes - buffers > self._line_bytes - line
            if "values" in root or plan.saved < 0 or self._line_bytes <= self._least_bytes or (has_grown and not self._may_grow):
                raise ValueError("a table does not pay")
            table, self.has_table = {"$": "table", "rows": len(items) - 1, "v": root}, True
        if table is None:
            return self._items(items, room)
        table["first"], rooms = self.encode(items[0], room), [each for _, _, each in plan.plain]
        cells = list(map(self.encode, chain.from_iterable(zip(*(each for _, each, _ in plan.plain))), cycle(rooms)))
        for number, (column, _, _) in enumerate(plan.plain):
            column["values"] = cells[number :: len(rooms)]
        return table

    def _column(self, items: Sequence[Any], room: int, plan: _Plan) -> Fields:
        plan.saved, plan.text, rest = plan.saved - COLUMN_WEIGHT, plan.text + COLUMN_TEXT, items[1:]
        kinds, column = set(map(type, rest)), None
        present = [item for item in rest if item is not None] if type(None) in kinds else rest
        kind, *others = kinds - {type(None)} or [bool]
        if not others and (kind is str or kind in _NUMBERS):
            column = self._cells(rest, kind, len(present) < len(rest), plan)
        elif not others and room and (kind in (list, dict, tuple) or not self._handles.affects(present)):
            if form := _text_form(kind, items[0], present):
                texts = [None if item is None else form[0](item) for item in rest]
                column = (cells := self._cells(texts, str, len(present) < len(rest), plan, MARKER_CHARACTERS)) and {**cells, **form[1]}
            elif present is rest and type(items[0]) is kind:
                column = self._rows(items, kind, room - 1, plan)
        if column is None:
            plan.plain.append((column := {"values": None}, rest, room))
            self._count(len(rest))
        return column

    def _cells(self, cells: Sequence[Any], kind: type, has_nulls: bool, plan: _Plan, longest: int = LONG_TEXT) -> Fields | None:
        full, size = [kind() if cell is None else cell for cell in cells] if has_nulls else cells, CELL_TEXT * len(cells)
        try:
            if kind is not str:
                name, data = _NUMBERS[kind][0], struct.pack(f"<{len(full)}{_NUMBERS[kind][1]}", *full)
            elif max(lengths := list(map(len, full))) > longest:
                return None
            else:
                values.check_line("send", self._line_bytes + sum(lengths))  # Before the join, because one string may fill every row.
                name, data = "text", "\0".join([*full, ""]).encode()
                if data.count(0) != len(full):
                    return None
                size = len(data) + len(full)
        except (struct.error, UnicodeEncodeError):  # An integer beyond 64 bits, or a lone surrogate.
            return None
        self._count(size)
        plan.saved += CELL_TEXT * len(cells)
        nulls = {"nulls": self.add_buffer("", bytes(map(operator.is_, cells, repeat(None))))["v"]} if has_nulls else {}
        return {"type": name, "cells": self.add_buffer("", data)["v"], **nulls}

    def _rows(self, rows: Sequence[Any], kind: Any, room: int, plan: _Plan) -> Fields | None:
        if not (column := _shape(rows[0], kind)):
            return None
        names, count = column.get("names", ()), len(rows) - 1
        width, (text, plain, weight) = len(names) or len(rows[0]), row_sizes(column["row"], names)
        if count * (plain - weight + CELL_TEXT * width) < COLUMN_WEIGHT * width:
            return None
        known = len(self._row_ids)
        self._row_ids.update(map(id, rows))
        self._repeats += (repeats := (len(rows) + known - len(self._row_ids)) * width)
        if (repeats and self._repeats > REPEATED_CELLS) or not (parts := _split(rows, column["row"], names, width)):
            return None
        self._count(count * text)
        length = sum(map(len, names))
        plan.saved, plan.text = plan.saved + count * (plain - weight) - length, plan.text + length
        return {**column, "v": [self._column(part, room, plan) for part in parts]}


def _text_form(kind: Any, first: object, items: Sequence[Any]) -> tuple[Any, Fields] | None:
    """If each item's marker consists of text alone, returns the function that gives this text, and the column's keys."""
    if kind in values.TIMES.values():
        return None if kind.__name__ != "date" and any(map(values.zone_of, items)) else (kind.isoformat, {"marker": kind.__name__})
    if kind in (values.imported("decimal", "Decimal"), values.imported("uuid", "UUID")):
        return str, {"marker": kind.__name__.lower()}
    if issubclass(kind, enum.Enum) and type(first) is kind and all(map(values.is_listed, items)):
        return operator.attrgetter("_name_"), {"marker": "enum", "class": exact_name_of(kind)}
    return None


def _shape(row: Any, kind: Any) -> Fields | None:
    """Describes a row, unless it is empty or its class may keep state, or run code, that a column would miss."""
    if kind in (list, tuple):
        return {"row": kind.__name__} if row else None
    if kind is dict:
        return {"row": "dict", "names": names} if set(map(type, names := list(row))) == {str} and "$" not in names else None
    if issubclass(kind, enum.Enum) or not ((is_dataclass := values.is_dataclass(kind)) or values.is_named_tuple(kind)):
        return None
    names = [field.name for field in values.fields_of(kind)] if is_dataclass else kind._fields
    if type(names) not in (list, tuple) or set(map(type, names)) != {str} or len(set(names)) < len(names):
        return None
    for name, member in chain.from_iterable(vars(base).items() for base in kind.__mro__[:-1] if base is not tuple):
        is_hook = name in ("__getattr__", "__getattribute__") or (is_dataclass and name in names and hasattr(type(member), "__set__"))
        if name not in names if type(member) is MemberDescriptorType else is_hook:
            return None
    return {"row": "dataclass" if is_dataclass else "namedtuple", "class": exact_name_of(kind), "names": list(names)}


def _split(rows: Sequence[Any], kind: str, names: list[str], width: int) -> list[list[Any]] | None:
    """Returns the columns, or None if the rows differ in shape. It copies the rows first, because another thread may change them."""
    if hasattr(rows[0], "__dict__") and not set(names).issuperset(chain.from_iterable(map(vars, rows))):
        return None
    if kind == "dataclass":
        try:
            return [list(map(operator.attrgetter(name), rows)) for name in names]
        except AttributeError:  # A field is not set.
            return None
    if set(map(len, rows)) != {width} or set(map(len, rows := list(map(dict.copy if kind == "dict" else tuple, rows)))) != {width}:
        return None
    if kind == "dict" and (set(map(type, keys := list(chain.from_iterable(rows)))) != {str} or keys != names * len(rows)):
        return None
    cells = list(chain.from_iterable(map(dict.values, rows) if kind == "dict" else rows))
    return [cells[start::width] for start in range(width)]
