"""The caller's side of a pool that runs by itself: its pages wait here for the start. If the pool has died, the next page starts it again."""

from __future__ import annotations

import concurrent.futures
import contextlib
import errno
import math
import os
import threading
import weakref
from typing import TYPE_CHECKING, Any

from zhit import _warning
from zhit._keeper import folders
from zhit._keeper.peers import is_listening
from zhit._launch import exits
from zhit._launch.plan import Planner
from zhit._launch.seat import Failure, Outcome, Seat, close_and_wait
from zhit._launch.watched import AsyncWatchedLink, OpenPages, WatchedLink
from zhit._load import nesting, origins
from zhit._page.forks import PerProcess
from zhit._page.links import AsyncLink, Link
from zhit._page.places import Decode, Options, Request, busy
from zhit.client import Busy, Lost

if TYPE_CHECKING:
    from concurrent.futures import Future

    from zhit._keeper.protocol import Serves
    from zhit.everywhere import Answers

ATTEMPTS = 3  # So many pools may end between the answer of their keeper and the connection of a page.

_GONE = (FileNotFoundError, ConnectionRefusedError)
_THREAD_SECONDS = 0.1  # The thread of a seat ends within this time after its last answer.


class Launcher(PerProcess):
    """Makes this process a user of the pool, from the first page until `close()` or its exit."""

    def __init__(self, planner: Planner, start_seconds: float) -> None:
        self._planner, self._start_seconds = planner, start_seconds
        self._name = planner.origin.name
        self._seat: Seat | None = None
        self._serves: Serves | None = None  # From the seat, for pages that need not wait.
        self._finalizer: weakref.finalize[..., Launcher] | None = None
        self._pages: OpenPages = {}
        self._closing: Seat | None = None  # The seat for whose end `close` waits.
        self.lends_stdout = False  # Whether the servers write to the stdout of this process.
        self.refusal: Failure | None = None  # Why the pool never starts again.
        self._has_root_pool = False  # Whether a parent process used the pool as root when it forked.
        super().__init__()
        _launchers.add(self)

    def connect(self, options: Options) -> Link:
        for attempts in range(ATTEMPTS, 0, -1):
            serves = self.running() or self._wait()
            try:
                link = WatchedLink(serves, options)
                break
            except OSError as error:
                self._on_error(error, serves, attempts)
        link.begin(self._pages, self._seat)
        return link

    async def connect_async(self, options: Options) -> AsyncLink:
        for attempts in range(ATTEMPTS, 0, -1):
            serves = self.running() or await self._wait_async()
            try:
                link = await AsyncWatchedLink(serves, options).connect()
                break
            except OSError as error:
                self._on_error(error, serves, attempts)
        link.begin(self._pages, self._seat)
        return link

    def _on_error(self, error: OSError, serves: Serves, attempts: int) -> None:
        refusal = busy(error)
        if not isinstance(error, _GONE) or attempts == 1:
            raise refusal from error
        self.on_unreachable(serves)

    def ask_all(self, request: Request, decode: Decode) -> Answers[Any]:
        from zhit._page import broadcasts  # pool.py has imported it. An `Executor` does not need it.

        serves = self._start() or self._wait()
        may_lie, variables = bool(self._planner.origin.guard), folders.variables_for(serves["address"])
        return broadcasts.ask_all(serves["pool"], request(serves["key"]), decode, serves["cluster"], may_lie, variables)

    def running(self) -> Serves | None:
        """Returns what a page must know about the pool, or None if it must wait for that."""
        if self._pid != os.getpid():
            return None
        if (seat := self._seat) and seat.django != origins.django_settings():  # A test runner has switched the databases.
            with self._lock:
                if seat is self._seat:
                    self._leave()
        return self._serves

    def _wait(self, for_all: bool = False) -> Serves:
        """Joins or starts the pool. Waits until one server works, or all, or raises the reason."""
        seat = self._take_seat()
        future = seat.ready if for_all else seat.served
        concurrent.futures.wait([future], None if self._start_seconds == math.inf else self._start_seconds)
        if future is seat.ready and future.done():
            with contextlib.suppress(RuntimeError):  # It has run without a thread.
                seat.thread.join(_THREAD_SECONDS)  # Python warns of a fork beside other threads.
        return self._result(seat, future)

    async def _wait_async(self) -> Serves:
        import asyncio

        seat, loop = self._take_seat(), asyncio.get_running_loop()
        done = asyncio.Event()

        def wake(_: object) -> None:
            with contextlib.suppress(RuntimeError):  # The event loop has ended.
                loop.call_soon_threadsafe(done.set)

        seat.served.add_done_callback(wake)
        timer = loop.call_later(min(self._start_seconds, threading.TIMEOUT_MAX), done.set)
        try:
            await done.wait()
        finally:
            timer.cancel()
        return self._result(seat, seat.served)

    def _result(self, seat: Seat, future: Future[Outcome]) -> Serves:
        if not future.done():
            cause = f"an older pool of this class is still running, and the last attempt raised {seat.obstacle}" if seat.obstacle else ""
            cause = cause or (seat.rival and f"it is still starting, but {seat.rival}")
            raise Busy(
                f"cannot start the pool of {self._name} within {self._start_seconds:g} s (start_wait): {cause or 'it is still starting'}"
            )
        if callable(outcome := future.result()):
            if isinstance(error := outcome(), concurrent.futures.BrokenExecutor):
                self.refusal = outcome
            raise error
        with self._lock:
            if seat is self._seat and not self._serves:
                self._serves = outcome
                _spare_others(seat)
        return outcome

    def _take_seat(self) -> Seat:
        nesting.refuse_in_server(self._name)
        exits.prepare(_close_all)
        self._notice_fork()
        with self._lock:
            if self.refusal:
                raise self.refusal()
            if not self._seat or self._seat.is_over:
                self._leave()
                self._warn_of_root_pool()
                try:
                    family, plan = self._planner.make(self._start_seconds)
                except OSError as error:
                    if error.errno not in (errno.EMFILE, errno.ENFILE):
                        raise
                    raise Busy(f"cannot join the pool of {self._name}: {error}") from error
                seat = Seat(family, plan, _leave_outdated, self.lends_stdout, self._planner.origin)
                self._finalizer = weakref.finalize(self, _abandon, seat, self._pid, self._planner.origin.is_copied)
                self._finalizer.atexit = False
                try:
                    self._seat = seat
                    seat.thread.start()
                except RuntimeError:  # Python exits, or has no thread left.
                    seat.run()
            assert self._seat
            return self._seat

    def _warn_of_root_pool(self) -> None:
        if self._has_root_pool and (user := os.geteuid()) != 0:
            _warning.warn_once(
                "pool-of-root",
                f"the parent process started the pool of {self._name} as root, so this process of user {user} needs a second one; "
                "start the web server as this user (User= in systemd, instead of gunicorn's --user), or call start() only after the fork",
            )

    def start(self) -> None:
        self._start()

    def _start(self) -> Serves | None:
        """Waits for all servers. Does nothing in a server, which imports the module that starts the pool."""
        if nesting.forbids(self._name):
            return None
        if (serves := self.running()) and not is_listening(serves["address"]):
            self.on_unreachable(serves)
        return self._wait(for_all=True)

    def on_unreachable(self, serves: Serves) -> None:
        """The next page starts the pool again. Other pages may have done so already."""
        with self._lock:
            if self._serves is serves:
                self._leave()

    def close(self) -> None:
        """Gives up the pool. If it has no other user, this waits until it has ended. Within a page, the exit of the program waits."""
        is_in_page = any(thread == threading.get_ident() for thread, _ in self._pages.copy().values())
        self._notice_fork()
        with self._lock:
            if self._seat and (other := _abandoned.pop(self._seat.folder, None)):
                other.close()
            if seat := self._forget():
                if is_in_page:
                    _wait_at_exit(seat)
                else:
                    self._closing = seat
                    try:
                        close_and_wait([seat], exits.is_interrupted())
                    finally:
                        self._closing = None

    def terminate(self) -> None:
        """Gives up the pool for good. If it has no other user, this kills its servers, and waits until they have ended."""
        self.refusal = lambda: Lost(f"cannot run the job: the servers of {self._name} were terminated")
        self._notice_fork()
        if (closing := self._closing) and closing.pid == self._pid:
            closing.tell({"terminate": True})
        with self._lock:
            if seat := self._forget():
                seat.leave()
                seat.tell({"terminate": True})
                close_and_wait([seat], is_interrupted=False)

    def _leave(self) -> None:
        if seat := self._forget():
            seat.close()

    def _forget(self) -> Seat | None:
        seat, self._seat, self._serves = self._seat, None, None
        if self._finalizer:
            self._finalizer.detach()
        return seat

    def _reset(self) -> None:
        """Makes a child forget the seat of its parent. It becomes a user when it needs the pool."""
        if (seat := self._forget()) and not seat.is_over:
            self._has_root_pool = seat.user == 0


_launchers: weakref.WeakSet[Launcher] = weakref.WeakSet()
_abandoned: dict[str, Seat] = {}  # By their folders, the seats of Pools that were deleted without `close`.
_leaving: set[Seat] = set()  # This process has given up their pools, which may still run `teardown`.


def _abandon(seat: Seat, pid: int, is_copied: bool) -> None:
    """A view may create a `Pool` for each page. One of their seats keeps the pool, and the others must not pile up."""
    if pid != os.getpid():
        return
    if seat.is_over:
        seat.close()
        return
    if is_copied:
        _wait_at_exit(seat)
        return
    older, _abandoned[seat.folder] = _abandoned.get(seat.folder), seat
    if older:
        older.close()
    for launcher in _all_launchers():
        if launcher._seat and launcher._serves:
            _spare_others(launcher._seat)


def _wait_at_exit(seat: Seat) -> None:
    for ended in [other for other in _leaving.copy() if other.has_ended()]:
        _leaving.discard(ended)
        ended.close()
    seat.leave()
    _leaving.add(seat)


def _close_all(is_interrupted: bool) -> None:
    """Runs at the exit. Except after Ctrl-C, a pool that has not served goes on starting, because a web server may replace this process."""
    launchers = [launcher for launcher in _all_launchers() if launcher._pid == os.getpid()]
    for launcher in launchers:
        for _, reference in launcher._pages.copy().values():
            if link := reference():
                link.abandon()
    seats = {*(launcher._seat for launcher in launchers), *_abandoned.copy().values(), *_leaving}
    closing = [seat for seat in seats if seat and seat.pid == os.getpid() and (is_interrupted or seat.served.done())]
    for launcher in launchers:
        if launcher._seat in closing:
            launcher._forget()
    close_and_wait(closing, is_interrupted)


def _spare_others(seat: Seat) -> None:
    """A notebook creates its `Pool` again with other arguments. Then the old servers end, unless a page needs them soon."""
    for other in list(_abandoned.values()):
        if other.name == seat.name and other.folder != seat.folder:
            other.tell({"spare": True})


def _leave_outdated(folder: str) -> None:
    """After an edit, all Pools of this process move to the new servers."""
    if seat := _abandoned.pop(folder, None):
        seat.close()
    for launcher in _all_launchers():
        if (serves := launcher.running()) and os.path.dirname(serves["address"]) == folder:
            launcher.on_unreachable(serves)


def _all_launchers() -> list[Launcher]:
    """Other threads may create Pools meanwhile."""
    return [launcher for reference in _launchers.data.copy() if (launcher := reference())]  # type: ignore[attr-defined]


os.register_at_fork(after_in_child=_abandoned.clear)
os.register_at_fork(after_in_child=_leaving.clear)
