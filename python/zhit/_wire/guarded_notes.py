"""Sanitizes a sandboxed server's log records and warnings before they reach `logging` and `warnings`."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from typing import Any, cast

from zhit._wire.guards import NAME_CHARACTERS, Guard, LimitedNotes, invalid
from zhit._wire.keys import Fields, RecordNote, WarningNote
from zhit._wire.notes import Notes
from zhit._wire.shapes import CUT, RECORD_CHARACTERS

WARNING_CHARACTERS = 2000  # Limited because Python remembers the text of every warning.
HIGHEST_LEVEL = 100  # Limited because a logger caches every level it has seen.

_NAMES = ("name", "levelname", "pathname", "filename", "module", "funcName")
_NUMBERS = {"levelno": int, "lineno": int, "created": float, "msecs": float, "process": int}


def parsed(notes: Notes, guard: Guard) -> Iterator[RecordNote | WarningNote]:
    assert isinstance(notes, LimitedNotes)
    for line in notes.lines:
        note = notes.parse(line[:-1])
        try:
            checked = _warning(note, guard) if note["note"] == "warning" else _record(note, guard)
        except (AttributeError, KeyError, TypeError, OverflowError):
            raise invalid("log record") from None
        yield cast("RecordNote | WarningNote", checked)


def _record(sent: Fields, guard: Guard) -> Fields:
    """Sanitizes a record. The result has no arguments, so its message is never used as a format string."""
    note: Fields = {"note": "record", **{key: None if sent[key] is None else _text(sent[key]) for key in _NAMES}}
    note.update({key: None if sent[key] is None else kind(sent[key] + 0) for key, kind in _NUMBERS.items()})
    note["logger"], note["levelno"] = _known(note["name"]), min(max(note["levelno"], 0), HIGHEST_LEVEL)
    note["msg"] = sent["msg"] if type(sent["msg"]) is dict else _text(sent["msg"], RECORD_CHARACTERS + len(CUT))
    note["extra"] = {key: value for key, value in sent["extra"].items() if _is_extra(key)}
    note["loggers"] = {key: _known(_text(name)) for key, name in sent["loggers"].items() if _is_extra(key)}
    if "stack_info" in sent:
        note["stack_info"] = _text(sent["stack_info"], RECORD_CHARACTERS + len(CUT))
    for key in ("error", "msg_error") if type(note["msg"]) is dict else ("error",):
        if key in sent:
            note[key] = guard.describe(sent[key], room=0)
    return note


def _warning(sent: Fields, guard: Guard) -> Fields:
    """Sanitizes a warning. Angle brackets around the file name stop Python from reading that file to print the source line."""
    warning = {"classes": sent["warning"]["classes"], "message": _text(sent["warning"]["message"], WARNING_CHARACTERS), "traceback": ""}
    place = {"filename": f"<{_text(sent['filename'])}>", "lineno": int(sent["lineno"] + 0) % (1 << 31), "module": _text(sent["module"])}
    return {"note": "warning", "warning": guard.describe(warning), **place}


def _text(sent: Any, characters: int = NAME_CHARACTERS) -> str:
    if type(sent) is not str:
        raise TypeError
    return sent[:characters]


def _is_extra(key: str) -> bool:
    return not hasattr(logging.LogRecord, key) and not key.startswith("__")


def _known(name: str) -> str:
    """Returns the name of the nearest existing logger. A newly created logger would never be freed."""
    while name and not isinstance(logging.root.manager.loggerDict.get(name), logging.Logger):
        name = name.rpartition(".")[0]
    return name
