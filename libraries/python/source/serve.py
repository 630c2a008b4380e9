# The entry point: `serve` prepares the process and runs a server.

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Iterator
from resource import RLIM_INFINITY, RLIMIT_STACK, getrlimit
from typing import Any, Literal, NamedTuple, NoReturn, overload

from .build import _build
from .constants import KEPT_BYTES, UNLIMITED_STACK_BYTES
from .context import _find_memory
from .crashes import _crashes
from .cycles import _large_states
from .hit import _takes_nothing
from .lasting_server import _LastingServer
from .listener import find_listener, listen
from .memory import _shared
from .state import Reply, Resource, State, _memory  # noqa: F401 - `_serve` assigns `_memory`
from .template import forked
from .threaded_server import _Server, require_real_threads


@overload
def serve(
    open: Callable[[], State],
    call: Callable[[State, bytes], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    setup: Callable[[], None] | None = None,
    teardown: Callable[[], object] | None = None,
    address: str | None = None,
    finish_hits: bool = False,
) -> NoReturn: ...
@overload
def serve(
    open: Callable[[], State],
    call: Callable[[State, Iterator[bytes]], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    setup: Callable[[], None] | None = None,
    teardown: Callable[[], object] | None = None,
    stream: Literal[True],
    address: str | None = None,
    finish_hits: bool = False,
) -> NoReturn: ...
@overload
def serve(
    open: Callable[[Resource], State],
    call: Callable[[State, bytes], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    setup: Callable[[], Resource],
    teardown: Callable[[Resource], object] | None = None,
    address: str | None = None,
    finish_hits: bool = False,
) -> NoReturn: ...
@overload
def serve(
    open: Callable[[Resource], State],
    call: Callable[[State, Iterator[bytes]], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    setup: Callable[[], Resource],
    teardown: Callable[[Resource], object] | None = None,
    stream: Literal[True],
    address: str | None = None,
    finish_hits: bool = False,
) -> NoReturn: ...
def serve(
    open: Callable[..., State],
    call: Callable[[State, Any], Reply],
    close: Callable[[State], object] | None = None,
    broadcast: Callable[[bytes], Reply] | None = None,
    *,
    setup: Callable[[], object] | None = None,
    teardown: Callable[..., object] | None = None,
    stream: bool = False,
    address: str | None = None,
    finish_hits: bool = False,
) -> NoReturn:
    """Serves until SIGTERM, and then raises `SystemExit`. Each Hit has a thread, which calls the first three functions:

    - `open()` begins the Hit, and returns its state.
    - `call(state, request)` returns the reply to a request: text, bytes, or an iterable of bytes. If it raises an exception, this request
      fails, and the Hit continues. To choose the code and the text, raise `Failed`. A long call can use `progress` and `cancelled`.
    - `close(state)` ends the Hit, even if the caller crashed.

    With `setup` or `teardown`, each thread is kept and serves one Hit after another. A process with one slot uses the thread that
    calls `serve`. Each Hit starts with a copy of the context variables and the decimal context that `setup` left.

    - `setup()` runs once on each thread, before its first Hit. If it returns a value, this value is the argument of `open` and `teardown`.
      If it raises an exception, the process exits.
    - `teardown()` runs on the same thread when the server stops.

    `broadcast(request)` answers `zhit broadcast`, if the worker runs with `--broadcast-to-server`. Its thread belongs to no Hit.
    With `stream=True`, `call` gets an iterator over the pieces of the request, so the request need not fit in memory.
    With `finish_hits=True`, SIGTERM lets open Hits finish, instead of ending each one after its current request.

    If you start the server by hand, it listens on 127.0.0.1:7000, and serves only your own user and root. With an `address` such as
    "tcp://127.0.0.1:7001", it listens there instead, and serves every client that can connect.

    With `zhit serve --preload`, everything the program did before this call is preloaded: each server is a copy of this process, and
    runs `setup` and `teardown` itself. A copy exits inside this function."""
    require_real_threads()
    library = _Library(open, call, close, broadcast, setup, teardown, stream, finish_hits)
    if not _takes_nothing(open) or (teardown and not _takes_nothing(teardown)):
        with contextlib.suppress(ImportError, PermissionError):
            import inspect  # noqa: F401 - `_with_resource` needs it, and `setup` may drop the right to read it
    _build.identify(call)
    control = os.environ.pop("ZHIT_TEMPLATE", None)
    with forked(int(control)) if control else contextlib.nullcontext():
        _serve(library, address)


def _serve(library: _Library, address: str | None) -> NoReturn:
    global _memory
    inherited = find_listener()
    if (_memory := _find_memory()) is not None:
        os.set_inheritable(_memory, False)  # Children of the library must not get it.
        _shared.attach(_memory, has_one_slot=os.environ.get("ZHIT_SLOTS") == "1")
    _build.announce(_memory)
    _crashes.hold(_memory)  # A copy of a template had no memory when it imported this file.
    kind = _LastingServer if library.setup or library.teardown else _Server
    server = kind(library, inherited or listen(address), is_private=not inherited and not address)
    server.owes_ready = bool(inherited) and "ZHIT_READY" in os.environ
    _large_states.has_one_slot = bool(inherited) and os.environ.get("ZHIT_SLOTS") == "1"
    _enlarge_stacks()
    _keep_freed_memory()
    server.run()


class _Library(NamedTuple):
    """The arguments of `serve` that describe the library."""

    open: Callable[..., Any]
    call: Callable[[Any, Any], Reply]
    close: Callable[[Any], object] | None
    broadcast: Callable[[bytes], Reply] | None
    setup: Callable[[], object] | None
    teardown: Callable[..., object] | None
    stream: bool
    finish_hits: bool


def _enlarge_stacks() -> None:
    """Makes new threads' stacks at least as large as the main thread's. With an unlimited stack size, glibc would give them only 2 MB."""
    limit = getrlimit(RLIMIT_STACK)[0]
    threading.stack_size(max(threading.stack_size(), UNLIMITED_STACK_BYTES if limit == RLIM_INFINITY else limit))


def _keep_freed_memory() -> None:
    """Allocates and frees one large block, after which glibc keeps up to twice that much freed memory in each heap.

    Otherwise it returns the memory to the kernel, and the next call takes a page fault for every 4 KiB. Unlike `mallopt`, this still lets
    glibc adapt to larger blocks."""
    is_tuned = any(name.startswith("MALLOC_") for name in os.environ) or "glibc.malloc" in os.environ.get("GLIBC_TUNABLES", "")
    if os.environ.get("ZHIT_MEMORY_LIMIT") == "0" and not is_tuned:
        with contextlib.suppress(MemoryError):
            bytes(KEPT_BYTES // 2)
