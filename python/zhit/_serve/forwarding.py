"""Forwards a call's log records and warnings to the caller instead of passing them to the server's handlers.

The server has often imported the caller's `logging` configuration, including Sentry. Adding another handler would therefore report each
record twice, and its levels would apply to all threads. Instead, this module patches `Logger` the first time a caller asks for records."""

from __future__ import annotations

import logging
import os
import threading
import warnings
from typing import Any

from zhit._serve.caller_loggers import OF_CALL, CallerLoggers, edited_copy, filtered, filtered_copy
from zhit._wire import notes, records
from zhit.server import _Connection, frame

_FIRST_DEFAULT_FILTER = ("default", None, DeprecationWarning, "__main__", 0)
_FULL = (
    f"cannot pass more than {notes.NOTES} log records and warnings (NOTES), or {notes.NOTES_BYTES} bytes (NOTES_BYTES), from one call, "
    f"and {notes.SHAPED_BYTES} bytes of records with non-scalar arguments (SHAPED_BYTES); the rest stays in the server"
)


class _Thread(threading.local):
    forwarder: Forwarder | None = None


_thread = _Thread()
_installing = threading.Lock()
_is_installed = False


class Forwarder:
    """Forwards records for the duration of one call. `levels` holds a (name, level) pair for each logger whose level the caller set."""

    def __init__(self, connection: _Connection, levels: Any, attached: Any, takes_shapes: bool | None) -> None:
        self.caller, self._takes_shapes = CallerLoggers(attached), takes_shapes
        try:
            self._levels: dict[str, int] = {name: int(level) for name, level in levels}
        except (TypeError, ValueError):
            raise ValueError("cannot read the request: levels must be an array of pairs, each with a name and a number") from None
        self._connection, self._pid = connection, os.getpid()
        self._count, self._room = 0, {False: notes.NOTES_BYTES, True: notes.SHAPED_BYTES}
        self._is_open = True
        self._warned: set[tuple[object, ...]] = set()

    def __enter__(self) -> None:
        if not _is_installed:
            _replace_methods()
        _prepare_warnings()
        _thread.forwarder = self

    def __exit__(self, *_: object) -> None:
        _thread.forwarder = None

    def level_of(self, logger: logging.Logger) -> int:
        """The nearest logger with a level wins, so the class can still silence a library that the caller has not configured."""
        name = logger.name if logger is not logging.root else ""
        while name:  # The caller may have loggers that do not exist in the server.
            own = logger if name == logger.name else logger.manager.loggerDict.get(name)
            if level := self._levels.get(name) or getattr(own, "level", 0):
                return level
            name = name.rpartition(".")[0]
        return self._levels.get("", logging.WARNING)

    def handle(self, logger: logging.Logger, original: logging.LogRecord, own_level: int) -> None:
        own, of_caller = self.caller.filters(logger)
        if not (record := filtered(original, own if of_caller else [logger])):  # A subclass may override `filter`.
            return
        collectors = list(self.caller.collectors(logger)) if record.levelno >= own_level else []
        try:
            is_sent = (collectors and record.levelno < self.level_of(logger)) or self._send_record(record)
        except Exception:  # noqa: BLE001 - as in a handler, a bad format string must not fail the call
            is_sent = True
            if shown := filtered_copy(record, of_caller):  # Filter first, because the error report prints the arguments.
                logging.Handler().handleError(shown)
        if is_sent and collectors:
            record = edited_copy(record, of_caller)
            for handler in collectors:
                if record.levelno >= handler.level:
                    handler.handle(record)
        elif not is_sent and record.levelno >= own_level and (record := filtered_copy(record, of_caller)):
            logger.callHandlers(record)

    def _send_record(self, record: logging.LogRecord) -> bool:
        """Returns False if the record was not forwarded, so the server must handle it."""
        return self._is_open and self._send(notes.pack(note := records.describe(record, self._takes_shapes)), "shaped" in note)

    def send_warning(self, warning: Warning, filename: str, lineno: int) -> bool:
        """Forwards each distinct warning only once per call, since a loop may repeat it many times."""
        if (key := (type(warning), str(warning), filename, lineno)) in self._warned:
            return True
        if len(self._warned) <= notes.NOTES:
            self._warned.add(key)
        return self._is_open and self._send(notes.pack(records.describe_warning(warning, filename, lineno)))

    def _send(self, line: bytes, is_shaped: bool = False) -> bool:
        if self._pid != os.getpid() or self._connection.is_cancelled():  # Once the deadline has passed, the caller is no longer reading.
            return False
        self._count, self._room[is_shaped] = self._count + 1, self._room[is_shaped] - len(line)
        if self._count > notes.NOTES or self._room[is_shaped] < 0:
            self._is_open = False
            line = notes.pack(records.describe(logging.LogRecord("zhit", logging.WARNING, __file__, 0, _FULL, (), None)))
        self._connection.write(frame(b"D", line))
        self._connection.flush()
        return self._is_open


def _replace_methods() -> None:
    global _is_installed
    with _installing:
        if _is_installed:
            return
        is_enabled_for, own_level, handle = logging.Logger.isEnabledFor, logging.Logger.getEffectiveLevel, logging.Logger.handle

        def level_for_caller(self: logging.Logger) -> int:
            if not (forwarder := _thread.forwarder):
                return own_level(self)
            level, own = forwarder.level_of(self), own_level(self)
            return own if own < level and list(forwarder.caller.collectors(self)) else level

        def is_enabled_for_caller(self: logging.Logger, level: int) -> bool:
            if _thread.forwarder:
                return not self.disabled and level > self.manager.disable and level >= level_for_caller(self)
            return is_enabled_for(self, level)

        def handle_in_caller(self: logging.Logger, record: logging.LogRecord) -> None:
            if not (forwarder := _thread.forwarder):
                handle(self, record)
            elif not self.disabled:
                forwarder.handle(self, record, own_level(self))

        add_handler = logging.Logger.addHandler

        def add_for_call(self: logging.Logger, hdlr: logging.Handler) -> None:
            if _thread.forwarder:
                setattr(hdlr, OF_CALL, True)
            add_handler(self, hdlr)

        logging.Logger.addHandler = add_for_call  # type: ignore[method-assign]
        logging.Logger.isEnabledFor = is_enabled_for_caller  # type: ignore[method-assign]
        logging.Logger.getEffectiveLevel = level_for_caller  # type: ignore[method-assign]
        logging.Logger.handle = handle_in_caller  # type: ignore[method-assign]
        _is_installed = True


class _DuringCalls:
    """Stands in for the message regex of a `warnings` filter, and matches only while a call is forwarding."""

    pattern = ""

    def match(self, text: str) -> bool:
        return _thread.forwarder is not None


class _ShowInCaller:
    """Replaces `warnings.showwarning`, and forwards the warnings raised during a call."""

    def __init__(self, show: Any) -> None:
        self._show = show

    def __call__(self, message: Any, category: type[Warning], filename: str, lineno: int, file: Any = None, line: Any = None) -> None:
        forwarder = _thread.forwarder
        if not (forwarder and isinstance(message, Warning) and forwarder.send_warning(message, filename, lineno)):
            self._show(message, category, filename, lineno, file, line)


_PASS_ALL = ("always", _DuringCalls(), Warning, None, 0)


def _prepare_warnings() -> None:
    """Hooks into `warnings` so that the class's filters apply first, followed by the caller's instead of Python's defaults.

    This runs before every call, because a library may undo it at any time."""
    module: Any = warnings
    if _PASS_ALL not in (filters := module.filters):
        filters.insert(filters.index(_FIRST_DEFAULT_FILTER) if _FIRST_DEFAULT_FILTER in filters else len(filters), _PASS_ALL)
    if not isinstance(module.showwarning, _ShowInCaller):
        module.showwarning = _ShowInCaller(module.showwarning)
    module._filters_mutated()  # Otherwise Python suppresses a warning that it already showed outside a call.
