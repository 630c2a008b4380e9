# Keeps a busy server's long-lived objects out of the collections that end its Hits. See "Reference cycles" in python/README.md.

from __future__ import annotations

import functools
import gc
import select
import socket
import sys
import threading
import time
from collections.abc import Callable, Collection, Iterator
from itertools import chain, compress, islice, repeat
from operator import itemgetter, methodcaller
from typing import Any

from .constants import (
    FAILED_FREEZES,
    FREEZE_FACTOR,
    FREEZE_SECONDS,
    GARBAGE_BYTES,
    GROWTH_SHARE,
    PAUSE_SHARE,
    SIGNAL_SECONDS,
    STATE_OBJECTS,
    USEFUL_COLLECTIONS,
    WAITING_FACTOR,
)
from .cycles import _collect, _paused_collector, _resident_bytes
from .state import _freeing, _thread_time
from .watch import _Watch, _watchable_kinds


class _Frost:
    """Freezes the heap of a server with one slot, while full collections would take much of its time.

    A full collection makes it *ready*, the next Hit begins *frozen*, and the next full collection thaws it. Freezing only between Hits
    keeps a Hit's own objects young, and leaves an idle server with an ordinary collector."""

    def __init__(self) -> None:
        self.is_ready = self.is_frozen = False
        self.expects_garbage = False  # Whether the heap is frozen, unless the last young collection found nothing.
        self.doomed: dict[int, type] = {}  # The ids and classes of the objects that must die, if the state only wraps them.
        self._thread = 0  # The slot's thread, or 0 if this process must not freeze.
        self._is_collecting = False
        self._marker: list[None] = []  # Created after the freeze, so it is frozen only if the program has frozen the heap, too.
        self._watch = _Watch()
        self._has_unwatched = True  # Whether there may be objects that `_watch` has not considered.
        self._callbacks = _before_full_collections(self._thaw_for_program)
        self._full_seconds = 0.0  # The CPU time of the last full collection, which a blocked finalizer cannot inflate.
        self._longest_pause = float("inf")  # In seconds: a share of the shortest timeout so far.
        self._frozen_at = self._garbage_at = float("-inf")
        self._uses = 0  # The full collections that this freeze has saved.
        self._failures = 0.0  # How many freezes in a row have saved too few. It fades with each full collection.
        self._survivors = self._resident_limit = 0

    def begin(self) -> None:
        """Call this on the only slot's thread. Without the GIL, a collection visits frozen objects too, so freezing would gain little."""
        if sys.implementation.name == "cpython" and "free-threading" not in sys.version:
            self._thread = threading.get_ident()

    def end(self) -> None:
        """Call this before `teardown`, so that it and the exit see every object."""
        self._thread, self.is_ready = 0, False
        if self.is_frozen:
            self._catch_up()

    def begin_hit(self, timeout: float) -> None:
        """Call this before a Hit creates its objects, if `is_ready` or `is_frozen`. `timeout` is the seconds that its calls may take."""
        self._longest_pause = min(self._longest_pause, timeout * PAUSE_SHARE)
        was_ready, self.is_ready = self.is_ready, False
        if was_ready and self._full_seconds <= self._longest_pause:
            self._freeze()

    def _freeze(self) -> None:
        if gc.get_freeze_count() >= STATE_OBJECTS:  # The program or `preload` has frozen them. Python 3.12 freezes a few by itself.
            self._thread = 0
            return
        self._watch.count()
        self._uses, self._failures, self._survivors = 0, self._failures + 1, 0
        gc.freeze()
        self._marker, self._frozen_at = [], time.monotonic()
        self.is_frozen = self.expects_garbage = True
        gc.callbacks.extend(self._callbacks)

    def collect_if_due(self) -> float:
        """Returns how long this thread may block before the next full collection. Call this if `is_frozen`."""
        if threading.get_ident() != self._thread:
            return SIGNAL_SECONDS
        if (seconds := self.seconds_left()) > 0:
            return min(seconds, SIGNAL_SECONDS)
        self._catch_up()
        return SIGNAL_SECONDS

    def await_input(self, connection: socket.socket) -> None:
        """Call this before blocking on a Hit's socket, if `is_frozen`. A caller may keep its Hit open for as long as it likes.

        Never call it from `cancelled`: a finalizer may call that, and would then wait for the collection that runs it."""
        while threading.get_ident() == self._thread:
            seconds = self.collect_if_due()
            if not self.is_frozen or _has_input(connection, seconds):
                return

    def collect(self, states: list[Any]) -> tuple[int, bool]:
        """Drops the state and collects, under `_freeing`. Returns the number of unreachable objects, and whether it scanned everything."""
        found, has_grown = 0, False
        if self.is_frozen:
            found, is_clean = self._collect_young(states)
            has_grown = is_clean and self._has_grown()
            if is_clean and not has_grown and self.is_frozen and self.seconds_left(1) > 0:
                self.expects_garbage = bool(found)
                if found:
                    self._uses, self._garbage_at = self._uses + 1, time.monotonic()
                return found, False
        states.clear()
        pause = time.monotonic() - self._garbage_at
        if found := found + (old := self._collect_all()):
            self._garbage_at = time.monotonic()
        # Freed memory often stays resident. Raising the limit after garbage has filled it would let the next garbage grow further.
        self._prepare(bool(found) and pause < FREEZE_FACTOR * self._full_seconds, keeps_limit=has_grown and bool(old))
        if self.is_ready and self._has_unwatched:  # Choosing takes as long as the collection, so `_catch_up` leaves it out.
            self._has_unwatched = False
            self._watch.choose()
        return found, True

    def seconds_left(self, factor: float = WAITING_FACTOR) -> float:
        """The end of a Hit gets the first chance to collect, because no deadline runs there."""
        return self._frozen_at + factor * max(FREEZE_SECONDS, FREEZE_FACTOR * self._full_seconds) - time.monotonic()

    def _catch_up(self) -> None:
        """A request may arrive meanwhile, and this time then counts towards its deadline."""
        with _freeing, _paused_collector():
            self._collect_all()
            self._prepare(is_busy=False, keeps_limit=False)

    def _collect_young(self, states: list[Any]) -> tuple[int, bool]:
        """Returns the number of unreachable objects, and false if a frozen one may be unreachable, too."""
        doomed = self.doomed or dict(zip(map(id, states), map(type, states)))
        were_young = len(_unfrozen_classes(doomed)) == len(doomed)
        states.clear()
        self._is_collecting = True
        try:
            found = _collect()
        finally:
            self._is_collecting = False
        # Frozen garbage may hold the instance, or be the instance. The classes matter because a new object may get the id of a dead one.
        have_died = were_young and not any(kind in doomed.values() for kind in _unfrozen_classes(doomed))
        return found, have_died and not self._watch.suspects_garbage()

    def _has_grown(self) -> bool:
        """One frozen entry that a cache has evicted may hold all later ones."""
        before, self._survivors = self._survivors, self._watch.survivors
        return self._survivors > before and (_resident_bytes() or 0) > self._resident_limit

    def _collect_all(self) -> int:
        self._has_unwatched = self._has_unwatched or not self.is_frozen or bool(_watchable_kinds())
        self._thaw()
        for callback in self._callbacks:
            while callback in gc.callbacks:
                gc.callbacks.remove(callback)
        began_at = _thread_time()
        found = _collect()
        self._full_seconds = _thread_time() - began_at
        return found

    def _prepare(self, is_busy: bool, keeps_limit: bool) -> None:
        """Decides after a full collection whether the next Hit begins frozen."""
        was_useful, self._uses = self._uses >= USEFUL_COLLECTIONS, 0
        self._failures = 0.0 if was_useful else max(self._failures - 0.1, 0.0)
        is_worthwhile = (was_useful or is_busy) and self._failures < FAILED_FREEZES and self._full_seconds <= self._longest_pause
        if self._thread and not self.is_ready and is_worthwhile:
            self.is_ready = True
            if not keeps_limit:
                resident = _resident_bytes() or 0
                self._resident_limit = resident + max(GARBAGE_BYTES, int(resident * GROWTH_SHARE))

    def _thaw(self) -> None:
        was_frozen, self.is_frozen, self.expects_garbage = self.is_frozen, False, False
        if was_frozen and _unfrozen_classes({id(self._marker)}):
            gc.unfreeze()

    def _thaw_for_program(self) -> None:
        """The program's own `gc.collect()` must see everything, for example after it has dropped a model.

        Python does not say who began a collection. It begins a full one itself only if these counts have passed their thresholds."""
        if self._is_collecting and threading.get_ident() == self._thread:
            return
        counts, thresholds, caller = gc.get_count(), gc.get_threshold(), sys._getframe().f_back
        is_automatic = gc.isenabled() and counts[0] > thresholds[0] > 0 and counts[2] > thresholds[2]
        if not is_automatic or (caller and "collect" in caller.f_code.co_names):
            self._thaw()


def _before_full_collections(function: Callable[[], None]) -> list[Callable[[str, dict[str, int]], object]]:
    """Returns two entries for `gc.callbacks` that call `function` when a full collection starts, and run no bytecode otherwise.

    A callback in Python would run the handler of any signal that has arrived, and the collector would swallow its exception, such as a
    `KeyboardInterrupt` or a timeout. Here, the first entry stores the details, and the second advances an iterator that reads them."""

    class Trigger(map):  # type: ignore[type-arg]
        start = property(fset=next)

    details: dict[str, dict[str, int]] = {}
    generations = map(itemgetter("generation"), map(details.__getitem__, repeat("start")))
    trigger = Trigger(methodcaller("__call__"), map({2: function}.get, generations, repeat(bool)))
    return [details.__setitem__, functools.partial(setattr, trigger)]


def _scan(view: Callable[[list[Any]], Iterator[Any]]) -> list[Any]:
    """Returns what `view` yields for the objects that are not frozen, oldest first. It must be lazy, and run no bytecode.

    One call of C code fills, reads and clears the list, because its references would break a tuple that another thread is building. The
    list contains its own iterators, so merely dropping it would keep every object alive until the next collection."""
    objects: list[Any] = []
    fill: Iterator[Any] = filter(None, map(objects.extend, map(gc.get_objects, (2, 1, 0))))
    return list(chain(fill, view(objects), iter(objects.clear, None)))


def _unfrozen_classes(ids: Collection[int]) -> list[type]:
    """The classes of the objects that have these ids and are not frozen."""
    return _scan(lambda objects: islice(map(type, compress(objects, map(ids.__contains__, map(id, objects)))), len(ids)))


def _has_input(connection: socket.socket, seconds: float) -> bool:
    """Also true after an error, which the next read reports."""
    if connection.fileno() < 0:
        return True
    if not hasattr(select, "poll"):  # Windows. Elsewhere, `select` cannot watch high descriptors.
        return any(select.select([connection], [], [connection], seconds))
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    return bool(poll.poll(seconds * 1000))


_frost = _Frost()
