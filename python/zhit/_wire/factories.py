"""A pool's target can be a factory function instead of a class. It receives the arguments of `open` and returns the Hit's instance."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from types import FunctionType
from typing import Any

from zhit.client import _importing

Target = Callable[..., Any]  # A class, or a factory.


def name_of(factory: Any) -> str:
    """Returns a name such as "docx.api:Document". If servers cannot import a Python function by that name, they receive a copy."""
    owner, name = getattr(factory, "__self__", None), getattr(factory, "__name__", "")
    module, path = getattr(factory, "__module__", None), getattr(factory, "__qualname__", "")
    if isinstance(owner, type):  # A classmethod's qualified name contains the defining class, which may be a base class.
        module, path = owner.__module__, f"{owner.__qualname__}.{name}"
    elif type(factory) is not FunctionType:  # An extension module may report a qualified name that doesn't resolve.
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
    """Raises `TypeError` if calling the factory cannot return an instance."""
    with _importing:
        import inspect
    problem, inner = f"cannot serve {label(factory)}", inspect.unwrap(factory)
    if inspect.iscoroutinefunction(factory) or inspect.isasyncgenfunction(inner):
        raise TypeError(f"{problem}: a server has no event loop; write def instead of async def")
    if inspect.isgeneratorfunction(inner):
        raise TypeError(f"{problem}: it yields; return the object instead, and zhit calls its close or __exit__ when the Hit ends")


def label(target: Target) -> str:
    return str(getattr(target, "__name__", type(target).__name__))
