"""Finds copies that refer to server objects, as a sheet refers to its workbook. They look live, but changes to them stay in the caller.

Frozen (python/README.md): add no further cases. The exact way is to return plain values, or a handle."""

from __future__ import annotations

import collections
import gc
from collections.abc import Callable, Container, Iterator
from types import FunctionType, ModuleType

from zhit._wire.classes import name_of
from zhit._wire.values import SCALARS

_CONTAINERS = {list, tuple, dict, set, frozenset, collections.deque, collections.OrderedDict, collections.defaultdict}
_SHARED = (type, FunctionType, ModuleType)  # These are referenced rather than copied.

Stays = Callable[[object], bool]  # Returns whether an object stays in the server instead of being copied.


def find(result: object, targets: Container[int], stays: Stays) -> list[str]:
    """Returns the class names of the copies that refer to an object whose id is in `targets`."""
    names: list[str] = []
    seen: set[int] = set()  # Objects from which no target is reachable.
    for copy in _outermost(result, stays):
        name = name_of(type(copy))
        if id(copy) not in targets and name not in names and _reaches(copy, targets, stays, seen):
            names.append(name)
            seen.clear()
    return names


def _outermost(result: object, stays: Stays) -> Iterator[object]:
    """Yields a result's outermost objects. It looks inside plain containers, since a container of handles misleads nobody."""
    waiting, seen = [result], set()
    while waiting:
        kind = type(item := waiting.pop())
        if kind in SCALARS or issubclass(kind, _SHARED) or id(item) in seen or stays(item):
            continue
        seen.add(id(item))
        if kind in _CONTAINERS or (issubclass(kind, tuple) and hasattr(kind, "_fields")):
            waiting += gc.get_referents(item)
        else:
            yield item


def _reaches(start: object, targets: Container[int], stays: Stays, seen: set[int]) -> bool:
    """Returns whether a target is reachable from `start`. It runs none of the objects' code, which could call the server."""
    waiting = [start]
    while waiting:
        kind = type(item := waiting.pop())
        if id(item) in targets:
            return True
        if kind not in SCALARS and id(item) not in seen and not issubclass(kind, _SHARED) and not stays(item):
            seen.add(id(item))
            waiting += gc.get_referents(item)
    return False
