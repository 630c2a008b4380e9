"""Finds copies that point into the server, as a sheet does to its workbook. They look alive, but their changes stay in the page."""

from __future__ import annotations

import collections
import gc
from collections.abc import Callable, Container, Iterator
from types import FunctionType, ModuleType

from zhit._wire.classes import name_of
from zhit._wire.values import SCALARS

_CONTAINERS = {list, tuple, dict, set, frozenset, collections.deque, collections.OrderedDict, collections.defaultdict}
_SHARED = (type, FunctionType, ModuleType)  # These are not parts of a copy.

Stays = Callable[[object], bool]  # Returns whether this is an object of the server, and no copy.


def find(result: object, targets: Container[int], stays: Stays, known: Container[str] = ()) -> list[str]:
    """Returns the classes of the copies that refer to an object whose id is in `targets`. It skips the `known` classes."""
    names: list[str] = []
    seen: set[int] = set()  # No target can be reached from these.
    for copy in _outermost(result, stays):
        name = name_of(type(copy))
        if id(copy) not in targets and name not in known and name not in names and _reaches(copy, targets, stays, seen):
            names.append(name)
            seen.clear()
    return names


def _outermost(result: object, stays: Stays) -> Iterator[object]:
    """Yields the objects of a result. A plain container of handles misleads no page."""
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
    """Runs no code of the objects, because that could call the server."""
    waiting = [start]
    while waiting:
        kind = type(item := waiting.pop())
        if id(item) in targets:
            return True
        if kind not in SCALARS and id(item) not in seen and not issubclass(kind, _SHARED) and not stays(item):
            seen.add(id(item))
            waiting += gc.get_referents(item)
    return False
