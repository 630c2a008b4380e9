"""Collects the calls of a block, and sends them as the request `all` (docs/calls.md). The server side is in _serve/together.py."""

from __future__ import annotations

import os
import threading
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar

from zhit import _warning
from zhit._caller import paths, placeholders
from zhit._caller.callers import Served, connect, connect_async, observe
from zhit._caller.files import FILES
from zhit._caller.outcomes import Outcome
from zhit._caller.placeholders import Pending, Placeholder
from zhit._caller.places import Options, Place
from zhit._caller.remotes import Remote
from zhit._caller.transfers import Argument
from zhit._wire import pickles
from zhit._wire.keys import Request
from zhit._wire.messages import INSTANCE, NATIVE_FORMS, pack
from zhit._wire.values import BUFFERS, MESSAGE_BYTES, Encoder, Marker, are_plain, check_buffers

T = TypeVar("T")


class Later(Generic[T]):
    """The context manager that `Pool.later` returns. Its block gets a placeholder for the instance, and runs as one Hit when it ends."""

    __slots__ = ("_args", "_block", "_kwargs", "_options", "_place", "_served")

    def __init__(self, place: Place, options: Options, served: Served, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        if options.progress:
            raise ValueError("cannot use progress with later: its calls travel as one request; leave out progress, or use open")
        self._place, self._options, self._served, self._args, self._kwargs = place, options, served, args, kwargs
        self._block: _Block | None = None

    def __enter__(self) -> T:
        if self._block:
            raise RuntimeError("cannot enter the result of later() a second time: call later() for each with block")
        block = _Block(self._served, self._place)
        instance: Any = block.open(self._args, self._kwargs)
        self._block, self._args, self._kwargs = block, (), {}
        return instance  # type: ignore[no-any-return]

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        assert self._block
        with self._block.end(error) as outcome:
            if error is None:
                connect(self._served, self._place, *observe(self._served, self._options)).run_all(outcome)
        if _warning.pending and error is None:
            _warning.raise_pending()

    async def __aenter__(self) -> T:
        return self.__enter__()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        assert self._block
        with self._block.end(error) as outcome:
            if error is None:
                await (await connect_async(self._served, self._place, self._options)).run_all(outcome)
        if _warning.pending and error is None:
            _warning.raise_pending()

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> NoReturn:
            raise AttributeError(f"cannot use {name} outside a with block: write `with pool.later(...) as instance:`")


class _Block:
    """The calls of one block. Several threads may add them."""

    __slots__ = ("_calls", "_directory", "_lock", "_outcome", "_owner", "_served", "_size", "is_open")

    def __init__(self, served: Served, place: Place) -> None:
        self._served, self._directory = served, place.directory if served.checks_paths else None
        self._calls: list[bytes] = []
        self._size = 0
        self._lock, self._owner = threading.Lock(), os.getpid()
        self._outcome: Outcome | None = None  # Set when the block ends.
        self.is_open = True

    def open(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Placeholder:
        message: Request = {"do": "open", "handles": self._served.handles} if self._served.handles else {"do": "open"}
        return self.add(0, self._served.name, args, kwargs, message)

    def add(self, of: int, name: str, args: tuple[Any, ...], kwargs: dict[str, Any], message: Request | None = None) -> Placeholder:
        """Without `message`, this calls the method `name` on the result of call `of`."""
        served = self._served
        if message is None:
            message = {"method": name, "of": of} if of else {"method": name}
            if served.is_classless:
                message["accept"] = NATIVE_FORMS
        if self._directory:
            paths.refuse_ambiguous(served.name, self._directory, (*args, *kwargs.values()))
        if not kwargs and are_plain(args):
            if args:
                message["args"] = args
            packed = pack(message)
        else:
            encoder = Encoder(self._refer)
            packed = pickles.pack_call(message, args, kwargs, encoder, served.uses_pickle, served.is_elsewhere, None, served.sender)
        call = packed if isinstance(packed, bytes) else b"".join(packed)  # This copies the buffers, which the block may go on to change.
        with self._lock:
            if self._outcome:
                raise RuntimeError(f"cannot call {name}: the block of later has ended; make the call inside it")
            index, size = len(self._calls), self._size + len(call)
            if index >= BUFFERS or size > MESSAGE_BYTES:
                check_buffers("send", index + 1, size)
            self._calls.append(call)
            self._size = size
        return placeholders.make(self, index, name)

    def _refer(self, value: Any) -> Marker | None:
        kind = type(value)
        if kind is Placeholder:
            block, index, _ = value._pending
            if block is not self:
                raise TypeError(f"cannot send {value!r}: it belongs to another block; {value._advice()}")
            if not (index or self._served.uses_pickle):
                raise TypeError(f"cannot send {value!r} to itself: its methods have it as self")
            return {"$": "result", "v": index} if index else {"$": "handle", "v": INSTANCE}
        if issubclass(kind, Pending):
            value._refuse()
        if issubclass(kind, Remote):
            raise TypeError(f"cannot send {value!r}: it belongs to another Hit; a handle works only in the with block that created it")
        if issubclass(kind, Argument):
            raise TypeError(
                f"cannot use zhit.{kind.__name__} with later: its calls travel as one request; send or return bytes, or use open"
            )
        if issubclass(kind, FILES):
            raise TypeError(
                f"cannot send a {kind.__name__} with later: its changes could not be copied back; send its content, or use open"
            )
        return None

    def end(self, failure: BaseException | None) -> Outcome:
        """`failure` is the exception of the block itself."""
        is_child = self._owner != os.getpid()
        if is_child:  # One of the parent's threads may have held the lock.
            self._lock = threading.Lock()
        with self._lock:
            outcome = self._outcome = Outcome(self._calls, failure)
            self.is_open = False
        if is_child and failure is None:
            with outcome:
                raise RuntimeError("cannot run later after a fork: the parent runs these calls; begin the block in the child")
        return outcome

    def result(self, index: int, method: str) -> Any:
        if not self._outcome:
            raise RuntimeError(f"cannot read the result of {method}: it runs when the block of later ends; read it after the block")
        return self._outcome.result(index, method)
