"""Runs jobs and chunks. Each job, and each item of a chunk, gets a new instance, unless it is an executor's function."""

from __future__ import annotations

from collections.abc import Sequence
from time import monotonic
from typing import Any

from zhit import _warning, server
from zhit._serve import chunks, directory, functions, together
from zhit._serve.ending import Sigint
from zhit._serve.handles import refuse_async
from zhit._serve.replies import JOB_HAS_RUN, METHOD_HAS_RUN, PICKLE, Replier, with_advice
from zhit._serve.requests import required
from zhit._wire.keys import Request
from zhit._wire.messages import Packed, joined, marked
from zhit._wire.values import SCALARS
from zhit.client import Lost
from zhit.server import _contexts, _exit_if_child, thread

CHECK_SECONDS = 0.01  # How often a chunk checks, between items, for an expired deadline or a disconnected caller.


class JobRunner(Replier):
    """The layer of a `Session` that runs jobs."""

    __slots__ = ("_bare_method",)

    _bare_method: str | None  # A method that already passed an earlier job's checks, on a class with nothing to close.

    def _run_job(self, request: Request) -> Packed:
        args = request.get("args", ())
        if self._cls is functions.Executor and self._pickles:
            return self._run_function(args)
        self._name_early(request["method"])
        outcome = self._run_method(request, args, request.get("kwargs", {}), None)
        return _as_reply(outcome) if type(outcome) is list else self._encode(outcome, "scalars", {})

    def _run_function(self, job: Sequence[Any]) -> Packed:
        """`job` holds the function, its positional arguments and, optionally, its keyword arguments."""
        self._is_closed = True
        try:
            self._namer.begin(functions.name_of(job[0]))
            value = job[0](*job[1], **job[2]) if len(job) > 2 else job[0](*job[1])
            if _warning.pending:
                _warning.raise_pending()
            _exit_if_child()
            return self._encode(value, "job", {})
        except BaseException as error:  # noqa: BLE001 - sent to the caller
            return _as_reply(self._failed(error))

    def _run_method(self, request: Request, args: Sequence[Any], kwargs: dict[str, Any], results: chunks.Results | None) -> chunks.Outcome:
        try:
            if self._is_server and _contexts.are_fresh and self._handles.instance is None:  # Other jobs may share this Hit.
                return _contexts.new_runner()(self._call_and_close, request, args, kwargs, results)
            return self._call_and_close(request, args, kwargs, results)
        except BaseException as error:  # noqa: BLE001 - sent to the caller
            return self._failed(error)

    def _call_and_close(
        self, request: Request, args: Sequence[Any], kwargs: dict[str, Any], results: chunks.Results | None
    ) -> chunks.Outcome:
        # A bare job needs no checks and leaves nothing to close.
        is_bare = request["method"] == self._bare_method and self._handles.instance is None and "object" not in request
        try:
            if is_bare:
                self._is_closed = True
                self._handles.instance = self._factory()
                method = getattr(self._handles.instance, request["method"])
            else:
                method = self._method(request)
            value = outcome = method(*args, **kwargs)
            if _warning.pending:
                _warning.raise_pending()
            _exit_if_child()
            if not is_bare:
                self._remember_if_bare(request)
            if type(value) not in SCALARS:  # Encode it now, before `close` or a later item of the chunk can mutate it.
                outcome = (results and results.pack_row(value, self._handles.refuse)) or self._snapshot(value, results)
        except BaseException as error:
            _exit_if_child(error)
            if not is_bare:
                self._close_job(error)
            raise
        if not is_bare:
            self._close_job(None)
        return outcome

    def _snapshot(self, value: object, results: chunks.Results | None) -> chunks.Outcome:
        if not (results and results.pickler):
            return _as_list(self._encode(value, "job", {}))
        refuse = None if self._cls is functions.Executor else self._handles.refuse
        refuse_async(value)
        try:
            outcome = results.pickler.pack(value, refuse)
        except (TypeError, ValueError) as error:
            raise with_advice(error, PICKLE, METHOD_HAS_RUN if refuse else JOB_HAS_RUN) from error.__cause__
        if isinstance(outcome, tuple):
            return outcome[0], results.builtin if outcome[1] else results.encoded
        return _as_list(self._safe_from_close(outcome))

    def _failed(self, error: BaseException) -> list[Any]:
        """Returns the reply of a job that raised `error`."""
        _exit_if_child(error)
        if isinstance(error, KeyboardInterrupt) and self._may_be_ctrl_c():
            raise error
        return _as_list(self._error_reply(error))

    def _may_be_ctrl_c(self) -> bool:
        return not self._is_server or Sigint.may_have_come()

    def _remember_if_bare(self, request: Request) -> None:
        is_own = self._cls is self._factory and "object" not in request
        if is_own and not request["method"].startswith("_") and not self._has_end():
            self._bare_method = request["method"]

    def _close_job(self, failure: BaseException | None) -> None:
        """Rolls back if the caller has stopped waiting, because it will report an error, and may run the job again."""
        if failure is None and self._end_key == "ask_exit" and together.is_abandoned():
            failure = Lost("the caller stopped waiting before the end of its job")
        self._close(failure)

    def _run_chunk(self, request: Request) -> Packed:
        """Runs a chunk and marks the reply with `ran`. If that mark is missing, the caller resends each item separately."""
        items = next(iter(request.get("args", ())), None)
        if self._handles.instance is not None or type(items) is not list:
            raise ValueError("cannot run a chunk: it needs a list of items, and a Hit without an instance")
        name, has_functions = required(request, "method"), self._cls is functions.Executor and self._pickles
        if has_functions and items and items[0]:
            self._namer.begin(functions.name_of(items[0][0]))
        else:
            self._name_early(name)
        results = chunks.Results(request.get("accept", ()) if self._form == PICKLE else ())
        self._begun = "each"
        try:
            if has_functions:
                self._run_functions(items, results)
            else:
                self._run_methods(request, items, results)
            reply = results.pack(lambda value: self._encode(value, "scalars", {}), self._error_reply)
        except Exception as error:  # noqa: BLE001 - sent to the caller
            reply = self._error_reply(error)
        self._is_closed = True
        return marked(reply, b"ran")

    def _run_functions(self, items: list[Any], results: chunks.Results) -> None:
        """For small items, each bytecode in this loop is about a percent of a `map`'s time."""
        values, pack_row, pending, process = results.values, results.pack_row, _warning.pending, server._process
        check_at = monotonic() + CHECK_SECONDS
        for function, args in items:
            try:
                value = function(*args)
                if pending or server._process != process:
                    _warning.raise_pending()
                    _exit_if_child()
                if type(value) in SCALARS:
                    values.append(value)
                else:
                    results.add(pack_row(value, None) or self._snapshot(value, results))
                    value = None  # Frees the result before the next item runs.
            except BaseException as error:  # noqa: BLE001 - sent to the caller
                value = None
                results.add(self._failed(error))
            if monotonic() > check_at:
                check_at = self._check_caller()

    def _check_caller(self) -> float:
        """Ends the chunk if its caller no longer waits for it. Returns the time of the next check."""
        if self._is_server and thread.connection and thread.connection.is_cancelled():
            raise Lost("cannot finish the chunk: its caller has stopped waiting")
        return monotonic() + CHECK_SECONDS

    def _run_methods(self, request: Request, items: list[Any], results: chunks.Results) -> None:
        check_at = monotonic() + CHECK_SECONDS
        for args in items:
            results.add(self._run_method(request, args, {}, results))
            if self._handles.instance is not None:
                self._drop_instance()
            if self._is_server:
                directory.restore()
            if monotonic() > check_at:
                check_at = self._check_caller()


def _as_reply(parts: list[Any]) -> Packed:
    """Undoes `_as_list`. In a `Packed` list, the first part must be just the line."""
    return parts if len(parts) > 1 else joined(parts)


def _as_list(reply: Packed) -> list[Any]:
    return [reply] if isinstance(reply, bytes) else reply
