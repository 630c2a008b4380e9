"""Converts values to JSON with markers and raw buffers (docs/calls.md). A value is either copied exactly or refused."""

from __future__ import annotations

import array
import contextlib
import datetime
import enum
import functools
import io
import json
import math
import os
import sys
import types
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Optional

from zhit._wire import arrays
from zhit._wire.classes import exact_name_of, find_class, name_of
from zhit.client import _importing

# Before Python 3.12, the first use of sysconfig is not thread-safe, so a slot must not ask it for this folder.
STANDARD_LIBRARY = os.path.join(os.path.dirname(enum.__file__), "")

LINE_BYTES = 64 << 20  # The maximum length of a message's JSON line. Long strings and bytes are sent outside it.
MESSAGE_BYTES = 2 << 30  # The maximum total size of a message's buffers.
BUFFERS = 1_000_000  # The maximum number of buffers per message.
DEPTH = 100  # The maximum nesting depth of a value.
FRACTION_BITS = 1 << 17  # The limit for a fraction's shorter part. Reducing a fraction takes time quadratic in its length.
EXACT_INTEGER = (1 << 53) - 1  # JavaScript would round larger integers.
LONG_TEXT = 1 << 14  # Longer strings are sent as buffers, which need no escaping.
VALUE_BYTES = 32  # What each comma and opening bracket counts towards `max_reply`, because Python objects are larger than their text.
PLAIN_VALUES = 100  # This many short strings can never exceed LINE_BYTES.
MANY_ITEMS = 32  # Beyond this length, checking a list of numbers as a whole is faster than converting each one.

Marker = dict[str, Any]
Refer = Callable[[Any], Optional[Marker]]  # Returns the marker of an object that stays in the server, or None for other objects.

SCALARS = {type(None), bool, int, float, str, bytes}
COLLECTIONS: dict[str, Any] = {"tuple": tuple, "set": set, "frozenset": frozenset}
TIMES: dict[str, Any] = {"date": datetime.date, "time": datetime.time, "datetime": datetime.datetime}
PURE_PATHS = {"posix": "PurePosixPath", "windows": "PureWindowsPath"}  # The classes in pathlib.
_NAMES = {kind: name for table in (COLLECTIONS, TIMES) for name, kind in table.items()}
_quoted: Callable[[str], str] = json.encoder.encode_basestring

FILE_ADVICE = "send its content as bytes; a caller of a Pool can also upload it with zhit.Stream(file), or fill it with zhit.Into(file)"


class LimitError(ValueError):
    """A message is too large."""


class Upload:
    """A placeholder for the stream among a call's arguments."""


def check_line(verb: str, size: int) -> None:
    if size > LINE_BYTES:
        raise LimitError(f"cannot {verb} more than {LINE_BYTES} bytes of JSON (LINE_BYTES): use bytes, an array, or several calls")


def check_buffers(verb: str, count: int, size: int) -> None:
    if count > BUFFERS:
        raise LimitError(f"cannot {verb} a message with more than {BUFFERS} buffers (BUFFERS): join them")
    if size > MESSAGE_BYTES:
        raise LimitError(f"cannot {verb} a message with more than {MESSAGE_BYTES} bytes (MESSAGE_BYTES): use several calls")


def are_plain(values: tuple[Any, ...]) -> bool:
    """Returns whether the values are few and simple enough to go straight into JSON, without an `Encoder`."""
    for value in values:
        if (kind := type(value)) is str:
            if len(value) > LONG_TEXT:
                return False
        elif kind is int or kind is float:
            if not abs(value) <= EXACT_INTEGER:  # This also catches NaN.
                return False
        elif value is not None and kind is not bool:
            return False
    return len(values) <= PLAIN_VALUES


def _kind_of_plain_numbers(items: Any) -> type | None:
    """Returns int or float if all items have that type and need no marker. The loops run in C."""
    kind = type(next(iter(items)))
    if (kind is not int and kind is not float) or set(map(type, items)) != {kind}:
        return None
    are_exact = math.isfinite(sum(items)) if kind is float else min(items) >= -EXACT_INTEGER and max(items) <= EXACT_INTEGER
    return kind if are_exact else None


class Encoder:
    """Converts the values of one message, and collects their buffers without copying them. It raises as soon as a limit is exceeded."""

    __slots__ = ("_buffer_bytes", "_known", "_line_bytes", "buffers", "is_request", "names_flags", "refer")

    def __init__(self, refer: Refer | None = None, names_flags: bool = False) -> None:
        self.buffers: list[bytes | memoryview] = []
        self.refer = refer
        self.is_request = False
        self.names_flags = names_flags  # Whether the caller accepts `members`.
        self._line_bytes = self._buffer_bytes = 0  # `_line_bytes` is a lower bound.
        # Maps a value's id to (value, JSON, size of that JSON, `room`). The entry is None while the value is being converted.
        self._known: dict[int, tuple[object, Any, int, int] | None] = {}

    def encode(self, value: Any, room: int = DEPTH) -> Any:
        kind = type(value)
        if kind is str:
            return self._text(value) if len(value) <= LONG_TEXT else self.add_buffer("str", value.encode(errors="surrogatepass"))
        if kind is int:
            return value if -EXACT_INTEGER <= value <= EXACT_INTEGER else {"$": "int", "v": self._text(f"{value:x}")}
        if value is None or kind is bool:
            return value
        if kind is float:
            self._line_bytes += 2
            return value if math.isfinite(value) else {"$": "float", "v": repr(value)}
        if kind is bytes:
            return self.add_buffer("bytes", value)
        return self._compound(value, room)

    def add_buffer(self, name: str, buffer: bytes | memoryview) -> Marker:
        self.buffers.append(buffer)
        self._buffer_bytes += len(buffer)
        check_buffers("send", len(self.buffers), self._buffer_bytes)
        return {"$": name, "v": len(self.buffers) - 1}

    @contextlib.contextmanager
    def optional(self) -> Iterator[None]:
        """If the block fails to convert a value, suppresses the error and rolls back everything that the block added."""
        count, sizes = len(self.buffers), (self._line_bytes, self._buffer_bytes)
        try:
            yield
        except (TypeError, ValueError):
            del self.buffers[count:]
            self._line_bytes, self._buffer_bytes = sizes

    def _count(self, size: int) -> None:
        self._line_bytes += size
        if self._line_bytes > LINE_BYTES:
            check_line("send", self._line_bytes)

    def _text(self, text: str) -> str:
        self._line_bytes += len(text) if text.isascii() and text.isprintable() else len(_quoted(text).encode(errors="surrogatepass"))
        if self._line_bytes > LINE_BYTES:  # `_count` is inlined here, because most calls contain a string.
            check_line("send", self._line_bytes)
        return text

    def _compound(self, value: Any, room: int) -> Any:
        """Converts a repeated value only once, so that a small value with a huge JSON form cannot exhaust memory."""
        key = id(value)
        known = self._known.get(key, ())
        if known is None or not room:
            raise ValueError(f"cannot send a value that contains itself or is nested more than {DEPTH} deep (DEPTH)")
        if known and room >= known[3]:
            self._count(known[2])
            return known[1]
        self._known[key], start, buffers = None, self._line_bytes, len(self.buffers)
        try:
            result = self._convert(value, type(value), room - 1)
        finally:
            del self._known[key]
        if len(self.buffers) == buffers:  # Don't cache a result with buffers: each buffer and handle serves only one marker.
            self._known[key] = (value, result, self._line_bytes - start, room)
        return result

    def _items(self, items: Any, room: int) -> list[Any]:
        self._count(2 * len(items) + 1)
        if len(items) > MANY_ITEMS and (kind := _kind_of_plain_numbers(items)):
            self._line_bytes += 2 * len(items) * (kind is float)  # As in `encode`.
            return list(items)
        return [self.encode(item, room) for item in items]

    _list = _items  # A subclass may send lists in another form.

    def _fields(self, pairs: Iterable[tuple[str, object]], room: int) -> dict[str, Any]:
        fields = {self._text(name): self.encode(item, room) for name, item in pairs}
        self._count(3 * len(fields) + 1)
        return fields

    def _convert(self, value: Any, kind: type, room: int) -> Any:
        if kind is list:
            return self._list(value, room)
        if kind is dict:
            if all(type(key) is str for key in value) and "$" not in value:
                return self._fields(value.items(), room)
            return {"$": "dict", "v": [self._items(pair, room) for pair in value.items()]}
        if kind in (tuple, set, frozenset):
            return {"$": _NAMES[kind], "v": self._items(value, room)}
        if self.refer and (marker := self.refer(value)):
            return marker
        if kind is bytearray:
            return self.add_buffer("bytearray", memoryview(value))
        if kind is array.array and value.typecode in arrays.DTYPES:
            marker = self.add_buffer("ndarray", memoryview(value).cast("B"))
            return {**marker, "dtype": arrays.DTYPES[value.typecode], "shape": [len(value)], "typecode": value.typecode}
        if marker := self._simple(value, kind):
            return marker
        if isinstance(value, enum.Enum):
            return self._enum(value)
        if is_dataclass(kind):
            names = [field.name for field in fields_of(kind) if hasattr(value, field.name)]
            return self._instance("dataclass", value, {name: getattr(value, name) for name in names}, room)
        if is_named_tuple(kind):
            return self._instance("namedtuple", value, dict(zip(value._fields, value)), room)
        if kind is imported("numpy", "ndarray") or isinstance(value, imported("numpy", "generic") or ()):
            dtype = self.encode(arrays.describe(value.dtype))
            marker = self.add_buffer(
                "ndarray" if kind is imported("numpy", "ndarray") else "npscalar", memoryview(arrays.flat_bytes(value))
            )
            return {**marker, "dtype": dtype, "shape": list(value.shape)}
        raise TypeError(f"cannot send a value of the type {full_name(kind)}: {_advice(value)}")

    def _simple(self, value: Any, kind: type) -> Marker | None:
        if kind in (datetime.date, datetime.time, datetime.datetime):
            return {"$": _NAMES[kind], "v": self._text(value.isoformat()), **zone_of(value)}
        if kind is datetime.timedelta:
            return {"$": "timedelta", "v": [value.days, value.seconds, value.microseconds]}
        if kind is complex:
            return {"$": "complex", "v": self._items((value.real, value.imag), 0)}
        if kind in (imported("pathlib", "PosixPath"), imported("pathlib", "WindowsPath")):
            return {"$": "path", "v": self._text(str(value))}
        for flavour, name in PURE_PATHS.items():
            if kind is imported("pathlib", name):
                return {"$": "path", "v": self._text(str(value)), "pure": flavour}
        if kind is imported("decimal", "Decimal"):
            return {"$": "decimal", "v": self._text(str(value))}
        if kind is imported("uuid", "UUID"):
            return {"$": "uuid", "v": self._text(str(value))}
        if kind is imported("fractions", "Fraction"):
            if min(value.numerator.bit_length(), value.denominator.bit_length()) > FRACTION_BITS:
                raise LimitError(f"cannot send a fraction whose parts have more than {FRACTION_BITS} bits (FRACTION_BITS): send its parts")
            return {"$": "fraction", "v": self._items((value.numerator, value.denominator), 0)}
        return None

    def _enum(self, member: enum.Enum) -> Marker:
        """Replies have numbers only on request, because a replay compares them with those recorded by older releases."""
        marker: Marker = {"$": "enum", "v": _member(member), "class": self._text(_findable_name(type(member)))}
        if self.is_request and isinstance(member, int):
            marker["number"] = self.encode(int(member))
        if (self.names_flags or (self.is_request and not is_listed(member))) and isinstance(member, enum.Flag):
            marker["members"] = [self.encode(part) for name, bits in _parts(member) for part in (name, bits)]
        return marker

    def _instance(self, name: str, value: object, fields: dict[str, object], room: int) -> Marker:
        kind = type(value)
        marker: Marker = {"$": name, "v": self._fields(fields.items(), room), "class": self._text(_findable_name(kind))}
        if others := set(slots_of(value)) - set(fields):
            raise TypeError(f"cannot send a value of the type {full_name(kind)}: its slot {min(others)} is not a field; make it one")
        attributes = {}
        for key, item in vars(value).items() if hasattr(value, "__dict__") else ():
            if key not in fields and not key.startswith("__"):
                if not is_attribute(key):
                    raise TypeError(
                        f"cannot send a value of the type {full_name(kind)}: its attribute {key!r:.100} is not a name; use a dict"
                    )
                with self.optional() if is_cached(kind, key) else contextlib.nullcontext():  # The receiver can recompute it.
                    attributes.update(self._fields([(key, item)], room))
        return {**marker, "attributes": attributes} if attributes else marker


def imported(module: str, name: str) -> Any:
    """Returns the class only if its module is already imported. Otherwise no value can have that class, so senders never import."""
    return getattr(sys.modules.get(module), name, None)


def has_fields(kind: type) -> bool:
    """Like `dataclasses.is_dataclass`, but without the import."""
    return hasattr(kind, "__dataclass_fields__")


def fields_of(kind: type) -> tuple[Any, ...]:
    with _importing:
        import dataclasses
    return dataclasses.fields(kind)


def is_dataclass(kind: type) -> bool:
    """Returns whether this is a dataclass whose attributes are its entire state.

    Classes with `__del__` are excluded, because a copy would run that code and free resources that are still in use."""
    bases = (dict, list, tuple, set, frozenset, str, bytes, int, float, BaseException)
    return has_fields(kind) and not hasattr(kind, "__del__") and not issubclass(kind, bases)


def is_named_tuple(kind: type) -> bool:
    return issubclass(kind, tuple) and hasattr(kind, "_fields") and not hasattr(kind, "__del__")


def is_cached(kind: type, name: str) -> bool:
    return isinstance(getattr(kind, name, None), functools.cached_property)


def slots_of(value: object) -> dict[str, object]:
    """Returns the `__slots__` attributes that are set."""
    slots = {}
    for base in type(value).__mro__:
        for name, member in vars(base).items() if vars(base).get("__slots__") else ():
            if isinstance(member, types.MemberDescriptorType):
                with contextlib.suppress(AttributeError):
                    slots[name] = member.__get__(value)
    return slots


def is_attribute(name: str) -> bool:
    return name.isidentifier() and not name.startswith("__")


def is_listed(member: enum.Enum) -> bool:
    """Returns False for a combination of flags, and for a member created by `_missing_`."""
    return type(member).__members__.get(member._name_) is member


def _member(member: enum.Enum) -> str | int:
    if is_listed(member):
        return member._name_
    if isinstance(member, enum.Flag):
        return member.value
    raise TypeError(f"cannot send {member!r:.100}: {full_name(type(member))} does not list this member; send its value")


def _parts(flags: enum.Flag) -> Iterator[tuple[str, int]]:
    """Yields the members that make up a combination. A multi-bit member is included only if smaller ones don't cover all its bits."""
    rest = flags.value
    for name, member in sorted(type(flags).__members__.items(), key=lambda item: bin(item[1].value).count("1")):
        if member.value & rest and not member.value & ~flags.value:
            rest &= ~member.value
            yield name, member.value


def full_name(kind: type) -> str:
    return name_of(kind).removeprefix("builtins:").replace(":", ".")


def _findable_name(kind: type) -> str:
    if find_class(name := exact_name_of(kind)) is not kind:
        raise TypeError(f"cannot send a value of the type {full_name(kind)}: the receiver cannot find it; define it at the top of a module")
    return name


def zone_of(value: Any) -> Marker:
    zone, keys = getattr(value, "tzinfo", None), {"fold": 1} if getattr(value, "fold", 0) else {}
    if zone is None:
        return keys
    if type(zone) is datetime.timezone:
        is_named = zone.tzname(None) != datetime.timezone(zone.utcoffset(None)).tzname(None)
        return {**keys, "name": zone.tzname(None)} if is_named else keys
    if type(zone) is imported("zoneinfo", "ZoneInfo") and zone.key:
        return {**keys, "zone": zone.key}
    raise TypeError(f"cannot send a time with the zone {full_name(type(zone))}: use zoneinfo.ZoneInfo or datetime.timezone")


def _advice(value: object) -> str:
    for base in (dict, list, tuple, set, frozenset, str, bytes, int, float):
        if isinstance(value, base):
            return f"convert it to a plain {base.__name__}"
    if has_fields(type(value)):
        return "a dataclass must not have __del__ or be an exception; send its fields, or add its type to `handles` of your class"
    if isinstance(value, io.IOBase):
        return FILE_ADVICE
    if isinstance(value, memoryview):
        return "send its content as bytes"
    if isinstance(value, (Iterator, range, type({}.keys()), type({}.values()), type({}.items()))):
        return "convert it to a list; a method of the server can also yield its items"
    return "convert it to plain data or a dataclass; or, to keep a result in the server, add its type to `handles` of your class"
