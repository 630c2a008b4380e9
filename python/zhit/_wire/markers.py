"""Rebuilds values from JSON with markers (docs/calls.md). The sender may be hostile, so markers are checked before anything is built."""

from __future__ import annotations

import datetime
import enum
import io
import pathlib  # Imported eagerly: a late import could fail at exit, or after a server has dropped its privileges.
import re
from collections.abc import Callable
from typing import Any, NamedTuple

from zhit._wire import arrays, columns, tables
from zhit._wire.classes import find_received_class
from zhit._wire.values import COLLECTIONS, FRACTION_BITS, PURE_PATHS, TIMES, Marker, check_line, fields_of, is_attribute
from zhit.client import _importing

Resolve = Callable[[Marker], Any]  # Returns the object for the marker of a handle or generator.
Load = Callable[[list[Any]], Any]  # Returns the value for the parts of a pickle.

_NESTED = (list, dict)


class CannotReceive(TypeError):
    """The marker is valid, but its class isn't available in this process."""


class Result(NamedTuple):
    """The content of a `result` marker, once the server has copied that result."""

    value: object


class Decoder:
    """Rebuilds the values of one message. Without `load`, it refuses pickles. With `plain_arrays`, it prefers `array.array` to numpy."""

    __slots__ = ("_buffers", "_load", "_plain_arrays", "_resolve", "_takes_columns", "problem", "table_text", "takes_tables")

    def __init__(
        self, buffers: list[io.BytesIO], resolve: Resolve | None, load: Load | None, plain_arrays: bool = False, takes_columns: bool = False
    ) -> None:
        self._buffers, self._resolve, self._load = dict(enumerate(buffers)), resolve, load
        self._plain_arrays, self._takes_columns = plain_arrays, takes_columns
        self.takes_tables, self.table_text = False, 0
        self.problem: Exception | None = None  # The error from the first marker that failed. Failed markers decode to None.

    def decode(self, part: Any) -> Any:
        """Decodes the markers in `part`, modifying its lists and dicts in place."""
        if type(part) is list:
            for index, item in enumerate(part):
                if type(item) in _NESTED:
                    part[index] = self.decode(item)
        elif type(part) is dict:
            if "$" in part:
                return self._marker(part)
            for key, item in part.items():
                if type(item) in _NESTED:
                    part[key] = self.decode(item)
        return part

    def _marker(self, marker: Marker) -> Any:
        try:
            return self._rebuild(_expect(marker["$"], str), marker["v"], marker)
        except CannotReceive as error:
            self.problem = self.problem or TypeError(str(error))
        except Exception as error:  # noqa: BLE001 - each type raises its own errors
            self.problem = self.problem or ValueError(f"cannot read the marker {marker['$']!r:.50}: {type(error).__name__}: {error!s:.200}")
        return None

    def _rebuild(self, name: str, content: Any, marker: Marker) -> Any:
        if name == "bytes":
            return self._take(content).getvalue()  # `getvalue` doesn't copy the data.
        if name == "pickle":
            if not self._load:
                raise ValueError("pickles are not allowed here; they need pickle=True in the caller, and --pickle in zhit.host")
            parts = self.decode(_expect(content, list))
            return None if self.problem else self._load(parts)
        if name in COLLECTIONS:
            return COLLECTIONS[name](self.decode(_expect(content, list)))
        if name == "dict":
            return dict([self.decode(_expect(pair, list)) for pair in _expect(content, list)])
        if name == "str":
            return self._take(content).getvalue().decode(errors="surrogatepass")
        if name == "bytearray":
            return bytearray(self._take(content).getvalue())
        if name in ("ndarray", "npscalar"):
            return self._array(name, self._take(content), marker)
        if name in ("handle", "generator") and self._resolve:
            _expect(content, int)
            return self._resolve(marker)
        if name == "columns" and self._takes_columns:
            return columns.rebuild(_expect(marker["rows"], int), _expect(content, list), self._take, self.decode)
        if name == "table" and self.takes_tables:
            return tables.Table(marker["rows"], self._take, self.decode, self._spend).read(marker["first"], content)
        if name in ("enum", "dataclass", "namedtuple"):
            instance = self._instance(name, content, _expect(marker["class"], str), marker.get("attributes", {}))
            if "members" in marker and isinstance(instance, enum.Flag):
                _match_members(type(instance), _expect(marker["members"], list))
            return instance
        if name in TIMES:
            return _with_zone(TIMES[name].fromisoformat(content), marker)
        return _simple(name, content, marker)

    def _spend(self, text: int, weight: int) -> None:
        """Limits a message's tables to what its line could have held as plain lists."""
        self.table_text += text
        check_line("read", self.table_text)

    def _take(self, index: object) -> io.BytesIO:
        """Hands out each buffer only once. Otherwise, a short message could exhaust memory with copies."""
        if type(index) is not int or index not in self._buffers:
            raise ValueError("its buffer is missing, or another marker has used it")
        return self._buffers.pop(index)

    def _array(self, name: str, buffer: io.BytesIO, marker: Marker) -> Any:
        dtype, shape = self._dtype(marker["dtype"]), _numbers(marker["shape"], int)
        if name == "npscalar":
            return _numpy_array(buffer, dtype, shape)[()]
        may_be_plain = self._plain_arrays or "typecode" in marker
        plain = arrays.rebuild_plain(buffer.getbuffer(), dtype, shape, marker.get("typecode")) if may_be_plain else None
        return _numpy_array(buffer, dtype, shape) if plain is None else plain

    def _dtype(self, part: Any) -> Any:
        """Decodes a dtype, in which tuples are the only markers allowed."""
        if type(part) is dict and part.get("$") == "tuple":
            return tuple(self._dtype(_expect(part["v"], list)))
        if type(part) is list:
            return [self._dtype(item) for item in part]
        return part if type(part) is int else _expect(part, str)

    def _instance(self, name: str, content: Any, class_name: str, attributes: Any) -> Any:
        """Rebuilds an enum member, dataclass or named tuple without running the class's constructor."""
        cls: Any = find_received_class(class_name)
        if cls is None:
            raise CannotReceive(f"cannot receive the {name} {class_name:.200}: the receiver has not imported it; import its module there")
        if name == "enum" and issubclass(cls, enum.Enum):
            return cls(content) if issubclass(cls, enum.Flag) and type(content) is int else cls.__members__[_expect(content, str)]
        if hasattr(cls, "__del__"):
            raise ValueError(f"{class_name} is not a {name} of plain data: it has __del__")
        for key in _expect(attributes, dict):
            if not is_attribute(key) or callable(getattr(cls, key, None)):
                raise ValueError(f"it may not set the attribute {key}")
        if name == "namedtuple" and issubclass(cls, tuple) and hasattr(cls, "_fields"):
            _match_fields(class_name, content, set(cls._fields), set(cls._fields))
            instance: object = tuple.__new__(cls, [self.decode(content[field]) for field in cls._fields])
        elif name == "dataclass" and hasattr(cls, "__dataclass_fields__"):
            fields = fields_of(cls)
            _match_fields(class_name, content, {field.name for field in fields if field.init}, {field.name for field in fields})
            instance = object.__new__(cls)
            for field, value in content.items():
                object.__setattr__(instance, field, self.decode(value))
        else:
            raise ValueError(f"{class_name} is not a {name}")
        for key, value in attributes.items():
            object.__getattribute__(instance, "__dict__")[key] = self.decode(value)
        return instance


def _expect(content: Any, kind: type) -> Any:
    if type(content) is not kind:
        raise ValueError(f"expected {kind.__name__}, found {type(content).__name__}")
    return content


def _numbers(content: Any, *kinds: type) -> list[Any]:
    """Decodes a JSON array that may contain only numbers of these types, either directly or as markers."""
    numbers = [_simple(item["$"], item["v"], item) if _is_number_marker(item) else item for item in _expect(content, list)]
    if not all(type(number) in kinds for number in numbers):
        raise ValueError(f"expected an array of {kinds[0].__name__}")
    return numbers


def _is_number_marker(item: Any) -> bool:
    return type(item) is dict and item.get("$") in ("int", "float")


def _simple(name: str, content: Any, marker: Marker) -> Any:
    if name == "int":
        return int(_expect(content, str), 16)
    if name == "float":
        return float(_expect(content, str))
    if name == "complex":
        real, imaginary = _numbers(content, float, int)
        return complex(real, imaginary)
    if name == "timedelta":
        days, seconds, microseconds = _numbers(content, int, float)
        return datetime.timedelta(days, seconds, microseconds)
    if name == "path":
        return getattr(pathlib, PURE_PATHS[marker["pure"]] if "pure" in marker else "Path")(_expect(content, str))
    if name == "decimal":
        with _importing:
            import decimal
        return decimal.Decimal(_expect(content, str))
    if name == "uuid":
        with _importing:
            import uuid
        return uuid.UUID(_expect(content, str))
    if name == "fraction":
        with _importing:
            import fractions
        numerator, denominator = _numbers(content, int)
        if min(numerator.bit_length(), denominator.bit_length()) > FRACTION_BITS:
            raise ValueError(f"both of its parts have more than {FRACTION_BITS} bits (FRACTION_BITS)")
        return fractions.Fraction(numerator, denominator)
    if name == "stream":
        raise ValueError("a call may have one stream, with v = 0, as an argument of its own; send other data as bytes")
    if name == "result":
        if type(content) is Result:
            return content.value
        raise ValueError("only a call inside the request all may refer to a result; send the marker handle")
    raise ValueError("it is unknown; send data with the key $ as the marker dict")


def _with_zone(value: Any, marker: Marker) -> Any:
    if "zone" in marker:
        with _importing:
            import zoneinfo
        if not re.fullmatch(r"[\w+-]+(/[\w+-]+){0,3}", marker["zone"]):
            raise ValueError("invalid name of a time zone")
        value = value.replace(tzinfo=zoneinfo.ZoneInfo(marker["zone"]))
    elif "name" in marker:
        value = value.replace(tzinfo=datetime.timezone(value.utcoffset(), marker["name"]))
    return value.replace(fold=1) if marker.get("fold") else value


def _numpy_array(buffer: io.BytesIO, description: object, shape: list[int]) -> Any:
    try:
        return arrays.rebuild(buffer.getbuffer(), description, shape)
    except ImportError:
        raise CannotReceive("cannot receive a numpy array: numpy is not installed; install it, or send array.tolist()") from None


def _match_members(cls: type[enum.Flag], members: list[Any]) -> None:
    """Flags travel as a number, which means other members to a sender that numbers them differently."""
    for name, number in zip(members[::2], _numbers(members[1::2], int)):
        own = cls.__members__.get(_expect(name, str))
        if own is None:  # An enum that was written by hand follows the spelling of its language.
            alike = {member for key, member in cls.__members__.items() if key.replace("_", "").lower() == name.replace("_", "").lower()}
            own = alike.pop() if len(alike) == 1 else None
        has_grown = own is not None and number & (number - 1) and not number & ~own.value  # Such as ALL, after a flag was appended.
        if own is None or (own.value != number and not has_grown):
            here = "does not exist" if own is None else f"is {own.value}"
            raise ValueError(f"{cls.__name__}.{name:.60} is {number} for the sender, but {here} here; update the caller's interface")


def _match_fields(class_name: str, content: object, required: set[str], known: set[str]) -> None:
    names = set(_expect(content, dict))
    if wrong := (required - names) | (names - known):
        raise CannotReceive(
            f"cannot receive {class_name}: only one side has the field {min(wrong)!r:.100}; use the same class on both sides"
        )
