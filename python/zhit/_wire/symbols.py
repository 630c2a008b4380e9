"""Copies *symbols*: sentinels, type variables, aliases and new types. pickle sends them by name, but a server lacks the script's names.

Programs compare symbols by identity. So a global one gets a key, under which the server keeps its first copy and sends it back.

Frozen (python/README.md): add no further cases. The exact way is a module, or `import_script=True`."""

from __future__ import annotations

import builtins
import contextlib
import keyword
import os
import sys
import typing
from typing import Any, NamedTuple

from zhit._wire import deferred, mentions, portable
from zhit._wire.classes import SYMBOLS

KEPT = 10_000  # The maximum number of symbols with a key in one process. The least recently copied one loses its key.

_TOKEN = os.urandom(8).hex()
_STARS = {"TypeVar": "", "TypeVarTuple": "*", "ParamSpec": "**"}
_CLASSES = (getattr(builtins, "sentinel", None), *(getattr(typing, name, None) for name in (*_STARS, "TypeAliasType", "NewType")))
KINDS = frozenset(kind for kind in _CLASSES if isinstance(kind, type))

Parameters = dict[object, tuple[object, int]]  # The alias that each type parameter belongs to, and its position there.


class Call(NamedTuple):
    """A placeholder for the result of a call that the receiver makes."""

    function: Any
    arguments: tuple[Any, ...]


def is_global(symbol: Any) -> bool:
    """Returns whether pickle can find the symbol by its name."""
    found: Any = sys.modules.get(symbol.__module__)
    for part in symbol.__name__.split("."):
        found = getattr(found, "__dict__", {}).get(part)
    return found is symbol


def key_of(symbol: object) -> str | None:
    return next((key for key, known in list(SYMBOLS.items()) if known is symbol), None)


def with_key(symbol: object, function: Any, arguments: tuple[Any, ...]) -> tuple[Any, ...]:
    """Returns a reduce tuple that gives the same object each time the server loads it."""
    # Threads must agree on a new key, and a forked child keeps the keys of its parent.
    key = key_of(symbol) or f"{_TOKEN}:{os.getpid()}:{id(symbol)}:{getattr(symbol, '__name__', '')}"
    portable.remember(key, symbol, KEPT)
    return portable.remember, (key, Call(function, arguments), KEPT)


class Copier:
    def __init__(self, parameters: Parameters, can_copy: deferred.CanCopy, is_local: mentions.IsLocal) -> None:
        """All symbols of one pickle share `parameters`."""
        self._parameters, self._can_copy, self._is_local = parameters, can_copy, is_local

    def reduce(self, symbol: Any) -> Any:
        if symbol in self._parameters:
            alias, position = self._parameters[symbol]
            return portable.run, (f"result = alias.__type_params__[{position}]", {"alias": alias})
        names: dict[str, Any] = {"__name__": symbol.__module__, "__parts__": {}}
        parts: dict[str, deferred.Part] = {}
        arguments = self._source(symbol, names, parts), names
        is_variable = type(symbol) is typing.TypeVar and not _is_parameter(symbol)  # Several copies may share a local one.
        has_key = is_global(symbol) or is_variable or type(symbol).__name__ == "sentinel"
        reduced = with_key(symbol, portable.run, arguments) if has_key else (portable.run, arguments)
        # The parts come last, because they may refer to the symbol.
        return (*reduced, (names["__parts__"], parts), None, None, portable.update) if parts else reduced

    def _source(self, symbol: Any, names: dict[str, Any], parts: dict[str, deferred.Part]) -> str:
        """Returns statements that make the symbol, and adds what they need to `names` and `parts`."""
        name = symbol.__name__
        if _is_parameter(symbol):
            return f"type alias[{self._declaration(symbol, parts)}] = None\nresult = alias.__type_params__[0]"
        is_alias = type(symbol).__name__ == "TypeAliasType"
        if is_alias and name.isidentifier() and not keyword.iskeyword(name) and all(map(_is_parameter, symbol.__type_params__)):
            self._parameters.update({each: (symbol, position) for position, each in enumerate(symbol.__type_params__)})
            declarations = [self._declaration(each, parts) for each in symbol.__type_params__]
            head = f"{name}[{', '.join(declarations)}]" if declarations else name
            return f"type {head} = {self._deferred(symbol, 'value', parts)}\nresult = {name}"
        names["kind"], (names["arguments"], names["options"]) = type(symbol), _arguments_of(symbol)
        source = f"result = kind({name!r}, *arguments, **options)"
        # Most jobs never read the default, so it must neither copy a class nor fail the job.
        default = mentions.pickled(symbol.__default__, self._is_local) if _has_default(symbol) else None
        if not default or default.names_script():
            return source
        names["default"] = default.loader()
        return f"with __import__('contextlib').suppress(Exception): options['default'] = default()\n{source}"

    def _declaration(self, parameter: Any, parts: dict[str, deferred.Part]) -> str:
        text = _STARS[type(parameter).__name__] + str(parameter.__name__)
        if type(parameter) is typing.TypeVar and _has(parameter, "bound"):
            text += f": {self._deferred(parameter, 'bound', parts)}"
        elif type(parameter) is typing.TypeVar and _has(parameter, "constraints"):
            text += f": (*{self._deferred(parameter, 'constraints', parts)},)"
        return f"{text} = {self._deferred(parameter, 'default', parts)}" if _has_default(parameter) else text

    def _deferred(self, symbol: Any, attribute: str, parts: dict[str, deferred.Part]) -> str:
        parts[(key := f"{symbol.__name__}.{attribute}")] = deferred.attribute_of(symbol, attribute, self._can_copy, self._is_local)
        return f"__parts__[{key!r}]()"


def _is_parameter(symbol: Any) -> bool:
    """Returns whether the symbol was declared in brackets, as in `class Box[T]`."""
    return sys.version_info >= (3, 12) and type(symbol).__name__ in _STARS and symbol.__module__ == "typing" and not is_global(symbol)


def _has(parameter: Any, attribute: str) -> bool:
    if sys.version_info >= (3, 14):
        return getattr(parameter, f"evaluate_{attribute}") is not None
    with contextlib.suppress(Exception):
        return getattr(parameter, f"__{attribute}__") not in (None, ())
    return True


def _has_default(symbol: Any) -> bool:
    return sys.version_info >= (3, 13) and type(symbol).__name__ in _STARS and symbol.has_default()


def _arguments_of(symbol: Any) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Returns the arguments of the symbol's constructor, after its name."""
    kind = type(symbol).__name__
    if kind == "sentinel":
        return (), {"repr": repr(symbol)}
    if kind == "NewType":
        return (symbol.__supertype__,), {}
    if kind == "TypeAliasType":
        return (symbol.__value__,), {"type_params": symbol.__type_params__}
    known = ("bound", "covariant", "contravariant", *(("infer_variance",) if sys.version_info >= (3, 12) else ()))
    options = {name: value for name in known if (value := getattr(symbol, f"__{name}__", None)) is not None and value is not False}
    return getattr(symbol, "__constraints__", ()), options
