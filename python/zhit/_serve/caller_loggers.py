"""Decides which filters and handlers run in the server while a page takes the log records. Both may have imported the same ones."""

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

OF_CALL = "_zhit_of_call"  # This attribute marks a handler that a call has added.
REMEMBERED_CALLERS = 8  # So many different values of `attached` stay parsed.

# The handlers of these packages print or send records, and so do their subclasses. Those in `_BASES` may do anything.
_REPORTERS = {"absl", "django", "google", "logfire", "logging", "opentelemetry", "rich", "sentry_sdk", "systemd", "watchtower"}
_BASES = {"Filterer", "Handler", "NullHandler", "StreamHandler", "BufferingHandler", "MemoryHandler"}


class CallerLoggers:
    """`attached` is JSON. For each kind of filter and handler, it names the loggers of the page that have one."""

    def __init__(self, attached: Any) -> None:
        try:
            self._kinds = _kinds_by_logger(attached)
        except (AttributeError, TypeError, ValueError):
            raise ValueError("cannot read the request: attached must be a string of JSON, with an array of names for each key") from None

    def filters(self, logger: logging.Logger) -> tuple[list[Any], list[Any]]:
        """Returns the filters that only the server has, and the page's filters."""
        return self._split(logger, logger.filters)

    def collectors(self, logger: logging.Logger | None) -> Iterator[logging.Handler]:
        """Yields the handlers with which the class collects this logger's records. The others would report them a second time."""
        while logger:
            if logger.handlers:
                own = self._split(logger, logger.handlers)[0]
                yield from [each for each in logger.handlers if _is_in_memory(each) or (each in own and _may_collect(each))]
            logger = logger.parent if logger.propagate else None

    def _split(self, logger: logging.Logger, items: list[Any]) -> tuple[list[Any], list[Any]]:
        """Of several items of one kind, the first ones stem from the imports that the page has, too."""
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
    """Applies them as a logger does."""
    for each in filters:
        with contextlib.suppress(*ignored):
            if not (passed := getattr(each, "filter", each)(record)):
                return None
            if isinstance(passed, logging.LogRecord) and sys.version_info >= (3, 12):
                record = passed
    return record


def filtered_copy(record: logging.LogRecord, filters: list[Any]) -> logging.LogRecord | None:
    """The page's filters may remove secrets for the server's handlers. They lack the page's context here, so they may fail."""
    return filtered(_copy_of(record) if filters else record, filters, Exception)


def edited_copy(record: logging.LogRecord, filters: list[Any]) -> logging.LogRecord:
    """The same for a class that collects records. Without the page's context, a filter could drop records that it should pass."""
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
    with contextlib.suppress(RuntimeError):  # A value is nested too deep, or another thread changes it.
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
    """Handlers for files, sockets and services are the server's log, unless a call has added them."""
    if getattr(handler, "stream", False) in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__):
        return False
    if hasattr(handler, OF_CALL) or type(handler) is logging.Handler:
        return True
    classes = [cls for cls in type(handler).__mro__ if cls is type(handler) or cls.__name__ not in _BASES]
    return _REPORTERS.isdisjoint(cls.__module__.partition(".")[0] for cls in classes)
