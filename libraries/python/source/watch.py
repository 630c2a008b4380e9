# Notices that a request has dropped a frozen object, such as an engine from `setup`, so that it is freed before the next Hit.
#
# This is frozen in the other sense too: it guesses, so it gets no further cases. The next full collection frees whatever it misses.

from __future__ import annotations

import _weakref
import contextvars
import gc
import operator
import sys
from collections import Counter
from enum import Enum
from itertools import compress, repeat, starmap
from operator import le, lt, sub
from types import ModuleType
from typing import Any

from .constants import STATE_OBJECTS, WATCHED_OBJECTS
from .frost import _scan

_PLAIN_MODULES = ("builtins", "collections", "inspect", "re", "typing", "weakref", "_thread")  # Imports leave thousands of their objects.
# Each Hit creates or refers to objects of these. The flags of its decimal context claim to be from `abc`.
_BUSY_MODULES = ("abc", "contextlib", "ctypes", "itertools", "mmap", "zhit", "_contextvars", __name__)
_follow = getattr(operator, "call", _weakref.ref.__call__)  # The first is faster, but needs Python 3.11.


class _Watch:
    """Remembers how many frozen references lead to the frozen instances through which a cycle could be entered."""

    def __init__(self) -> None:
        self.survivors = 0  # The number of young objects at the last check.
        self._watched: list[_weakref.ref[Any]] = []
        self._positions: dict[int, int] = {}  # By the ids of the watched objects.
        self._counts: list[int] = []

    def choose(self) -> None:
        """Call this after a full collection."""
        if not (ranks := _watchable_kinds()):
            return
        kinds = set(map(id, ranks))  # A metaclass may have its own `__hash__`.
        candidates = _scan(lambda objects: compress(objects, map(kinds.__contains__, map(id, map(type, objects)))))
        # The way into a cycle has at least two references. The list and `map` account for two more.
        candidates = list(compress(candidates, list(map((3).__lt__, map(sys.getrefcount, candidates)))))
        candidates = sorted(candidates, key=lambda candidate: ranks[type(candidate)])[:WATCHED_OBJECTS]
        self._watched = list(map(_weakref.ref, candidates))
        self._positions = dict(zip(map(id, candidates), range(WATCHED_OBJECTS)))

    def count(self) -> None:
        """Call this just before the freeze."""
        self._counts = [count if one() is not None else 0 for one, count in zip(self._watched, self._references())]

    def suspects_garbage(self) -> bool:
        """Whether a frozen object is held by young ones alone, or a watched one has lost a reference from a frozen one."""
        self.survivors = next(map(len, map(gc.get_objects, [None])))
        if self.survivors > STATE_OBJECTS:  # Following their references would take too long.
            return any(map(lt, self._references(), self._counts))
        search = starmap(gc.get_referents, map(gc.get_objects, [None]))  # It finds its own references, so it must stay alive.
        parts = list(filter(gc.is_tracked, next(search)))
        held, by_id = Counter(map(id, parts)), dict(zip(map(id, parts), parts))
        del parts
        keys = by_id.keys() - _scan(lambda objects: map(id, objects))
        # `by_id` and `map` account for two references.
        outer = map(sub, map(sys.getrefcount, map(by_id.__getitem__, keys)), map(held.__getitem__, keys))
        for key in compress(keys, map(le, outer, repeat(2))):
            if type(by_id[key]) is not contextvars.Context:  # The Hit's context holds the thread's.
                return True
        by_id.clear()
        references = self._references()
        for key in self._positions.keys() & keys:
            references[self._positions[key]] -= held[key]
        return references != self._counts and any(map(lt, references, self._counts))

    def _references(self) -> list[int]:
        """A dead object gets the count of None, which is far higher."""
        return list(map(sys.getrefcount, map(_follow, self._watched)))


def _watchable_kinds() -> dict[type, tuple[bool, int]]:
    """Ranks the classes of the unfrozen objects: first those that can be closed, and rare ones before the parts of large structures."""
    try:
        sizes = Counter(_scan(lambda objects: map(type, objects)))
    except TypeError:  # A metaclass has made a class unhashable.
        return {}
    return {kind: (not _can_close(kind), size) for kind, size in sizes.items() if size <= STATE_OBJECTS and _may_own_something(kind)}


def _can_close(kind: type) -> bool:
    return any(vars(base).keys() & {"__del__", "__exit__", "close"} for base in kind.__mro__)


def _may_own_something(kind: type) -> bool:
    """Also false for objects that allow no weak reference."""
    if not kind.__weakrefoffset__ or issubclass(kind, (type, ModuleType, Enum)):
        return False
    module = str(getattr(kind, "__module__", "")).partition(".")[0]
    return module not in _PLAIN_MODULES + _BUSY_MODULES and not module.startswith(("_frozen_", "_cython"))
