"""Converts log records and warnings to plain JSON and back. No value can make the conversion fail, and no pickle is ever loaded."""

from __future__ import annotations

import contextlib
import functools
import logging
import re
import sys
from typing import Any, cast

from zhit._wire import failures, shapes
from zhit._wire.keys import Description, Fields, RecordNote, WarningNote
from zhit._wire.shapes import CUT, Shaper
from zhit._wire.values import SCALARS

RECORD_DEPTH = 10  # Extra fields that are nested deeper become text.

_COPIED = ("name", "levelno", "levelname", "pathname", "filename", "module", "lineno", "funcName", "created", "msecs", "process")
_STANDARD = {*vars(logging.LogRecord("", 0, "", 0, "", (), None)), "message", "asctime"}
_JSON_SCALARS = SCALARS - {bytes}
_named_keys = re.compile(r"%\((.*?)\)").findall


class _Plain(shapes.Printer):
    """Copies the values that JSON can represent, and converts the rest to strings."""

    def __call__(self, value: Any, depth: int = RECORD_DEPTH) -> Any:
        self.room -= 4
        if shapes.is_scalar(value):
            return value
        if depth and isinstance(value, dict):
            pairs = [(self.text(key), self(item, depth - 1)) for key, item in list(value.items()) if self.room > 0]
            return dict(pairs if len(pairs) == len(value) else [*pairs, (CUT.strip(), True)])
        if depth and isinstance(value, (list, tuple)):
            items = [self(item, depth - 1) for item in value if self.room > 0]
            return items if len(items) == len(value) else [*items, CUT.strip()]
        return self.text(value)


def kind_of(item: Any) -> str:
    """Returns a name for a filter or handler that is the same in every process."""
    item = item.func if isinstance(item, functools.partial) else item
    named = item if hasattr(item, "__qualname__") else type(item)
    detail = getattr(item, "name", "") if isinstance(item, logging.Filter) else ""
    if named.__qualname__.endswith("<lambda>") and hasattr(item, "__code__"):
        detail = item.__code__.co_firstlineno
    return f"{getattr(named, '__module__', '')}:{named.__qualname__}:{detail}".replace("__mp_main__", "__main__")


def describe(record: logging.LogRecord, takes_shapes: bool | None = False) -> RecordNote:
    """Raises whatever `record.getMessage` raises. If `takes_shapes` is None, the caller gets only formatted text, never arguments."""
    note = cast(RecordNote, {"note": "record"} | {name: getattr(record, name) for name in _COPIED})
    plain, args = _Plain(), record.args
    if isinstance(record.msg, dict) and not args:  # structlog and others format it later.
        note["msg"] = plain(record.msg)
        if (error := _error_of(record.msg.get("exc_info"))) is not None:
            note["msg_error"] = _describe_error(error)
    else:
        note.update(_describe_message(record, takes_shapes))
    extra = {name: value for name, value in vars(record).items() if name not in _STANDARD}
    note["loggers"] = {name: extra.pop(name).name for name, value in list(extra.items()) if isinstance(value, logging.Logger)}
    note["extra"] = _Plain()(extra)
    if record.stack_info:
        note["stack_info"] = _Plain()(record.stack_info)
    if (error := _error_of(record.exc_info)) is not None:
        note["error"] = _describe_error(error)
    return note


def _describe_message(record: logging.LogRecord, takes_shapes: bool | None) -> RecordNote:
    if (args := record.args) and takes_shapes is not None and type(record).getMessage is logging.LogRecord.getMessage:
        plain = _Plain()
        template = plain.text(record.msg)
        with contextlib.suppress(Exception):  # If the format is wrong, let `getMessage` raise the error with the real values.
            if type(args) is tuple and _JSON_SCALARS.issuperset(map(type, args)) and plain(args) == list(args) and plain.room > 0:
                _ = template % args
                return {"msg": template, "args": args}  # Sentry groups events by the template.
            if takes_shapes:
                shaped = [Shaper()(each) for each in args] if isinstance(args, tuple) else [Shaper()(args, _named_keys(template))]
                _ = template % (tuple(map(shapes.rebuild, shaped)) if isinstance(args, tuple) else shapes.rebuild(shaped[0]))
                return {"msg": template, "shaped": shaped}
    return {"msg": _Plain()(record.getMessage()), "args": ()}


def rebuild(note: RecordNote) -> logging.LogRecord:
    """Builds the record with the caller's record factory. Extra fields set by that factory take precedence over the server's."""
    error = failures.rebuild(note["error"]) if "error" in note else None
    message, args = note["msg"], note.get("args", ())
    if "msg_error" in note:
        message["exc_info"] = failures.rebuild(note["msg_error"])
    place = (note["name"], note["levelno"], note["pathname"], note["lineno"])
    raised = None if error is None else (type(error), error, None)
    record = logging.getLogRecordFactory()(*place, message, tuple(args), raised, note["funcName"], note.get("stack_info"))
    record.relativeCreated += (note["created"] - record.created) * 1000
    vars(record).update({name: cast(Fields, note)[name] for name in _COPIED})
    if error is not None:
        record.exc_text = note["error"]["traceback"].rstrip()
    for name, value in (*note["extra"].items(), *((name, logging.getLogger(logger)) for name, logger in note["loggers"].items())):
        vars(record).setdefault(name, value)
    return record


def describe_warning(warning: Warning, filename: str, lineno: int) -> WarningNote:
    """Call this while the warning is being issued, because its module can only be found on the stack."""
    frame: Any = sys._getframe()
    while frame and frame.f_code.co_filename != filename:
        frame = frame.f_back
    module = str((frame and frame.f_globals.get("__name__")) or filename.removesuffix(".py"))
    description: Description = {**_describe_error(warning), "traceback": ""}
    return {"note": "warning", "warning": description, "filename": filename, "lineno": lineno, "module": module}


def rebuild_warning(note: WarningNote) -> Warning:
    """Rebuilds the warning with the nearest class that this process has imported."""
    warning = failures.rebuild(note["warning"])
    return warning if isinstance(warning, Warning) else UserWarning(str(warning))


def _error_of(exc_info: object) -> BaseException | None:
    """Extracts the exception from any form of the `exc_info` argument."""
    error = sys.exc_info()[1] if exc_info is True else exc_info[1] if isinstance(exc_info, tuple) and len(exc_info) == 3 else exc_info
    return error if isinstance(error, BaseException) else None


def _describe_error(error: BaseException) -> Description:
    description, plain = failures.outline(error), _Plain()
    if _JSON_SCALARS.issuperset(map(type, error.args)) and (args := plain(error.args)) and plain.room > 0:
        description["args"] = args
    return description
