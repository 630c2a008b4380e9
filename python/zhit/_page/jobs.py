"""The jobs of `submit` and `map` wait in the caller, and only as many go to the pool as it has slots. So a page waits behind few of them."""

from __future__ import annotations

import atexit
import contextlib
import contextvars
import os
import re
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import CancelledError, Future
from typing import Any, NamedTuple

from zhit._page.callers import Caller, Served, connect_observed, observe
from zhit._page.forks import PerProcess, daemon
from zhit._page.links import Link
from zhit._page.places import Options, Place
from zhit.client import Busy, Lost

JOBS_AT_ADDRESS = 8  # So many jobs run at a time behind an address, unless `slots` or `processes` names another number.
RETRY_SECONDS = 0.1  # A job asks for a slot at most this often.
SHARE_SECONDS = 0.02  # A Hit that is older gets no further job, so pages and other processes get their turn.
LOST_HITS = 3  # So many Hits may end before the same job has begun.
CHILD_EXIT_PRIORITY = 20  # multiprocessing ends its queues and managers later, and zhit its pools.

_MAY_REPEAT = (6, 124)  # Codes of `Lost`: the server has ended, or the Hit was idle.
# A listener of 0.4.0 sends no frame B, and has the cause only in its text.
_OLD_CAUSES = {
    "full": re.compile(r"\b[1-9]\d* of \d+.* are leased|no slot became free|queue is full|limit of Hits|--limit"),
    "starting": re.compile("cannot serve yet"),
}


class Route(NamedTuple):
    """The way of a job to its pool."""

    served: Served
    place: Place
    options: Options


Work = Callable[..., Any]  # Gets a `Runner`, and then the arguments of `Jobs.submit`.


class _Job:
    __slots__ = ("arguments", "context", "future", "is_claimed", "route", "since", "submitted_at", "work")

    def __init__(self, route: Route, context: contextvars.Context | None, work: Work, arguments: tuple[Any, ...]) -> None:
        self.future: Future[Any] = Future()
        self.route, self.context, self.work, self.arguments = route, context, work, arguments
        self.submitted_at, self.since = time.monotonic(), None if context is None else time.time_ns()
        self.is_claimed = False

    def claim(self) -> bool:
        """Returns false if the future is cancelled. Afterwards, it cannot be cancelled anymore."""
        if not self.is_claimed:
            self.is_claimed = True
            return self.future.set_running_or_notify_cancel()
        return not self.future.cancelled()


class Jobs(PerProcess):
    """The jobs of one `Pool`. Each running job has a thread, which then takes the next one."""

    def __init__(self, slots: int, start_seconds: float, may_share: bool) -> None:
        """A job waits `start_seconds` for the successor of a server. With `may_share`, several jobs may use one Hit."""
        self.slots, self.start_seconds, self.may_share = slots, start_seconds, may_share
        self.aborted: BaseException | None = None
        self._refusal: Callable[[], BaseException] | None = None
        self.outages = 0  # How often a job has found no working server.
        super().__init__()

    def _reset(self) -> None:
        self.waiting: deque[_Job] = deque()
        self._threads: dict[threading.Thread, Future[Any] | None] = {}  # With the future of each thread's job.
        self._unread: dict[Callable[[], None], None] = {}  # A function for each map that must still submit its items.

    def _renew_lock(self) -> None:
        if not self._threads:
            super()._renew_lock()
            self._changed = threading.Condition(self._lock)

    def _own(self) -> threading.Condition:
        """The jobs of a parent do not run in its forked child."""
        self._notice_fork()
        return self._changed

    def submit(self, route: Route, context: contextvars.Context | None, work: Work, *arguments: Any) -> Future[Any]:
        """The job runs in this context."""
        job, is_alone = _Job(route, context, work, arguments), False
        with self._own():
            if self._refusal:
                raise self._refusal()
            if len(self._threads) < self.slots:
                thread = daemon("zhit job", self._work)
                try:
                    thread.start()
                    self._threads[thread] = None
                except RuntimeError:  # Python exits, or has no thread left.
                    if is_alone := not self._threads:
                        self._threads[threading.current_thread()] = None
                _busy.add(self)
                _prepare_exit()
            self.waiting.append(job)
        if is_alone:
            self._work()
        return job.future

    def _work(self) -> None:
        runner, thread = Runner(self), threading.current_thread()
        while True:
            with self._changed:
                if runner.is_inherited():
                    return
                job = self.waiting.popleft() if self.waiting else None
                self._threads[thread] = job.future if job else None
                if not job and not runner.has_hit():
                    del self._threads[thread]
                    self._note_idle()
                    return
            if job:
                runner.run(job)
            else:
                runner.end_hit()

    def _note_idle(self) -> None:
        if not self._threads and not self._unread:
            _busy.discard(self)
        self._changed.notify_all()

    def fail_waiting(self, error: BaseException, before: float) -> None:
        """No server has worked during a whole attempt. The jobs that have waited meanwhile need not each find that out again."""
        while True:
            with self._changed:
                if not self.waiting or self.waiting[0].submitted_at > before:
                    return
                job = self.waiting.popleft()
            job.arguments = ()
            if job.claim():
                job.future.set_exception(error)

    def add_unread(self, finish: Callable[[], None]) -> None:
        """`wait` calls this function first."""
        with self._own():
            self._unread[finish] = None
            _busy.add(self)

    def remove_unread(self, finish: Callable[[], None]) -> None:
        with self._own():
            self._unread.pop(finish, None)
            self._note_idle()

    def cancel(self) -> None:
        """Cancels the jobs that have not begun."""
        with self._own():
            jobs, self.waiting = self.waiting, deque()
            taken = list(filter(None, self._threads.values()))
            self._unread.clear()
            self._note_idle()
        for future in taken:
            future.cancel()
        for job in jobs:
            job.future.cancel()
            job.claim()  # Only then does `as_completed` notice it.

    def refuse(self, error: Callable[[], BaseException]) -> None:
        """From now on, `submit` raises such an error."""
        with self._own():
            self._refusal = error

    def abort(self, error: BaseException | None = None) -> None:
        """Like `cancel`, and no job is sent from now on. If it cannot be cancelled, it gets this error."""
        self.aborted = error or Lost("cannot run the job: its servers were terminated")
        self.cancel()

    def wait(self) -> None:
        """Waits for all jobs, also for the jobs of unread maps. If that is interrupted, it cancels the jobs that have not begun."""
        try:
            with self._own():
                if threading.current_thread() in self._threads:  # The callback of a future may close the pool.
                    return
            while finish := self._take_unread():
                finish()
            with self._changed:
                self._changed.wait_for(lambda: not self._threads)
        except BaseException:
            self.cancel()
            raise

    def _take_unread(self) -> Callable[[], None] | None:
        with self._changed:
            if finish := next(iter(self._unread), None):
                self.remove_unread(finish)
            return finish


class Runner:
    """Runs the jobs of one thread, and keeps its Hit between them."""

    _job: _Job

    def __init__(self, jobs: Jobs) -> None:
        self._jobs, self._pid = jobs, jobs._pid
        self._link: Link | None = None
        self._options = ""  # Of the Hit. A job with another label, deadline or trace needs another one.
        self._ends_at = 0.0
        self._outage: tuple[BaseException, float] | None = None  # The arguments of `fail_waiting`.

    def is_inherited(self) -> bool:
        """Unlike a thread, a greenlet goes on in a forked child. Its job still belongs to the parent."""
        return self._pid != self._jobs._pid

    def has_hit(self) -> bool:
        return self._link is not None

    def has_outage(self) -> bool:
        """Returns whether the running job has found no working server."""
        return self._outage is not None

    def end_hit(self) -> None:
        link, self._link = self._link, None
        if link:
            link.close()

    def run(self, job: _Job) -> None:
        self._job, future = job, job.future
        result, error = self._outcome(job) if job.context is None else job.context.run(self._outcome, job)
        if self.is_inherited():
            return
        del self._job
        job.arguments = ()
        if error is not None:
            free_frames(error)
        if self._link and not (self._jobs.waiting and time.monotonic() < self._ends_at and _is_quick_to_finish(future)):
            self.end_hit()
        if job.claim():
            if error is None:
                future.set_result(result)
            else:
                future.set_exception(error)
        if outage := self._outage:
            self._outage = None
            self._jobs.fail_waiting(*outage)

    def _outcome(self, job: _Job) -> tuple[Any, BaseException | None]:
        try:
            return None if job.future.cancelled() else job.work(self, *job.arguments), None
        except BaseException as error:  # noqa: BLE001 - the future gets it
            return None, error

    def call(self, method: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        return self.send(Caller.ask_job, method, args, kwargs)

    def send(self, ask: Callable[..., Any], *arguments: Any) -> Any:
        """Calls `ask(caller, wants_more, *arguments)`. It repeats that only if zhit proves that the request has not run."""
        hopeful_at, losses = time.monotonic(), 0
        while True:
            if self._jobs.aborted or self.is_inherited():
                raise self._jobs.aborted or CancelledError()
            began_at, caller = time.monotonic(), None
            try:
                caller = self._caller()
                return self._ask(caller, ask, arguments)
            except Lost as error:
                losses += 1
                if losses > LOST_HITS or not (caller and caller.has_not_run) or error.code not in _MAY_REPEAT:
                    raise
            except BaseException as error:
                cause = _cause_of(error) if isinstance(error, Busy) else None  # With a cause, nothing has run.
                if cause == "full":
                    hopeful_at = time.monotonic()
                if cause != "full" and (cause != "starting" or time.monotonic() >= hopeful_at + self._jobs.start_seconds):
                    if caller is None or cause:
                        self._outage = (error, began_at)
                        self._jobs.outages += 1
                    raise
                time.sleep(max(0, began_at + RETRY_SECONDS - time.monotonic()))

    def _caller(self) -> Caller:
        served, place, options = self._job.route
        observer, options = observe(served, options, self._job.since)
        if self._link and (options.text != self._options or time.monotonic() >= self._ends_at):
            self.end_hit()
        if link := self._link:
            self._link = None
            return Caller(served, link, options.progress, observer)
        caller = connect_observed(served, place, observer, options)
        self._options, self._ends_at = options.text, time.monotonic() + SHARE_SECONDS
        return caller

    def _ask(self, caller: Caller, ask: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        jobs = self._jobs
        try:
            if jobs.aborted or self.is_inherited() or not self._job.claim():
                raise jobs.aborted or CancelledError()
            return ask(caller, jobs.may_share and bool(jobs.waiting), *arguments)
        except BaseException as error:
            caller.end_spans(error)
            raise
        finally:
            self._link = caller.end_job()


def _is_quick_to_finish(future: Any) -> bool:
    """The callbacks of a future run on the job's thread. One may take long, or need the slot. asyncio's callbacks only wake its loop."""
    callbacks = getattr(future, "_done_callbacks", (None,))
    return not callbacks or all(getattr(callback, "__module__", None) == "asyncio.futures" for callback in callbacks)


def free_frames(error: BaseException) -> None:
    """The variables in a traceback would keep the arguments of a job for as long as its error exists."""
    errors, seen = [error], set()
    while errors:
        if id(each := errors.pop()) not in seen:
            seen.add(id(each))
            traceback.clear_frames(each.__traceback__)
            frame = each.__traceback__ and each.__traceback__.tb_frame
            with contextlib.suppress(RuntimeError):  # This caller still runs.
                while frame := frame and frame.f_back:
                    frame.clear()
            errors += [other for other in (each.__cause__, each.__context__) if other is not None]


def _cause_of(busy: Busy) -> str:
    return busy._cause or next((cause for cause, pattern in _OLD_CAUSES.items() if pattern.search(busy.reason)), "other")


def is_interrupt(error: BaseException | None) -> bool:
    """Returns whether Ctrl-C may have raised this. `asyncio.run` turns it into a cancellation."""
    asyncio = sys.modules.get("asyncio")
    return isinstance(error, KeyboardInterrupt) or (asyncio is not None and isinstance(error, asyncio.CancelledError))


_busy: set[Jobs] = set()


class Exit:
    has_begun = False
    prepared_pid = 0


def _prepare_exit() -> None:
    if Exit.prepared_pid != os.getpid():
        Exit.prepared_pid = os.getpid()
        if (multiprocessing := sys.modules.get("multiprocessing")) and multiprocessing.parent_process():
            sys.modules["multiprocessing.util"].Finalize(None, _finish_in_child, exitpriority=CHILD_EXIT_PRIORITY)


def _finish_in_child() -> None:
    """A forked child of multiprocessing runs no handlers of `atexit`. While it has other threads, its pools stay open."""
    if all(thread.daemon or thread is threading.current_thread() for thread in threading.enumerate()):
        finish()


@atexit.register
def finish(which: Iterable[Jobs] = _busy) -> None:
    """As with concurrent.futures, the program waits for its jobs. After Ctrl-C it does not."""
    Exit.has_begun = True
    for jobs in list(which):
        if isinstance(getattr(sys, "last_value", sys.exc_info()[1]), KeyboardInterrupt):
            jobs.cancel()
        else:
            try:
                jobs.wait()
            except KeyboardInterrupt as interrupt:
                sys.last_value = interrupt  # As if it had come before the exit. The pools end accordingly.
