"""Pickles a value that only *mentions* the script's classes and functions, such as a class's annotation, without copying them.

A class that travelled only because of a mention would bring the globals of its methods along, secrets included. Its modules might not load
in a sandbox, and the server would keep that early copy even after the caller had changed the class.

Frozen (python/README.md): add no further cases. The exact way is a module, or `import_script=True`."""

from __future__ import annotations

import functools
import io
import pickle
import typing
from collections.abc import Callable
from types import FunctionType
from typing import Any, NamedTuple

from zhit._wire import classes, portable

IsLocal = Callable[[object], bool]  # Whether an object belongs to a module that servers cannot import.

# The modules whose values are plain data. Importing them has no side effects, and any sandbox allows it.
_PLAIN_MODULES = ("_operator", "builtins", "collections", "copyreg", "datetime", "decimal", "fractions", "pathlib", "re", "typing", "uuid")
# Copying one of these copies no other definition, because whatever it contains is only mentioned in turn.
_SHALLOW_KINDS = (
    "_TypedDictMeta",
    "ForwardRef",
    "ParamSpec",
    "ParamSpecArgs",
    "ParamSpecKwargs",
    "TypeAliasType",
    "TypeVarTuple",
    "sentinel",
)


class Pickled(NamedTuple):
    data: bytes
    parts: list[functools.partial[Any]]  # In the server, each returns the object that `data` refers to by its position.

    def names_script(self) -> bool:
        """Returns whether the value is complete only in a server that has some of the script's definitions."""
        return any(part.func is not portable.evaluate for part in self.parts)

    def loader(self) -> functools.partial[Any]:
        return functools.partial(portable.evaluate, "pickle", tuple(self), "")


def pickled(value: object, is_local: IsLocal) -> Pickled | None:
    """Returns `None` if the value cannot be pickled."""
    parts: list[functools.partial[Any]] = []

    class Pickler(pickle.Pickler):
        def persistent_id(self, item: Any) -> int | None:
            if part := _part_for(item, is_local, is_whole=item is value):
                parts.append(part)
                return len(parts) - 1
            return None

    try:
        Pickler(file := io.BytesIO(), pickle.HIGHEST_PROTOCOL).dump(value)
    except Exception:  # noqa: BLE001 - each type raises its own errors
        return None
    return Pickled(file.getvalue(), parts)


def _part_for(item: Any, is_local: IsLocal, is_whole: bool) -> functools.partial[Any] | None:
    """Returns what stands for an object that the server cannot import, or `None` if pickle can handle the object."""
    kind = type(item)
    is_definition = kind is FunctionType or issubclass(kind, type)
    if is_definition and not is_local(item) and "<" not in item.__qualname__:
        return None
    has_content = kind is typing.TypeVar or kind.__name__ == "NewType"
    if kind.__name__ in _SHALLOW_KINDS or (has_content and _has_plain_content(item)):
        return functools.partial(portable.evaluate, "value", item, "")
    if is_definition or (has_content and is_local(item)):
        key = classes.planned_key(item) if is_definition else None
        return functools.partial(portable.mentioned, item.__module__, getattr(item, "__qualname__", item.__name__), key)
    if is_local(kind) and not is_whole and (instance := pickled(item, is_local)):  # Its class may have stayed behind.
        return functools.partial(portable.try_load, instance.loader())
    return None


def _has_plain_content(symbol: Any) -> bool:
    """A type parameter, as in `class Box[T]`, counts as plain, because it travels with its class anyway."""
    names = ("__supertype__", "__bound__", "__constraints__")
    return symbol.__module__ == "typing" or is_plain([getattr(symbol, name, None) for name in names])


def is_plain(value: object, known: type | None = None) -> bool:
    """Returns whether the value consists of plain data and instances of `known`, so that it loads wherever that class does."""

    class Pickler(pickle.Pickler):
        def persistent_id(self, part: object) -> int | None:
            return 0 if type(part) is known else None

        def reducer_override(self, part: Any) -> Any:
            if callable(part) and str(getattr(part, "__module__", "")).partition(".")[0] not in _PLAIN_MODULES:
                raise pickle.PicklingError
            if type(part) is typing.TypeVar and not _has_plain_content(part):  # pickle writes only its name, but a copy has its bound.
                raise pickle.PicklingError
            return NotImplemented

    try:
        Pickler(io.BytesIO(), pickle.HIGHEST_PROTOCOL).dump(value)
    except Exception:  # noqa: BLE001 - each type raises its own errors
        return False
    return True
