# The server for `setup` and `teardown`, whose threads serve one Hit after another.

from __future__ import annotations

import contextlib
import os
import select
import socket
import threading
from collections import deque

from .connection import _Connection
from .constants import SIGNAL_SECONDS
from .cycles import _free, _large_states
from .frost import _frost
from .hit import _call_and_log, _contexts, _Hit, _with_resource
from .logs import _log
from .process import _exit_if_child
from .serve import _Library
from .state import _process, thread
from .threaded_server import _Bell, _Server


class _LastingServer(_Server):
    """Serves Hits on long-lived threads.

    Idle threads poll `_events`, so the thread that sees a Hit arrive can serve it without waking another. The standby thread takes over the
    polling only while all of them are busy. Each probe and broadcast gets a new thread."""

    def __init__(self, library: _Library, listener: socket.socket, is_private: bool) -> None:
        super().__init__(library, listener, is_private)
        slots = os.environ.get("ZHIT_SLOTS", "")
        self._slots = int(slots) if slots.isdecimal() else 0  # 0: unknown, so the number of threads grows with the Hits.
        self._idle = self._slots or 1
        self._lock = threading.Lock()  # Guards `_idle`.
        self._all_set_up = threading.Barrier(self._idle)
        self._silent: dict[int, _Connection] = {}  # Connections that have sent nothing yet, by their file descriptor.
        self._waiting: deque[_Connection] = deque()  # Hits that another thread has noticed.
        self._handed_over = _Bell()
        self._events, self._standby = select.epoll(), select.epoll()
        self._once = select.EPOLLIN | select.EPOLLONESHOT  # Such an event wakes only one thread.
        self._events.register(listener, self._once)
        self._events.register(self._handed_over.file, select.EPOLLIN)
        self._events.register(self._stopped.file, select.EPOLLIN)
        self._standby.register(self._stopped.file, select.EPOLLIN)
        self._standby.register(self._events, 0)

    def _serve_until_stop(self) -> None:
        if self._slots == 1:
            self._start_thread(self._stand_by)
            self._live()
        else:
            for _ in range(self._slots or 1):
                self._start_thread(self._live)
            self._stand_by()

    def _live(self, first: _Connection | None = None) -> None:
        """Runs `setup`, serves Hits and runs `teardown`. A thread that was started on demand serves the Hit `first` straight away."""
        thread.owner = _process
        resources = self._set_up()  # The only reference to the result, so that `_free` can free it on this thread.
        if not resources:
            return
        if _large_states.has_one_slot:
            _frost.begin()
        try:
            self._serve_hits(resources[0], first)
        finally:
            _frost.end()
            if self.library.teardown:
                _call_and_log(_with_resource(self.library.teardown, resources[0]))
            _free(resources)

    def _set_up(self) -> list[object]:
        """Returns a list with the result of `setup`. If that fails, stops the server, and returns an empty list."""
        try:
            resources = [self.library.setup() if self.library.setup else None]
        except BaseException as error:  # noqa: BLE001 - it ends the process
            _exit_if_child(error)
            _log(error, "cannot serve: setup has failed\n")
            self.has_failed = True
            self.stop()
            self._all_set_up.abort()
            return []
        _exit_if_child()
        return resources

    def _serve_hits(self, resource: object, first: _Connection | None) -> None:
        open = _with_resource(self.library.open, resource)
        # Some libraries recognize the main thread by its name.
        named = None if threading.current_thread() is threading.main_thread() else threading.current_thread()
        if first:
            self._serve_hit(first, _Hit(self.library, open, resource), named)
        else:
            with contextlib.suppress(threading.BrokenBarrierError):
                self._all_set_up.wait()
        while not self.is_stopping:
            seconds = _frost.collect_if_due() if _frost.is_frozen else SIGNAL_SECONDS
            if connection := self._take_waiting() or self._next_hit(seconds):
                self._count_idle(-1)
                if _frost.is_ready or _frost.is_frozen:
                    _frost.begin_hit(connection.timeout)
                self._serve_hit(connection, _Hit(self.library, open, resource), named)

    def _serve_hit(self, connection: _Connection, hit: _Hit, named: threading.Thread | None) -> None:
        """`named` is this thread, unless it is the main thread."""
        if named:
            named.name = connection.slot
        try:
            _contexts.new_runner()(hit.serve, connection)
        except BaseException as error:
            if not named and isinstance(error, (KeyboardInterrupt, SystemExit)):  # A signal handler has raised it.
                raise
            _log(error)
        finally:
            self._count_idle(+1)  # First, because the next Hit can arrive as soon as the connection is closed.
            self._close(connection)

    def _count_idle(self, change: int) -> None:
        with self._lock:
            self._idle += change
            if self._idle in (0, change):  # The count has just reached or left 0.
                self._standby.modify(self._events, 0 if self._idle else select.EPOLLIN)

    def _stand_by(self) -> None:
        while not self.is_stopping:
            if self._standby.poll(SIGNAL_SECONDS) and (connection := self._next_hit(0)):
                self._hand_over(connection)

    def _next_hit(self, seconds: float) -> _Connection | None:
        """Handles one event. Returns a connection if it is a Hit whose options have been read."""
        for file, _ in self._events.poll(seconds, 1):
            if connection := self._silent.pop(file, None):
                if not self.is_private and connection.begins_hit():
                    return connection
                self._start_thread(self._greet, connection)
            elif file == self._handed_over.file:
                self._handed_over.silence()
                return self._take_waiting()
            elif file != self._stopped.file:
                connection = self._accept()
                self._events.modify(self.listener, self._once)
                if not connection or (not self.is_private and connection.begins_hit()):  # Its first bytes have usually arrived.
                    return connection
                self._silent[connection.socket.fileno()] = connection
                self._events.register(connection.socket, self._once)
        return None

    def _dispatch(self, connection: _Connection) -> None:
        if thread.is_broadcast or not connection.has_input():
            super()._dispatch(connection)
        else:
            self._hand_over(connection)

    def _hand_over(self, connection: _Connection) -> None:
        with self._lock:
            if self._idle or self._slots:
                self._waiting.append(connection)
                if self._idle:  # Otherwise the first thread that becomes idle finds it.
                    self._handed_over.ring()
                return
        self._start_thread(self._live, connection)

    def _take_waiting(self) -> _Connection | None:
        try:
            return self._waiting.popleft() if self._waiting else None
        except IndexError:  # Another thread was faster.
            return None
