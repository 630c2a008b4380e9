"""Converts values to JSON with markers and raw buffers, and back (docs/calls.md)."""

from __future__ import annotations

import dataclasses
import datetime
import enum
import functools
import io
import math
import pathlib
import re
import sys
from collections.abc import Callable, Iterator
from typing import Any, Optional

from zhit.classes import find_class, name_of

DEPTH = 100  # How deep values may be nested.
EXACT_INTEGER = (1 << 53) - 1  # JavaScript would round larger ones.
LONG_TEXT = 1 << 14  # Longer text travels as a buffer, which needs no escaping.

Marker = dict[str, Any]
Refer = Callable[[Any], Optional[Marker]]  # Returns the marker of an object that stays in the server, or None for other objects.
Resolve = Callable[[Marker], Any]  # The opposite.

_COLLECTIONS: dict[str, Any] = {"tuple": tuple, "set": set, "frozenset": frozenset}
_TIMES: dict[str, Any] = {"date": datetime.date, "time": datetime.time, "datetime": datetime.datetime}
_PURE_PATHS = {"posix": pathlib.PurePosixPath, "windows": pathlib.PureWindowsPath}
_NAMES = {kind: name for table in (_COLLECTIONS, _TIMES, _PURE_PATHS) for name, kind in table.items()}


class UnknownClass(TypeError):
    """A marker is valid, but this process lacks its class."""


class Encoder:
    """Converts the values of one message, and collects their buffers without copying them."""

    __slots__ = ("_refer", "buffers")

    def __init__(self, refer: Refer | None = None) -> None:
        self.buffers: list[bytes | memoryview] = []
        self._refer = refer

    def encode(self, value: Any, room: int = DEPTH) -> Any:
        kind = type(value)
        if kind is str:
            return value if len(value) <= LONG_TEXT else self._buffer("str", value.encode(errors="surrogatepass"))
        if kind is int:
            return value if -EXACT_INTEGER <= value <= EXACT_INTEGER else {"$": "int", "v": f"{value:x}"}
        if value is None or kind is bool:
            return value
        if kind is float:
            return value if math.isfinite(value) else {"$": "float", "v": repr(value)}
        if kind is bytes:
            return self._buffer("bytes", value)
        if not room:
            raise ValueError(f"cannot send a value that contains itself or is nested more than {DEPTH} deep (DEPTH)")
        room -= 1
        if kind is list:
            return [self.encode(item, room) for item in value]
        if kind is not dict:
            return self._marker(value, kind, room)
        for key in value:
            if type(key) is not str or key == "$":
                return {"$": "dict", "v": [[self.encode(key, room), self.encode(item, room)] for key, item in value.items()]}
        return {key: self.encode(item, room) for key, item in value.items()}

    def _buffer(self, name: str, buffer: bytes | memoryview) -> Marker:
        self.buffers.append(buffer)
        return {"$": name, "v": len(self.buffers) - 1}

    def _marker(self, value: Any, kind: type, room: int) -> Marker:
        if kind in (tuple, set, frozenset):
            return {"$": _NAMES[kind], "v": [self.encode(item, room) for item in value]}
        if self._refer and (marker := self._refer(value)):
            return marker
        if kind is bytearray:
            return self._buffer("bytearray", memoryview(value))
        if kind in (datetime.date, datetime.time, datetime.datetime):
            return {"$": _NAMES[kind], "v": value.isoformat(), **_zone_of(value)}
        if kind is datetime.timedelta:
            return {"$": "timedelta", "v": [value.days, value.seconds, value.microseconds]}
        if kind is complex:
            return {"$": "complex", "v": [self.encode(value.real), self.encode(value.imag)]}
        if kind in (pathlib.PosixPath, pathlib.WindowsPath):
            return {"$": "path", "v": str(value)}
        if kind in (pathlib.PurePosixPath, pathlib.PureWindowsPath):
            return {"$": "path", "v": str(value), "pure": _NAMES[kind]}
        if kind is _imported("decimal", "Decimal"):
            return {"$": "decimal", "v": str(value)}
        if kind is _imported("fractions", "Fraction"):
            return {"$": "fraction", "v": [self.encode(value.numerator), self.encode(value.denominator)]}
        if isinstance(value, enum.Enum):
            member = value.name if value.name in type(value).__members__ else self.encode(value.value, room)
            return {"$": "enum", "v": member, "class": _findable_name(kind)}
        if dataclasses.is_dataclass(kind) and _is_data(kind):
            names = [field.name for field in dataclasses.fields(kind) if hasattr(value, field.name)]
            fields = {name: self.encode(getattr(value, name), room) for name in names}
            others = {name: self.encode(item, room) for name, item in _other_attributes(value, names).items()}
            return {"$": "dataclass", "v": fields, "class": _findable_name(kind), **({"attributes": others} if others else {})}
        if isinstance(value, tuple) and hasattr(kind, "_fields") and not hasattr(kind, "__del__"):
            fields = {name: self.encode(item, room) for name, item in zip(kind._fields, value)}
            return {"$": "namedtuple", "v": fields, "class": _findable_name(kind)}
        if kind is _imported("numpy", "ndarray") or isinstance(value, _imported("numpy", "generic") or ()):
            return self._array(value)
        raise TypeError(f"cannot send a value of the type {_full_name(kind)}: {_advice(value)}")

    def _array(self, value: Any) -> Marker:
        numpy = sys.modules["numpy"]
        if value.dtype.hasobject:
            raise TypeError(f"cannot send a numpy array with the dtype {value.dtype}: it holds references; send array.tolist()")
        items = memoryview(numpy.ascontiguousarray(value).reshape(-1).view("u1")) if value.nbytes else b""
        marker = self._buffer("ndarray" if type(value) is numpy.ndarray else "npscalar", items)
        return {**marker, "dtype": self.encode(numpy.lib.format.dtype_to_descr(value.dtype)), "shape": list(value.shape)}


def _imported(module: str, name: str) -> Any:
    """A value cannot have a class that has not been imported, so the sender never needs to import one."""
    return getattr(sys.modules.get(module), name, None)


def _is_data(kind: type) -> bool:
    """Returns whether the attributes are all that this dataclass has. With `__del__`, a copy would run code, and free what is in use."""
    return not hasattr(kind, "__del__") and not issubclass(kind, (dict, list, tuple, set, frozenset, str, bytes, int, float, BaseException))


def _other_attributes(value: object, fields: list[str]) -> dict[str, Any]:
    """Returns what `__post_init__` and other methods have added to a dataclass. The receiver can compute a cached property again."""
    return {
        name: item
        for name, item in getattr(value, "__dict__", {}).items()
        if name not in fields and _is_attribute(name) and not isinstance(getattr(type(value), name, None), functools.cached_property)
    }


def _is_attribute(name: str) -> bool:
    return name.isidentifier() and not name.startswith("__")


def _full_name(kind: type) -> str:
    return name_of(kind).removeprefix("builtins:").replace(":", ".")


def _findable_name(kind: type) -> str:
    if find_class(name := name_of(kind)) is not kind:
        raise TypeError(
            f"cannot send a value of the type {_full_name(kind)}: the receiver cannot find it; define it at the top of a module"
        )
    return name


def _zone_of(value: Any) -> Marker:
    zone, keys = getattr(value, "tzinfo", None), {"fold": 1} if getattr(value, "fold", 0) else {}
    if zone is None:
        return keys
    if type(zone) is datetime.timezone:
        is_named = zone.tzname(None) != datetime.timezone(zone.utcoffset(None)).tzname(None)
        return {**keys, "name": zone.tzname(None)} if is_named else keys
    if type(zone) is _imported("zoneinfo", "ZoneInfo") and zone.key:
        return {**keys, "zone": zone.key}
    raise TypeError(f"cannot send a time with the zone {_full_name(type(zone))}: use zoneinfo.ZoneInfo or datetime.timezone")


def _advice(value: object) -> str:
    for base in (dict, list, tuple, set, frozenset, str, bytes, int, float):
        if isinstance(value, base):
            return f"convert it to a plain {base.__name__}"
    if dataclasses.is_dataclass(type(value)):
        return "a dataclass must not have __del__ or be an exception; send its fields, or add its type to `handles` of your class"
    if isinstance(value, (memoryview, io.IOBase)):
        return "send its content as bytes"
    if isinstance(value, (Iterator, range, type({}.keys()), type({}.values()), type({}.items()))):
        return "convert it to a list; a method of the server can also yield its items"
    return "convert it to plain data or a dataclass; or, to keep a result in the server, add its type to `handles` of your class"


class Decoder:
    """Rebuilds the values of one message. JSON calls `decode` for each object, the innermost first."""

    def __init__(self, buffers: list[io.BytesIO], resolve: Resolve | None) -> None:
        self._buffers, self._resolve = dict(enumerate(buffers)), resolve
        self.problem: Exception | None = None  # The first marker that has failed. An exception arrives without such parts.

    def decode(self, marker: Marker) -> Any:
        if "$" not in marker:
            return marker
        try:
            return self._rebuild(marker["$"], marker["v"], marker)
        except UnknownClass as error:
            self.problem = self.problem or TypeError(str(error))
        except Exception as error:  # noqa: BLE001 - each type has its own errors
            self.problem = self.problem or ValueError(f"cannot read the marker {marker['$']!r:.50}: {type(error).__name__}: {error!s:.200}")
        return None

    def _rebuild(self, name: str, content: Any, marker: Marker) -> Any:
        if name == "bytes":
            return self._take(content).getvalue()  # This makes no copy.
        if name in _COLLECTIONS:
            return _COLLECTIONS[name](_expect(content, list))
        if name == "dict":
            return dict(_expect(pair, list) for pair in _expect(content, list))
        if name == "str":
            return self._take(content).getvalue().decode(errors="surrogatepass")
        if name == "bytearray":
            return bytearray(self._take(content).getvalue())
        if name in ("ndarray", "npscalar"):
            array = _array(self._take(content), marker)
            return array if name == "ndarray" else array[()]
        if name in ("handle", "generator") and self._resolve:
            _expect(content, int)
            return self._resolve(marker)
        if name in ("enum", "dataclass", "namedtuple"):
            return _instance(name, content, _expect(marker["class"], str), marker.get("attributes", {}))
        if name in _TIMES:
            return _with_zone(_TIMES[name].fromisoformat(content), marker)
        return _simple(name, content, marker)

    def _take(self, index: object) -> io.BytesIO:
        """Each buffer serves one marker. Otherwise a short message could fill the memory with copies."""
        if type(index) is not int or index not in self._buffers:
            raise ValueError("its buffer is missing, or another marker has used it")
        return self._buffers.pop(index)


def _expect(content: Any, kind: type) -> Any:
    if type(content) is not kind:
        raise ValueError(f"expected {kind.__name__}, found {type(content).__name__}")
    return content


def _simple(name: str, content: Any, marker: Marker) -> Any:
    if name == "int":
        return int(_expect(content, str), 16)
    if name == "float":
        return float(_expect(content, str))
    if name == "complex":
        real, imaginary = content
        return complex(real, imaginary)
    if name == "timedelta":
        days, seconds, microseconds = content
        return datetime.timedelta(days, seconds, microseconds)
    if name == "path":
        return (_PURE_PATHS[marker["pure"]] if "pure" in marker else pathlib.Path)(_expect(content, str))
    if name == "decimal":
        import decimal

        return decimal.Decimal(_expect(content, str))
    if name == "fraction":
        import fractions

        numerator, denominator = content
        return fractions.Fraction(_expect(numerator, int), _expect(denominator, int))
    raise ValueError("it is unknown; send data with the key $ as the marker dict")


def _with_zone(value: Any, marker: Marker) -> Any:
    if "zone" in marker:
        import zoneinfo

        if not re.fullmatch(r"[\w+-]+(/[\w+-]+){0,3}", marker["zone"]):
            raise ValueError("invalid name of a time zone")
        value = value.replace(tzinfo=zoneinfo.ZoneInfo(marker["zone"]))
    elif "name" in marker:
        value = value.replace(tzinfo=datetime.timezone(value.utcoffset(), marker["name"]))
    return value.replace(fold=1) if marker.get("fold") else value


def _array(buffer: io.BytesIO, marker: Marker) -> Any:
    try:
        import numpy  # type: ignore[import-not-found, unused-ignore]
    except ImportError:
        raise UnknownClass("cannot receive a numpy array: numpy is not installed; install it, or send array.tolist()") from None
    formats: Any = numpy.lib.format
    dtype, shape, items = formats.descr_to_dtype(marker["dtype"]), [_expect(size, int) for size in marker["shape"]], buffer.getbuffer()
    if dtype.hasobject:
        raise ValueError("its dtype holds references")
    if math.prod(shape) * dtype.itemsize != len(items):
        raise ValueError("its shape does not match the size of its buffer")
    return numpy.ndarray(shape, dtype, items)


def _instance(name: str, content: Any, class_name: str, attributes: object) -> Any:
    """Returns an enum, a dataclass or a named tuple. No constructor of the class runs."""
    cls: Any = find_class(class_name)
    if cls is None:
        raise UnknownClass(f"cannot receive the {name} {class_name:.200}: the receiver has not imported it; import its module there")
    if name == "enum" and issubclass(cls, enum.Enum):
        return cls(content) if issubclass(cls, enum.Flag) and type(content) is int else cls.__members__[content]
    if hasattr(cls, "__del__"):
        raise ValueError(f"{class_name} is not a {name} of plain data: it has __del__")
    if name == "namedtuple" and issubclass(cls, tuple) and hasattr(cls, "_fields"):
        _match_fields(class_name, content, set(cls._fields), set(cls._fields))
        return tuple.__new__(cls, [content[field] for field in cls._fields])
    if name == "dataclass" and hasattr(cls, "__dataclass_fields__"):
        fields = dataclasses.fields(cls)
        _match_fields(class_name, content, {field.name for field in fields if field.init}, {field.name for field in fields})
        instance = object.__new__(cls)
        for field, value in content.items():
            object.__setattr__(instance, field, value)
        for key, value in _expect(attributes, dict).items():
            if not _is_attribute(key) or callable(getattr(cls, key, None)):
                raise ValueError(f"it may not set the attribute {key}")
            vars(instance)[key] = value
        return instance
    raise ValueError(f"{class_name} is not a {name}")


def _match_fields(class_name: str, content: object, required: set[str], known: set[str]) -> None:
    names = set(_expect(content, dict))
    if wrong := (required - names) | (names - known):
        raise UnknownClass(
            f"cannot receive {class_name}: only one side has the field {min(wrong)!r:.100}; use the same class on both sides"
        )
