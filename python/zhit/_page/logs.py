"""Tells a server the page's levels, and hands its log records and warnings to `logging` and `warnings`."""

from __future__ import annotations

import logging
import warnings
from typing import Any

from zhit._wire import records
from zhit._wire.notes import Notes

REMEMBERED_WARNINGS = 10_000  # For each module. Beyond this, a warning that Python shows only once may appear again.

_LEVELS = object()  # A key in the cache of the root logger, which `logging` clears when any level changes.
_registries: dict[str, dict[Any, Any]] = {}  # By module. They stand for its `__warningregistry__`.


def levels() -> list[tuple[str, int]]:
    """Returns the loggers that have a level. The name of the root is empty."""
    root = logging.root
    box: list[list[tuple[str, int]]] = getattr(root, "_cache", {}).setdefault(_LEVELS, [])
    if not box:
        loggers = root.manager.loggerDict.copy().items()
        box.append([("", root.level), *((name, each.level) for name, each in loggers if isinstance(each, logging.Logger) and each.level)])
    return box[0]


def hand_over(notes: Notes, has_failed: bool) -> None:
    """A filter may turn warnings into exceptions. The first one is raised at the end, unless the call has failed anyway."""
    raised: list[Warning] = []
    for note in notes.parsed():
        if note["note"] == "record":
            if (logger := logging.getLogger(note["name"])).isEnabledFor(note["levelno"]):
                logger.handle(records.rebuild(note))
        elif note["note"] == "warning":
            warning, registry = records.rebuild_warning(note), _registries.setdefault(note["module"], {})
            if len(registry) > REMEMBERED_WARNINGS:
                registry.clear()
            try:
                warnings.warn_explicit(warning, type(warning), note["filename"], note["lineno"], note["module"], registry)
            except Warning as error:
                raised.append(error)
    if raised and not has_failed:
        raise raised[0]
