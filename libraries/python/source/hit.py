# Calls the user's functions over the life of one Hit.

from __future__ import annotations

import contextlib
import contextvars
import functools
import sys
from collections.abc import Callable, Iterator
from types import FunctionType
from typing import Any

from .connection import _Connection
from .constants import BAD_REQUEST
from .context import _announce_thread
from .cycles import _free
from .logs import _log
from .process import _exit_if_child
from .requests import answer_requests
from .serve import _Library
from .state import _CO_VARARGS, Failed, Reply, _before_first_hit, thread


def _with_resource(function: Callable[..., Any], resource: object) -> Callable[[], Any]:
    """Binds `resource`, the result of `setup`, to `function` if it accepts an argument. None is bound only to a required parameter."""
    if _takes_nothing(function):
        return function  # This spares most servers the slow import of `inspect`.
    is_passed = resource is not None
    try:
        import inspect
    except (ImportError, PermissionError):  # The program dropped its privileges before it called `serve`.
        return functools.partial(function, resource) if is_passed else function
    options: dict[str, Any] = {}
    if sys.version_info >= (3, 14):  # An annotation may name a class that only type checkers import.
        import annotationlib

        options["annotation_format"] = annotationlib.Format.STRING
    try:
        inspect.signature(function, **options).bind(*[resource] * is_passed)
    except ValueError:  # A function in C may have no signature.
        pass
    except TypeError:
        is_passed = not is_passed
    return functools.partial(function, resource) if is_passed else function


def _takes_nothing(function: Callable[..., Any]) -> bool:
    """Whether this is a plain function without parameters. For all others, only `inspect` knows the signature."""
    if type(function) is not FunctionType or vars(function):
        return False
    return not (function.__code__.co_argcount or function.__code__.co_kwonlyargcount or function.__code__.co_flags & _CO_VARARGS)


def _call_and_log(function: Callable[..., object], *arguments: object) -> None:
    """Calls a cleanup function and logs any exception, so that the remaining cleanup still runs."""
    try:
        function(*arguments)
    except (Exception, SystemExit) as error:  # noqa: BLE001
        _exit_if_child(error)
        _log(error)
    _exit_if_child()


class _Contexts:
    """Keeps a Hit's context variables, such as its user or its decimal precision, from reaching the thread's next Hit."""

    are_fresh = True  # Only an `Executor` clears this.

    def new_runner(self) -> Callable[..., Any]:
        """Returns a function like `Context.run`, for a copy of the current context."""
        if not self.are_fresh:
            return lambda function, *arguments: function(*arguments)
        run = contextvars.copy_context().run
        decimal: Any = sys.modules.get("decimal")
        if hasattr(decimal, "getcontext") and hasattr(decimal, "setcontext"):  # Its variable holds an object that programs modify in place.
            run(decimal.setcontext, run(decimal.getcontext).copy())
        return run


_contexts = _Contexts()


class _Hit:
    """Calls the functions of `serve` for one connection, whose options have been read."""

    def __init__(self, library: _Library, open: Callable[[], Any], resource: object = None) -> None:
        self.library, self.open, self.resource = library, open, resource
        self.states: list[Any] = []  # Empty until the first request, because zhit also connects to check that this server works.
        self.errors: list[BaseException] = []  # Why `open` has failed.

    def serve(self, connection: _Connection) -> None:
        thread.connection = connection
        _announce_thread(connection.slot)
        try:
            # Call `open` before reading the request: if the process dies while it is unread, zhit can retry it on another server.
            if connection.has_input() and not thread.is_broadcast:
                self.begin()
            answer_requests(connection, self.answer)
        except ConnectionError:
            pass
        finally:
            _exit_if_child(sys.exc_info()[1])
            try:
                self.end()
            finally:
                thread.connection = None

    def begin(self) -> None:
        try:
            if _before_first_hit:
                with contextlib.suppress(IndexError):  # Another thread was faster.
                    _before_first_hit.pop()()
            self.states.append(self.open())
        except (Exception, SystemExit) as error:  # noqa: BLE001 - it ends only the first request
            _exit_if_child(error)
            self.errors.append(error)
        _exit_if_child()

    def answer(self, request: Iterator[bytes]) -> Reply:
        if thread.is_broadcast:
            if not self.library.broadcast:
                raise Failed(BAD_REQUEST, "this server does not answer broadcasts")
            return self.library.broadcast(b"".join(request))
        if self.errors:
            raise self.errors.pop()
        body = request if self.library.stream else b"".join(request)
        if not self.states:
            self.states.append(self.open())
        return self.library.call(self.states[0], body)

    def end(self) -> None:
        for error in self.errors:  # No request has reported it.
            _log(error)
        if self.states and self.library.close:
            _call_and_log(self.library.close, self.states[0])
        _free(self.states, self.resource)
