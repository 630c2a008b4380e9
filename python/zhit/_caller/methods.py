"""Only a method's name is sent to the server. This module finds the name, and rejects a method if calling it by name would differ."""

from __future__ import annotations

from types import FunctionType, ModuleType
from typing import Any

from zhit._caller import instances
from zhit.client import _importing


def method_name(method: object, cls: type | None = None) -> str:
    """Returns the function's attribute name in the class. A decorator may have changed its `__name__`."""
    if isinstance(method, str):
        return method
    name = getattr(method, "__name__", "")
    if cls and getattr(cls, name, None) != method:
        name = next((key for base in cls.__mro__ for key, member in vars(base).items() if member is method), None) or name
        if getattr(cls, name, None) is method:
            return name
    if not name or name == "<lambda>" or ("." not in getattr(method, "__qualname__", ".") and getattr(cls, name, None) is not method):
        raise TypeError(f"cannot call {method!r:.100}: pass a method of the class, such as Pdf.render, or its name")
    return name


def job_method_name(method: Any, cls: type | None, target: object) -> str:
    """Like `method_name`, for a job, which runs on a new instance of `cls`.

    `cls` is None if only the servers know the class. `target` is the argument that was passed to `Pool`."""
    if cls and type(method) is FunctionType and getattr(cls, own := method.__name__, None) is method:
        return own
    name = method_name(method, cls)
    if isinstance(method, str) or (cls and getattr(cls, name, None) is method):
        return name
    owner, label = getattr(method, "__self__", None), getattr(method, "__qualname__", name)
    is_bound = owner is not None and not isinstance(owner, (type, ModuleType))
    kind = type(owner) if is_bound else owner if isinstance(owner, type) else None
    if cls and not any(_is_same(base, kind) if kind else _defines(base, name, method) for base in cls.__mro__):
        label = f"{kind.__qualname__}.{name}" if kind else label
        raise TypeError(
            f"cannot call {label} in the pool of {cls.__qualname__}: it belongs to another class; pass a method of {cls.__qualname__}, "
            "or make a pool of the other class"
        )
    if is_bound and instances.has_state(owner):
        _check_instance(owner, label, cls or target)
    return name


def _check_instance(instance: object, label: str, target: object) -> None:
    if isinstance(target, str) and target.rpartition(":")[2] == type(instance).__qualname__:
        target = type(instance)
    refusal = (
        f"cannot call {label} of this instance: each job gets a new instance, without its attributes; pass {label} itself, and "
        "the data as arguments"
    )
    try:
        if callable(target) and instances.is_like_new(instance, target):
            return
    except Exception as error:
        raise TypeError(refusal) from error
    raise TypeError(refusal)


def _defines(cls: type, name: str, method: object) -> bool:
    with _importing:
        import inspect
    member = getattr(cls, name, None)
    return member is not None and _is_same(inspect.unwrap(member), method) or _is_same(member, method)


def _is_same(one: object, other: object) -> bool:
    """Also matches by name, because a notebook or reloader redefines a class under the same name."""
    return one is other or all(getattr(one, key, 0) == getattr(other, key, 1) for key in ("__module__", "__qualname__"))
