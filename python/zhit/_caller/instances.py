"""Checks whether the caller's own instance has the same attributes as the fresh instance that a job runs on."""

from __future__ import annotations

import copyreg
import threading
import weakref
from collections.abc import Callable
from types import FunctionType, MemberDescriptorType
from typing import Any

_ATOMS = (str, bytes, bytearray, int, float)
_CONTAINERS: tuple[type, ...] = (dict, list, set, frozenset, tuple, *_ATOMS)
_LOCKS = (type(threading.Lock()), type(threading.RLock()))  # Locks hold no data and never compare equal.
_PICKLE_PROTOCOL = 4  # With later protocols, arrays reduce to buffers, which cannot be compared.

Factory = Callable[[], object]
_Pairs = dict[tuple[int, int], object]  # Pairs already visited. The values keep the objects alive, so that their ids aren't reused.

# Fresh instances, keyed by the id of the caller's instance, so that later jobs don't run the constructor here again.
_new: dict[tuple[int, Factory], object] = {}


def has_state(instance: object) -> bool:
    return any(_state(instance))


def is_like_new(instance: object, create: Factory) -> bool:
    """Compares `instance` with a fresh one from `create`. Exceptions from `create` propagate."""
    key = (id(instance), create)
    new = _new[key] if key in _new else create()
    try:
        return _are_equal(_state(instance), _state(new), {(id(instance), id(new)): None})
    finally:
        if new is not instance and key not in _new:
            _keep_or_close(key, instance, new)


def _keep_or_close(key: tuple[int, Factory], instance: object, new: Any) -> None:
    """Closes `new` only once `instance` is collected, because `close` may release something that the two share."""
    _new[key] = new
    try:
        weakref.finalize(instance, _close, key)
    except TypeError:  # The class doesn't support weak references.
        _close(key)


def _close(key: tuple[int, Factory]) -> None:
    if close := getattr(type(new := _new.pop(key, None)), "close", None):
        close(new)


def _state(instance: Any) -> tuple[dict[str, object], object]:
    """Returns the instance's attributes, plus its contents if the class extends a built-in type."""
    slots = (name for base in type(instance).__mro__ for name, member in vars(base).items() if isinstance(member, MemberDescriptorType))
    attributes = {name: getattr(instance, name) for name in slots if name != "__dict__" and hasattr(instance, name)}
    attributes.update(getattr(instance, "__dict__", {}))
    return dict(sorted(attributes.items())), next((kind(instance) for kind in _CONTAINERS if isinstance(instance, kind)), None)


def _are_equal(one: Any, other: Any, begun: _Pairs) -> bool:
    """Compares the state that a copy would contain, because `==` may ignore some of it, return an array, or compare by identity."""
    if one is other or (id(one), id(other)) in begun:
        return True
    if (kind := type(one)) is not type(other):
        return False
    if kind in _ATOMS or kind in (set, frozenset):
        return repr(one) == repr(other) if kind is float else bool(one == other)  # NaN is not equal to itself.
    begun[id(one), id(other)] = (one, other)
    try:
        ours, theirs = _parts(one), _parts(other)
    except Exception:  # noqa: BLE001 - it cannot be copied
        return kind in _LOCKS or (one == other) is True
    return len(ours) == len(theirs) and all(_are_equal(part, twin, begun) for part, twin in zip(ours, theirs))


def _parts(value: Any) -> list[object]:
    if type(value) in (list, tuple, dict):
        return list(value.items() if type(value) is dict else value)
    if type(value) is FunctionType:
        return [id(value.__code__), value.__defaults__, value.__kwdefaults__, *(cell.cell_contents for cell in value.__closure__ or ())]
    reduce = copyreg.dispatch_table.get(type(value))
    parts: Any = reduce(value) if reduce else value.__reduce_ex__(_PICKLE_PROTOCOL)
    return [id(value)] if isinstance(parts, str) else [*parts[:3], *(list(items or ()) for items in parts[3:5])]
