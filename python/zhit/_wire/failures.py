"""Sends a server's exception to the caller, and rebuilds it there (docs/calls.md)."""

from __future__ import annotations

import contextlib
import os
import sys
import traceback
from typing import Any

from zhit._wire import exception_parts, pickles
from zhit._wire.classes import NATIVE, exact_name_of, find_received_class
from zhit._wire.keys import Description
from zhit._wire.markers import Load
from zhit._wire.messages import Packed, joined, pack, unpack
from zhit._wire.values import Encoder, LimitError
from zhit.client import Busy, Failed, Lost
from zhit.errors import BAD_SERVER, Raised, ServerTraceback

TEXT_CHARACTERS = 100_000  # The maximum length of a message or traceback. Longer ones are cut in the middle.
GROUP_DEPTH = 10  # Exception groups that are nested deeper arrive as plain exceptions.
PART_DEPTH = 50  # The maximum nesting depth of an argument or attribute. It leaves room for the enclosing groups.

_UNNAMED = (BaseException, LimitError)  # Callers see a LimitError as a plain ValueError.
_ARGS, _WHOLE = "__args__", "__self__"  # Special keys among the parts. They cannot clash with an attribute that is sent.


def pack_error(error: BaseException, encoder: Encoder | None = None, may_pickle: bool = False) -> Packed:
    encoder = encoder or Encoder()
    try:
        return pack({"error": describe(error, encoder, may_pickle)}, encoder.buffers)
    except ValueError:  # Its arguments or attributes are too large.
        return pack({"error": outline(error)})


def summary(error: BaseException) -> str:
    return f"{type(error).__name__}: {_text_of(error)!s:.200}"


def outline(error: BaseException) -> Description:
    start = error.__traceback__
    while start and _is_machinery(start.tb_frame.f_globals.get("__package__")):  # Skip to the first frame of the user's code.
        start = start.tb_next
    text, lines = _text_of(error), traceback.format_exception(type(error), error, start)
    if sys.version_info < (3, 11):  # Older versions don't print exception notes.
        lines += [f"{note}\n" for note in notes_of(error) if str(note).startswith("zhit: ")]
    return {
        "classes": [exact_name_of(kind) for kind in type(error).__mro__ if issubclass(kind, BaseException) and kind not in _UNNAMED],
        "message": shorten("(its text cannot be printed)" if text is None else text),
        "traceback": shorten("".join(lines)),
    }


def notes_of(error: BaseException) -> list[object]:
    notes = exception_parts.dict_of(error).get("__notes__")
    return notes if isinstance(notes, list) else []


def _is_machinery(package: object) -> bool:
    return package == "importlib" or str(package).partition(".")[0] == "zhit"


def describe(error: BaseException, encoder: Encoder, may_pickle: bool, room: int = GROUP_DEPTH) -> Description:
    """Encodes the parts as JSON where possible. The rest are pickled separately, so that one failure doesn't lose the others."""
    description = outline(error)
    parts: dict[str, object] = dict(exception_parts.attributes(error))
    if not isinstance(error, exception_parts.GROUP):
        parts[_ARGS] = list(error.args)
    elif room:
        description["errors"] = [describe(member, encoder, may_pickle, room - 1) for member in error.exceptions]
    encoded, pickled = {}, {}
    for name, value in parts.items():
        with encoder.optional():
            encoded[name] = encoder.encode(value, PART_DEPTH)
    if may_pickle:
        if not exception_parts.is_builtin(type(error), "__reduce__"):  # It may keep state in C, as pydantic's errors do.
            parts[_WHOLE] = error
        for name in parts.keys() - encoded.keys():
            with encoder.optional():
                pickled[name] = pickles.dump(parts[name], encoder)
    if _ARGS in encoded:
        description["args"] = encoded.pop(_ARGS)
    description["attributes"] = encoded
    return {**description, "pickles": pickled} if pickled else description


def _text_of(error: BaseException) -> str | None:
    try:
        return str(error)
    except Exception:  # noqa: BLE001 - the caller must still receive the exception
        return None


def shorten(text: str) -> str:
    half = TEXT_CHARACTERS // 2
    return text if len(text) <= TEXT_CHARACTERS else f"{text[:half]} [...] {text[-half:]}"


def rebuild(description: Any, load: Load | None = None) -> Exception:
    """Rebuilds the exception with the nearest class that this process has imported. Without `load`, no Python constructor runs."""
    if not is_valid(description):
        return ValueError("cannot read the server's exception: it lacks classes, message or traceback")
    names = description["classes"]
    error: Exception | None = None
    for name in names:
        cls = find_received_class(name)
        if cls in (Busy, Lost):  # These would be about a different Hit: one that the server itself opened.
            break
        if cls and issubclass(cls, Exception):  # A SystemExit in the server must not terminate the caller.
            with contextlib.suppress(TypeError, ValueError):  # A C class may refuse to be created this way.
                error = _create(cls, description, load, is_exact=name == names[0])
            if load and name == names[0] and type(error) is not cls:
                error = _unpickled(cls, description, load) or error
            if error is not None:
                break
    if error is None and names and names[0].startswith(NATIVE):
        error = Raised(names[0].removeprefix(NATIVE), description["message"])
    if error is None:
        error = Failed(BAD_SERVER, f"{names[0].partition(':')[2] if names else 'BaseException'}: {description['message']}")
    if description["traceback"]:  # C servers send no traceback.
        vars(BaseException)["__cause__"].__set__(error, ServerTraceback("\n" + description["traceback"].rstrip()))
    return error


def only_builtin(description: Any) -> Description | None:
    """Returns the description without its parts, and without any classes that could run application code."""
    if not is_valid(description):
        return None
    names = [name for name in description["classes"] if name.startswith("builtins:")]
    return {"classes": names, "message": description["message"], "traceback": description["traceback"]}


def is_valid(description: Any) -> bool:
    kinds = {"classes": list, "message": str, "traceback": str}
    if type(description) is not dict or any(type(description.get(key)) is not kind for key, kind in kinds.items()):
        return False
    return all(type(name) is str for name in description["classes"])


def _unpickled(cls: type[Exception], description: Description, load: Load) -> Exception | None:
    """Returns the unpickled exception if it matches the original. For many classes, pickle passes the wrong constructor arguments."""
    with contextlib.suppress(KeyError, TypeError):
        error = load(description["pickles"][_WHOLE])
        if type(error) is cls and (_has_text(error, description["message"]) or list(error.args) == description.get("args")):
            return error
    return None


def _create(cls: type[Exception], description: Description, load: Load | None, is_exact: bool) -> Exception:
    message, parts = description["message"], dict(description.get("attributes", {}))
    for name, pickled in dict(description.get("pickles", {})).items():
        if load and name != _WHOLE:
            with contextlib.suppress(TypeError):
                parts[name] = load(pickled)
    if issubclass(cls, exception_parts.GROUP):
        members = [rebuild(member, load) for member in description.get("errors", ())]
        return exception_parts.filled(exception_parts.GROUP.__new__(cls, parts.get("message", ""), members), parts)
    args = parts.get(_ARGS, description.get("args"))
    error = exception_parts.filled(exception_parts.blank(cls), parts, [message] if args is None else args)
    # A pickled argument may print its memory address, in which case the texts differ even for a correct copy.
    is_right = _has_text(error, message) or (is_exact and _ARGS in parts and exception_parts.is_builtin(cls, "__str__"))
    if _text_of(error) is None or not _can_be_inspected(error) or (not is_right and args is not None):
        # The caller lacks the class that defines `__str__`, or `__str__` or `__getattr__` needs an attribute that could not be sent.
        return exception_parts.filled(exception_parts.stand_in(cls, message), parts, error.args)
    return error


def _has_text(error: BaseException, message: str) -> bool:
    """Compares the text loosely: a set prints in a different order in each process, and a shortened message cannot be compared."""
    text = _text_of(error)
    if text is None or len(message) > TEXT_CHARACTERS:
        return text is not None
    return text == message or (len(text) == len(message) and "{" in text and sorted(text) == sorted(message))


def _can_be_inspected(error: Exception) -> bool:
    try:
        hasattr(error, "an_attribute_that_it_lacks")
    except Exception:  # noqa: BLE001 - this is the failure that we are testing for
        return False
    return True


def write_failure(path: str, error: BaseException) -> None:
    """Records why a server failed to start. The write is atomic, because several servers may fail at once."""
    import tempfile

    with tempfile.NamedTemporaryFile(dir=os.path.dirname(path) or ".", delete=False) as file:
        file.write(joined(pack_error(error)))
    os.replace(file.name, path)


def read_failure(path: str | os.PathLike[str]) -> Exception | None:
    """Returns the exception that `write_failure` recorded, or None if there is none."""
    try:
        with open(path, "rb") as file:
            return rebuild(unpack(file.read()).get("error"))
    except FileNotFoundError:
        return None
