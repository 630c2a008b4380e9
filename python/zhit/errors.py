"""Sends an exception of the server to the page, and rebuilds it there (docs/calls.md)."""

from __future__ import annotations

import builtins
import contextlib
import os
import traceback
import types
from collections.abc import Iterator
from typing import Any

from zhit.classes import find_class, name_of
from zhit.client import Busy, Failed, Lost
from zhit.messages import Message, Packed, pack, unpack
from zhit.values import Encoder

TEXT_CHARACTERS = 100_000  # Of a message or a traceback. The middle of a longer one is left out.
GROUP_DEPTH = 10  # Exception groups that are nested deeper arrive as plain exceptions.
PART_DEPTH = 50  # How deep an argument or attribute may be nested. This leaves room for the groups around it.
BAD_SERVER = 70  # The code of `Failed` for an exception that the page must not get as it is.

_GROUP: Any = getattr(builtins, "BaseExceptionGroup", ())  # Since Python 3.11.
_NOT_SENT = {AttributeError: "obj", _GROUP: "exceptions"}  # `obj` is the whole object that lacks the attribute.
_HEAP_TYPE = 1 << 9  # In `__flags__`.


class ServerTraceback(Exception):
    """The `__cause__` of an exception from a server. Its text is the traceback there."""


def pack_error(error: BaseException) -> Packed:
    encoder = Encoder()
    try:
        return pack({"error": _describe(error, encoder, GROUP_DEPTH)}, encoder.buffers)
    except ValueError:  # Its arguments or attributes are too large.
        return pack({"error": _outline(error)})


def _outline(error: BaseException) -> Message:
    start = error.__traceback__
    while start and start.tb_frame.f_globals.get("__package__") in ("zhit", "importlib"):  # The user's code begins below these frames.
        start = start.tb_next
    text = _text_of(error)
    return {
        "classes": [name_of(kind) for kind in type(error).__mro__ if issubclass(kind, BaseException) and kind is not BaseException],
        "message": _shorten("(its text cannot be printed)" if text is None else text),
        "traceback": _shorten("".join(traceback.format_exception(type(error), error, start))),
    }


def _describe(error: BaseException, encoder: Encoder, room: int) -> Message:
    description = _outline(error)
    if isinstance(error, _GROUP):
        if room:
            description["errors"] = [_describe(member, encoder, room - 1) for member in error.exceptions]
    else:
        with contextlib.suppress(TypeError, ValueError):
            description["args"] = encoder.encode(list(error.args), PART_DEPTH)
    attributes = description["attributes"] = {}
    for name, value in _attributes(error):
        with contextlib.suppress(TypeError, ValueError):
            attributes[name] = encoder.encode(value, PART_DEPTH)
    return description


def _attributes(error: BaseException) -> Iterator[tuple[str, object]]:
    yield from ((name, value) for name, value in vars(error).items() if _is_attribute(name))
    for name in _slots(type(error)):
        if (value := getattr(error, name, None)) is not None:  # An OSError would print a file name that was set to None.
            yield name, value


def _is_attribute(name: object) -> bool:
    return isinstance(name, str) and name.isidentifier() and (not name.startswith("__") or name == "__notes__")


def _slots(cls: type) -> dict[str, Any]:
    """Returns the attributes that are not in `__dict__`, such as `errno`."""
    return {
        name: member
        for base in cls.__mro__
        for name, member in vars(base).items()
        if isinstance(member, types.MemberDescriptorType) and _is_attribute(name) and _NOT_SENT.get(base) != name
    }


def _text_of(error: BaseException) -> str | None:
    try:
        return str(error)
    except Exception:  # noqa: BLE001 - the page must get the exception anyway
        return None


def _shorten(text: str) -> str:
    half = TEXT_CHARACTERS // 2
    return text if len(text) <= TEXT_CHARACTERS else f"{text[:half]} [...] {text[-half:]}"


def rebuild(description: Any) -> Exception:
    """Returns the exception, with the nearest class that this process has imported. No constructor in Python runs."""
    if not _is_valid(description):
        return ValueError("cannot read the server's exception: it lacks classes, message or traceback")
    names = description["classes"]
    error: Exception | None = None
    for name in names:
        cls = find_class(name)
        if cls in (Busy, Lost):  # They describe another Hit, which the server has used.
            break
        if cls and issubclass(cls, Exception):  # SystemExit of the server must not end the page.
            with contextlib.suppress(TypeError, ValueError):  # A class in C may refuse this.
                error = _create(cls, description, is_exact=name == names[0])
                break
    if error is None:
        error = Failed(BAD_SERVER, f"{names[0].partition(':')[2] if names else 'BaseException'}: {description['message']}")
    error.__cause__ = ServerTraceback("\n" + description["traceback"].rstrip())
    return error


def _is_valid(description: Any) -> bool:
    kinds = {"classes": list, "message": str, "traceback": str}
    if type(description) is not dict or any(type(description.get(key)) is not kind for key, kind in kinds.items()):
        return False
    return all(type(name) is str for name in description["classes"])


def _create(cls: type[Exception], description: Message, is_exact: bool) -> Exception:
    message, attributes = description["message"], dict(description.get("attributes", {}))
    error = _blank(cls, description)
    slots = _slots(cls)
    for name, value in attributes.items():
        if name in slots:
            with contextlib.suppress(AttributeError, TypeError):  # It is read-only.
                slots[name].__set__(error, value)
        elif _is_attribute(name):
            vars(error)[name] = value
    if issubclass(cls, _GROUP):
        return error
    set_args = vars(BaseException)["args"].__set__  # A frozen dataclass refuses `error.args = ...`.
    set_args(error, description.get("args", [message]))
    if _text_of(error) != message and len(message) <= TEXT_CHARACTERS:
        set_args(error, [message])
    text = _text_of(error)
    if text is None or (is_exact and text != message and len(message) <= TEXT_CHARACTERS and "args" in description):
        # Its `__str__` needs an attribute that could not be sent.
        members = {"__str__": lambda _: message, "__module__": cls.__module__, "__qualname__": cls.__qualname__}
        state, error = vars(error), _blank(type(cls.__name__, (cls,), members), description)
        vars(error).update(state)
        set_args(error, description.get("args", [message]))
    return error


def _blank(cls: type[Exception], description: Message) -> Exception:
    base: Any = next(base for base in cls.__mro__ if issubclass(base, BaseException) and not base.__flags__ & _HEAP_TYPE)
    arguments = []
    if issubclass(cls, _GROUP):
        title = dict(description.get("attributes", {})).get("message", "")
        base, arguments = _GROUP, [title, [rebuild(member) for member in description.get("errors", ())]]
    error: Exception = base.__new__(cls, *arguments)
    return error


def write_failure(path: str, error: BaseException) -> None:
    """Leaves the reason why a server cannot start. Several servers may do so at the same time."""
    import tempfile

    packed = pack_error(error)
    with tempfile.NamedTemporaryFile(dir=os.path.dirname(path) or ".", delete=False) as file:
        file.writelines([packed] if isinstance(packed, bytes) else packed)
    os.replace(file.name, path)


def read_failure(path: str | os.PathLike[str]) -> Exception | None:
    """Returns the exception of `write_failure`, or None if there is none."""
    try:
        with open(path, "rb") as file:
            return rebuild(unpack(file.read()).get("error"))
    except FileNotFoundError:
        return None
