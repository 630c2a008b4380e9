"""Announces a copy that points into the server, as a sheet does to its workbook. It looks alive, but its changes stay in the page."""

from __future__ import annotations

import collections
import gc
from collections.abc import Iterator
from types import FunctionType, ModuleType

from zhit._page.proxies import Proxy
from zhit._page.remotes import Remote
from zhit._warning import warn_once
from zhit._wire.classes import name_of

_CONTAINERS = {list, tuple, dict, set, frozenset, collections.deque, collections.OrderedDict, collections.defaultdict}
_SCALARS = {type(None), bool, int, float, str, bytes}
_SHARED = (type, FunctionType, ModuleType, Remote)  # These are not parts of a copy.

_announced: set[str] = set()  # The names of types.


def announce(value: object, received: list[object]) -> None:
    """`received` has the handles and generators that have arrived within this result."""
    handles = {id(each) for each in received if isinstance(each, Proxy)}
    if not handles or id(value) in handles:
        return
    seen: set[int] = set()  # No handle can be reached from these.
    for copy in _outermost(value):
        if (name := name_of(type(copy))) not in _announced and _reaches(copy, handles, seen):
            _announced.add(name)
            seen.clear()
            warn_once(
                f"a {type(copy).__name__} has arrived as a copy that refers to an object in the server, so changes to it do not reach the "
                f"server; to keep it there, add {name!r} to `handles` of the Pool"
            )


def _outermost(value: object) -> Iterator[object]:
    """Yields the objects of a result. A plain container of handles misleads no page, and neither does a method of a handle."""
    waiting, seen = [value], set()
    while waiting:
        kind = type(item := waiting.pop())
        if kind in _SCALARS or issubclass(kind, _SHARED) or id(item) in seen:
            continue
        seen.add(id(item))
        if kind in _CONTAINERS or (issubclass(kind, tuple) and hasattr(kind, "_fields")):
            waiting += gc.get_referents(item)
        elif not str(kind.__module__).startswith("zhit."):
            yield item


def _reaches(start: object, handles: set[int], seen: set[int]) -> bool:
    """Runs no code of the objects, because that could call the server."""
    waiting = [start]
    while waiting:
        kind = type(item := waiting.pop())
        if id(item) in handles:
            return True
        if kind not in _SCALARS and id(item) not in seen and not issubclass(kind, _SHARED):
            seen.add(id(item))
            waiting += gc.get_referents(item)
    return False
