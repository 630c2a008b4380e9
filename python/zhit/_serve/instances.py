"""Creates and closes a Hit's instance, and finds the methods that requests name."""

from __future__ import annotations

import contextlib
import functools
import gc
from collections.abc import Callable
from types import GeneratorType
from typing import Any

from zhit._serve import parameters
from zhit._serve.handles import Handles, change_attribute, refuse_async
from zhit._serve.naming import Namer
from zhit._wire import classes
from zhit._wire.factories import Target, label
from zhit._wire.keys import Request
from zhit._wire.operations import OPERATIONS, defined_by, shows_fields
from zhit.server import _free


class Owner:
    """The lowest layer of a `Session`."""

    __slots__ = ("_cls", "_end_key", "_factory", "_handles", "_hooks", "_is_closed", "_is_server", "_namer", "_pickles")

    def __init__(self, target: Target, hooks: tuple[str, ...], namer: Namer, is_server: bool) -> None:
        self._factory, self._hooks, self._namer = target, hooks, namer
        self._is_server = is_server
        self._cls = target if isinstance(target, type) else object  # A factory function's result type is unknown until it has run.
        self._handles = Handles(self._cls)
        self._is_closed = False
        self._end_key = ""  # "ask_exit" or "ask_close" while that method still has to run: the key with which a caller asks for it.
        self._pickles = False  # Whether the caller has sent the key.

    def _create(self, request: Request) -> Any:
        instance = self._factory(*request.get("args", ()), **request.get("kwargs", {}))
        if self._cls is not self._factory:
            refuse_async(instance)
            if instance is None:
                raise TypeError(
                    f"cannot open an instance: {label(self._factory)} has returned None; return the object that callers will use"
                )
            self._cls = type(instance)
            self._handles.adopt(self._cls)
        if hasattr(self._cls, "close"):
            self._end_key = "ask_close"
        elif classes.is_context_manager(self._cls):
            instance.__enter__()
            self._end_key = "ask_exit"
        self._handles.instance = instance
        return instance

    def _target(self, request: Request) -> Any:
        if "object" in request:
            return self._handles.find(request["object"])
        return self._create({}) if self._handles.instance is None else self._handles.instance

    def _method(self, request: Request) -> Any:
        """Returns the method, and reports its name unless `_name_early` has done so."""
        name, target, is_named = request["method"], self._handles.instance, False
        if target is None:
            is_named = hasattr(self._cls, name)
            if not self._pickles and self._cls is self._factory:
                classes.check_method(self._cls, name, self._hooks)  # Reject a bad request before creating an instance.
        if is_handle := "object" in request:
            target = self._handles.find(request["object"])
        elif target is None:
            target = self._create({})
        is_generator = self._handles.is_generator(target) if is_handle else type(target) is GeneratorType
        if is_generator and name != "close":
            raise AttributeError(f"cannot call {name:.100} of a generator: use next or close")
        if name.startswith("_"):
            method = self._special_method(target, name)
        else:
            if not self._pickles or name in self._hooks:
                (classes.check_public if self._pickles else classes.check_method)(type(target), name, self._hooks_of(target))
            method = getattr(target, name)
        if "names" in request:
            parameters.refuse_moved(type(target), request)
        if is_handle:
            (self._namer.begin_auxiliary if is_generator else self._namer.begin)(self._name_in(target, name))
        elif not is_named:
            self._namer.begin(name)
        return method

    def _special_method(self, target: Any, name: str) -> Callable[..., Any]:
        if name in OPERATIONS and (self._pickles or name == "__bool__"):
            return functools.partial(OPERATIONS[name], target)
        if name == "__str__" and shows_fields(type(target)):
            return lambda: f"<{type(target).__name__} object>"
        if name in ("__str__", "__format__") and name in defined_by(type(target)):  # The default text would reveal a memory address.
            return lambda *spec: str.__str__(OPERATIONS[name](target, *spec))  # JSON cannot carry a subclass of `str`.
        if self._pickles and name in ("__setattr__", "__delattr__"):
            return functools.partial(change_attribute, target, self._hooks_of(target))
        raise classes.private(type(target), name)

    def _hooks_of(self, target: object) -> tuple[str, ...]:
        return self._hooks if target is self._handles.instance else ()

    def _name_early(self, name: str) -> None:
        """Lets the constructor count as part of the call that needs it. Unknown method names are kept out of the metrics."""
        if self._handles.instance is None and hasattr(self._cls, name):
            self._namer.begin(name)

    def _name_in(self, target: object, name: str) -> str:
        return name if target is self._handles.instance else f"{type(target).__name__}.{name}"

    def _has_end(self) -> bool:
        return hasattr(self._cls, "close") or classes.is_context_manager(self._cls)

    def _closing_method(self) -> str:
        return "__exit__" if classes.is_context_manager(self._cls) else "close"

    def _close(self, failure: BaseException | None) -> None:
        """Closes the generators, newest first, and then the instance. Every step runs even if an earlier one fails."""
        if self._handles.instance is None:
            return
        self._is_closed = True
        self._end_key = ""
        if not (generators := self._handles.generators()):
            self._close_instance(failure)
            return
        with contextlib.ExitStack() as stack:
            stack.callback(self._close_instance, failure)
            for generator in generators:
                stack.callback(generator.close)

    def _close_instance(self, failure: BaseException | None) -> None:
        if hasattr(self._cls, "close"):
            self._handles.instance.close()
        elif classes.is_context_manager(self._cls):
            try:
                self._handles.instance.__exit__(*((None, None, None) if failure is None else (type(failure), failure, None)))
            except BaseException as error:
                if error is not failure:  # The caller already has the original exception.
                    raise

    def _drop_instance(self) -> None:
        """Frees the closed instance, just as the end of a Hit would. The next call creates a new one."""
        held, kind = [self._handles.instance], self._cls
        self._handles.instance, self._is_closed = None, False
        if kind is not self._factory:
            self._cls, self._handles = object, Handles(object)
            self._handles.is_trusted = self._pickles
        if self._is_server and sum(map(gc.is_tracked, gc.get_referents(held[0]))) > gc.is_tracked(kind):  # It may be part of a cycle.
            _free(held)
