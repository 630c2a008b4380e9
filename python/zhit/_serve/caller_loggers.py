"""Decides which filters and handlers run in the server while log records are being forwarded to the caller.

Both processes often import the same logging configuration, so they may have the same filters and handlers."""

from __future__ import annotations

import contextlib
import copy
import functools
import io
import json
import logging
import sys
from collections.abc import Iterator
from typing import Any

from zhit._warning import warn_once
from zhit._wire.records import kind_of

OF_CALL = "_zhit_of_call"  # The attribute that marks a handler as added during a call.
REMEMBERED_CALLERS = 8  # How many distinct `attached` values are cached in parsed form.

# Handlers from these packages, and their subclasses, print or send records. Inheriting from one of the generic classes in `_BASES` says
# nothing about what a handler does.
_REPORTERS = {"absl", "django", "google", "logfire", "logging", "opentelemetry", "rich", "sentry_sdk", "systemd", "watchtower"}
_BASES = {"Filterer", "Handler", "NullHandler", "StreamHandler", "BufferingHandler", "MemoryHandler"}


class CallerLoggers:
    """The caller's logging setup. `attached` is JSON that maps each kind of filter and handler to the caller's loggers that have one."""

    def __init__(self, attached: Any) -> None:
        try:
            self._kinds = _kinds_by_logger(attached)
        except (AttributeError, TypeError, ValueError):
            raise ValueError("cannot read the request: attached must be a string of JSON, with an array of names for each key") from None

    def filters(self, logger: logging.Logger) -> tuple[list[Any], list[Any]]:
        """Returns the logger's filters as two lists: those that only the server has, and those that the caller has too."""
        return self._split(logger, logger.filters)

    def collectors(self, logger: logging.Logger | None) -> Iterator[logging.Handler]:
        """Yields the handlers that the class uses to collect this logger's records. Any other handler would report them a second time."""
        while logger:
            if logger.handlers:
                own = self._split(logger, logger.handlers)[0]
                yield from [each for each in logger.handlers if _is_in_memory(each) or (each in own and _may_collect(each))]
            logger = logger.parent if logger.propagate else None

    def _split(self, logger: logging.Logger, items: list[Any]) -> tuple[list[Any], list[Any]]:
        """Splits `items` into server-only and shared ones. Within a kind, the earliest are assumed to come from shared imports."""
        kinds, own, shared = list(self._kinds.get(logger.name, ())), [], []
        for item in items:
            if (kind := kind_of(item)) in kinds:
                kinds.remove(kind)
                shared.append(item)
            else:
                own.append(item)
        return own, shared


@functools.lru_cache(REMEMBERED_CALLERS)
def _kinds_by_logger(attached: str) -> dict[str, list[str]]:
    kinds: dict[str, list[str]] = {}
    for kind, names in json.loads(attached).items():
        for name in names:
            kinds.setdefault(name, []).append(kind)
    return kinds


def filtered(record: logging.LogRecord, filters: list[Any], *ignored: type[Exception]) -> logging.LogRecord | None:
    """Applies the filters the way a logger does. Returns None if one of them drops the record."""
    for each in filters:
        with contextlib.suppress(*ignored):
            if not (passed := getattr(each, "filter", each)(record)):
                return None
            if isinstance(passed, logging.LogRecord) and sys.version_info >= (3, 12):
                record = passed
    return record


def filtered_copy(record: logging.LogRecord, filters: list[Any]) -> logging.LogRecord | None:
    """Runs the caller's filters, which may redact secrets that the server's handlers must not see. They work on a copy of the record.

    Their exceptions are ignored, because they run here without the caller's context."""
    return filtered(_copy_of(record) if filters else record, filters, Exception)


def edited_copy(record: logging.LogRecord, filters: list[Any]) -> logging.LogRecord:
    """Like `filtered_copy`, but for a class that collects records, and it never drops the record.

    Without the caller's context, a filter could reject records that it should let through."""
    record = _copy_of(record) if filters else record
    for each in filters:
        if not (passed := filtered(record, [each], Exception)):
            warn_once(
                "shared-log-filter",
                f"the class's handlers get records of the logger {record.name} that a filter drops, because the caller has it, too; "
                "to drop them, add the filter to those handlers",
            )
        record = passed or record
    return record


def _copy_of(record: logging.LogRecord) -> logging.LogRecord:
    record = copy.copy(record)
    with contextlib.suppress(RuntimeError):  # A value is nested too deeply, or another thread is modifying it.
        record.__dict__ = _copied(vars(record), {})
    return record


def _copied(value: Any, known: dict[int, Any]) -> Any:
    if type(value) in (dict, list) and id(value) not in known:
        new = known[id(value)] = value.copy()
        for key in value if type(value) is dict else range(len(value)):
            new[key] = _copied(value[key], known)
    return tuple(_copied(item, known) for item in value) if type(value) is tuple else known.get(id(value), value)


def _is_in_memory(handler: logging.Handler) -> bool:
    if kind_of(handler) in ("logging.handlers:BufferingHandler:", "logging.handlers:MemoryHandler:"):
        return getattr(handler, "target", None) is None
    return isinstance(getattr(handler, "stream", None), io.StringIO)


def _may_collect(handler: logging.Handler) -> bool:
    """Handlers that write to files, sockets or services count as the server's own log, unless they were added during a call."""
    if getattr(handler, "stream", False) in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__):
        return False
    if hasattr(handler, OF_CALL) or type(handler) is logging.Handler:
        return True
    classes = [cls for cls in type(handler).__mro__ if cls is type(handler) or cls.__name__ not in _BASES]
    return _REPORTERS.isdisjoint(cls.__module__.partition(".")[0] for cls in classes)
