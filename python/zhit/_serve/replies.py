"""Encodes results and exceptions in the form that the caller has asked for."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable
from types import MemberDescriptorType
from typing import Any, Literal, Optional

from zhit._serve import breakpoints, functions, refusals, tables
from zhit._serve.handles import refuse_async
from zhit._serve.instances import Owner
from zhit._wire import pickles, plain
from zhit._wire.failures import pack_error
from zhit._wire.keys import Reply, Request
from zhit._wire.messages import Packed, marked, pack
from zhit._wire.values import Encoder, LimitError, Refer, are_plain
from zhit.server import _exit_if_child

NEEDS_PICKLE = "pass pickle=True to the Pool, and --pickle to zhit.host"
# The result encodings. Each constant doubles as the advice shown for a value that the encoding cannot represent.
PICKLE, JSON = "", f". To send such values, {NEEDS_PICKLE}"
MARKERS = ". From a sandbox, return plain data, numpy arrays, or the dataclasses, named tuples and enums of zhit.Sandbox(types=[...])"
METHOD_HAS_RUN, JOB_HAS_RUN = ". The method has run", ". The job has run"

# Where a result came from. Only "call" and "lookup" may create handles. "scalars" means a job's scalar, or a whole chunk.
Source = Literal["call", "lookup", "job", "scalars"]
Convert = Callable[[object, Optional[Refer]], tuple[Any, Encoder]]  # Encodes a result in a form that the caller has asked for.


class Replier(Owner):
    """The layer of a `Session` that writes its replies."""

    __slots__ = ("_begun", "_form", "_has_plain_results", "_names_flags", "_plain_head", "_tables_from")

    _begun: Literal["", "all", "each"]  # The current request's action, if it has several calls and any of them may have run.
    _form: str
    _has_plain_results: bool  # Cleared by the first non-plain result, because failed attempts at the fast path cost time.
    _names_flags: bool  # Whether the current request accepts `members`.
    _plain_head: bytes  # The prefix of an executor's later jobs. Set once the executor has sent the key.
    _tables_from: int | None  # The caller's key `tables`.

    def _encode(self, value: object, source: Source, reply: Reply) -> Packed:
        """Encodes any result as a reply. `reply` may already contain other keys."""
        if are_plain((value,)):
            reply["value"] = value
            return pack(reply)
        convert = with_members if self._names_flags else None if self._tables_from is None else self._tabulate
        if self._plain_head and self._has_plain_results and source in ("job", "scalars"):
            if short := plain.pack(plain.RESULT, value):
                return short
            self._has_plain_results = False
        if source == "scalars" or (source == "job" and self._cls is functions.Executor):
            return pack_result(reply, value, refuse_async if source == "scalars" else None, self._form, JOB_HAS_RUN, convert)
        if source == "job":
            return self._safe_from_close(pack_result(reply, value, self._handles.refuse, self._form, METHOD_HAS_RUN, convert))
        before = self._handles.last
        refer = functools.partial(self._handles.refer_in, reply, value)
        try:
            return pack_result(reply, value, refer, self._form, METHOD_HAS_RUN if source == "call" else "", convert)
        except BaseException:
            self._handles.release(list(range(before + 1, self._handles.last + 1)))  # The caller will never see these handles.
            raise

    def _tabulate(self, value: object, refer: Refer | None) -> tuple[Any, Encoder]:
        """Replies inside a chunk must not grow: their lengths count towards `max_reply` together with its other results."""
        return tables.encode(value, refer, self._handles, self._tables_from or 0, self._begun != "each")

    def _safe_from_close(self, packed: Packed) -> Packed:
        """Copies a job's reply if it may point into memory that `close` frees."""
        return [bytes(part) for part in packed] if isinstance(packed, list) and self._has_end() else packed

    def _error_reply(self, error: BaseException, request: Request | None = None) -> Packed:
        _exit_if_child(error)
        if self._is_server:
            error = breakpoints.explained(error)
        if not (is_ordinary := request and self._is_ordinary(error, request)):
            self._namer.raised(error)
        elif request.get("do") == "get":
            self._namer.begin_auxiliary()
        refusals.explain(error)
        reply = pack_error(error, Encoder(self._handles.refuse, self._names_flags), self._form == PICKLE)
        return marked(reply, b"ordinary") if is_ordinary and request and "traceparent" in request else reply

    def _is_ordinary(self, error: BaseException, request: Request) -> bool:
        """Returns whether the exception is normal control flow rather than an error: the end of an iteration, or a missing attribute."""
        if request.get("do") == "get" and isinstance(error, AttributeError) and self._handles.instance is not None:
            with contextlib.suppress(Exception):  # The request may be invalid.
                member = getattr(type(self._target(request)), request["name"], None)
                return member is None or type(member) is MemberDescriptorType  # If a property raised the error, it may be a bug.
        if "probe" in request:
            return isinstance(error, (IndexError, StopIteration))
        return request.get("method") == "__next__" and isinstance(error, StopIteration)


def with_members(value: object, refer: Refer | None) -> tuple[Any, Encoder]:
    """Uses no tables, because their columns have no room for `members`."""
    encoder = Encoder(refer, names_flags=True)
    return encoder.encode(value), encoder


def pack_result(reply: Reply, value: object, refer: Refer | None, form: str, note: str, convert: Convert | None = None) -> Packed:
    refuse_async(value)
    try:
        if not convert:
            return pickles.pack_result(reply, value, refer, form == PICKLE)
        reply["value"], encoder = convert(value, refer)
        return pack(reply, encoder.buffers)
    except (TypeError, ValueError) as error:
        raise with_advice(error, form, note) from error.__cause__


def with_advice(error: TypeError | ValueError, form: str, note: str) -> Exception:
    advice = "" if isinstance(error, LimitError) else form
    return (TypeError if isinstance(error, TypeError) else ValueError)(f"{error}{note}{advice}")
