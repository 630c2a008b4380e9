"""Tells a server the page's levels, and hands its log records and warnings to `logging` and `warnings`."""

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

REMEMBERED_WARNINGS = 10_000  # For each module. Beyond this, a warning that Python shows only once may appear again.

_LEVELS = object()  # A key in the cache of the root logger, which `logging` clears when any level changes.
_attached: tuple[list[Any], str] = ([], "{}")  # The result of the last call, and its text.
_registries: dict[str, dict[Any, Any]] = {}  # By module. They stand for its `__warningregistry__`. Sandboxes share one.


def levels() -> list[tuple[str, int]]:
    """Returns the loggers that have a level. The name of the root is empty."""
    root = logging.root
    box: list[list[tuple[str, int]]] = getattr(root, "_cache", {}).setdefault(_LEVELS, [])
    if not box:
        loggers = root.manager.loggerDict.copy().items()
        box.append([("", root.level), *((name, each.level) for name, each in loggers if isinstance(each, logging.Logger) and each.level)])
    return box[0]


def attached() -> str:
    """Returns JSON with the loggers of each kind of filter and handler. `logging` announces no changes of these, so each call looks."""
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
    """A filter may turn warnings into exceptions. The first one is raised at the end, unless the call has failed anyway."""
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
    """With `stacklevel=2`, a method blames its caller. In the server, that is zhit, so this finds the line of the page."""
    place = warning["filename"], warning["lineno"], warning["module"]
    frame: Any = sys._getframe()
    while frame and place[2].partition(".")[0] == "zhit":
        place, frame = (frame.f_code.co_filename, frame.f_lineno, str(frame.f_globals.get("__name__"))), frame.f_back
    return place
