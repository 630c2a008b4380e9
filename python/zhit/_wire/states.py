"""Extracts an object's state, so that it can be copied without running its constructor."""

from __future__ import annotations

import collections
import functools
import types
from typing import Any

from zhit._wire import values

_SEQUENCES = (list, tuple, range, str, bytes, bytearray)
_SAMPLES: tuple[Any, ...] = ([], (), range(0), range(1 << 70), "", "ä", b"", bytearray(), set(), collections.OrderedDict())
_TABLE: dict[int, int] = {}

# The iterator types of built-in containers. Copies of these run no application code.
ITERATORS = {
    *(type(iter(each)) for each in _SAMPLES),
    *(type(walk(each)) for each in (_TABLE, _TABLE.values(), _TABLE.items()) for walk in (iter, reversed)),
    type(reversed([])),
}


def reverses_builtin(iterator: Any) -> bool:
    """Returns whether a `reversed` object wraps a built-in sequence. For any other, it would call a custom `__getitem__`."""
    return type(iterator.__reduce__()[1][0]) in _SEQUENCES


def creator_of(kind: type) -> type:
    """Returns the nearest base whose `__new__` is written in C. No other `__new__` may be used to create an instance."""
    return next(base for base in kind.__mro__ if isinstance(vars(base).get("__new__"), types.BuiltinFunctionType))


def cached_names(kind: type) -> list[str]:
    members = {name: member for base in reversed(kind.__mro__) for name, member in vars(base).items()}
    return [name for name, member in members.items() if isinstance(member, functools.cached_property)]


def described_fields(kind: type) -> list[str]:
    """Returns the dataclass fields that are stored through a descriptor other than a slot."""
    members = {name: member for base in reversed(kind.__mro__) for name, member in vars(base).items()}
    return [field.name for field in values.fields_of(kind) if _has_setter(members.get(field.name))]


def _has_setter(member: object) -> bool:
    if isinstance(member, property):
        return member.fset is not None
    return hasattr(member, "__set__") and not isinstance(member, types.MemberDescriptorType)


def stored_elsewhere(value: object, names: list[str]) -> dict[str, object]:
    """Returns the fields that descriptors store outside the object. Only their setters may run again: others could change the value."""
    attributes = getattr(value, "__dict__", {}) if type(value).__dictoffset__ else {}
    fields = {name: getattr(value, name) for name in names if name not in attributes and hasattr(value, name)}
    twin: object = object.__new__(type(value))
    unset = [name for name, item in fields.items() if not _has(twin, name, item)]
    fill(twin, attributes, values.slots_of(value))
    return {name: item for name, item in fields.items() if name not in unset or not _has(twin, name, item)}


def _has(instance: object, name: str, expected: object) -> bool:
    try:
        found = getattr(instance, name)
        return found is expected or bool(found == expected)
    except Exception:  # noqa: BLE001 - the instance may be uninitialized
        return False


def fill(instance: object, attributes: dict[str, object], others: dict[str, object]) -> None:
    if attributes:
        vars(instance).update(attributes)
    for name, value in others.items():
        object.__setattr__(instance, name, value)
