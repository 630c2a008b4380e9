"""The objects that stay in the server while a page refers to them: its handles and generators."""

from __future__ import annotations

import os
from collections.abc import Sequence
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

from zhit._wire import classes, operations, strays, values
from zhit._wire.keys import Reply
from zhit._wire.messages import INSTANCE
from zhit._wire.values import LimitError, Marker

HANDLES = 10_000  # So many handles and generators can a page hold at a time.

_SALT = os.urandom(16)


class Handles:
    """The handles of one page, by their numbers."""

    __slots__ = ("_cls", "_descriptions", "_is_kept", "_objects", "instance", "is_trusted", "last", "names")

    def __init__(self, cls: type) -> None:
        self._cls = cls
        self._objects: dict[int, Any] = {}
        self._is_kept: dict[type, bool] = {}
        self._descriptions: dict[type, tuple[list[str], list[str]]] = {}  # The special methods of each class.
        self.last = INSTANCE  # The highest number so far.
        self.instance: Any = None  # A second reference in the session would make the search for cycles at each end slow.
        self.is_trusted = False  # Whether the page uses pickle.
        self.names: Sequence[str] = ()  # The classes that the page has added to `handles`.

    def adopt(self, cls: type) -> None:
        """Uses `handles` of the class of a factory's result. In another library, this name may mean anything."""
        listed = getattr(cls, "handles", None)
        if isinstance(listed, (tuple, list, set, frozenset)) and all(isinstance(kind, type) for kind in listed):
            self._cls = cls

    def keeps(self, value: object) -> bool:
        """Returns whether the page gets a handle instead of a copy. Otherwise `a.add().add()` would run in the page."""
        kind = type(value)
        if (is_kept := self._is_kept.get(kind)) is None:
            is_kept = self._is_kept[kind] = kind is GeneratorType or self._is_listed(value)
        return is_kept or (value is self.instance and self.is_trusted and not (values.is_dataclass(kind) or values.is_named_tuple(kind)))

    def _is_listed(self, value: object) -> bool:
        """An extension may give its class a module that does not exist, so the name also counts."""
        named = filter(None, map(classes.find_class, self.names))
        if isinstance(value, (*getattr(self._cls, "handles", ()), *named)):
            return True
        return bool(self.names) and any(classes.name_of(base) in self.names for base in type(value).__mro__)

    def refer(self, value: object) -> Marker | None:
        if not self.keeps(value):
            return None
        if len(self._objects) >= HANDLES:
            raise LimitError(f"cannot keep more than {HANDLES} handles and generators for a Hit (HANDLES): drop each one after use")
        self.last += 1
        self._objects[self.last] = value
        if type(value) is GeneratorType:
            return {"$": "generator", "v": self.last}
        return {"$": "handle", "class": classes.name_of(type(value)), "v": self.last, **self.describe(value)}

    def refer_in(self, reply: Reply, result: object, value: object) -> Marker | None:
        """`refer` for the parts of a result. An instance that is a dataclass travels as a copy, so only the server sees what refers to it."""
        marker = self.refer(value)
        if marker is None and value is self.instance and value is not result and self.is_trusted:
            reply["strays"] = strays.find(result, {id(value)}, self.keeps)
        return marker

    def refuse(self, value: object) -> None:
        """For exceptions, and for the result of a page's last call."""
        if self.keeps(value):
            name = values.full_name(type(value))
            raise TypeError(
                f"cannot send a value of the type {name}: it stays in the server, and this Hit is ending; return data, or use open()"
            )

    def describe(self, value: object) -> Marker:
        """Returns what the page must know about an object. Without pickle, it can only ask whether the object is true.

        Pages of 0.4.0 forward each method in `special`. Later ones forward or refuse each method in `defines`."""
        if (known := self._descriptions.get(kind := type(value))) is None:
            defined = operations.defined_by(kind)
            known = classes.special_methods(kind) if defined else [], defined
            if value is not self.instance:  # Each object here slows down the search for cycles at the end of the page.
                self._descriptions[kind] = known
        special, defined = known
        if self.is_trusted:
            return {"id": id(value), "special": special, "defines": defined} if special else {"id": id(value), "defines": defined}
        description: Marker = {"special": ["__bool__"]} if "__bool__" in special or "__len__" in special else {}
        if defined:
            description["defines"] = defined
        if self.keeps(value):  # Such a page must not learn an address.
            description["id"] = hash(_SALT + id(value).to_bytes(8, "little")) & values.EXACT_INTEGER
        return description

    def resolve(self, marker: Marker) -> object:
        return self.instance if marker["v"] == INSTANCE and self.is_trusted else self.find(marker["v"])

    def find(self, number: int | None) -> Any:
        if number not in self._objects:
            raise ValueError(f"cannot find the object {number}: this Hit has no such handle")
        return self._objects[number]

    def release(self, numbers: object) -> None:
        if type(numbers) is not list or not all(type(number) is int for number in numbers):
            raise ValueError("cannot read the request: release must be an array of numbers")
        for number in numbers:
            self._objects.pop(number, None)

    def generators(self) -> list[GeneratorType[Any, Any, Any]]:
        return [item for item in self._objects.values() if type(item) is GeneratorType]


def refuse_async(value: Any) -> None:
    if type(value) in (CoroutineType, AsyncGeneratorType):
        if type(value) is CoroutineType:
            value.close()
        raise TypeError(f"cannot run {value.__qualname__}: a server has no event loop; write def instead of async def, and use asyncio.run")


def change_attribute(target: object, hooks: tuple[str, ...], name: str, *value: object) -> None:
    """Without a value, this deletes the attribute. Pages remember which names are methods, so these cannot change."""
    classes.check_public(type(target), name, hooks)
    if classes.is_method(type(target), name):
        raise AttributeError(f"cannot replace {type(target).__name__}.{name:.100}: it is a method; override it in a subclass")
    if value:
        setattr(target, name, *value)
    else:
        delattr(target, name)
