"""Describes a class from its annotations, for the `types` key in the reply to `list` (libraries/call-extensions.md).

Default values are left out because they may be secret."""

from __future__ import annotations

import contextlib
import enum
import io
import pathlib
import sys
import types
import typing
from collections import abc
from typing import Any, NamedTuple

from zhit._wire import classes, values
from zhit._wire.keys import Fields

UNKNOWN = "any"

_PLAIN = {
    "builtins:bool": "bool",
    "builtins:int": "int64",
    "builtins:float": "double",
    "builtins:str": "text",
    "builtins:bytes": "bytes",
    "builtins:bytearray": "bytes",
    "builtins:NoneType": "void",
    "datetime:date": "date",
    "datetime:time": "time",
    "datetime:datetime": "datetime",
    "datetime:timedelta": "timedelta",
    "decimal:Decimal": "decimal",
    "uuid:UUID": "uuid",
    "typing:BinaryIO": "stream",
}
_RESERVED = {*_PLAIN.values(), UNKNOWN, "path", "int", "int16", "uint8", "float"}
_UNIONS = (typing.Union, getattr(types, "UnionType", typing.Union))
_WRAPPERS = [getattr(typing, name) for name in ("Annotated", "Final", "Required", "NotRequired", "ReadOnly") if hasattr(typing, name)]


class _Place(NamedTuple):
    """The context in which an annotation is evaluated."""

    names: dict[str, Any]
    owner: type
    is_generator: bool = False
    aliases: tuple[object, ...] = ()  # The aliases being expanded, tracked because an alias can be recursive.


def describe(cls: type) -> Fields:
    handles = classes.handle_types(cls)
    found = _Types(handles)
    methods = [found.method(cls, name) for name in classes.public_methods(cls) if name not in classes.hooks_of(cls)]
    kinds = []
    for kind in handles:
        ancestors = [base for base in kind.__mro__[1:] if base in handles]
        bases = [base for base in ancestors if not any(base in other.__mro__[1:] for other in ancestors)]
        kinds.append({"name": found.names[kind], "bases": [found.names[base] for base in bases]})
        for name in classes.public_methods(kind):
            if not any(_definer(kind, name) in base.__mro__ for base in bases):
                methods.append({**found.method(kind, name), "class": found.names[kind]})
    return {"language": "python", "methods": methods, "classes": kinds, "records": found.records, "enums": found.enums, "errors": []}


def _definer(cls: type, name: str) -> type:
    return next(base for base in cls.__mro__ if name in vars(base))


def _globals_of(module: str | None) -> dict[str, Any]:
    return getattr(sys.modules.get(module or ""), "__dict__", {})


def _annotations_of(cls: type) -> dict[str, Any]:
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(cls, format=annotationlib.Format.STRING)
    return dict(vars(cls).get("__annotations__", {}))


class _Types:
    """Translates annotations into the type names that C servers use, and collects the records and enums they mention."""

    def __init__(self, handles: list[type]) -> None:
        self.records: list[Fields] = []
        self.enums: list[Fields] = []
        self.names: dict[type, str] = {}
        self._handles = handles
        for kind in handles:
            self._add_name(kind)

    def method(self, cls: type, name: str) -> Fields:
        signature = classes.signature_of(cls, name)
        if signature is None:
            return {"name": name, "parameters": [], "more": True}
        import inspect  # Already imported by `signature_of`.

        function, owner = inspect.unwrap(getattr(cls, name)), _definer(cls, name)
        place = _Place(getattr(function, "__globals__", None) or _globals_of(owner.__module__), owner)
        method: Fields = {"name": name, "parameters": []}
        for each in signature.parameters.values():
            if each.kind is each.VAR_POSITIONAL:
                method["more"] = True
            elif each.kind is not each.VAR_KEYWORD:
                marks = {
                    "optional": each.default is not each.empty,
                    "keyword": each.kind is each.KEYWORD_ONLY,
                    "positional": each.kind is each.POSITIONAL_ONLY,
                }
                parameter = {"name": each.name, "type": self._value(each.annotation, place)}
                method["parameters"].append({**parameter, **{key: True for key, is_set in marks.items() if is_set}})
        is_generator = inspect.isgeneratorfunction(getattr(cls, name))
        result = self._spell(signature.return_annotation, place._replace(is_generator=is_generator))
        method["result"] = f"generator<{UNKNOWN}>" if is_generator and not result.startswith("generator<") else result
        return method

    def _add_name(self, cls: type) -> str:
        name, count = cls.__name__, 1
        while name in _RESERVED or name in self.names.values():
            count += 1
            name = f"{cls.__name__}{count}"
        self.names[cls] = name
        return name

    def _value(self, hint: Any, place: _Place) -> str:
        text = self._spell(hint, place._replace(is_generator=False))
        return UNKNOWN if text == "void" else text

    def _spell(self, hint: Any, place: _Place) -> str:
        with contextlib.suppress(Exception):  # An annotation can be any expression, and may use names imported only for type checking.
            if isinstance(hint, typing.ForwardRef):
                hint = hint.__forward_arg__
            if not isinstance(hint, str) and type(hint).__name__ != "TypeAliasType":
                return self._evaluated(hint, place)
            if hint not in place.aliases:
                inner = {name: each for name, each in vars(place.owner).items() if isinstance(each, type)}
                meaning = eval(hint, place.names, {place.owner.__name__: place.owner, **inner}) if isinstance(hint, str) else hint.__value__
                return self._spell(meaning, place._replace(aliases=(*place.aliases, hint)))
        return UNKNOWN

    def _evaluated(self, hint: Any, place: _Place) -> str:
        if hint is None:
            return "void"
        origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
        if hint is getattr(typing, "Self", None):
            return self._class(place.owner)
        if origin in _WRAPPERS or hasattr(hint, "__supertype__"):
            return self._spell(arguments[0] if arguments else hint.__supertype__, place)
        if origin in _UNIONS or origin is typing.Literal:
            return _union({self._spell(type(each) if origin is typing.Literal else each, place) for each in arguments})
        if origin is typing.IO and arguments == (bytes,):
            return "stream"
        items = [self._value(each, place) for each in arguments]
        first = items[0] if items else UNKNOWN
        if origin in (abc.Iterator, abc.Generator) or (origin is abc.Iterable and place.is_generator):
            return f"generator<{first}>"
        if origin is tuple and items and arguments[-1] is not ...:
            return f"tuple<{', '.join(items)}>"
        if origin in (list, tuple, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable):
            return f"{first}[]"
        if origin in (set, frozenset, abc.Set, abc.MutableSet):
            return f"set<{first}>"
        if origin in (dict, abc.Mapping, abc.MutableMapping):
            return f"map<{items[1]}>" if first == "text" else f"dict<{first}, {items[1] if items else UNKNOWN}>"
        return self._class(origin) if isinstance(origin, type) else UNKNOWN

    def _class(self, cls: type) -> str:
        if known := _PLAIN.get(classes.name_of(cls)) or self.names.get(cls):
            return known
        if bases := [base for base in cls.__mro__ if base in self._handles]:
            return self.names[bases[0]]
        if issubclass(cls, enum.Enum):
            return self._enum(cls)
        if values.is_dataclass(cls):
            import dataclasses  # Already imported to define the class.

            return self._record(cls, "dataclass", [field.name for field in dataclasses.fields(typing.cast("Any", cls))])
        if values.is_named_tuple(cls):
            return self._record(cls, "namedtuple", typing.cast("Any", cls)._fields)
        if issubclass(cls, dict) and hasattr(cls, "__optional_keys__"):
            keys = _annotations_of(cls)
            is_partial = cls.__optional_keys__ or any("NotRequired[" in str(hint) for hint in keys.values())
            return f"map<{UNKNOWN}>" if is_partial else self._record(cls, None, keys)
        return "path" if issubclass(cls, pathlib.PurePath) else "stream" if issubclass(cls, (io.RawIOBase, io.BufferedIOBase)) else UNKNOWN

    def _enum(self, cls: type[enum.Enum]) -> str:
        members = [
            {"name": name, "value": member.value} if type(member.value) is int else {"name": name}
            for name, member in cls.__members__.items()
        ]
        flags = {"flags": True} if issubclass(cls, enum.Flag) else {}
        self.enums.append({"name": self._add_name(cls), "class": classes.name_of(cls), "members": members, **flags})
        return self.names[cls]

    def _record(self, cls: type, marker: str | None, fields: abc.Iterable[str]) -> str:
        hints = {
            name: (hint, _Place(_globals_of(base.__module__), base))
            for base in reversed(cls.__mro__)
            for name, hint in _annotations_of(base).items()
        }
        record: Fields = {"name": self._add_name(cls), **({"class": classes.name_of(cls), "marker": marker} if marker else {})}
        record["fields"] = [{"name": name, "type": self._value(*hints[name]) if name in hints else UNKNOWN} for name in fields]
        self.records.append(record)
        return self.names[cls]


def _union(options: set[str]) -> str:
    kinds = {option.removesuffix("?") for option in options - {"void"}}
    mixed = {"double|int64": "double", "bytes|text": "text|bytes"}
    kind = min(kinds) if len(kinds) == 1 else mixed.get("|".join(sorted(kinds)), UNKNOWN)
    return kind if kind == UNKNOWN or kinds == options else f"{kind}?"
