"""The engine of `Pool` and `Executor`. Jobs queue here, and at most one per slot is sent to the pool, so an `open` block never waits
behind a long backlog.

    the caller's thread          a thread for each slot                                  a server

    Jobs.submit --> waiting --> Runner.run --> Runner.send --> Caller.ask_job --Hit--> Session.answer
       ^                           |           gets or keeps   packs the request,         |
    maps.Results                   |           a Hit           and reads the reply     JobRunner._run_job
       ^                           |                                                   once for each item
       +--------- Future <---------+

Each job is a separate request, so it has its own deadline, and a crash doesn't fail other jobs."""

from __future__ import annotations

import atexit
import contextlib
import contextvars
import os
import sys
import threading
import time
import traceback
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import CancelledError, Future
from typing import Any, Optional

from zhit import _warning
from zhit._caller import spans, stops
from zhit._caller.callers import NO_KEYWORDS, Caller, Chunk, Served, connect, observe
from zhit._caller.forks import PerProcess, daemon
from zhit._caller.places import Options, Place
from zhit._serve import functions
from zhit.client import Busy, Failed, Hit, Lost
from zhit.server import CANCELLED

JOBS_AT_ADDRESS = 8  # The number of concurrent jobs for a pool with an address, unless `slots` or `processes` is set.
RETRY_SECONDS = 0.1  # The minimum interval between a job's attempts to get a slot.
SHARE_SECONDS = 0.02  # A Hit older than this takes no more jobs, so that `open` blocks and other processes get their turn.
PRIVATE_SECONDS = 1  # Replaces SHARE_SECONDS if no other caller waits for the servers. An open Hit still delays a reload.
OVERDUE_JOBS = 2  # A Hit that goes unanswered for this many job durations is probably waiting for a slot.
IDLE_SECONDS = 0.05  # How long an idle thread waits for another job before it exits.
FORK_SECONDS = 1  # The longest that a fork waits for idle threads to exit.
LOST_HITS = 3  # The maximum number of retries for a job whose Hit is lost before the job starts.
CHILD_EXIT_PRIORITY = 20  # Finish jobs before multiprocessing shuts down its queues and managers, and zhit closes its pools.

Finish = Callable[[], Optional[str]]  # Runs the rest of an unread map. Returns the error text if it cannot.

_THREAD = "zhit job"
_MAY_REPEAT = (6, 124)  # The `Lost` codes that allow a retry: the server exited, or the Hit timed out while idle.


class _Job:
    __slots__ = ("args", "caller", "context", "future", "is_claimed", "is_stopped", "kwargs", "method", "options", "since", "submitted_at")

    def __init__(self, options: Options, method: str, args: tuple[Any, ...], kwargs: dict[str, Any] | None, is_observed: bool) -> None:
        self.future: Future[Any] = Future()
        self.options, self.method, self.args, self.kwargs = options, method, args, kwargs
        self.submitted_at, self.is_claimed, self.is_stopped = time.monotonic(), False, False
        # Set while a request is in flight. `stop` sets `is_stopped` and then reads `caller`, and the runner does the reverse, so at least
        # one of them notices the other.
        self.caller: Caller | None = None
        self.context = contextvars.copy_context() if is_observed else None  # Filters and spans need the caller's context variables.
        self.since = time.time_ns() if is_observed else None

    def claim(self) -> bool:
        """Marks the future as running, so that it can no longer be cancelled. Returns False if it was already cancelled."""
        if not self.is_claimed:
            self.is_claimed = True
            return self.future.set_running_or_notify_cancel()
        return not self.future.cancelled()


def may_share_hits(max_hits: int | None, is_recorded: bool, max_memory: int | str | None, kill_memory: int | str | None) -> bool:
    """Returns whether several jobs may share one Hit.

    zhit checks `max_memory` only between Hits, so with both memory limits, a job could be killed for an earlier job's leaks."""
    has_both_limits = max_memory is not None and kill_memory is not None
    return max_hits is None and not is_recorded and not has_both_limits


class Jobs(PerProcess):
    """The jobs of one pool. Each running job has its own thread, which picks up the next job when it is done."""

    def __init__(self, served: Served, place: Place, slots: int, start_seconds: float, may_share: bool) -> None:
        """A job waits up to `start_seconds` for a replacement server to start. With `may_share`, several jobs may use one Hit."""
        self.served, self.place, self.slots, self.start_seconds, self.may_share = served, place, slots, start_seconds, may_share
        self.is_private = False  # Set if nothing but these jobs ever waits for a Hit to end.
        self.expects_loan = False  # Set if the pool is private and its last reply came over a lent connection.
        self.has_logging = False
        self.explain: Callable[[BaseException, tuple[Any, ...]], None] | None = None  # Receives each error, and the arguments of its call.
        self.aborted: BaseException | None = None
        self._refusal: Callable[[], BaseException] | None = None
        self._is_excused = False
        self.outages = 0  # The number of times that a job found no working server.
        super().__init__()

    def _reset(self) -> None:
        self.waiting: OrderedDict[Future[Any], _Job] = OrderedDict()  # Oldest first. `stop` looks jobs up by their futures.
        self._threads: dict[threading.Thread, _Job | None] = {}  # Maps each thread to its current job.
        self._dropping = 0  # The number of threads that have dequeued jobs to cancel or fail them.
        self._idle = self._finishers = 0  # Counts of threads waiting for a new job, and for all jobs to finish.
        self._bells: list[threading.Lock] = []  # Releasing one wakes an idle thread. The last one is the likeliest to have a Hit.
        self.unserved: dict[Runner, float] = {}  # The start time of each Hit that is still waiting for its first reply.
        self._unread: dict[Finish, None] = {}  # One callback per map that still has items to submit.

    def _renew_lock(self) -> None:
        if not self._threads:
            super()._renew_lock()
            self._changed = threading.Condition(self._lock)

    def _own(self) -> threading.Condition:
        """Returns the condition after checking for a fork, because a child must not run its parent's jobs."""
        self._notice_fork()
        return self._changed

    def submit(self, options: Options, method: str, args: tuple[Any, ...], kwargs: dict[str, Any] | None = None) -> Future[Any]:
        """Queues a job. If `kwargs` is None, `args` contains the arguments of several calls, and the result is a `Chunk`."""
        job, is_alone = _Job(options, method, args, kwargs, self.has_logging or spans.tracer() is not None), False
        self._notice_fork()
        with self._lock:
            if self._refusal:
                raise self._refusal()
            if self._bells:
                self._bells.pop().release()
            if self._idle <= len(self.waiting) and len(self._threads) < self.slots:
                thread = daemon(_THREAD, self._work, IDLE_SECONDS)
                try:
                    thread.start()
                    self._threads[thread] = None
                except RuntimeError:  # Python is shutting down, or cannot start more threads.
                    if is_alone := not self._threads:
                        self._threads[threading.current_thread()] = None
                _busy.add(self)
                if Exit.prepared_pid != self._pid:
                    Exit.prepared_pid = self._pid
                    at_exit_of_child(finish, CHILD_EXIT_PRIORITY)
            self.waiting[job.future] = job
        if is_alone:
            self._work(0)
        return job.future

    def _work(self, idle_seconds: float) -> None:
        runner, thread, pid = Runner(self), threading.current_thread(), self._pid
        (bell := threading.Lock()).acquire()
        seconds, has_rung, may_wait = 0.0, False, True
        while True:
            with self._lock:
                if pid != self._pid:  # Unlike a thread, a greenlet keeps running in a forked child.
                    return
                if seconds > 0:
                    self._idle -= 1
                    if not (has_rung or bell.acquire(blocking=False)) and bell in self._bells:  # Ctrl-C may interrupt the ringing.
                        self._bells.remove(bell)
                        may_wait = bool(runner.caller)
                job = self._threads[thread] = self.waiting.popitem(last=False)[1] if self.waiting else None
                seconds = 0 if job or self._finishers or not may_wait else runner.patience(idle_seconds)
                if seconds > 0:
                    self._idle += 1
                    self._bells.append(bell)
                elif not job and not runner.caller:
                    del self._threads[thread]
                    self._note_idle()
                    return
            if job:
                runner.run(job)
                may_wait = True
            elif seconds > 0:
                has_rung = bell.acquire(timeout=seconds)
            else:
                runner.end_hit()

    def _wake_all(self) -> None:
        while self._bells:
            self._bells.pop().release()

    def _note_idle(self) -> None:
        if not self._threads and not self._unread:
            _busy.discard(self)
        self._changed.notify_all()

    def fail_waiting(self, error: BaseException, before: float) -> None:
        """Fails the jobs that were queued throughout an attempt that found no working server, so that each need not repeat the attempt."""
        while True:
            with self._changed:
                if not self.waiting or next(iter(self.waiting.values())).submitted_at > before:
                    return
                _, job = self.waiting.popitem(last=False)
                self._dropping += 1
            with self._dropped():
                job.args, job.kwargs = (), None
                if job.claim():
                    job.future.set_exception(error)

    @contextlib.contextmanager
    def _dropped(self) -> Iterator[None]:
        try:
            yield
        finally:
            with self._lock:
                self._dropping -= 1

    def stop(self, future: Future[Any]) -> bool:
        """Cancels a queued job or stops a running one. Returns False if the job had already finished."""
        if not isinstance(future, Future):
            raise TypeError(f"cannot stop {future!r:.100}: pass the future that submit has returned")
        with self._own():
            if future.done():
                return False
            thread, job = next(((thread, job) for thread, job in self._threads.items() if job and job.future is future), (None, None))
            if not job and (job := self.waiting.pop(future, None)):
                self._dropping += 1
            elif not job and not self._dropping:
                raise ValueError("cannot stop the job: its future belongs to another pool or process; call stop_job where you submitted it")
        if not job:
            return future.cancel()
        if not thread:
            with self._dropped():
                future.cancel()
                job.claim()  # Without this, `as_completed` would not notice the cancellation.
        elif not future.cancel():
            job.is_stopped = True
            if (caller := job.caller) and (link := caller.link):
                stops.stop(link, future, job.options, self.served.is_classless, may_wait=thread is not threading.current_thread())
        return True

    def add_unread(self, finish: Finish) -> None:
        """Registers an unread map. `wait` calls `finish` before it waits for the jobs."""
        with self._own():
            self._unread[finish] = None
            _busy.add(self)

    def remove_unread(self, finish: Finish) -> None:
        with self._own():
            self._unread.pop(finish, None)
            self._note_idle()

    def cancel(self) -> None:
        """Cancels the jobs that have not started."""
        with self._own():
            jobs, self.waiting = self.waiting.values(), OrderedDict()
            taken = list(filter(None, self._threads.values()))
            self._unread.clear()
            self._note_idle()
            self._dropping += 1
        with self._dropped():
            for job in taken:
                job.future.cancel()
            for job in jobs:
                job.future.cancel()
                job.claim()  # Without this, `as_completed` would not notice the cancellation.

    def refuse(self, error: Callable[[], BaseException]) -> None:
        """Makes every later `submit` raise the exception that `error` returns."""
        with self._own():
            self._refusal = error

    def abort(self) -> None:
        """Like `cancel`, but also stops sending jobs for good. An unsent job that can no longer be cancelled fails with `Lost`."""
        self.aborted = Lost("cannot run the job: its servers were terminated")
        self.cancel()

    def wait(self) -> None:
        """Waits for all jobs, including those of unread maps. If interrupted, cancels the jobs that have not started."""
        try:
            if self.is_in_callback():
                return
            while finish := self._take_unread():
                if problem := finish():
                    _warning.unfinished.setdefault(self, []).append(problem)
            with self._changed:
                self._finishers += 1
                try:
                    self._wake_all()
                    self._changed.wait_for(lambda: not self._threads)
                finally:
                    self._finishers -= 1
        except BaseException:
            self.cancel()
            raise

    def end_idle_threads(self) -> None:
        """Makes the idle threads exit before a fork. Does nothing while a job or its callback is running."""
        with self._own():
            threads, end = self._threads.copy(), time.monotonic() + FORK_SECONDS
            if self.waiting or not all(not job or (job.future.done() and _is_quick_to_finish(job.future)) for job in threads.values()):
                return
            self._finishers += 1
            self._wake_all()
        try:
            for thread in threads.keys() - {threading.current_thread()}:
                thread.join(end - time.monotonic())
                # Python 3.12's fork warning counts kernel threads, but its `join` returns before they exit.
                while sys.version_info[:2] == (3, 12) and os.path.exists(f"/proc/self/task/{thread.native_id}") and time.monotonic() < end:
                    os.sched_yield()
        finally:
            with self._lock:
                self._finishers -= 1

    def is_in_callback(self) -> bool:
        """Returns whether this is a job's thread. A future's callback may close the pool, but must not wait for itself."""
        with self._own():
            return threading.current_thread() in self._threads

    def close(self) -> None:
        """Waits for the jobs, or cancels the queued ones after Ctrl-C, and then releases the servers."""
        try:
            if is_interrupt(sys.exc_info()[1]):
                self.cancel()
            else:
                self.wait()
        finally:
            self.release()

    def raise_unfinished(self) -> None:
        """Raises if `wait` could not finish a map. If this is never called, the program fails at its exit instead."""
        if (problems := _warning.unfinished.pop(self, None)) and not self._is_excused:
            raise RuntimeError("\n".join(problems))

    @contextlib.contextmanager
    def ending_block(self, has_failed: bool) -> Iterator[None]:
        """Surrounds the end of a `with` block, whose own exception matters more than an unfinished map."""
        self._is_excused = has_failed
        try:
            yield
        finally:
            self._is_excused = False

    def release(self) -> None:
        self.place.close()

    def _take_unread(self) -> Finish | None:
        with self._changed:
            if finish := next(iter(self._unread), None):
                self.remove_unread(finish)
            return finish


class Runner:
    """Runs one thread's jobs, reusing its Hit from one job to the next."""

    def __init__(self, jobs: Jobs) -> None:
        self._jobs, self._pid = jobs, jobs._pid  # After a fork, a greenlet's job still belongs to the parent.
        self.caller: Caller | None = None
        self._options = ""  # The current Hit's options. A job with a different label, deadline or trace needs a new Hit.
        self._hit_at = self._sent_at = 0.0
        self._idle_until = 0.0  # Until then, the Hit may stay open without a job.
        self._made_room_until = 0.0  # Hits started before this time were ahead of ours in the queue, so they have a slot by now.
        self._outage: tuple[BaseException, float] | None = None  # The arguments of `fail_waiting`.

    def may_keep_hit(self, future: Future[Any] | None = None) -> bool:
        jobs, now = self._jobs, time.monotonic()
        if jobs.unserved and now - self._hit_at >= SHARE_SECONDS:
            overdue_at = now - OVERDUE_JOBS * (now - self._sent_at)
            if any(self._made_room_until < began_at < overdue_at for began_at in jobs.unserved.copy().values()):
                self._made_room_until = overdue_at
                return False
        until = self._hit_at + (PRIVATE_SECONDS if jobs.is_private else SHARE_SECONDS) if jobs.waiting else self._idle_until
        return now < until and (future is None or _is_quick_to_finish(future))

    def patience(self, most: float) -> float:
        """Returns how long the thread may wait for a job before it must end its Hit, or exit if it has none."""
        return min(most, self._idle_until - time.monotonic()) if self.caller else most

    def end_hit(self) -> None:
        caller, self.caller = self.caller, None
        if caller:
            caller.hang_up()

    def run(self, job: _Job) -> None:
        result, error = self._outcome(job) if job.context is None else job.context.run(self._outcome, job)
        if self._pid != self._jobs._pid:
            return
        job.args, job.kwargs = (), None
        if self.caller and not self.may_keep_hit(job.future):
            self.end_hit()
        if error is not None:
            free_frames(error)
            if job.claim():
                job.future.set_exception(error)
        else:
            job.future.set_result(result)
        if outage := self._outage:
            self._outage = None
            self._jobs.fail_waiting(*outage)

    def _outcome(self, job: _Job) -> tuple[Any, BaseException | None]:
        try:
            return self._send_chunk(job) if job.kwargs is None else self.send(job, job.args, job.kwargs), None
        except BaseException as error:  # noqa: BLE001 - stored in the future
            return None, error

    def _send_chunk(self, job: _Job) -> Chunk:
        """Falls back to one request per item if the server doesn't support chunks, or if an argument cannot be sent."""
        guard = self._jobs.served.guard
        with guard.one_budget() if guard else contextlib.nullcontext():
            chunk: Chunk | None = self.send(job, job.args, None)
        if chunk is None:
            chunk = Chunk([None] * (count := len(job.args)), {})
            for number in range(count):
                try:
                    chunk.values[number] = self.send(job, job.args[number], NO_KEYWORDS)
                except Exception as error:  # noqa: BLE001 - stored as the item's error
                    chunk.errors.update(dict.fromkeys(range(number, count if self._outage else number + 1), error))
                    if self._outage:
                        break
                if not self.may_keep_hit():
                    self.end_hit()
        elif self._jobs.explain:
            for number, failure in chunk.errors.items():
                self._jobs.explain(failure, job.args[number])
        for failure in chunk.errors.values():
            free_frames(failure)
        return chunk

    def send(self, job: _Job, args: tuple[Any, ...], kwargs: dict[str, Any] | None) -> Any:
        """Sends one request, and retries only if zhit can prove that it did not run."""
        jobs, losses = self._jobs, 0
        hopeful_at = began_at = self._sent_at = time.monotonic()
        while True:
            if job.is_stopped:
                raise _stopped()
            caller = None
            try:
                job.caller = caller = self._caller_for(job)
                if jobs.aborted or self._pid != jobs._pid or not job.claim():
                    raise jobs.aborted or CancelledError()
                if job.is_stopped:
                    raise _stopped()
                return caller.ask_job(jobs.may_share and (jobs.expects_loan or bool(jobs.waiting)), job.method, args, kwargs)
            except BaseException as error:
                if caller:
                    caller.end_spans(error)
                if jobs.explain and kwargs is not None:
                    jobs.explain(error, args)
                # The error's class proves nothing: a callback, stream or log handler can raise another Hit's `Busy` while the job runs.
                has_not_run = caller is None or caller.has_not_run
                cause = (error._cause or "other") if has_not_run and isinstance(error, Busy) else None
                if job.is_stopped and (cause or (isinstance(error, Lost) and caller and caller.has_not_run)):
                    raise _stopped() from None
                if isinstance(error, Lost):
                    losses += 1
                    if losses > LOST_HITS or not (caller and caller.has_not_run) or error.code not in _MAY_REPEAT:
                        raise
                elif cause == "full":
                    hopeful_at = time.monotonic()
                elif cause != "starting" or time.monotonic() >= hopeful_at + jobs.start_seconds:
                    if cause or not (caller or isinstance(error, CancelledError)):
                        self._outage = (error, began_at)
                        jobs.outages += 1
                    raise
            finally:
                jobs.unserved.pop(self, None)
                job.caller = None
                # Only a loan proves that the next job did not run if the server dies while its Hit is idle.
                jobs.expects_loan = is_lent = caller is not None and _is_still_lent(caller.link) and jobs.is_private
                self._idle_until = self._hit_at + SHARE_SECONDS if is_lent else 0
                if caller and (job.is_stopped or not caller.takes_more):  # A stop applies to the rest of the Hit.
                    self.end_hit()
                elif caller and caller.observer:
                    caller.end_spans(None)
            time.sleep(max(0, began_at + RETRY_SECONDS - time.monotonic()) if cause else 0)
            began_at = time.monotonic()

    def _caller_for(self, job: _Job) -> Caller:
        jobs, caller = self._jobs, self.caller
        if (not caller or job.since) and (jobs.aborted or self._pid != jobs._pid or job.future.cancelled()):
            raise jobs.aborted or CancelledError()
        observer, options = observe(jobs.served, job.options, job.since) if job.since else (None, job.options)
        if observer and observer.spans and jobs.served.name == functions.NAME:
            observer.spans.function = functions.name_of(job.args[0][0] if job.kwargs is None else job.args[0])
        if caller and options.text == self._options:
            caller.observer, caller.progress = observer, options.progress
            return caller
        self.end_hit()
        jobs.unserved[self] = time.monotonic()
        self.caller = connect(jobs.served, jobs.place, observer, options)
        self._options, self._hit_at = options.text, time.monotonic()
        return self.caller


def _is_still_lent(link: object) -> bool:
    """Takes the L frame with which an executor's server follows each reply that it has sent over a lent connection."""
    return isinstance(link, Hit) and bool(events := link._parser.events) and events[0][0] == b"L" and bool(events.popleft())


def _stopped() -> Failed:
    return Failed(CANCELLED, "the job was stopped before it began")


def _is_quick_to_finish(future: Any) -> bool:
    """A future's callbacks run on the job's thread, and may be slow or need the slot. asyncio's are safe: they only wake the loop."""
    callbacks = getattr(future, "_done_callbacks", (None,))
    return not callbacks or all(getattr(callback, "__module__", None) == "asyncio.futures" for callback in callbacks)


def free_frames(error: BaseException) -> None:
    """Clears the locals in an error's tracebacks, which would otherwise keep the job's arguments alive as long as the error."""
    errors, seen = [error], set()
    while errors:
        if id(each := errors.pop()) not in seen:
            seen.add(id(each))
            traceback.clear_frames(each.__traceback__)
            frame = each.__traceback__ and each.__traceback__.tb_frame
            with contextlib.suppress(RuntimeError):  # Raised at the first frame that is still executing.
                while frame := frame and frame.f_back:
                    frame.clear()
            errors += [other for other in (each.__cause__, each.__context__) if other is not None]


def is_interrupt(error: BaseException | None) -> bool:
    """Returns whether Ctrl-C may have caused this error. `asyncio.run` turns Ctrl-C into a cancellation."""
    asyncio = sys.modules.get("asyncio")
    return isinstance(error, KeyboardInterrupt) or (asyncio is not None and isinstance(error, asyncio.CancelledError))


_busy: set[Jobs] = set()


def _before_fork() -> None:
    """Stops idle threads, since Python warns about forking with threads. Skipped if they are greenlets, or if other threads exist."""
    if _busy and threading.get_ident.__module__ == "_thread" and sum(each.name != _THREAD for each in threading.enumerate()) == 1:
        for jobs in list(_busy):
            jobs.end_idle_threads()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(before=_before_fork)


class Exit:
    has_begun = is_interrupted = False
    prepared_pid = 0

    @classmethod
    def is_by_ctrl_c(cls) -> bool:
        """Returns whether the process is exiting because of Ctrl-C.

        In the REPL, `sys.last_value` is not what ended the program. A multiprocessing child exits while handling its exception."""
        current = sys.exc_info()[1]
        return cls.is_interrupted or isinstance(current if hasattr(sys, "ps1") else getattr(sys, "last_value", current), KeyboardInterrupt)


def at_exit_of_child(function: Callable[[], None], priority: int) -> None:
    """Runs `function` when a multiprocessing child exits, since a forked one skips `atexit` handlers.

    If other non-daemon threads are still running, the function is skipped and the child's pools stay open."""

    def run_if_alone() -> None:
        if all(thread.daemon or thread is threading.current_thread() for thread in threading.enumerate()):
            function()

    if (multiprocessing := sys.modules.get("multiprocessing")) and multiprocessing.parent_process():
        sys.modules["multiprocessing.util"].Finalize(None, run_if_alone, exitpriority=priority)


@atexit.register
def finish(which: Iterable[Jobs] = _busy) -> None:
    """Waits for outstanding jobs at exit, like concurrent.futures. After Ctrl-C, cancels the queued jobs instead."""
    Exit.has_begun = True
    for jobs in list(which):
        if Exit.is_by_ctrl_c():
            jobs.cancel()
        else:
            try:
                jobs.wait()
            except KeyboardInterrupt:
                Exit.is_interrupted = True  # Treat it like a Ctrl-C before the exit, so that the pools shut down the same way.
