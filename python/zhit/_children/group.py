"""Manages a pool's servers from start to exit. Each server has a thread that feeds it waiting Hits in order and replaces it when needed."""

from __future__ import annotations

import itertools
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from zhit._caller.forks import daemon
from zhit._children.child import TICK_SECONDS, Child, Gone
from zhit._children.leases import WAKE_SECONDS, Lease, Steps, Wake
from zhit._children.processes import Process
from zhit._load import greenlets
from zhit._warning import warn_once
from zhit._wire import failures
from zhit._wire.markers import Load
from zhit._wire.messages import unpack
from zhit.client import Busy

ENDING_SECONDS = 0.25  # Extra time beyond `wait` that a Hit waits for a server that is cleaning up after its previous Hit.
RETRY_SECONDS = 2  # The retry delay after a failed start, if the pool has served before.

Failure = Callable[[], BaseException]  # A factory, so that each Hit gets its own exception.


class Limits(NamedTuple):
    """The arguments of `Pool`. Times are in seconds."""

    processes: int
    max_hits: int | None
    start_wait: float
    wait: float = 10
    timeout: float = 30
    kill_after: float = 0.5
    grace: float = 10
    idle: float = float("inf")


class Group:
    def __init__(self, name: str, plan: bytes, limits: Limits, load: Load | None) -> None:
        self._name, self._plan, self._limits, self._load = name, plan, limits, load
        self.directory = os.getcwd()
        self._spawn = partial(Process, name, self.directory, dict(os.environ))
        self._changed = threading.Condition()
        self._waiting: deque[Lease] = deque()
        self._idle = 0  # The number of threads waiting for a Hit.
        self._served_at: float | None = None
        self._last_failure: Failure | None = None  # Cleared when a server starts successfully.
        self.failure: Failure | None = None  # If set, why no more Hits can get a server.
        self.is_closing = False
        self.pid = os.getpid()
        self.threads: dict[threading.Thread, Child | None] = {}

    def start(self) -> None:
        for _ in range(self._limits.processes):
            thread = daemon("zhit server", self._keep_server)
            try:
                with self._changed:
                    thread.start()
                    self.threads[thread] = None
            except RuntimeError as error:  # Python is shutting down, or cannot start another thread.
                self.fail(partial(Busy, f"cannot start the pool of {self._name}: {error}"))

    def children(self) -> list[Child]:
        return list(filter(None, self.threads.copy().values()))

    def has_hits(self) -> bool:
        with self._changed:
            return bool(self._waiting) or any(child.has_open_hit() for child in self.children())

    def enqueue(self, lease: Lease) -> None:
        with self._changed:
            self._waiting.append(lease)
            self._changed.notify_all()

    def wait_for_server(self, lease: Lease, wait: float) -> Steps[None]:
        since = time.monotonic()
        try:
            while not lease.is_granted:
                if self.failure:
                    raise self.failure()
                with self._changed:
                    end = since + self._limits.start_wait if self._served_at is None else max(since, self._served_at) + wait
                    if (left := end - time.monotonic()) <= 0 and self._lacks_server(lease, -left):
                        raise self._late_start() if self._served_at is None else self._busy(wait)
                yield left if left > 0 else TICK_SECONDS
        except BaseException:
            lease.end()
            with self._changed:
                if lease in self._waiting:
                    self._waiting.remove(lease)
            raise

    def _lacks_server(self, lease: Lease, overdue: float) -> bool:
        """Returns whether the lease is too far back in the queue to get an idle server, or one that is just finishing a Hit."""
        ending = sum(child.is_ending_hit() for child in self.children()) if overdue < ENDING_SECONDS else 0
        return lease in itertools.islice(self._waiting, self._idle + ending, None)

    def wait_for_all(self, _: Wake) -> Steps[None]:
        end = time.monotonic() + self._limits.start_wait
        while sum(child.is_ready for child in self.children()) < self._limits.processes:
            if failure := self.failure or self._last_failure:
                raise failure()
            if self.is_closing:
                return
            if time.monotonic() > end:
                raise self._late_start()
            yield TICK_SECONDS

    def _late_start(self) -> Busy:
        return Busy(f"cannot start the pool of {self._name} within {self._limits.start_wait:g} s (start_wait): it is still starting")

    def _busy(self, wait: float) -> Busy:
        if any(child.is_ready for child in self.children()):
            cause, text = "full", "all servers are busy; raise `wait` or `processes`"
        elif failure := self._last_failure:
            cause, text = "other", f"the last start raised {failures.summary(failure())}"
        else:
            cause, text = "starting", "a new server is still starting; raise `wait`"
        busy = Busy(f"cannot get a server of {self._name} within {wait:g} s: {text}")
        busy._cause = cause
        return busy

    def fail(self, failure: Failure) -> None:
        with self._changed:
            self.failure, self.is_closing = self.failure or failure, True
            while self._waiting:
                self._waiting.pop().wake()
            self._changed.notify_all()

    def close(self) -> None:
        """Waits for the servers to exit, except those with an open Hit, which exit later."""
        with self._changed:
            self.is_closing = True
            self._changed.notify_all()
        for thread in self.threads.copy():
            while thread.is_alive() and not ((child := self.threads.get(thread)) and child.has_open_hit()):
                greenlets.join(thread, WAKE_SECONDS)

    def _is_over(self) -> bool:
        return bool(self.failure) or (self.is_closing and not self._waiting) or self.pid != os.getpid()

    def _keep_server(self) -> None:
        while not self._is_over():
            try:
                failure = self._run_server()
            except Gone as gone:
                failure = partial(RuntimeError, f"cannot start the pool of {self._name}: the server {gone}")
            except Exception as error:  # noqa: BLE001 - passed on to the callers
                failure = partial(Busy, f"cannot run a server of {self._name}: {failures.summary(error)}")
            if failure and self._served_at is None:
                self.fail(failure)
            elif failure and not self._is_over():
                self._last_failure = failure
                warn_once("server-start-failed", f"cannot start a server of {self._name}: {failures.summary(failure())}")
                self._pause()
        with self._changed:
            self.threads.pop(threading.current_thread(), None)

    def _pause(self) -> None:
        with self._changed:
            self._changed.wait_for(self._is_over, RETRY_SECONDS)

    def _run_server(self) -> Failure | None:
        """Runs one server until it exits. Returns the failure if it could not start."""
        child = Child(self._spawn(), self._limits.grace, self._limits.kill_after)
        try:
            with self._changed:
                self.threads[threading.current_thread()] = child
            if error := child.load(self._plan, self._is_over):
                return lambda: failures.rebuild(unpack(error)["error"], self._load)
            self._last_failure = None
            self._serve_hits(child)
            child.is_ready = False
            if not child.requests and child.process.popen.poll() is not None:  # Its replacements may die immediately too.
                self._pause()
            child.quit()
            return None
        finally:
            self.threads[threading.current_thread()] = None
            if child.lease:
                child.lease.end(f"the server (pid {child.pid}) has ended")
            child.process.kill()

    def _serve_hits(self, child: Child) -> None:
        for _ in itertools.islice(itertools.count(), self._limits.max_hits):
            if not (lease := self._next_hit(child)):
                return
            if not child.accepts(lease):
                with self._changed:
                    child.lease = None
                    self._waiting.appendleft(lease)
                    self._changed.notify_all()
                return
            if not child.serve(lease, self._limits.idle):
                return

    def _next_hit(self, child: Child) -> Lease | None:
        with self._changed:
            child.is_ready, self._served_at = True, self._served_at or time.monotonic()
            self._idle += 1
            while not self._waiting and not self.is_closing and child.process.popen.poll() is None:
                self._changed.wait(WAKE_SECONDS)
            self._idle -= 1
            child.lease = self._waiting.popleft() if self._waiting and not self.failure else None
            return child.lease
