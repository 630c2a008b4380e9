"""Sends the caller's log levels to a server, and passes the server's records and warnings to `logging` and `warnings`."""

from __future__ import annotations

import json
import logging
import sys
import warnings
from typing import TYPE_CHECKING, Any

from zhit._caller import log_arguments
from zhit._wire import guarded_notes, records
from zhit._wire.keys import WarningNote
from zhit._wire.notes import Notes

if TYPE_CHECKING:
    from zhit._wire.guards import Guard

REMEMBERED_WARNINGS = 10_000  # Per module. Beyond this limit, a warning that Python shows only once may appear again.

_LEVELS = object()  # Our key in the root logger's cache, which `logging` clears whenever a level changes.
_attached: tuple[list[Any], str] = ([], "{}")  # What the last call of `attached` found, and its JSON.
_registries: dict[str, dict[Any, Any]] = {}  # Stand-ins for each module's `__warningregistry__`. All sandboxes share one.


def levels() -> list[tuple[str, int]]:
    """Returns the name and level of each logger that has a level set. The root logger's name is empty."""
    root = logging.root
    box: list[list[tuple[str, int]]] = getattr(root, "_cache", {}).setdefault(_LEVELS, [])
    if not box:
        loggers = root.manager.loggerDict.copy().items()
        box.append([("", root.level), *((name, each.level) for name, each in loggers if isinstance(each, logging.Logger) and each.level)])
    return box[0]


def attached() -> str:
    """Returns JSON that maps each kind of filter and handler to its loggers. `logging` doesn't signal changes, so every call rescans."""
    global _attached
    loggers: tuple[Any, ...] = (logging.root, *logging.root.manager.loggerDict.copy().values())
    cls = logging.Logger
    found = [(each.name, *each.filters, *each.handlers) for each in loggers if isinstance(each, cls) and (each.filters or each.handlers)]
    known, text = _attached
    if found != known:
        names: dict[str, list[str]] = {}
        for name, *items in found:
            for item in items:
                if type(item) is not logging.NullHandler:
                    names.setdefault(records.kind_of(item), []).append(str(name))
        text = json.dumps(names, separators=(",", ":"))
        _attached = found, text
    return text


def hand_over(notes: Notes, guard: Guard | None, has_failed: bool) -> None:
    """Emits a call's records and warnings. If filters turn warnings into errors, raises the first at the end, unless the call failed."""
    raised: list[Warning] = []
    for note in guarded_notes.parsed(notes, guard) if guard else notes.parsed():
        if note["note"] == "record":
            if not (logger := logging.getLogger(note.get("logger", note["name"]))).isEnabledFor(note["levelno"]):
                continue
            if "shaped" in note:
                log_arguments.handle(logger, note)
            else:
                logger.handle(records.rebuild(note))
        elif note["note"] == "warning":
            filename, lineno, module = _place_of(note)
            warning, registry = records.rebuild_warning(note), _registries.setdefault("" if guard else module, {})
            if len(registry) > REMEMBERED_WARNINGS:
                registry.clear()
            try:
                warnings.warn_explicit(warning, type(warning), filename, lineno, module, registry)
            except Warning as error:
                raised.append(error)
    if raised and not has_failed:
        raise raised[0]


def _place_of(warning: WarningNote) -> tuple[str, int, str]:
    """Returns the line that a warning points to. With `stacklevel=2`, that is zhit's code in the server, so use the calling line here."""
    place = warning["filename"], warning["lineno"], warning["module"]
    frame: Any = sys._getframe()
    while frame and place[2].partition(".")[0] == "zhit":
        place, frame = (frame.f_code.co_filename, frame.f_lineno, str(frame.f_globals.get("__name__"))), frame.f_back
    return place
