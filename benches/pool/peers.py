"""Each way to call `Library`, behind one interface. All sockets are Unix sockets in the current directory."""

from __future__ import annotations

import contextlib
import multiprocessing
import queue
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, ProcessPoolExecutor
from contextlib import AbstractContextManager
from functools import cached_property, partial
from multiprocessing.managers import BaseManager
from multiprocessing.synchronize import Event
from types import SimpleNamespace
from typing import Any

import pebble
import Pyro5.api
import rpyc
import zhit
from rounds import PATIENCE_SECONDS
from rpyc.utils.factory import unix_connect
from rpyc.utils.server import ForkingServer

from .library import Calls, Jobs, Library, Locked, Pinned, echo, image, job, work

SOCKET = "peer.sock"


class Peer(ABC):
    def __init__(self, processes: int, timeout: float | None) -> None:
        """`processes` is the size of the pool and `timeout` limits each call, if the peer has such settings."""
        self.processes = processes
        self.timeout = timeout
        self.start()

    def start(self) -> None:
        """Starts the processes. They run until the benchmark kills them."""

    @abstractmethod
    def open(self, data: bytes) -> AbstractContextManager[Any]:
        """Returns an object with the methods of `Library`."""

    def page(self, data: bytes, calls: Calls) -> list[Any]:
        with self.open(data) as library:
            return [getattr(library, method)(argument) for method, argument in calls]

    def job(self, method: str, argument: Any) -> Any:
        """Runs one call on a new object."""
        return self.page(b"", [(method, argument)])[0]

    def submit(self, milliseconds: float) -> Future[float]:
        """Submits `work`, if the peer has jobs."""
        raise NotImplementedError

    def map(self, function: Callable[[float], Any], items: list[float], chunksize: int) -> Iterator[Any]:
        raise NotImplementedError


class Zhit(Peer):
    preload = False

    def start(self) -> None:
        self.pool = zhit.Pool(Library, processes=self.processes, wait=PATIENCE_SECONDS, timeout=self.timeout, preload=self.preload)
        self.pool.start()

    def open(self, data: bytes) -> AbstractContextManager[Any]:
        return self.pool.open(data)

    def job(self, method: str, argument: Any) -> Any:
        return self.pool.call(getattr(Library, method), argument)

    @cached_property
    def jobs(self) -> zhit.Pool[[], Jobs]:
        pool = zhit.Pool(Jobs, processes=self.processes)
        pool.start()
        return pool

    def submit(self, milliseconds: float) -> Future[float]:
        return self.jobs.submit(Jobs.work, milliseconds)

    def map(self, function: Callable[[float], Any], items: list[float], chunksize: int) -> Iterator[Any]:
        return self.jobs.map(function.__name__, items, chunksize=chunksize)


class PreloadedZhit(Zhit):
    preload = True


class SandboxedZhit(Zhit):
    def start(self) -> None:
        self.pool = zhit.Pool(Library, processes=self.processes, wait=PATIENCE_SECONDS, timeout=self.timeout, sandbox=True)
        self.pool.start()


class JobPool(Peer):
    """It keeps no state between calls, so a page is one job."""

    @abstractmethod
    def run(self, function: Callable[..., Any], *arguments: Any) -> Any: ...

    def open(self, data: bytes) -> AbstractContextManager[Any]:
        return contextlib.nullcontext(SimpleNamespace(echo=partial(self.run, echo), image=partial(self.run, image)))

    def page(self, data: bytes, calls: Calls) -> list[Any]:
        results: list[Any] = self.run(job, data, calls)
        return results


class Pebble(JobPool):
    def start(self) -> None:
        self.pool = pebble.ProcessPool(self.processes)

    def run(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return self.pool.schedule(function, arguments, timeout=self.timeout).result()

    def submit(self, milliseconds: float) -> Future[float]:
        future: Future[float] = self.pool.schedule(work, (milliseconds,))
        return future

    def map(self, function: Callable[[float], Any], items: list[float], chunksize: int) -> Iterator[Any]:
        results: Iterator[Any] = self.pool.map(function, items, chunksize=chunksize).result()
        return results


class PinnedPebble(Peer):
    """It does the work of zhit: a page waits for a process, keeps its object there, and sends a job for each call."""

    def start(self) -> None:
        self.idle: queue.SimpleQueue[pebble.ProcessPool] = queue.SimpleQueue()
        for _ in range(self.processes):
            pool = pebble.ProcessPool(1)
            pool.schedule(Pinned.close).result()  # Starts its process.
            self.idle.put(pool)

    def run(self, pool: pebble.ProcessPool, function: Callable[..., Any], *arguments: Any) -> Any:
        return pool.schedule(function, arguments, timeout=self.timeout).result()

    @contextlib.contextmanager
    def reserved(self) -> Iterator[pebble.ProcessPool]:
        pool = self.idle.get()
        try:
            yield pool
        finally:
            self.idle.put(pool)

    @contextlib.contextmanager
    def open(self, data: bytes) -> Iterator[Any]:
        with self.reserved() as pool:
            self.run(pool, Pinned.open, data)
            yield Methods(partial(self.run, pool, Pinned.call))
            self.run(pool, Pinned.close)

    def job(self, method: str, argument: Any) -> Any:
        with self.reserved() as pool:
            return self.run(pool, job, b"", [(method, argument)])[0]


class Methods:
    """Passes the name and the argument of each call to a function."""

    def __init__(self, call: Callable[[str, Any], Any]) -> None:
        self.call = call

    def __getattr__(self, method: str) -> Callable[[Any], Any]:
        return partial(self.call, method)


class StandardExecutor(JobPool):
    pool: Executor

    def start(self) -> None:
        self.pool = ProcessPoolExecutor(self.processes)

    def run(self, function: Callable[..., Any], *arguments: Any) -> Any:
        return self.pool.submit(function, *arguments).result(self.timeout)

    def submit(self, milliseconds: float) -> Future[float]:
        return self.pool.submit(work, milliseconds)

    def map(self, function: Callable[[float], Any], items: list[float], chunksize: int) -> Iterator[Any]:
        return self.pool.map(function, items, chunksize=chunksize)


class ZhitExecutor(StandardExecutor):
    def start(self) -> None:
        self.pool = zhit.Executor(self.processes)


@contextlib.contextmanager
def opened(library: Any, data: bytes) -> Iterator[Any]:
    library.open(data)
    yield library
    library.close()


class Managers(Peer):
    def start(self) -> None:
        BaseManager.register("Locked", Locked)
        self.manager: Any = BaseManager(SOCKET)
        self.manager.start()

    def open(self, data: bytes) -> AbstractContextManager[Any]:
        return opened(self.manager.Locked(), data)


def start_server(serve: Callable[[Event], None]) -> None:
    listens = multiprocessing.Event()
    multiprocessing.Process(target=serve, args=[listens]).start()
    if not listens.wait(PATIENCE_SECONDS):
        raise SystemExit(f"cannot start {serve.__name__}: it does not listen after {PATIENCE_SECONDS} s")


def serve_pyro(listens: Event) -> None:
    daemon = Pyro5.api.Daemon(unixsocket=SOCKET)
    daemon.register(Pyro5.api.expose(Locked), "library")  # Each connection gets its own instance.
    listens.set()
    daemon.requestLoop()


class Pyro(Peer):
    def start(self) -> None:
        start_server(serve_pyro)
        Pyro5.api.config.SERIALIZER = "marshal"
        Pyro5.api.config.COMMTIMEOUT = self.timeout or 0

    @contextlib.contextmanager
    def open(self, data: bytes) -> Iterator[Any]:
        with Pyro5.api.Proxy(f"PYRO:library@./u:{SOCKET}") as proxy, opened(proxy, data):
            yield proxy


def serve_rpyc(listens: Event) -> None:
    service = type("LibraryService", (rpyc.Service, Locked), {})
    server = ForkingServer(service, socket_path=SOCKET, protocol_config={"allow_public_attrs": True})
    server.listener.listen()
    listens.set()
    server.start()


class Rpyc(Peer):
    def start(self) -> None:
        start_server(serve_rpyc)

    @contextlib.contextmanager
    def open(self, data: bytes) -> Iterator[Any]:
        with unix_connect(SOCKET, config={"sync_request_timeout": self.timeout}) as connection, opened(connection.root, data) as library:
            yield library


class Lock(Peer):
    def open(self, data: bytes) -> AbstractContextManager[Any]:
        return opened(Locked(), data)


PEERS: dict[str, Callable[[int, float | None], Peer]] = {
    "zhit": Zhit,
    "zhit with preload": PreloadedZhit,
    "zhit with a sandbox": SandboxedZhit,
    "zhit.Executor": ZhitExecutor,
    "pinned pebble": PinnedPebble,
    "pebble": Pebble,
    "ProcessPoolExecutor": StandardExecutor,
    "managers": Managers,
    "Pyro5": Pyro,
    "RPyC": Rpyc,
    "lock": Lock,
}
