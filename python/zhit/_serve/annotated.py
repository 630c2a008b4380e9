"""Describes a class from its annotations, for the `types` key in the reply to `list` (libraries/call-extensions.md).

Default values are left out because they may be secret."""

from __future__ import annotations

import enum
import io
import pathlib
import re
import sys
import types
import typing
from collections import abc
from typing import Any, NamedTuple

from zhit._serve import docs
from zhit._wire import classes, values
from zhit._wire.keys import Fields

UNKNOWN = "any"
TYPE_LENGTH = 1 << 14  # The maximum number of characters in a type. Each alias that uses another one twice doubles them.
RECURSIVE_LENGTH = 1000  # A longer expansion of aliases that name each other becomes `any`.
OPEN_TYPES = 100_000  # The maximum length of a chain of aliases and records, because evaluating an annotation can create new ones.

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
_TOO_DEEP = f"a type is nested more than {values.DEPTH} deep (DEPTH)"
_RESERVED = {*_PLAIN.values(), UNKNOWN, "path", "int", "int16", "uint8", "float"}
_UNIONS = (typing.Union, getattr(types, "UnionType", typing.Union))
_WRAPPERS = [getattr(typing, name) for name in ("Annotated", "Final", "Required", "NotRequired", "ReadOnly") if hasattr(typing, name)]


class _Excess(Exception):
    """A type is beyond a limit."""


class _Place(NamedTuple):
    """The context in which an annotation is evaluated."""

    names: dict[str, Any]
    owner: type
    aliases: set[object]  # The aliases being expanded, tracked because an alias can be recursive.
    alias: object = None  # The innermost of them.
    is_generator: bool = False


# Yields each annotation that it needs, and receives its spelling. With recursion, a long chain of records would overflow the stack.
_Steps = abc.Generator[tuple[Any, _Place], str, str]


def describe(cls: type, has_docs: bool = False, has_types: bool = True, has_factory: bool = False) -> Fields:
    """Without `has_types`, no annotation is evaluated, and each type is `any`. A factory, not the class, gets the arguments of `open`."""
    handles = dict.fromkeys(classes.handle_types(cls))
    found = _Types(handles, has_docs, has_types)
    methods = [found.method(cls, name) for name in classes.public_methods(cls) if name not in classes.hooks_of(cls)]
    kinds = []
    for kind in handles:
        ancestors = [base for base in kind.__mro__[1:] if base in handles]
        bases = [base for base in ancestors if not any(base in other.__mro__[1:] for other in ancestors)]
        kinds.append({"name": found.names[kind], "bases": [found.names[base] for base in bases], **found.doc(kind)})
        for name in classes.public_methods(kind):
            if not any(_definer(kind, name) in base.__mro__ for base in bases):
                methods.append({**found.method(kind, name), "class": found.names[kind]})
    constructor = {} if has_factory else found.constructor(cls)
    tables = {"methods": methods, "classes": kinds, "records": found.records, "enums": found.enums, "errors": []}
    return {"language": "python", **tables, **constructor, **found.doc(cls)}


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

    def __init__(self, handles: abc.Collection[type], has_docs: bool, has_types: bool) -> None:
        self.records: list[Fields] = []
        self.enums: list[Fields] = []
        self.names: dict[type, str] = {}
        self._handles, self._has_docs, self._has_types = handles, has_docs, has_types
        self._taken = set(_RESERVED)
        self._scopes: dict[type, dict[str, type]] = {}  # The classes that an annotation inside a class can name.
        # For each annotation that was spelled: its text, whether it reached a recursive alias, and the objects whose ids are in the key.
        self._spelled: dict[object, tuple[str, bool, object]] = {}
        self._recursions = 0  # How often a recursive alias was reached.
        for kind in handles:
            self._add_name(kind)

    def doc(self, cls: type) -> Fields:
        return {"doc": text} if self._has_docs and (text := docs.of_class(cls)) else {}

    def method(self, cls: type, name: str) -> Fields:
        try:
            method = self._signature(cls, name)
        except _Excess as excess:
            raise ValueError(f"cannot list the types of {cls.__name__}.{name}: {excess}; use a dataclass for a part of it") from None
        text = self._has_docs and docs.of_method(getattr(cls, name), _definer(cls, name))
        return {**method, "doc": text} if text else method

    def constructor(self, cls: Any) -> Fields:
        """Returns the key `constructor`, unless something other than an ordinary `__init__` decides what the class takes."""
        if type(cls).__call__ is not type.__call__:
            return {}
        if cls.__init__ is object.__init__:
            return {"constructor": {"name": "__init__", "parameters": []}} if cls.__new__ is object.__new__ else {}
        # The subclass of a protocol has a stand-in, which replaces itself at its first call.
        if not isinstance(cls.__init__, types.FunctionType) or cls.__init__.__module__ == "typing":
            return {}
        try:
            return {"constructor": self._signature(cls, "__init__")}
        except _Excess:  # Generated code doesn't need it.
            return {}

    def _signature(self, cls: type, name: str) -> Fields:
        signature = classes.signature_of(cls, name)
        if signature is None:
            return {"name": name, "parameters": [], "more": True, "more_keywords": True}
        import inspect  # Already imported by `signature_of`.

        function, owner = inspect.unwrap(getattr(cls, name)), _definer(cls, name)
        place = _Place(getattr(function, "__globals__", None) or _globals_of(owner.__module__), owner, set())
        method: Fields = {"name": name, "parameters": []}
        for each in signature.parameters.values():
            if each.kind is each.VAR_POSITIONAL:
                method["more"] = True
            elif each.kind is each.VAR_KEYWORD:
                method["more_keywords"] = True
            else:
                marks = {
                    "optional": each.default is not each.empty,
                    "keyword": each.kind is each.KEYWORD_ONLY,
                    "positional": each.kind is each.POSITIONAL_ONLY,
                }
                parameter = {"name": each.name, "type": _as_value(self._spell(each.annotation, place))}
                method["parameters"].append({**parameter, **{key: True for key, is_set in marks.items() if is_set}})
        is_generator = inspect.isgeneratorfunction(getattr(cls, name))
        result = self._spell(signature.return_annotation, place._replace(is_generator=is_generator))
        method["result"] = f"generator<{UNKNOWN}>" if is_generator and not result.startswith("generator<") else result
        return method

    def _add_name(self, cls: type) -> str:
        name, count = cls.__name__, 1
        while name in self._taken:
            count += 1
            name = f"{cls.__name__}{count}"
        self.names[cls] = name
        self._taken.add(name)
        return name

    def _spell(self, hint: Any, place: _Place) -> str:
        if not self._has_types:
            return UNKNOWN
        stack = [self._once(hint, place)]
        text: Any = None
        while stack:
            try:
                stack.append(self._once(*stack[-1].send(text)))
                text = None
            except StopIteration as end:
                stack.pop()
                text = end.value
            if len(stack) > OPEN_TYPES:
                raise _Excess(f"a type leads through more than {OPEN_TYPES} others (OPEN_TYPES)")
        return typing.cast("str", text)

    def _once(self, hint: Any, place: _Place) -> _Steps:
        """Expands each alias only once per class, however many paths lead to it."""
        if type(hint) is typing.ForwardRef:
            hint = hint.__forward_arg__
        is_alias = isinstance(hint, str) or type(hint).__name__ == "TypeAliasType"
        if is_alias and hint in place.aliases:
            self._recursions += 1
            return UNKNOWN
        key = hint if is_alias else (id(hint), place.alias), id(place.names), place.owner, place.is_generator
        if key in self._spelled:
            text, is_recursive, _ = self._spelled[key]
            self._recursions += is_recursive
            return text
        recursions = self._recursions
        try:
            text = yield from (self._expanded if is_alias else self._evaluated)(hint, place)
        except Exception as error:  # An annotation can be any expression, and may use names imported only for type checking.
            if isinstance(error, RecursionError) or (isinstance(error, SyntaxError) and "too many nested" in str(error)):
                raise _Excess(_TOO_DEEP) from error
            text = UNKNOWN
        is_recursive, excess = self._recursions > recursions, _excess_of(text)
        if is_recursive and (excess or len(text) > RECURSIVE_LENGTH):
            text = UNKNOWN
        elif excess:
            raise _Excess(excess)
        self._spelled[key] = text, is_recursive, (hint, place)
        return text

    def _expanded(self, alias: Any, place: _Place) -> _Steps:
        if (owner := place.owner) not in self._scopes:
            self._scopes[owner] = {owner.__name__: owner, **{name: each for name, each in vars(owner).items() if isinstance(each, type)}}
        meaning = eval(alias, place.names, self._scopes[owner]) if isinstance(alias, str) else alias.__value__
        place.aliases.add(alias)
        text = yield meaning, place._replace(alias=alias)
        place.aliases.remove(alias)
        return text

    def _evaluated(self, hint: Any, place: _Place) -> _Steps:
        if hint is None:
            return "void"
        origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
        if hint is getattr(typing, "Self", None):
            return (yield from self._class(place.owner))
        if origin in _WRAPPERS or hasattr(hint, "__supertype__"):
            return (yield arguments[0] if arguments else hint.__supertype__, place)
        if origin in _UNIONS or origin is typing.Literal:
            options = yield from _each(map(type, arguments) if origin is typing.Literal else arguments, place)
            return _union(set(options))
        if origin is typing.IO and arguments == (bytes,):
            return "stream"
        items = list(map(_as_value, (yield from _each(arguments, place._replace(is_generator=False)))))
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
        return (yield from self._class(origin)) if isinstance(origin, type) else UNKNOWN

    def _class(self, cls: type) -> _Steps:
        if known := _PLAIN.get(classes.name_of(cls)) or self.names.get(cls):
            return known
        if bases := [base for base in cls.__mro__ if base in self._handles]:
            return self.names[bases[0]]
        if issubclass(cls, enum.Enum):
            return self._enum(cls)
        if values.is_dataclass(cls):
            import dataclasses  # Already imported to define the class.

            return (yield from self._record(cls, "dataclass", [field.name for field in dataclasses.fields(typing.cast("Any", cls))]))
        if values.is_named_tuple(cls):
            return (yield from self._record(cls, "namedtuple", typing.cast("Any", cls)._fields))
        if issubclass(cls, dict) and hasattr(cls, "__optional_keys__"):
            keys = _annotations_of(cls)
            is_partial = cls.__optional_keys__ or any("NotRequired[" in str(hint) for hint in keys.values())
            return f"map<{UNKNOWN}>" if is_partial else (yield from self._record(cls, None, keys))
        return "path" if issubclass(cls, pathlib.PurePath) else "stream" if issubclass(cls, (io.RawIOBase, io.BufferedIOBase)) else UNKNOWN

    def _enum(self, cls: type[enum.Enum]) -> str:
        members = [
            {"name": name, "value": values.Encoder().encode(member.value)} if type(member.value) is int else {"name": name}
            for name, member in cls.__members__.items()
        ]
        flags = {"flags": True} if issubclass(cls, enum.Flag) else {}
        self.enums.append({"name": self._add_name(cls), "class": classes.name_of(cls), "members": members, **flags, **self.doc(cls)})
        return self.names[cls]

    def _record(self, cls: type, marker: str | None, fields: abc.Iterable[str]) -> _Steps:
        hints = {
            name: (hint, _Place(_globals_of(base.__module__), base, set()))
            for base in reversed(cls.__mro__)
            for name, hint in _annotations_of(base).items()
        }
        record: Fields = {"name": self._add_name(cls), **({"class": classes.name_of(cls), "marker": marker} if marker else {})}
        record["fields"], recursions = [], self._recursions
        for name in fields:
            record["fields"].append({"name": name, "type": _as_value((yield hints[name])) if name in hints else UNKNOWN})
        self._recursions = recursions  # The record's name hides its fields.
        self.records.append({**record, **self.doc(cls)})
        return self.names[cls]


def _each(hints: abc.Iterable[Any], place: _Place) -> abc.Generator[tuple[Any, _Place], str, list[str]]:
    texts = []
    for hint in hints:
        texts.append((yield hint, place))
    return texts


def _as_value(text: str) -> str:
    return UNKNOWN if text == "void" else text


def _excess_of(text: str) -> str | None:
    if len(text) > TYPE_LENGTH:
        return f"a type has more than {TYPE_LENGTH} characters (TYPE_LENGTH)"
    depth, outer = 0, []  # The depth of the latest type, and that of the earlier arguments inside each open bracket.
    for sign in re.findall(r"[<,>[]", text) if len(text) > values.DEPTH else ():
        if sign == "<":
            outer.append(0)
        elif sign == "," and outer:
            outer[-1], depth = max(outer[-1], depth), 0
        else:
            depth = max(outer.pop() if sign == ">" and outer else 0, depth) + 1
    return _TOO_DEEP if depth > values.DEPTH else None


def _union(options: set[str]) -> str:
    kinds = {option.removesuffix("?") for option in options - {"void"}}
    mixed = {"double|int64": "double", "bytes|text": "text|bytes"}
    kind = min(kinds) if len(kinds) == 1 else mixed.get("|".join(sorted(kinds)), UNKNOWN)
    return kind if kind == UNKNOWN or kinds == options else f"{kind}?"
