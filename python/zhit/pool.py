"""`Pool`: the servers of one class, and the pages that use them."""

from __future__ import annotations

import binascii
import copy
import os
import sys
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypedDict, TypeVar, overload

from zhit import classes, pickles, settings
from zhit.callers import AsyncCaller, Caller, Served
from zhit.client import Duration
from zhit.life import START_SECONDS
from zhit.messages import unpack
from zhit.places import Elsewhere, Here, Nowhere, Options, Place
from zhit.proxies import AsyncProxy, method_name
from zhit.session import to_base64
from zhit.values import Encoder

if sys.platform == "linux":  # A fork during a later import would leave its lock to the child.
    from zhit.launched import Launched
    from zhit.launcher import Launcher
    from zhit.plan import Planner

if TYPE_CHECKING:
    from typing_extensions import ParamSpec, Self, Unpack

    from zhit.everywhere import Answers

    P = ParamSpec("P")
    Q = ParamSpec("Q")
else:
    import typing

    P = getattr(typing, "ParamSpec", TypeVar)("P")  # Python 3.9 has no ParamSpec.

T = TypeVar("T")
R = TypeVar("R")


class _Arguments(TypedDict, total=False):
    processes: int | None
    slots: int | None
    wait: Duration | None
    timeout: Duration | None
    start_wait: Duration | None
    max_hits: int | None
    max_memory: int | str | None
    handles: Iterable[type | str]
    watch: Iterable[str | os.PathLike[str]]
    isolated: bool | None
    address: str | os.PathLike[str] | None
    pool: str | None
    certificate: str | os.PathLike[str] | None
    ca: str | os.PathLike[str] | None
    pickle: bool | None
    in_process: bool


class Pool(Generic[P, T]):
    """Runs a class in other processes. Each page gets its own instance, which stays on one thread until the page ends:

        pdfs = zhit.Pool(Pdf, processes=4)

        with pdfs.open(data) as doc:
            png = doc.render(page=3)

    `target` is the class, or a name such as "pdf:Pdf". The pool starts at its first use, and the processes of an application share it.

    - `processes` is the number of servers (1). `slots` is the number of pages that they serve at a time (one each).
    - `wait` is how long a page waits for a slot before `Busy` (10 s). `timeout` is the deadline of each call before `Timeout` (30 s).
    - `start_wait` is how long a page waits for the start of the pool before `Busy` (600 s). For all three, `math.inf` means no limit.
    - `watch` lists files that the servers read. After a change, as after an edit of their modules, new processes get new servers.
    - `isolated=True` shares the servers only with processes that have the same command line and environment. Test runners get this.
    - `max_hits` and `max_memory` replace a server after so many pages, or when it has grown to this size, such as "500MiB".
    - `handles` lists the types of results that stay in the server, in addition to `handles` of the class.
    - `address` uses the servers of `zhit serve` instead. It, `pool`, `certificate` and `ca` are those of `Hit`.
    - `pickle` chooses between pickle and JSON. With `address`, the default is JSON, and pickle needs `--pickle` in `zhit.host`.
    - `in_process=True` runs the class in the caller, for tests and debuggers, and ignores the other arguments."""

    @overload
    def __init__(self, target: Callable[P, T], **arguments: Unpack[_Arguments]) -> None: ...
    @overload
    def __init__(self: Pool[..., Any], target: str, **arguments: Unpack[_Arguments]) -> None: ...
    def __init__(
        self,
        target: Any,
        *,
        processes: int | None = None,
        slots: int | None = None,
        wait: Duration | None = None,
        timeout: Duration | None = None,
        start_wait: Duration | None = None,
        max_hits: int | None = None,
        max_memory: int | str | None = None,
        handles: Iterable[type | str] = (),
        watch: Iterable[str | os.PathLike[str]] = (),
        isolated: bool | None = None,
        address: str | os.PathLike[str] | None = None,
        pool: str | None = None,
        certificate: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        pickle: bool | None = None,
        in_process: bool = False,
    ) -> None:
        if isinstance(target, type):
            classes.check(target)
        elif isinstance(target, str):
            classes.split_target(target)
        else:
            raise TypeError(f"cannot make a pool of {target!r:.100}: pass a class, or a name such as 'pdf:Pdf'")
        uses_pickle = in_process or address is None if pickle is None else pickle
        self._served = Served(target if isinstance(target, str) else classes.name_of(target), uses_pickle, _names_of(handles))
        if self._served.handles and not uses_pickle:
            raise ValueError("cannot use handles= without pickle: pass pickle=True, or list the types in `handles` of the class")
        self._options = Options()  # A pool that runs by itself has its own defaults.
        self._place: Place
        if in_process:
            self._place = Here(target)
        elif address is not None:
            # `processes` and the like are ignored, so that a setting alone can switch an application to production.
            self._place = Elsewhere(os.fspath(address), pool, certificate, ca)
            self._options = Options(pool=pool, wait=wait, timeout=timeout)
        elif pool or certificate or ca:
            raise ValueError("cannot use pool, certificate or ca without address: they describe the servers of zhit serve; add address=")
        else:
            flags = settings.flags(processes, slots, max_hits, max_memory, wait=wait, timeout=timeout)
            start_seconds = START_SECONDS if start_wait is None else settings.seconds("start_wait", start_wait)
            self._place = _launched(target, flags, settings.paths(watch), isolated, start_seconds)

    def __repr__(self) -> str:
        return f"<zhit.Pool of {self._served.name}>"

    def open(self, /, *args: P.args, **kwargs: P.kwargs) -> Page[T]:
        """Use this with `with` or `async with`. It reserves a slot, and creates the instance there with these arguments."""
        return Page(self._place, self._options, self._served, args, kwargs)

    def options(self, *, label: str | None = None, wait: Duration | None = None, timeout: Duration | None = None) -> Self:
        """Returns the same pool with other options for its pages: `pdfs.options(label=request.path).open(data)`.

        The `label` names the page in logs and in `zhit ping --hits`. It may be any text."""
        changes = {name: value for name, value in (("label", label), ("wait", wait), ("timeout", timeout)) if value is not None}
        other = copy.copy(self)
        other._options = Options(**{**self._options.named, **changes})
        return other

    def start(self) -> None:
        """Starts the servers now, and waits until all of them work, so that the first page need not. Raises the error of the import or `setup`."""
        self._place.start()

    def close(self) -> None:
        """Gives up the servers. They end unless another process uses them. A later page starts them again."""
        self._place.close()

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
        served, name = self._served, method_name(method)

        def request(key: str) -> bytes:
            message = {"method": name, "key": key} if served.uses_pickle else {"method": name}
            return to_base64(pickles.pack_call(message, args, kwargs, Encoder(), served.uses_pickle))

        return self._place.ask_all(request, lambda reply: served.checked(unpack(binascii.a2b_base64(reply), load=served.load))["value"])


def _launched(target: type | str, flags: list[str], watch: list[str], isolated: bool | None, start_seconds: float) -> Place:
    if sys.platform != "linux":
        return Nowhere()
    return Launched(Launcher(Planner(target, flags, watch, isolated), start_seconds))


def _names_of(handles: Iterable[type | str]) -> list[str]:
    kinds = list(handles) if isinstance(handles, Iterable) and not isinstance(handles, (str, type)) else [None]
    names = [classes.name_of(kind) if isinstance(kind, type) else kind for kind in kinds]
    if not all(isinstance(name, str) and ":" in name for name in names):
        raise TypeError(f"cannot use handles={handles!r:.100}: write a list of classes, or of names such as 'pymupdf:Page'")
    return names  # type: ignore[return-value]


class Page(Generic[T]):
    """The result of `Pool.open`. Its block has the instance."""

    __slots__ = ("_args", "_caller", "_kwargs", "_options", "_place", "_served")

    def __init__(self, place: Place, options: Options, served: Served, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        self._place, self._options, self._served, self._args, self._kwargs = place, options, served, args, kwargs
        self._caller: Any = None

    def __enter__(self) -> T:
        self._begin()
        caller = self._caller = Caller(self._served, self._place.connect(self._options))
        try:
            instance: T = caller.open(self._args, self._kwargs)
        except BaseException:
            caller.close()
            raise
        self._args, self._kwargs = (), {}  # They may be large.
        return instance

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._caller.close(error)

    async def __aenter__(self) -> AsyncProxy[T]:
        self._begin()
        caller = self._caller = AsyncCaller(self._served, await self._place.connect_async(self._options))
        try:
            instance: AsyncProxy[T] = await caller.open(self._args, self._kwargs)
        except BaseException:
            await caller.close()
            raise
        self._args, self._kwargs = (), {}
        return instance

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._caller.close(error)

    def _begin(self) -> None:
        if self._caller:
            raise RuntimeError("cannot enter this page a second time: call open() for each with block")

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> NoReturn:
            raise AttributeError(f"cannot use {name} outside of a block: write `with pool.open(...) as instance:`")
