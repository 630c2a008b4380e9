"""Names, finds and imports classes, and decides which of their methods are available to callers."""

from __future__ import annotations

import contextlib
import functools
import importlib
import os
import sys
import weakref
from collections.abc import Callable, Iterable, Sequence
from types import FunctionType, MethodType
from typing import Any

from zhit._wire import factories, lazy
from zhit._wire.factories import Target
from zhit.client import _importing

CLASSES_KEPT = 256  # The maximum number of classes whose method names are cached.
NATIVE = "native:"  # The prefix of a C server's handle and error names.

_WRAPPERS = (classmethod, staticmethod, functools.partialmethod, functools.singledispatchmethod)
_CO_COROUTINE = 0x80  # Same value as `inspect.CO_COROUTINE`.
# A program may receive exceptions and values from these standard modules without importing them itself.
_ON_DEMAND = {
    *("_hashlib", "_lzma", "_queue", "compression.zstd", "_zstd", "dataclasses", "dis", "inspect", "ipaddress", "locale", "pathlib"),
    *("pathlib._abc", "pkgutil", "queue", "shutil", "ssl", "subprocess", "urllib.parse", "zlib"),
}

# The classes and functions that this process has sent or received as copies (copies.py). They need keys, as their names aren't unique.
KEYS: weakref.WeakKeyDictionary[Any, str] = weakref.WeakKeyDictionary()
BY_KEY: weakref.WeakValueDictionary[str, Any] = weakref.WeakValueDictionary()
SYMBOLS: dict[str, Any] = {}  # The same for sentinels and aliases (symbols.py), which don't support weak references.
PUBLISHED: dict[str, object] = {}  # The copies that a server has added to its `__main__`. Another caller's class may share a name.
_planned: weakref.WeakKeyDictionary[Any, str] = weakref.WeakKeyDictionary()
_preloaded: weakref.WeakSet[Target] = weakref.WeakSet()  # Only for these classes is `preload` a hook rather than an ordinary name.


def planned_key(item: object) -> str:
    """Returns the key that a definition has, or will have once it is copied. An annotation may mention it before that (mentions.py)."""
    return KEYS.get(item) or _planned.setdefault(item, os.urandom(8).hex())


def name_of(cls: type) -> str:
    """Returns a name such as "pdf:Pdf". A multiprocessing child calls the script `__mp_main__`, which becomes `__main__` here."""
    module = "__main__" if cls.__module__ == "__mp_main__" else cls.__module__
    return f"{module}:{cls.__qualname__}"


def exact_name_of(cls: type) -> str:
    """Returns the name that another process passes to `find_class`. For a copied class, it includes the key: "__main__#c0ffee:Point"."""
    key = KEYS.get(cls) if KEYS else None
    return name_of(cls).replace(":", f"#{key}:", 1) if key else name_of(cls)


def find_class(name: str) -> type | None:
    """Returns the class, provided that its module is already imported or listed in `_ON_DEMAND`."""
    found = find(name)
    return found if issubclass(type(found), type) else None


def find_received_class(name: str) -> type | None:
    """Like `find_class`, but for a value or exception that has arrived. A lazy import of this process counts as an import."""
    found = find(name)
    if found is None and lazy.PLACEHOLDER:
        lazy.resolve(name.partition(":")[0])
        found = find(name)
    if type(found) is lazy.PLACEHOLDER:  # A package exports the class lazily.
        with contextlib.suppress(Exception):
            found = found.resolve()
    return found if issubclass(type(found), type) else None


def find(name: str) -> Any:
    """Looks up a name from the wire. It bypasses `__getattr__`, which could trigger an import."""
    module, _, path = name.partition(":")
    module, _, key = module.partition("#")
    if key and (copied := BY_KEY.get(key)) is not None:
        return copied
    if module in _ON_DEMAND:
        with _importing, contextlib.suppress(ImportError, OSError):  # The module may be missing, or file descriptors exhausted.
            importlib.import_module(module)
    found: Any = sys.modules.get(module)
    for part in path.split("."):
        try:
            found = object.__getattribute__(found, "__dict__").get(part)
        except AttributeError:
            return None
        if module == "__main__" and found is PUBLISHED.get(part):
            return None
    return found


def split_target(target: str) -> tuple[str, str]:
    """Splits a target into its module and class name."""
    module, _, path = target.rpartition(":")
    if not module or not all(part.isidentifier() for part in path.split(".")):
        raise ValueError(
            f"cannot use the class {target!r}: write MODULE:CLASS, such as 'pdf:Pdf', and define the class outside any function"
        )
    return module, path


def add_to_path(target: str) -> str:
    """Makes a target such as "lib/pdf.py:Pdf" importable, and returns the name to pass to `load`."""
    module, name = split_target(target)
    if not (module.endswith(".py") and os.path.isfile(module)):
        if os.sep in module:
            path = os.path.abspath(module)
            raise FileNotFoundError(f"cannot load {name}: {path} is not a Python file; check the path and the working directory")
        return target
    if sys.path[:1] != [folder := os.path.dirname(os.path.abspath(module))]:
        sys.path.insert(0, folder)
    return f"{os.path.basename(module).removesuffix('.py')}:{name}"


def load(target: str) -> Target:
    """Imports a class or a factory, such as "pdf:Pdf". Never pass a name from the wire."""
    module, path = split_target(target)
    cls: object = functools.reduce(getattr, path.split("."), importlib.import_module(module))
    if not callable(cls):
        raise TypeError(f"cannot serve {target}: it is a {type(cls).__name__}; name a class, or a function that returns the instance")
    return cls


def name_of_target(target: Target) -> str:
    return name_of(target) if isinstance(target, type) else factories.name_of(target)


def check(cls: Target) -> None:
    """Raises an error if `setup` or `handles` has the wrong form."""
    if not isinstance(cls, type):
        factories.check(cls)
        return
    _check_decorator(cls, "setup")
    handles = getattr(cls, "handles", ())
    if not isinstance(handles, (tuple, list, set, frozenset)) or not all(isinstance(kind, type) for kind in handles):
        raise TypeError(f"cannot use {cls.__name__}.handles: write a tuple of classes, such as handles = (Page,)")
    if defined := [name for name in hooks_of(cls) if _is_async(getattr(cls, name, None))]:
        raise TypeError(f"cannot call {cls.__name__}.{defined[0]}: a server has no event loop; write def instead of async def")


def _check_decorator(cls: type, name: str) -> None:
    hook = _member(cls, name)
    if (
        type(hook) is FunctionType
        and hook.__code__.co_varnames[: min(hook.__code__.co_argcount, 1)] in ((), ("cls",))
        and not hasattr(hook, "__wrapped__")
    ):
        raise TypeError(f"cannot call {cls.__name__}.{name}: it runs before any instance exists; add @classmethod")


def hooks_of(cls: Target) -> tuple[str, ...]:
    """Returns the names of the methods that zhit calls itself, which are off limits to callers."""
    hooks = ("setup", "close") if hook_of(cls, "setup") else ("close",)
    return (*hooks, "preload") if _preloaded and cls in _preloaded else hooks


def import_all(modules: Iterable[str]) -> None:
    for module in modules:
        importlib.import_module(module)


def preload(cls: Target, arguments: Callable[[], Sequence[Any]]) -> None:
    """Call this before `set_up` if the pool has the argument `preload`."""
    if isinstance(cls, type):
        _check_decorator(cls, "preload")
    if hook := hook_of(cls, "preload"):
        _preloaded.add(cls)
        check(cls)
        hook(*arguments())


def set_up(cls: Target, arguments: Sequence[Any] = ()) -> None:
    if setup := hook_of(cls, "setup"):
        setup(*arguments)
    elif arguments and not isinstance(cls, type):
        raise TypeError(
            f"cannot pass arguments to the setup of {factories.label(cls)}: a function has none; serve a class with a classmethod setup"
        )
    elif arguments and cls not in _preloaded:
        problem = (
            "it is an ordinary method; add @classmethod"
            if hasattr(cls, "setup")
            else "the class has no such method; add a classmethod setup"
        )
        raise TypeError(f"cannot pass arguments to {cls.__name__}.setup: {problem}")


def teardown_of(cls: Target) -> Callable[[], object] | None:
    return hook_of(cls, "teardown")


def hook_of(cls: Target, name: str) -> Callable[..., object] | None:
    """Returns the hook if it is a classmethod or staticmethod. An instance method of that name is left for callers to use."""
    return getattr(cls, name) if isinstance(cls, type) and isinstance(_member(cls, name), (classmethod, staticmethod)) else None


def check_public(cls: type, name: str, hooks: tuple[str, ...] = ()) -> None:
    """Raises `AttributeError` unless callers may use this name."""
    if name.startswith("_"):
        raise private(cls, name)
    if name in hooks:
        moment = "when the with block ends" if name == "close" else "when a server starts"
        raise AttributeError(f"cannot call {cls.__name__}.{name}: zhit calls it {moment}")


def private(cls: type, name: str) -> AttributeError:
    return AttributeError(f"cannot use {cls.__name__}.{name[:100]}: it is private; callers can use only names without a leading underscore")


def is_method(cls: type, name: str) -> bool:
    member = _member(cls, name)
    return isinstance(member, _WRAPPERS) or (callable(member) and not isinstance(member, type))


def plain_methods(instance: object) -> list[str]:
    """Returns the instance's public methods that are plain functions of its class, so that looking them up runs no user code."""
    cls: type = type(instance)
    return [] if hides_method(instance) else [name for name in _functions_of(cls) if is_method(cls, name)]


def hides_method(instance: object) -> bool:
    """Returns whether an instance attribute shadows one of the class's functions."""
    cls: type = type(instance)
    try:
        names = _functions_of(cls)
        return not instance.__dict__.keys().isdisjoint(names) if names and cls.__dictoffset__ else False
    except Exception:  # noqa: BLE001 - the class overrides `__dict__`, so the caller has to ask for each name
        return True


@functools.lru_cache(CLASSES_KEPT)
def _functions_of(cls: type) -> frozenset[str]:
    if _member(cls, "__getattribute__") is not object.__getattribute__:
        return frozenset()
    members = {name: member for base in reversed(cls.__mro__[:-1]) for name, member in vars(base).items()}
    plain = {name: member.__func__ if type(member) in (classmethod, staticmethod) else member for name, member in members.items()}
    return frozenset(name for name, member in plain.items() if type(member) is FunctionType and type(name) is str and name[:1] != "_")


def check_method(cls: type, name: str, hooks: tuple[str, ...] = ()) -> None:
    """Raises `AttributeError` unless this method is available to a caller that doesn't use pickle."""
    check_public(cls, name, hooks)
    if not is_method(cls, name):
        is_missing = _member(cls, name) is None
        problem = "the class has no such method" if is_missing else "it is not a method; add a method that returns its value"
        raise AttributeError(f"cannot call {cls.__name__}.{name[:100]}: {problem}")


def signatures(cls: type) -> list[str]:
    """Returns the signature of each method available to callers, such as "render(name, dpi=...)". Methods of handles come last."""
    own = [_signature(cls, name) for name in public_methods(cls) if name not in hooks_of(cls)]
    return own + [f"{kind.__name__}.{_signature(kind, name)}" for kind in handle_types(cls) for name in public_methods(kind)]


def handle_types(cls: type) -> list[type]:
    """Returns the classes in `handles`. A set is sorted, because its order depends on addresses."""
    handles = getattr(cls, "handles", ())
    return sorted(handles, key=name_of) if isinstance(handles, (set, frozenset)) else list(dict.fromkeys(handles))


def broadcast_signatures(cls: Target) -> list[str]:
    """Returns the signature of each method that a broadcast may call."""
    if not isinstance(cls, type):
        return []
    names = [name for name in public_methods(cls) if name not in hooks_of(cls)]
    return [_signature(cls, name) for name in names if isinstance(_member(cls, name), (classmethod, staticmethod))]


def public_methods(cls: type) -> list[str]:
    return [name for name in dir(cls) if not name.startswith("_") and is_method(cls, name)]


def _signature(cls: type, name: str) -> str:
    """Formats a signature without its default values, which may be secrets."""
    if (signature := signature_of(cls, name)) is None:
        return f"{name}(...)"
    parameters = signature.parameters.values()
    bare = [each.replace(annotation=each.empty, default=each.empty if each.default is each.empty else ...) for each in parameters]
    return name + str(signature.replace(parameters=bare, return_annotation=signature.empty)).replace("=Ellipsis", "=...")


def signature_of(cls: type, name: str) -> Any:
    """Returns the `inspect.Signature` without `self`, or None if there is none, as with some C functions."""
    with _importing:
        import inspect
    options: dict[str, Any] = {}
    if sys.version_info >= (3, 14):  # Don't evaluate annotations: they may name classes that only type checkers import.
        import annotationlib

        options["annotation_format"] = annotationlib.Format.STRING
    try:
        signature = inspect.signature(getattr(cls, name), **options)
    except (TypeError, ValueError):
        return None
    parameters = list(signature.parameters.values())
    is_function = inspect.isfunction(_member(cls, name))
    has_self = any(each.kind is not each.VAR_POSITIONAL and (is_function or each.name == "self") for each in parameters[:1])
    return signature.replace(parameters=parameters[has_self:])


def may_be_false(cls: type) -> bool:
    return _member(cls, "__bool__") is not None or _member(cls, "__len__") is not None


def is_context_manager(cls: type) -> bool:
    """Returns whether zhit calls `__enter__` and `__exit__`."""
    return not hasattr(cls, "close") and hasattr(cls, "__enter__") and hasattr(cls, "__exit__")


def check_classmethod(cls: Target, name: str) -> None:
    """Raises `AttributeError` unless a broadcast may call this method."""
    if not isinstance(cls, type):
        raise AttributeError(f"cannot call {name[:100]} in all servers: {factories.label(cls)} is a function; serve a class")  # noqa: TRY004
    check_method(cls, name, hooks_of(cls))
    if not isinstance(_member(cls, name), (classmethod, staticmethod)):
        raise AttributeError(f"cannot call {cls.__name__}.{name} in all servers: it needs an instance; add @classmethod")  # noqa: TRY004


def _member(cls: type, name: str) -> object:
    """Looks up a class attribute. Unlike `getattr`, it runs no descriptors and ignores the metaclass."""
    for base in cls.__mro__:
        if name in base.__dict__:
            return base.__dict__[name]
    return None


def _is_async(function: object) -> bool:
    """Like `inspect.iscoroutinefunction`, but avoids importing `inspect` for plain functions, which most hooks are."""
    plain = function.__func__ if type(function) is MethodType else function
    if plain is None or (type(plain) is FunctionType and not vars(plain)):
        return plain is not None and bool(plain.__code__.co_flags & _CO_COROUTINE)
    with _importing:
        import inspect
    return inspect.iscoroutinefunction(function)
