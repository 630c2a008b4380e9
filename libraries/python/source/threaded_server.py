# The default server, which starts a thread for each connection.

from __future__ import annotations

import _socket
import contextlib
import os
import select
import socket
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, NoReturn, cast

from .connection import _Connection
from .constants import NO_SIGPIPE, READY, RETRY_SECONDS, SIGNAL_SECONDS
from .hit import _Hit
from .listener import admit
from .memory import _shared
from .process import _exit_now, _Sigterm
from .requests import read_options
from .serve import _Library
from .state import _greetings, _process, _servers, _sockets, thread


class _Server:
    """Starts a thread for each connection."""

    def __init__(self, library: _Library, listener: socket.socket, is_private: bool) -> None:
        self.library, self.listener, self.is_private = library, listener, is_private
        self.is_stopping = self.has_failed = False
        self.owes_ready = False  # Whether the next connection gets `READY`. No thread accepts one before all have run `setup`.
        self._stopped = _Bell()  # Rings once, and is never silenced, so that it wakes all threads.
        self._ended = threading.Event()
        self._connections: set[_Connection] = set()
        self._threads: set[threading.Thread] = set()
        self._kind = (int(listener.family), int(listener.type), listener.proto)  # Saves Python from querying these for each connection.
        self._accept_file = cast(Any, listener)._accept
        listener.setblocking(False)
        _sockets.add(listener)

    def run(self) -> NoReturn:
        _servers.add(self)
        try:
            _Sigterm.install()
            self._serve_until_stop()
            self._join_threads()
        finally:
            _servers.discard(self)
            self._ended.set()
        for server in list(_servers):
            if server.is_stopping:
                server._ended.wait()
        _sockets.discard(self.listener)
        self.listener.close()
        if self.has_failed and any(not other.daemon and other is not threading.current_thread() for other in threading.enumerate()):
            _exit_now(1)  # Python would wait for these threads.
        sys.exit(int(self.has_failed))

    def stop(self) -> None:
        """Makes `run` exit once the running calls finish. It takes no lock, so a signal handler may call it."""
        self.is_stopping = True
        self._stopped.ring()
        for connection in () if self.library.finish_hits else list(self._connections):
            connection.end_after_request()

    def _serve_until_stop(self) -> None:
        events = select.poll()
        events.register(self.listener, select.POLLIN)
        events.register(self._stopped.file, select.POLLIN)
        while not self.is_stopping:
            if events.poll(SIGNAL_SECONDS * 1000) and (connection := self._accept()):
                self._start_thread(self._greet, connection)

    def _join_threads(self) -> None:
        """Exit handlers must not run while a thread is inside the library."""
        while self._threads:
            for other in list(self._threads):
                with contextlib.suppress(RuntimeError):  # The thread has not started yet.
                    other.join()
                    self._threads.discard(other)

    def _accept(self) -> _Connection | None:
        if self.is_stopping:
            return None
        try:
            # gevent may have replaced socket.socket, and its own class works on a single thread.
            client: Any = _socket.socket(*self._kind, self._accept_file()[0])
        except BlockingIOError:
            return None
        except OSError as error:  # Too many open files: try again when some Hits have ended.
            if error.errno is None:  # A signal handler has raised it.
                raise
            print(f"cannot accept a connection: {error}", file=sys.stderr)
            time.sleep(RETRY_SECONDS)
            return None
        _sockets.add(client)
        if client.gettimeout() is not None or sys.platform != "linux":  # setdefaulttimeout() or the listener made it non-blocking.
            client.setblocking(True)
        require_real_threads()  # A Hit may have imported a library that monkey-patches threading.
        if self.owes_ready:
            self.owes_ready = False
            with contextlib.suppress(OSError):
                client.sendall(READY + b"".join(greeting() for greeting in _greetings), NO_SIGPIPE)
        connection = _Connection(client)
        self._connections.add(connection)
        if self.is_stopping and not self.library.finish_hits:  # `stop` may have missed it.
            connection.end_after_request()
        return connection

    def _greet(self, connection: _Connection) -> None:
        """Waits for the options of a connection, and then serves it. Runs on a thread of its own."""
        thread.owner = _process
        with contextlib.suppress(ConnectionError):
            if not self.is_private or admit(connection.socket):
                if _shared.takes_loans and connection.socket.recv(1, socket.MSG_PEEK) and connection.begins_hit():
                    threading.current_thread().name = connection.slot
                else:
                    connection.take_options(read_options(connection.socket))
                self._dispatch(connection)
                return
        self._close(connection)

    def _dispatch(self, connection: _Connection) -> None:
        try:
            _Hit(self.library, self.library.open).serve(connection)
        finally:
            self._close(connection)

    def _close(self, connection: _Connection) -> None:
        """Frees the slot for the next Hit."""
        self._connections.discard(connection)
        connection.close()

    def _start_thread(self, function: Callable[..., None], *arguments: object) -> None:
        def run() -> None:
            try:
                function(*arguments)
            finally:
                if not self.is_stopping:
                    self._threads.discard(threading.current_thread())

        while True:
            new = threading.Thread(target=run, daemon=True)
            self._threads.add(new)
            try:
                new.start()
                return
            except RuntimeError as error:  # Too many threads: try again when some Hits have ended.
                self._threads.discard(new)
                print(f"cannot start a thread: {error}", file=sys.stderr)
                time.sleep(RETRY_SECONDS)


class _Bell:
    """A pipe that wakes the threads that poll `file`."""

    def __init__(self) -> None:
        self.file, self._writer = os.pipe()
        os.set_blocking(self.file, False)
        os.set_blocking(self._writer, False)

    def ring(self) -> None:
        with contextlib.suppress(BlockingIOError):
            os.write(self._writer, b"!")

    def silence(self) -> None:
        """Undoes one `ring`."""
        with contextlib.suppress(BlockingIOError):
            os.read(self.file, 1)


def require_real_threads() -> None:
    """Exits if greenlets have replaced threads. All Hits would then share one thread, and the state that a library keeps for it."""
    if "gevent.monkey" not in sys.modules and "eventlet.patcher" not in sys.modules:  # Every Hit runs this.
        return
    for module, check, part in (("gevent.monkey", "is_module_patched", "threading"), ("eventlet.patcher", "is_monkey_patched", "thread")):
        is_patched = getattr(sys.modules.get(module), check, None)
        if is_patched and is_patched(part):
            reason = f"cannot give each Hit its own thread: {module} has replaced threads with greenlets; remove the monkey patch"
            if not _sockets:
                sys.exit(reason)
            print(reason, file=sys.stderr, flush=True)
            os._exit(1)  # An orderly exit would wait for ever for a thread that began before the patch.
