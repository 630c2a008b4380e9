"""`Pool`: the servers of one class, and the pages that use them."""

from __future__ import annotations

import binascii
import copy
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, Generic, Literal, TypedDict, TypeVar, overload

from zhit import _servers
from zhit._caller import (
    advice,
    broadcasts,  # noqa: F401 - `ask_all` must not import it after an upgrade
    jobs,
    maps,
    serve_flags,
)
from zhit._caller.callers import Served, connect, connect_async, observe
from zhit._caller.methods import job_method_name
from zhit._caller.pages import Page
from zhit._caller.places import Elsewhere, Here, Options, Place
from zhit._keeper.life import START_SECONDS
from zhit._load import origins, setup_arguments
from zhit._warning import check_variable, raise_pending, warn_once
from zhit._wire import classes, pickles
from zhit._wire.keys import Request
from zhit._wire.messages import NATIVE_FORMS, to_base64, unpack
from zhit._wire.values import Encoder
from zhit.client import Busy, Duration, Progress, _importing
from zhit.sandbox import Sandbox, checked

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec, Self, Unpack

    from zhit.everywhere import Answers

    P = ParamSpec("P")
    Q = ParamSpec("Q")
else:
    import typing

    P = getattr(typing, "ParamSpec", TypeVar)("P")  # Python 3.9 has no ParamSpec.

T = TypeVar("T")
R = TypeVar("R")

_ALWAYS_COPIED = (dict, list, tuple, set, frozenset, bytearray, bytes, str, int, float, bool)  # pickle calls no hook for these.


class _Arguments(TypedDict, total=False):
    processes: int | None
    min_processes: int | None
    shrink_after: Duration | None
    slots: int | None
    wait: Duration | None
    timeout: Duration | None
    start_wait: Duration | None
    idle: Duration | None
    grace: Duration | None
    setup_args: tuple[Any, ...] | list[Any]
    preload: bool | Sequence[str] | None
    stop_first: bool
    max_hits: int | None
    max_memory: int | str | None
    kill_memory: int | str | None
    sandbox: Sandbox | bool | None
    handles: Iterable[type | str]
    watch: Iterable[str | os.PathLike[str]]
    isolated: bool | None
    address: str | os.PathLike[str] | None
    pool: str | None
    certificate: str | os.PathLike[str] | None
    ca: str | os.PathLike[str] | None
    pickle: bool | None
    in_process: bool
    logging: bool
    access_log: str | os.PathLike[str] | None
    record_failed: str | os.PathLike[str] | None
    record_raised: bool


class Pool(Generic[P, T]):
    """Runs a class in other processes. Each page gets its own instance, which stays on one thread until the page ends:

        pdfs = zhit.Pool(Pdf, processes=4)

        with pdfs.open(data) as doc:
            png = doc.render(page=3)

    `target` is the class, a function that returns the instance, or a name such as "pdf:Pdf". The pool starts at its first use, and the
    processes of an application share it. Without `target`, the pool calls the methods of a C server at `address`, and gets
    arrays of numbers as `array.array`.

    - `processes` is the number of servers (1). `slots` is the number of pages that they serve at a time (one each).
    - `min_processes` keeps only so many servers, even 0. The others start when pages wait, and end after `shrink_after` without one (5 min).
    - `wait` is how long a page waits for a slot before `Busy` (10 s). `timeout` is the deadline of each call before `Timeout` (30 s).
    - `start_wait` is how long a page waits for the start of the pool before `Busy` (600 s). For all three, `math.inf` means no limit.
    - `idle` ends a page that makes no call for so long.
    - `grace` is how long `teardown` may take (10 s). With more slots than processes, a call also has this time after `Timeout`.
    - `setup_args` are the arguments of the classmethod `setup`.
    - `preload=True` imports the class once, and calls its classmethod `preload` with `setup_args`. Each server is then a fork of this
      process. A list names further modules.
    - `stop_first=True` ends a server before its successor starts, because they need the same lock, port or licence.
    - `watch` lists files that the servers read. After a change, as after an edit of their modules, new processes get new servers.
    - `isolated=True` shares the servers only with processes that have the same command line and environment. Test runners get this.
    - `pool="name"` shares them with all processes that give the class this name, whatever their variables and arguments.
    - `max_hits` and `max_memory` replace a server after so many pages, or when it has grown to this size, such as "500MiB".
    - `kill_memory` kills a server at once if it exceeds this size, together with its child programs. Its page gets `Lost`.
    - `sandbox=True` takes the application's files, variables and network from the servers. `zhit.Sandbox` allows some of them.
    - `handles` lists the types of results that stay in the server, in addition to `handles` of the class.
    - `address` uses the servers of `zhit serve` instead. It, `pool`, `certificate` and `ca` are then those of `Hit`.
    - `pickle` chooses between pickle, with which a server can run code in its page, and JSON.
      With `address`, the default is JSON, and pickle needs `--pickle` in `zhit.host`.
    - `logging=True` hands the log records and warnings of each call to the page's `logging` and `warnings`.
    - `access_log` is a file that gets a line of JSON for each call.
    - `record_failed` is a directory that keeps each page with a crash or a timeout, for `python -m zhit.replay`.
      `record_raised=True` also keeps pages in which a method has raised an exception.
    - `in_process=True` runs the class in the caller, for tests and debuggers, and ignores the arguments that describe servers."""

    @overload
    def __init__(self, target: Callable[P, T], **arguments: Unpack[_Arguments]) -> None: ...
    @overload
    def __init__(self: Pool[..., Any], target: str, **arguments: Unpack[_Arguments]) -> None: ...
    @overload
    def __init__(self: Pool[..., Any], target: None = None, **arguments: Unpack[_Arguments]) -> None: ...
    def __init__(
        self,
        target: Any = None,
        *,
        processes: int | None = None,
        min_processes: int | None = None,
        shrink_after: Duration | None = None,
        slots: int | None = None,
        wait: Duration | None = None,
        timeout: Duration | None = None,
        start_wait: Duration | None = None,
        idle: Duration | None = None,
        grace: Duration | None = None,
        setup_args: tuple[Any, ...] | list[Any] = (),
        preload: bool | Sequence[str] | None = False,
        stop_first: bool = False,
        max_hits: int | None = None,
        max_memory: int | str | None = None,
        kill_memory: int | str | None = None,
        sandbox: Sandbox | bool | None = None,
        handles: Iterable[type | str] = (),
        watch: Iterable[str | os.PathLike[str]] = (),
        isolated: bool | None = None,
        address: str | os.PathLike[str] | None = None,
        pool: str | None = None,
        certificate: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        pickle: bool | None = None,
        in_process: bool = False,
        logging: bool = False,
        access_log: str | os.PathLike[str] | None = None,
        record_failed: str | os.PathLike[str] | None = None,
        record_raised: bool = False,
    ) -> None:
        check_variable()
        name = _checked_name(target, is_elsewhere=address is not None and not in_process)
        uses_pickle = in_process or address is None if pickle is None else pickle
        self._served = Served(name, uses_pickle, _names_of(handles), is_classless=target is None, is_elsewhere=address is not None)
        if type(logging) is not bool:
            raise TypeError(f"cannot use logging={logging!r:.100}: write True or False; the levels of the caller's loggers apply")
        self._served.wants_records = logging and not in_process
        if logging:
            with _importing:
                from zhit._caller import logs  # noqa: F401 - the first call may come after an upgrade
        if self._served.handles and not uses_pickle:
            raise ValueError("cannot use handles= without pickle: pass pickle=True, or list the types in `handles` of the class")
        _warn_of_copies(
            name, [*self._served.handles, *map(classes.name_of, getattr(target, "handles", ()) if isinstance(target, type) else ())]
        )
        self._options = Options()  # A pool that runs by itself has its own defaults.
        self._place: Place
        modules = origins.checked_preload(preload)
        start_seconds: float = START_SECONDS
        journals = serve_flags.journals(access_log, record_failed, record_raised)
        if kill_memory is not None and in_process:
            raise ValueError("cannot use kill_memory with in_process: there is no server to kill; pass kill_memory=None in this mode")
        if kill_memory is not None and address is not None:
            raise ValueError("cannot use kill_memory with address: these servers belong to zhit serve; pass --kill-memory to it instead")
        if box := checked(sandbox):
            if in_process:
                warn_once(
                    "sandbox-in-process", f"the pool of {name} ignores sandbox, because it runs in_process; only its results are checked"
                )
            elif address is not None:
                raise ValueError("cannot use sandbox with address: these servers belong to zhit serve; pass --sandbox to it instead")
            self._served.guard = box._guard()
        if in_process:
            self._place, at_a_time = Here(target, setup_arguments.checked(setup_args), modules), 1
            self._served.sender.is_in_script = lambda _: True
        elif address is not None:
            # `processes` and the like are ignored, so that a setting alone can switch an application to production.
            self._place = Elsewhere(os.fspath(address), pool, certificate, ca)
            if journals:
                warn_once(
                    "ignored-with-address",
                    f"the pool of {name} ignores {', '.join(journals)}, because it has an address; pass these flags to zhit serve",
                )
            if (certificate or ca) and "tls://" not in os.fsdecode(address):
                warn_once(
                    "unencrypted-address",
                    f"the pool of {name} ignores certificate and ca, and encrypts nothing, because its address lacks tls://",
                )
            self._options = Options(pool=pool, wait=wait, timeout=timeout)
            at_a_time = slots or processes or jobs.JOBS_AT_ADDRESS
        elif certificate or ca:
            raise ValueError("cannot use certificate or ca without address: they describe the servers of zhit serve; add address=")
        else:
            if start_wait is not None:
                start_seconds = serve_flags.seconds("start_wait", start_wait)
            origin, arguments = origins.Origin(target, preload=modules), setup_arguments.checked(setup_args)
            origin.load, origin.guard = self._served.load, self._served.guard
            times = {"wait": wait, "timeout": timeout, "idle": idle, "grace": grace}
            self._place, at_a_time = _servers.own(
                origin,
                arguments,
                journals,
                processes,
                max_hits,
                max_memory,
                pool,
                slots,
                stop_first,
                watch,
                isolated,
                start_seconds,
                kill_memory,
                box._rights() if box else None,
                min_processes=min_processes,
                shrink_after=shrink_after,
                **times,
            )
            self._served.sender = origin.sender
        raise_pending()
        may_share = jobs.may_share_hits(max_hits, bool(record_failed), max_memory, kill_memory)
        self._jobs = jobs.Jobs(self._served, self._place, at_a_time, start_seconds, may_share)
        self._jobs.has_logging = logging
        self.__target, self._class = target, target if isinstance(target, type) else None

    def __repr__(self) -> str:
        return f"<zhit.Pool of {self._served.name}>"

    def open(self, /, *args: P.args, **kwargs: P.kwargs) -> Page[T]:
        """Use this with `with` or `async with`. It reserves a slot, and creates the instance there with these arguments."""
        return Page(self._place, self._options, self._served, args, kwargs)

    @overload
    def call(self, method: Callable[Concatenate[T, Q], R], /, *args: Q.args, **kwargs: Q.kwargs) -> R: ...
    @overload
    def call(self, method: str, /, *args: Any, **kwargs: Any) -> Any: ...
    def call(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Runs one method as a page of its own, on a new instance without arguments: `models.call(Model.predict, text)`."""
        name = self._name_of(method)
        return connect(self._served, self._place, *observe(self._served, self._options)).run_job(name, args, kwargs)

    @overload
    async def call_async(self, method: Callable[Concatenate[T, Q], R], /, *args: Q.args, **kwargs: Q.kwargs) -> R: ...
    @overload
    async def call_async(self, method: str, /, *args: Any, **kwargs: Any) -> Any: ...
    async def call_async(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """`call` for asyncio."""
        name = self._name_of(method)
        try:
            caller = await connect_async(self._served, self._place, self._options)
        except Busy as busy:
            advice.name_submit(busy)
            raise
        return await caller.run_job(name, args, kwargs)

    @overload
    def submit(self, method: Callable[Concatenate[T, Q], R], /, *args: Q.args, **kwargs: Q.kwargs) -> Future[R]: ...
    @overload
    def submit(self, method: str, /, *args: Any, **kwargs: Any) -> Future[Any]: ...
    def submit(self, method: Any, /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Like `call`, but returns a future. The job waits in this process for as long as it takes, unless no server works."""
        return self._jobs.submit(self._options, self._name_of(method), args, kwargs)

    def stop_job(self, future: Future[Any]) -> bool:
        """Ends the job of this future. Returns false if it has ended before.

        A waiting job is cancelled. A running job can notice `zhit.cancelled()`; otherwise zhit kills its server after 0.5 s. Its future
        then has `zhit.Failed` with code 125, unless the job has ended first."""
        return self._jobs.stop(future)

    @overload
    def map(
        self,
        method: Callable[..., R],
        /,
        *iterables: Iterable[Any],
        return_exceptions: Literal[False] = False,
        chunksize: int = 1,
        buffersize: int | None = None,
    ) -> Iterator[R]: ...
    @overload
    def map(
        self,
        method: Callable[..., R],
        /,
        *iterables: Iterable[Any],
        return_exceptions: bool,
        chunksize: int = 1,
        buffersize: int | None = None,
    ) -> Iterator[R | Exception]: ...
    @overload
    def map(
        self, method: str, /, *iterables: Iterable[Any], return_exceptions: bool = False, chunksize: int = 1, buffersize: int | None = None
    ) -> Iterator[Any]: ...
    def map(
        self, method: Any, /, *iterables: Iterable[Any], return_exceptions: bool = False, chunksize: int = 1, buffersize: int | None = None
    ) -> Iterator[Any]:
        """Calls the method for each item on a new instance, and yields the results in order.

        A job has `chunksize` items, and one deadline; a crash fails all its items. `buffersize` jobs are submitted ahead (8 for each slot).
        The error of an item ends the iteration, and cancels the later jobs. With `return_exceptions`, the error is yielded instead.
        If nobody reads the results, `close` runs the remaining items, unless the input has no length."""
        if not iterables:
            raise TypeError("cannot map without items: write pool.map(method, items)")
        name, chunksize = self._name_of(method), serve_flags.count("chunksize", chunksize)
        if maps.is_replaced(self.submit, _SUBMIT):
            warn_once(
                "map-skips-submit", f"map({name}) does not call the pool's replaced submit; if the jobs need it, call submit for each item"
            )
        return maps.Results(
            self._jobs,
            self._options,
            name,
            zip(*iterables),
            has_length=any(hasattr(each, "__len__") for each in iterables),  # The shortest input ends the map.
            ahead=maps.AHEAD_PER_SLOT * self._jobs.slots if buffersize is None else serve_flags.count("buffersize", buffersize),
            chunksize=chunksize,
            return_exceptions=return_exceptions,
        )

    def _name_of(self, method: object) -> str:
        if isinstance(method, str):
            return method
        return job_method_name(method, self._class or classes.find_class(self._served.name), self.__target)

    def options(
        self, *, label: str | None = None, wait: Duration | None = None, timeout: Duration | None = None, progress: Progress | None = None
    ) -> Self:
        """Returns the same pool with other options for its pages and jobs: `pdfs.options(label=request.path).open(data)`.

        The `label` names the page in logs and in `zhit ping --hits`, and `zhit.label()` gives it to the class. It may be any text.
        `progress(done, total, text)` gets what the running method reports with `zhit.progress`."""
        changes = {name: value for name, value in (("label", label), ("wait", wait), ("timeout", timeout)) if value is not None}
        other = copy.copy(self)
        other._options = Options(progress or self._options.progress, **{**self._options.named, **changes})
        return other

    def start(self) -> None:
        """Starts the servers now, and waits until they work, so that the first page need not. Raises the error of the import or `setup`."""
        self._place.start()

    def close(self) -> None:
        """Waits for the jobs, and gives up the servers. They end unless another process uses them. A later page starts them again."""
        self._jobs.close()
        raise_pending()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    @overload
    def ask_all(self, method: Callable[Q, R], /, *args: Q.args, **kwargs: Q.kwargs) -> Answers[R]: ...
    @overload
    def ask_all(self, method: str, /, *args: Any, **kwargs: Any) -> Answers[Any]: ...
    def ask_all(self, method: Any, /, *args: Any, **kwargs: Any) -> Answers[Any]:
        """Runs a public classmethod in each server process of each host: `pdfs.ask_all(Pdf.clear_cache)`.

        It runs on a thread of its own, beside the pages. This machine must run zhit."""
        served, name = self._served, self._name_of(method)

        def request(key: str) -> bytes:
            message: Request = {"method": name, "key": key} if served.uses_pickle else {"method": name}
            if served.guard:
                message["markers"] = True
            if served.is_classless:
                message["accept"] = NATIVE_FORMS
            packed = pickles.pack_call(message, args, kwargs, Encoder(), served.uses_pickle, served.is_elsewhere, sender=served.sender)
            return to_base64(packed)

        def result(reply: bytes) -> Any:
            message, guard = binascii.a2b_base64(reply), served.guard
            return served.checked(guard.unpack(message) if guard else unpack(message, None, served.load, served.is_classless))["value"]

        return self._place.ask_all(request, result)


_SUBMIT = Pool.submit


def _warn_of_copies(pool: str, handles: list[str]) -> None:
    if copied := [kind.__name__ for kind in _ALWAYS_COPIED if classes.name_of(kind) in handles]:
        warn_once(
            "handles-copied",
            f"the pool of {pool} copies each plain {' and '.join(copied)} despite handles; use a subclass, or change it in a method",
        )


def _checked_name(target: object, is_elsewhere: bool) -> str:
    if callable(target):
        classes.check(target)
        return classes.name_of_target(target)
    if isinstance(target, str):
        classes.split_target(target)
        return target
    if target is None and is_elsewhere:
        return "methods"
    raise TypeError(
        f"cannot make a pool of {target!r:.100}: pass a class, a function, or a name such as 'pdf:Pdf'; for a C server, pass only address="
    )


def _names_of(handles: Iterable[type | str]) -> list[str]:
    kinds = list(handles) if isinstance(handles, Iterable) and not isinstance(handles, (str, type)) else [None]
    names = [classes.name_of(kind) if isinstance(kind, type) else kind for kind in kinds]
    if not all(isinstance(name, str) and ":" in name for name in names):
        raise TypeError(f"cannot use handles={handles!r:.100}: write a list of classes, or of names such as 'pymupdf:Page'")
    return names  # type: ignore[return-value]
