"""Finds out what an object consists of, so that its copy needs no constructor."""

from __future__ import annotations

import collections
import functools
import types
from typing import Any

from zhit._wire import values

_SEQUENCES = (list, tuple, range, str, bytes, bytearray)
_SAMPLES: tuple[Any, ...] = ([], (), range(0), range(1 << 70), "", "ä", b"", bytearray(), set(), collections.OrderedDict())
_TABLE: dict[int, int] = {}

# The iterators of built-in containers. Their copies run no code of the application.
ITERATORS = {
    *(type(iter(each)) for each in _SAMPLES),
    *(type(walk(each)) for each in (_TABLE, _TABLE.values(), _TABLE.items()) for walk in (iter, reversed)),
    type(reversed([])),
}


def reverses_builtin(iterator: Any) -> bool:
    """`reversed` calls `__getitem__` of any sequence."""
    return type(iterator.__reduce__()[1][0]) in _SEQUENCES


def creator_of(kind: type) -> type:
    """Returns the nearest base with a `__new__` in C. No other `__new__` may create an instance."""
    return next(base for base in kind.__mro__ if isinstance(vars(base).get("__new__"), types.BuiltinFunctionType))


def cached_names(kind: type) -> list[str]:
    members = {name: member for base in reversed(kind.__mro__) for name, member in vars(base).items()}
    return [name for name, member in members.items() if isinstance(member, functools.cached_property)]


def described_fields(kind: type) -> list[str]:
    """Returns the fields of a dataclass that a descriptor stores, except for slots."""
    members = {name: member for base in reversed(kind.__mro__) for name, member in vars(base).items()}
    return [field.name for field in values.fields_of(kind) if _has_setter(members.get(field.name))]


def _has_setter(member: object) -> bool:
    if isinstance(member, property):
        return member.fset is not None
    return hasattr(member, "__set__") and not isinstance(member, types.MemberDescriptorType)


def stored_elsewhere(value: object, names: list[str]) -> dict[str, object]:
    """Returns the fields whose descriptors store them outside of the object. No other setter may run again: it could change the value."""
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
    except Exception:  # noqa: BLE001 - the instance may be empty
        return False


def fill(instance: object, attributes: dict[str, object], others: dict[str, object]) -> None:
    if attributes:
        vars(instance).update(attributes)
    for name, value in others.items():
        object.__setattr__(instance, name, value)
