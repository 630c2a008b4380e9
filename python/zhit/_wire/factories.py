"""A function can be the target of a pool instead of a class. It gets the arguments of `open`, and returns the page's instance."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from types import FunctionType
from typing import Any

from zhit.client import _importing

Target = Callable[..., Any]  # A class, or a factory.


def name_of(factory: Any) -> str:
    """Returns a name such as "docx.api:Document". Servers get a copy of a function in Python that they cannot import."""
    owner, name = getattr(factory, "__self__", None), getattr(factory, "__name__", "")
    module, path = getattr(factory, "__module__", None), getattr(factory, "__qualname__", "")
    if isinstance(owner, type):  # A classmethod has the name of the class that defines it, which may be a base class.
        module, path = owner.__module__, f"{owner.__qualname__}.{name}"
    elif type(factory) is not FunctionType:  # An extension may invent the path.
        path = next((each for each in (path, name) if _find(module, each) == factory), "")
    if not module or not path:
        raise TypeError(
            f"cannot make a pool of {factory!r:.100}: servers cannot find it by a name; "
            "pass a class, a function that calls it, or a name such as 'pdf:load'"
        )
    return f"{'__main__' if module == '__mp_main__' else module}:{path}"


def _find(module: str | None, path: str) -> object:
    try:
        return functools.reduce(getattr, path.split("."), sys.modules[module or ""])
    except (AttributeError, KeyError):
        return None


def check(factory: Target) -> None:
    """Raises an error if a call cannot return an instance."""
    with _importing:
        import inspect
    problem, inner = f"cannot serve {label(factory)}", inspect.unwrap(factory)
    if inspect.iscoroutinefunction(factory) or inspect.isasyncgenfunction(inner):
        raise TypeError(f"{problem}: a server has no event loop; write def instead of async def")
    if inspect.isgeneratorfunction(inner):
        raise TypeError(f"{problem}: it yields; return the object instead, and zhit calls its close or __exit__ when the Hit ends")


def label(target: Target) -> str:
    return str(getattr(target, "__name__", type(target).__name__))
