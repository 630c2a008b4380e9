"""Takes an exception apart and rebuilds it without calling its constructor, since many constructors would format the message twice."""

from __future__ import annotations

import builtins
import contextlib
import io
import types
from collections.abc import Iterator
from typing import Any, NoReturn

from zhit._wire.aliases import travels_in
from zhit._wire.values import imported

GROUP: Any = getattr(builtins, "BaseExceptionGroup", ())  # Since Python 3.11.

_NOT_SENT = {AttributeError: "obj", GROUP: "exceptions"}  # `obj` is the entire object on which the lookup failed.
_WRITTEN = vars(OSError)["characters_written"]


def dict_of(error: BaseException) -> dict[str, Any]:
    """Replaces `vars`, which fails on an exception that mypyc has compiled until its first attribute is set."""
    found: dict[str, Any] = vars(BaseException)["__dict__"].__get__(error)
    return found


def attributes(error: BaseException) -> Iterator[tuple[str, object]]:
    yield from ((name, value) for name, value in dict_of(error).items() if is_attribute(name))
    for name, member in _slots(type(error)).items():
        value = getattr(error, name, None)
        # Skip None, because an OSError prints its file name even if that was explicitly set to None.
        if value is not None or ("__slots__" in vars(member.__objclass__) and hasattr(error, name)):
            yield name, value


def is_attribute(name: object) -> bool:
    return isinstance(name, str) and name.isidentifier() and (not name.startswith("__") or name == "__notes__")


def _slots(cls: type) -> dict[str, Any]:
    """Returns the attributes that are not in `__dict__`, such as `errno`."""
    return {
        name: member
        for base in cls.__mro__
        for name, member in vars(base).items()
        if (isinstance(member, types.MemberDescriptorType) or member is _WRITTEN) and is_attribute(name) and _NOT_SENT.get(base) != name
    }


@travels_in("zhit.exceptions")
def blank(cls: type[Exception]) -> Exception:
    """Creates an instance without running Python code. If the class has several C bases, only one of them can create it."""
    for base in cls.__mro__:
        if isinstance(new := vars(base).get("__new__"), types.BuiltinFunctionType):
            with contextlib.suppress(TypeError):
                error: Exception = new(cls)
                return error
    raise TypeError(f"cannot create {cls.__name__} without arguments")


def filled(error: Exception, attributes: dict[str, object], args: object = None) -> Exception:
    slots = _slots(type(error))
    for name, value in attributes.items():
        if name in slots:
            with contextlib.suppress(AttributeError, TypeError):  # The attribute is read-only.
                slots[name].__set__(error, value)
        elif is_attribute(name):
            dict_of(error)[name] = value
    if args is not None:
        vars(BaseException)["args"].__set__(error, args)  # A frozen dataclass rejects `error.args = ...`.
    response = imported("urllib.response", "addbase")
    # An HTTPError is also a file object and needs an underlying file, but its connection cannot be sent.
    if response and isinstance(error, response):
        if (body := dict_of(error).get("fp")) is None:
            (body := io.BytesIO()).close()
        response.__init__(error, body)
    return error


def stand_in(cls: type[Exception], text: str) -> Exception:
    """Returns an empty exception that prints as `text` regardless of its state. Its class is a subclass of `cls` with the same name."""
    methods = {"__str__": lambda _: text, "__getattr__": _missing, "__reduce__": lambda error: without_stand_in(error).__reduce__()}
    return blank(type(cls.__name__, (cls,), {**methods, "__module__": cls.__module__, "__qualname__": cls.__qualname__}))


def is_stand_in(cls: type) -> bool:
    return vars(cls).get("__getattr__") is _missing


def without_stand_in(error: BaseException) -> BaseException:
    """Converts a stand-in to the real class, with its text as the argument. No other process could unpickle the stand-in's class."""
    return filled(blank(type(error).__bases__[0]), dict(attributes(error)), [str(error)]) if is_stand_in(type(error)) else error


def _missing(error: Exception, name: str) -> NoReturn:
    raise AttributeError(f"this {type(error).__name__} from a server has no attribute {name!r}")


def is_builtin(cls: type, method: str) -> bool:
    return next(base for base in cls.__mro__ if method in vars(base)).__module__ == "builtins"
