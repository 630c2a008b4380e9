"""Sends a function or class argument that the server cannot import: a lambda, or a definition from the script or a notebook.

In the server, all copies from one module share their globals, as they do in the caller. A value that the server assigns to a global stays
until the caller rebinds that name.

Frozen (python/README.md): add no further cases. The exact way is a module, or `import_script=True`."""

from __future__ import annotations

import functools
import importlib
import io
import marshal
import os
import pickle
import sys
import threading
import weakref
from collections.abc import Callable
from types import CodeType, FunctionType
from typing import Any, NamedTuple, TypeVar

from zhit._wire import copies, gaps, symbols
from zhit._wire.aliases import travels_in
from zhit._wire.classes import BY_KEY, KEYS, planned_key
from zhit._wire.markers import CannotReceive

KEPT_COPIES = 1024  # The maximum number of copies that a server caches. Evicted ones are loaded again when needed.
KEPT_MODULES = 256  # The maximum number of caller modules whose globals a server keeps.

_STAMPS = "__zhit_stamps__"  # A global in the server that maps each name to the stamp of the latest binding received from the caller.
_FIXED = ""  # The stamp of a global that callers cannot replace.
_MISSING = object()

Globals = dict[str, Any]
Bindings = list[tuple[Globals, str, str]]  # The globals that a copy depends on, as (namespace, name, stamp).


class CannotCopy(TypeError):
    """An error whose message is complete, so it is passed on unchanged."""


class _Copy(NamedTuple):
    version: str
    data: bytes
    bindings: Bindings


class Sender:
    """The caller's side. Each pool has one."""

    def __init__(self) -> None:
        self.is_in_script: Callable[[Any], bool] = lambda _: False  # Whether the servers get an item by running the script.
        self.is_name_in_script: Callable[[str], bool] = lambda _: False  # The same for a global name.
        self.has_handles = True  # False for an `Executor`, which has no `handles` argument.
        self.keys: set[str] = set()  # The keys of the items that the servers already received with the copy of their class.
        self._copies: weakref.WeakKeyDictionary[Any, _Copy] = weakref.WeakKeyDictionary()
        self._stamps: dict[tuple[int, str], tuple[object, str]] = {}
        self._lock, self._pid = threading.RLock(), os.getpid()

    def forget_script(self) -> None:
        """Call this if the servers will not run the script. Earlier copies refer to its definitions by name."""
        self.is_in_script = self.is_name_in_script = lambda _: False
        self._copies.clear()

    def reduce(self, item: Any) -> Any:
        """Returns the reduce tuple for a class or function, or `NotImplemented` if it can be pickled by name."""
        if self.keys and KEYS.get(item) in self.keys:
            return copies.reduce(item)
        is_imported = (
            type(item) is FunctionType
            and (module := item.__module__) not in copies.SCRIPT
            and getattr(sys.modules.get(module), "__dict__", {}).get(item.__qualname__) is item
        )
        if is_imported or self.has_name(item):
            return NotImplemented
        with self._own_lock():
            if is_passing(item):
                return _receive, (None, self._copy(item).data)
            copy = self._copies.get(item)
            if not copy or any(self.stamp(names, name) != stamp for names, name, stamp in copy.bindings):
                copy = self._copies[item] = self._copy(item)
        return _receive, (copy.version, copy.data)

    def reduce_symbol(self, symbol: Any) -> Any:
        """Like `reduce`, for a sentinel, an alias or a type variable."""
        if self.has_symbol(symbol):
            return NotImplemented
        try:
            _pickler_class()
        except ImportError:  # An `in_process` pool works without cloudpickle, because it finds the symbol by its name.
            return NotImplemented
        with self._own_lock():
            return _receive, (None, self._copy(symbol).data)

    def _own_lock(self) -> threading.RLock:
        if self._pid != os.getpid():  # After a fork, the lock may still be held by one of the parent's threads.
            self._lock, self._pid = threading.RLock(), os.getpid()
        return self._lock

    def has_symbol(self, symbol: Any) -> bool:
        if not symbols.is_global(symbol):
            return False
        return self.is_name_in_script(symbol.__name__) if symbol.__module__ in copies.SCRIPT else not copies.is_local(symbol)

    def has_name(self, item: Any) -> bool:
        if copies.lacks_module(item):
            return _is_named(item) and self.is_in_script(item)
        return type(item) is not FunctionType or _is_named(item)

    def stamp(self, names: Globals, name: str) -> str:
        """Returns a token that changes whenever the name is bound to a different object."""
        value, known = names.get(name, _MISSING), self._stamps.get((id(names), name))
        if not known or known[0] is not value:
            known = self._stamps[id(names), name] = value, os.urandom(8).hex()
        return known[1]

    def _copy(self, item: Any) -> _Copy:
        problem = f"cannot send {copies.label(item)}: the servers cannot import it, and"
        try:
            pickler_class = _pickler_class()
        except ImportError:
            raise CannotCopy(f"{problem} copying it needs cloudpickle; run `pip install cloudpickle`, or move it into a module") from None
        bindings: Bindings = []

        def new_pickler(extras: copies.Extras) -> Any:
            bindings.clear()
            return pickler_class(item, extras, self, bindings)

        try:
            pickler = copies.dump(item, new_pickler)
            # A nested class's copy has only its own name, so top-level definitions come last, and win in the server's `__main__`.
            pickler.dump({KEYS[each]: each for each in sorted(pickler.copied, key=lambda each: "." not in each.__qualname__)})
        except Exception as error:
            used = [(name, names[name]) for names, name, _ in reversed(bindings) if name in names]
            is_picklable = new_pickler(copies.Extras.NONE).is_picklable
            name = next((name for name, value in used if not isinstance(value, (type, FunctionType)) and not is_picklable(value)), None)
            has_option = not self.has_handles and item.__module__ in copies.SCRIPT
            raise CannotCopy(
                f"{problem} cannot copy {f'the global {name}' if name else 'all that it uses'} ({error}); "
                "create such objects in the server, or move the definition to the top level of a module"
                + (", or keep it at the top level of your script and pass import_script=True" if has_option else "")
            ) from error
        return _Copy(os.urandom(8).hex(), pickler.file.getvalue(), bindings)


def _is_named(item: Any) -> bool:
    try:
        return functools.reduce(getattr, item.__qualname__.split("."), sys.modules[item.__module__]) is item
    except (AttributeError, KeyError):
        return False


def is_passing(item: Any) -> bool:
    """Returns whether a function needs a fresh copy in every message, because its closure variables or defaults may have changed."""
    return type(item) is FunctionType and bool(item.__closure__ or item.__defaults__ or item.__kwdefaults__) and not _is_named(item)


class _Module(NamedTuple):
    """A placeholder for a function's globals."""

    names: Globals

    def is_importable(self) -> bool:
        name = self.names.get("__name__")
        module = sys.modules.get(name or "")
        return name not in copies.SCRIPT and module is not None and vars(module) is self.names and not copies.is_invented(module)


class _Process:
    token = os.urandom(8).hex()

    @classmethod
    def renew(cls) -> None:
        cls.token = os.urandom(8).hex()


@functools.cache
def _pickler_class() -> Any:
    class Pickler(copies.pickler_class()):  # type: ignore[misc]
        def __init__(self, item: Any, extras: copies.Extras, sender: Sender, bindings: Bindings) -> None:
            super().__init__(item, extras)
            self._sender, self.bindings = sender, bindings

        def for_trial(self) -> Any:
            return Pickler(self._root, copies.Extras.NONE, self._sender, [])

        def copies_globals(self, function: FunctionType) -> bool:
            return not _Module(function.__globals__).is_importable()

        def has_symbol(self, symbol: Any) -> bool:
            # Don't rely on the script for a type variable: a server may stop running the script before it defines one.
            return bool(super().has_symbol(symbol)) if type(symbol) is TypeVar else self._sender.has_symbol(symbol)

        def reducer_override(self, value: Any) -> Any:
            if type(value) is CodeType:  # cloudpickle may drop the file name, which tracebacks need.
                return marshal.loads, (marshal.dumps(value),)
            if type(value) is _Module:
                if value.is_importable():
                    return _imported, (value.names["__name__"],)
                about = {name: value.names.get(name) for name in ("__name__", "__package__", "__file__") if name in value.names}
                return _shared, (f"{_Process.token}:{id(value.names)}", about)
            if copies.is_definition(value) and copies.lacks_module(value) and self._sender.has_name(value):
                return NotImplemented
            return super().reducer_override(value)

        def by_value(self, item: Any, make: Any, arguments: tuple[Any, ...], state: Any, fill: Any) -> Any:
            key = KEYS.setdefault(item, planned_key(item))
            BY_KEY[key] = item
            bindings = {}
            if type(item) is FunctionType:
                module, used = _Module(item.__globals__), state[1]["__globals__"]
                arguments, state = (item.__code__, module, *arguments[2:]), (state[0], {**state[1], "__globals__": {}})
                # The caller may bind any of the code's names later. Attribute names slip in, but are harmless.
                for name in () if module.is_importable() else {*used, *gaps.all_names(item.__code__)}:
                    self.bindings.append((module.names, name, stamp := self._sender.stamp(module.names, name)))
                    if name in used:
                        bindings[name] = stamp, used[name]
            return _find_or_make, (None if is_passing(item) else key, make, arguments), (fill, state, bindings), None, None, _fill

    return Pickler


# The server's side


class _Received(NamedTuple):
    item: Any
    definitions: list[Any]  # Keeps the definitions that the item uses alive, and with them their keys.
    in_script: dict[str, Any]


_kept: dict[str, _Received] = {}  # Keyed by version.
_in_script: dict[str, Any] = {}  # Copies of the top-level definitions in a caller's script, keyed by name.
_modules: dict[str, Globals] = {}
_fixed: dict[object, Globals] = {}  # The globals that the initializer prepared, keyed by module file.
_replayed: Globals | None = None  # The script's globals during a replay.
_lock = threading.RLock()


def prefer_script() -> None:
    """Makes the definitions in `__main__` replace their recorded copies, so that a replay picks up fixes. Call this after `initialize`."""
    global _replayed
    _replayed = vars(sys.modules["__main__"])
    _replayed[_STAMPS] = dict.fromkeys(_fixed.get(_file_of(_replayed), ()), _FIXED)


def _original_of(copy: Any, script: Globals) -> Any:
    own: Any = script.get(copy.__qualname__)
    if type(own) is not type(copy) or own.__module__ != copy.__module__ or own.__module__ != "__main__":
        return copy
    if type(own) is FunctionType:  # The name may be bound to a decorator's wrapper.
        from inspect import unwrap

        own = unwrap(own)
        if type(own) is not FunctionType or own.__code__.co_name != copy.__code__.co_name or copy.__closure__:
            return copy
    KEYS.setdefault(own, os.urandom(8).hex())  # Having a key stops `_fill` from overwriting it.
    return own


def initialize(initializer: Callable[..., object], args: tuple[Any, ...]) -> None:
    """Runs the initializer. From then on, all callers use the globals that it prepared.

    An imported script and the copies made from it have separate globals, so both are updated."""
    script = vars(sys.modules["__main__"])
    before = dict(script)
    initializer(*args)
    _fixed.update({_file_of(names): names for names in _modules.values()})
    if file := _file_of(script):
        used = gaps.all_names(initializer.__code__) if getattr(initializer, "__globals__", None) is script else ()
        names = _fixed.setdefault(file, {})
        names.update({name: value for name, value in script.items() if name in used or before.get(name, _MISSING) is not value})
        script.update({name: value for name, value in names.items() if not name.startswith("__")})
    for names in (*_modules.values(), *_fixed.values()):
        names[_STAMPS] = dict.fromkeys(names, _FIXED)


def _file_of(names: Globals) -> str | None:
    return os.path.normpath(file) if (file := names.get("__file__")) else None


def _keep(table: dict[str, Any], key: str, value: object, limit: int) -> None:
    table.pop(key, None)
    table[key] = value
    if len(table) > limit:
        del table[next(iter(table))]


def _by_script_names(definitions: list[Any]) -> dict[str, Any]:
    """Lets pickle find the script's classes in `__main__`, in case a job pickles their objects. Existing names there are left alone."""
    if named := copies.by_script_names(definitions):
        vars(sys.modules["__main__"]).setdefault("__getattr__", _script_attribute)
    return named


def _script_attribute(name: str) -> Any:
    if name not in _in_script:
        raise AttributeError(f"module '__main__' has no attribute {name!r}")
    return _in_script[name]


# Pickles refer to the following functions by name.


@travels_in("zhit.senders")
def _receive(version: str | None, data: bytes) -> Any:
    with _lock:
        if not (found := _kept.get(version or "")):
            unpickler = pickle.Unpickler(io.BytesIO(data))
            try:
                item, keyed = unpickler.load(), unpickler.load()
            except Exception as error:
                raise CannotReceive(
                    f"cannot load the copy of a function or class: {type(error).__name__}: {error}; "
                    "define it in a module that the servers can import, or pass import_script=True to an Executor"
                ) from error
            for key, each in keyed.items():
                KEYS.setdefault(each, key)
                BY_KEY.setdefault(key, each)
            found = _Received(item, list(keyed.values()), _by_script_names([*keyed.values(), item]))
        if version:
            _keep(_kept, version, found, KEPT_COPIES)
        _in_script.update(found.in_script)
        copies.publish(found.in_script)
        return found.item


@travels_in("zhit.senders")
def _imported(module: str) -> Globals:
    return vars(importlib.import_module(module))


@travels_in("zhit.senders")
def _shared(token: str, about: Globals) -> Globals:
    if _replayed and about.get("__name__") == "__main__":
        return _replayed
    if (names := _modules.get(token)) is None:
        fixed = _fixed.get(_file_of(about), {_STAMPS: {}})
        stamps = {name: stamp for name, stamp in fixed[_STAMPS].items() if stamp == _FIXED}
        names = {**{name: fixed[name] for name in stamps if name in fixed}, **about, _STAMPS: stamps}
    _keep(_modules, token, names, KEPT_MODULES)
    return names


@travels_in("zhit.senders")
def _find_or_make(key: str | None, make: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
    if key and (item := BY_KEY.get(key)) is not None:
        return item
    return _original_of(make(*arguments), _replayed) if _replayed else make(*arguments)


@travels_in("zhit.senders")
def _fill(item: Any, parts: tuple[Callable[[Any, Any], None], Any, dict[str, tuple[str, object]]]) -> None:
    """Fills in a copy and updates its globals. A class that the server already has keeps its attributes."""
    fill, state, bindings = parts
    if item not in KEYS:
        fill(item, state)
    if bindings and (stamps := item.__globals__.get(_STAMPS)) is not None:
        for name, (stamp, value) in bindings.items():
            if stamps.get(name) not in (stamp, _FIXED):
                stamps[name], item.__globals__[name] = stamp, value


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_Process.renew)
