"""Functions that rebuild parts of a copy in the server. Their code travels inside the pickle, so the server's release doesn't matter.

They run without this module's globals, and must import whatever they need."""

from __future__ import annotations

import builtins
from collections.abc import Callable
from types import FunctionType
from typing import Any


def reduce(function: Any) -> Any:
    return FunctionType, (function.__code__, {"__builtins__": builtins}, None, function.__defaults__)


def evaluate(form: str, content: Any, text: str, format: int = 1) -> Any:
    """Returns one deferred value in an `annotationlib.Format`: 1 is VALUE, 3 is FORWARDREF and 4 is STRING."""
    if format == 4:
        return text
    if form == "value":
        return content
    try:
        if form == "error":
            raise NameError(content)
        return content.evaluate(format=format) if form == "reference" else __import__("pickle").loads(content)
    except Exception:
        if format != 3:
            raise
        return __import__("annotationlib").ForwardRef(text)


def annotate(parts: dict[str, Callable[[int], Any]], format: int) -> dict[str, Any]:
    return {name: part(format) for name, part in parts.items()}


def run(source: str, names: dict[str, Any]) -> Any:
    """Runs statements that bind the name `result`."""
    exec(source, names)  # noqa: S102 - only syntax can make lazy imports and lazily evaluated types
    return names["result"]


def try_import(module: str) -> None:
    """The code may only happen to use an attribute with this module's name."""
    with __import__("contextlib").suppress(Exception):
        __import__(module)


def remember(key: str, symbol: object, limit: int) -> Any:
    """Returns the first symbol that arrived with this key. A 0.13.0 server lacks the table."""
    symbols = vars(__import__("sys").modules["zhit.copies"]).setdefault("SYMBOLS", {})
    symbol = symbols[key] = symbols.pop(key, symbol)
    if len(symbols) > limit:
        del symbols[next(iter(symbols))]
    return symbol


def update(_: object, state: tuple[dict[str, Any], dict[str, Any]]) -> None:
    state[0].update(state[1])


def new_member(cls: Any, value: object, content: object) -> Any:
    """The `__new__` of an enumeration whose members are numbers or strings that differ from their values."""
    member = cls._member_type_.__new__(cls, content)
    member._value_ = value
    return member


def fill_enum(cls: Any, parts: tuple[Any, Any, dict[str, dict[str, object]]]) -> None:
    fill, state, attributes = parts
    fill(cls, state)
    for name, own in attributes.items():
        vars(cls[name]).update(own)


FUNCTIONS = {evaluate, annotate, run, try_import, remember, update, new_member, fill_enum}
