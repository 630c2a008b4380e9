"""Ends a bare template's copy without freeing its objects, if none of them could notice.

Freeing writes to every page that the copy shares with its template, which takes longer than starting the copy and running a short job."""

from __future__ import annotations

import atexit
import ctypes
import gc
import os
import socket
import sys
import weakref
from importlib.machinery import BuiltinImporter, ExtensionFileLoader
from types import ModuleType
from typing import Any

# The callbacks of weak references that only update a container of the standard library, by the start of their qualified names.
_HARMLESS_CALLBACKS = (
    "WeakSet.__init__.",
    "WeakKeyDictionary.__init__.",
    "WeakValueDictionary.__init__.",
    "_destroy",
    "tuple.clear_locals",  # of `threading.local`
)


def age_objects() -> None:
    """Moves the template's objects to the collector's oldest generation, so that the younger ones hold only a copy's own."""
    gc.freeze()
    gc.unfreeze()


class QuickExit:
    """Create this as soon as the copy exists."""

    def __init__(self) -> None:
        self._pid, self._collections = os.getpid(), _older_collections()

    def prepare(self, code: object) -> None:
        """Call this when `SystemExit` is about to end the interpreter."""
        if type(code) is int and self._pid == os.getpid() and not sys.warnoptions:  # Freeing may cause a `ResourceWarning`.
            atexit.register(_Last(self, code))

    def attempt(self, code: int) -> None:
        """Returns if Python must free the objects."""
        if self._pid != os.getpid() or self._collections != _older_collections():
            return
        objects = gc.get_objects(0) + gc.get_objects(1)
        # If this object is missing, the program has frozen it, and perhaps others.
        if not any(one is self for one in objects) or _may_notice(objects):
            return
        try:
            for stream in filter(None, (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)):
                stream.flush()
        except Exception:  # noqa: BLE001 - Python meets the same error, and reports it
            return
        ctypes.PyDLL(None).exit(code)  # Unlike `os._exit`, this flushes C's streams and runs its exit handlers.


class _Last:
    """CPython releases the exit handlers only after running them all, which triggers `__del__`."""

    def __init__(self, quick_exit: QuickExit, code: int) -> None:
        self._quick_exit, self._code, self._is_due = quick_exit, code, False

    def __call__(self) -> None:
        self._is_due = True

    def __del__(self) -> None:
        if self._is_due:
            self._quick_exit.attempt(self._code)


def _older_collections() -> list[int]:
    """Counts the collections that can move an object to the oldest generation."""
    return [generation["collections"] for generation in gc.get_stats()[1:]]


def _may_notice(objects: list[Any]) -> bool:
    """Python code needs a finalizer or a weak reference's callback to notice, whereas native code can act in any deallocator."""
    kinds = set(map(type, objects))
    new_classes = (one for one in objects if issubclass(type(one), type))  # The collector may not track their instances.
    if any(_has_finalizer(kind) for kind in kinds.union(new_classes) - _harmless_classes()):
        return True
    # A proxy hides its callback.
    if any(issubclass(kind, (ExtensionFileLoader, *weakref.ProxyTypes)) for kind in kinds):
        return True
    if any(vars(one).get("__loader__") is BuiltinImporter for one in objects if type(one) is ModuleType):
        return True
    callbacks = (one.__callback__ for one in objects if issubclass(type(one), weakref.ref))
    return not all(getattr(one, "__qualname__", "").startswith(_HARMLESS_CALLBACKS) for one in callbacks if one is not None)


def _harmless_classes() -> set[type]:
    """Every server has a resource tracker, whose finalizer does nothing unless multiprocessing has started the tracker's process."""
    tracker = getattr(sys.modules.get("multiprocessing.resource_tracker"), "_resource_tracker", None)
    return {socket.socket, _Last, *([type(tracker)] if getattr(tracker, "_fd", None) is None else [])}


def _has_finalizer(kind: type) -> bool:
    return any("__del__" in vars(base) for base in kind.__mro__)
