"""Handles and generators: objects that stay in the server while a caller refers to them."""

from __future__ import annotations

import copyreg
import gc
import os
from collections.abc import Generator, Sequence
from types import AsyncGeneratorType, CoroutineType, GeneratorType, MethodDescriptorType
from typing import Any

from zhit._wire import classes, operations, strays, values
from zhit._wire.keys import Reply
from zhit._wire.messages import INSTANCE
from zhit._wire.values import LimitError, Marker

HANDLES = 10_000  # The maximum number of handles and generators that a Hit can hold at once.

_SALT = os.urandom(16)


class Handles:
    """One Hit's handles, indexed by number."""

    __slots__ = ("_cls", "_descriptions", "_is_kept", "_objects", "instance", "is_in_block", "is_trusted", "last", "names")

    def __init__(self, cls: type) -> None:
        self._cls = cls
        self._objects: dict[int, Any] = {}
        self._is_kept: dict[type, bool] = {}
        self._descriptions: dict[type, list[str]] = {}  # The special methods of each class.
        self.last = INSTANCE  # The highest number assigned so far.
        self.instance: Any = None  # Stored only here: a second reference in the session would slow the cycle search after every Hit.
        self.is_in_block = False  # Whether the request `all` runs, whose caller cannot drop a handle.
        self.is_trusted = False  # Whether the caller uses pickle.
        self.names: Sequence[str] = ()  # Extra class names that the caller added to `handles`.

    def adopt(self, cls: type) -> None:
        """Adopts the `handles` of the class that a factory returned, if it lists classes. Another library may use that name differently."""
        listed = getattr(cls, "handles", None)
        if isinstance(listed, (tuple, list, set, frozenset)) and all(isinstance(kind, type) for kind in listed):
            self._cls = cls

    def keeps(self, value: object) -> bool:
        """Returns whether the caller gets a handle to `value` rather than a copy.

        That includes the instance itself, or else the second call in `a.add().add()` would run in the caller."""
        kind = type(value)
        if (is_kept := self._is_kept.get(kind)) is None:
            is_kept = self._is_kept[kind] = self.is_generator(value) or self._is_listed(value)
        return is_kept or (value is self.instance and self.is_trusted and not (values.is_dataclass(kind) or values.is_named_tuple(kind)))

    def affects(self, alike: Sequence[object]) -> bool:
        """Returns whether any of these values, which have the same type, needs to go through `refer_in`."""
        return self.keeps(alike[0]) or id(self.instance) in map(id, alike)

    def is_generator(self, value: object) -> bool:
        """Also recognizes Cython's generators, whose class differs between its releases, unless the user chose a handle or a pickle."""
        if (kind := type(value)) is GeneratorType or kind.__name__ != "generator":
            return kind is GeneratorType
        is_compiled = type(vars(kind).get("send")) is MethodDescriptorType and "gi_running" in vars(kind)
        return is_compiled and kind not in copyreg.dispatch_table and not self._is_listed(value)

    def _is_listed(self, value: object) -> bool:
        """Also matches classes by name, because an extension class may claim a module that does not exist."""
        named = filter(None, map(classes.find_class, self.names))
        if isinstance(value, (*getattr(self._cls, "handles", ()), *named)):
            return True
        return bool(self.names) and any(classes.name_of(base) in self.names for base in type(value).__mro__)

    def refer(self, value: object) -> Marker | None:
        if not self.keeps(value):
            return None
        if len(self._objects) >= HANDLES:
            if self.is_in_block:
                raise LimitError(f"cannot keep more than {HANDLES} handles (HANDLES): later keeps them until its end; split the block")
            # Keep the words "for a page (HANDLES)": the .NET client looks for them to add its own advice.
            raise LimitError(f"cannot keep more than {HANDLES} handles and generators for a page (HANDLES): drop each one after use")
        self.last += 1
        self._objects[self.last] = value
        if self.is_generator(value):
            return {"$": "generator", "v": self.last}
        return {"$": "handle", "class": classes.name_of(type(value)), "v": self.last, **self.describe(value)}

    def refer_in(self, reply: Reply, result: object, value: object) -> Marker | None:
        """Like `refer`, for the parts of a result. A dataclass instance is sent as a copy, so only the server can see what refers to it."""
        marker = self.refer(value)
        if marker is None and value is self.instance and value is not result and self.is_trusted:
            reply["strays"] = strays.find(result, {id(value)}, self.keeps)
        return marker

    def refuse(self, value: object) -> None:
        """Rejects a value that would need a handle. Used for exceptions, and for the result of a Hit's last call."""
        if self.keeps(value):
            name = values.full_name(type(value))
            raise TypeError(
                f"cannot send a value of the type {name}: it stays in the server, and this Hit is ending; return data, or use open()"
            )

    def describe(self, value: object) -> Marker:
        """Returns what the caller needs to know about an object. Without pickle, the caller can only get its truth value and its text."""
        if (defined := self._descriptions.get(kind := type(value))) is None:
            defined = operations.defined_by(kind)
            if value is not self.instance:  # Every cached object slows down the cycle search at the end of the Hit.
                self._descriptions[kind] = defined
        if self.is_trusted:
            return {"id": id(value), "defines": defined}
        description: Marker = {"special": ["__bool__"]} if defined and classes.may_be_false(kind) else {}
        if defined:
            description["defines"] = defined
        if self.keeps(value):  # An untrusted caller must not learn a memory address. Forked servers share the salt and addresses.
            description["id"] = hash(b"%b%d %d" % (_SALT, os.getpid(), id(value))) & values.EXACT_INTEGER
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

    def tracked(self) -> dict[int, type]:
        """The ids and classes of the instance and the handles, unless the garbage collector ignores them."""
        return {id(one): type(one) for one in (self.instance, *self._objects.values()) if gc.is_tracked(one)}

    def take_all(self) -> list[Any]:
        """Gives up the instance and every handle. Dropping the list frees the newest object first."""
        objects = [self.instance, *self._objects.values()]
        self.instance = None
        self._objects.clear()
        return objects

    def generators(self) -> list[Generator[Any, Any, Any]]:
        return [*filter(self.is_generator, self._objects.values())] if self._objects else []


def refuse_async(value: Any) -> None:
    if type(value) in (CoroutineType, AsyncGeneratorType):
        if type(value) is CoroutineType:
            value.close()
        raise TypeError(f"cannot run {value.__qualname__}: a server has no event loop; write def instead of async def, and use asyncio.run")


def change_attribute(target: object, hooks: tuple[str, ...], name: str, *value: object) -> None:
    """Sets the attribute, or deletes it if no value is given. Methods cannot be changed, because callers cache which names are methods."""
    classes.check_public(type(target), name, hooks)
    if classes.is_method(type(target), name):
        raise AttributeError(f"cannot replace {type(target).__name__}.{name:.100}: it is a method; override it in a subclass")
    if value:
        setattr(target, name, *value)
    else:
        delattr(target, name)
