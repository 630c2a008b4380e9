"""Copies a call's changes back into its `BytesIO` and `StringIO` arguments. The server side is in _serve/files.py.

Frozen (python/README.md): add no further cases. The exact way is to return the value, or to use `Into`."""

from __future__ import annotations

import io
from typing import Any

from zhit._warning import warn_once
from zhit._wire.keys import Reply

FILES = (io.BytesIO, io.StringIO)

_ADVICE = "add a method that writes to a file of its own, and returns the content"


def copy_back(files: list[Any], reply: Reply, method: str) -> None:
    """`files` lists the request's files in order. If the method only read a file, the caller's position in it stays unchanged."""
    if "files" not in reply:  # The server runs 0.4.0, or could not decode the request.
        if "error" not in reply and (empty := next(filter(_is_empty, files), None)) is not None:
            warn_once(
                "file-copy-unsupported",
                f"the {_kind(empty)} of {method} stays empty, because the server's zhit is too old to copy it back; upgrade it",
            )
        return
    for file, report in zip(files, reply["files"]):
        if "content" in report and not file.closed:
            _fill(file, report["content"], report["position"])
        if report.get("kept"):
            warn_once(
                "file-kept",
                f"the server keeps a copy of the {_kind(file)} of {method} beyond the call, so the caller will not see what it writes later; "
                f"if you need that, {_ADVICE}",
            )
        elif report.get("closed") and _is_empty(file):
            warn_once(
                "file-closed",
                f"the {_kind(file)} of {method} stays empty, because the server has closed its copy; leave it open, or {_ADVICE}",
            )


def announce_late(methods: list[str], served: str) -> None:
    for method in methods:
        warn_once(
            "file-changed-late",
            f"the server has changed its copy of the BytesIO of {method}() in the pool of {served} after that call, "
            f"so the caller will not see the change; {_ADVICE}",
        )


def _fill(file: Any, content: Any, position: int) -> None:
    if isinstance(file, io.BytesIO):
        io.BytesIO.__init__(file, content)  # Avoids copying the content.
        io.BytesIO.seek(file, position)
    else:  # `write` would translate the newlines a second time.
        text: Any = io.StringIO
        text.__setstate__(file, (content, text.__getstate__(file)[1], position, None))


def _is_empty(file: Any) -> bool:
    return not file.closed and not file.getvalue()


def _kind(file: object) -> str:
    return "BytesIO" if isinstance(file, io.BytesIO) else "StringIO"
