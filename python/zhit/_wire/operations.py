"""The special methods available to a caller that uses pickle, and what the server does for each.

The server applies the whole operator rather than one method, so Python's rules for reflected methods and subclasses see the real
objects."""

from __future__ import annotations

import array
import math
import operator
import os
from collections.abc import Callable
from typing import Any

Operation = Callable[..., Any]  # Takes the target object as its first argument.

EQUALITY = ("__eq__", "__ne__")
ORDER = ("__lt__", "__le__", "__gt__", "__ge__")
TEXT = ("__str__", "__repr__", "__format__")

_ARITHMETIC = ("add", "sub", "mul", "matmul", "truediv", "floordiv", "mod", "lshift", "rshift", "and", "xor", "or")
_BINARY: dict[str, Operation] = {**{name: getattr(operator, f"__{name}__") for name in _ARITHMETIC}, "pow": pow, "divmod": divmod}
_OF_OPERATOR = (*EQUALITY, *ORDER, "__neg__", "__pos__", "__abs__", "__invert__", "__index__", "__contains__")
_ITEMS = ("__getitem__", "__setitem__", "__delitem__")
_FUNCTIONS: tuple[Operation, ...] = (bool, len, next, int, float, complex, bytes, str, format, round, math.trunc, math.floor, math.ceil)

REFLECTED = {f"__r{name}__": f"__{name}__" for name in _BINARY}
IN_PLACE = {f"__i{name}__": f"__{name}__" for name in (*_ARITHMETIC, "pow")}


def _reflected(apply: Operation) -> Operation:
    return lambda target, other, *modulus: apply(other, target, *modulus)


def _in_place(apply: Operation) -> Operation:
    """Wraps an in-place operator to return `[]` if the caller should keep its proxy, and `[new_value]` otherwise."""
    return lambda target, other: [] if (result := apply(target, other)) is target else [result]


OPERATIONS: dict[str, Operation] = {
    **{name: getattr(operator, name) for name in (*_OF_OPERATOR, *_ITEMS)},
    **{f"__{function.__name__}__": function for function in _FUNCTIONS},
    **{f"__{name}__": apply for name, apply in _BINARY.items()},
    **{f"__r{name}__": _reflected(apply) for name, apply in _BINARY.items()},
    **{name: _in_place(getattr(operator, name)) for name in IN_PLACE},
    "__fspath__": os.fspath,
    "__iter__": lambda target: (item for item in target),
    "__reversed__": lambda target: (item for item in reversed(target)),
    "__call__": lambda target, /, *args, **kwargs: target(*args, **kwargs),
    "__array__": lambda target, /, *args, **kwargs: target.__array__(*args, **kwargs),
}
NAMES = frozenset((*OPERATIONS, *TEXT))


def shows_fields(cls: type) -> bool:
    """Whether the class inherits a `__str__` that prints all its attributes, which a caller without pickle may not read."""
    return str(getattr(cls.__str__, "__module__", "")).partition(".")[0] == "pydantic"


def defined_by(cls: type) -> list[str]:
    """Lists the class's special methods, including those set to None, for which Python must not use a fallback."""
    names = {name for base in cls.__mro__[:-1] for name in NAMES.intersection(base.__dict__)}
    # Without `__bytes__`, `bytes(proxy)` would treat each item as one byte.
    if issubclass(cls, (bytes, bytearray, array.array)) or hasattr(cls, "__buffer__"):
        names.add("__bytes__")
    return sorted(names)
