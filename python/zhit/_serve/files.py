"""Reports to the caller what a call did to its `BytesIO` and `StringIO` arguments. See _caller/files.py for the receiving side.

Frozen (python/README.md): add no further cases. The exact way is to return the value, or to use `Into`."""

from __future__ import annotations

import gc
import io
import json
import weakref
from collections.abc import Hashable
from typing import Any, NamedTuple

from zhit._wire.keys import FileReport, Request
from zhit._wire.messages import Packed, pack, read
from zhit._wire.values import Encoder

REMEMBERED_METHODS = 1000  # The maximum number of methods for which a process caches whether they hold on to a file.
# If a method keeps a file argument and changes it after the call, the caller gets a warning. Each Hit tracks at most this many files.
WATCHED_FILES = 100

_keeps: dict[Hashable, bool] = {}


class Watched(NamedTuple):
    """A non-empty `BytesIO` that the server holds on to but has not modified. Most are uploads, which need no warning."""

    file: io.BytesIO
    content: bytes
    method: str


class Files:
    """Tracks the files of one request, along with the `watched` files from the Hit's earlier requests."""

    def __init__(self, request: Request, target: object, watched: list[Watched]) -> None:
        self._request, self._watched = request, watched
        self._method = id(target), request.get("do"), request.get("method"), request.get("name"), "object" in request
        self._files: list[Any] = request.pop("files", []) or []
        self._before = list(map(_content, self._files))  # Cheap for a BytesIO, whose bytes are copy-on-write.

    def added_to(self, reply: Packed) -> Packed:
        """Adds the file reports to `reply` and clears the request. By now, only the served objects may still refer to the files."""
        reports = list(map(_report, self._files, self._before))
        references = [
            (report, weakref.ref(file))
            for report, file, before in zip(reports, self._files, self._before)
            if _base_of(file) and not file.closed and (report or not self._watch(file, before))
        ]
        is_last = self._request.get("last")
        self._files.clear()
        self._request.clear()  # type: ignore[attr-defined]
        late = self._sweep()
        if not is_last and any(file() is not None for _, file in references) and self._keeps_any([file for _, file in references]):
            for report, file in references:
                report["kept"] = file() is not None
        return _with_reports(reply, reports, late) if reports or late else reply

    def _watch(self, file: Any, content: bytes | str | None) -> bool:
        """Returns whether the file is now watched. A `StringIO` never is, since checking it after every call would copy its text."""
        if not content or not isinstance(content, bytes) or len(self._watched) >= WATCHED_FILES:
            return False
        self._watched.append(Watched(file, content, self._request.get("method") or self._request.get("name") or "open"))
        return True

    def _sweep(self) -> list[str]:
        """Returns the methods whose watched files changed. Stops watching those files, and any that nothing else refers to."""
        late = [each.method for each in self._watched if _content(each.file) not in (each.content, None)]
        rest = [(weakref.ref(file), content, method) for file, content, method in self._watched if _content(file) == content]
        self._watched.clear()
        self._watched += [Watched(file, content, method) for alive, content, method in rest if (file := alive()) is not None]
        return late

    def _keeps_any(self, files: list[weakref.ref[Any]]) -> bool:
        """A file may be kept alive only by cyclic garbage. Collecting that is slow, so the verdict is cached per method."""
        if (verdict := _keeps.get(self._method)) is None:
            gc.collect()
            if len(_keeps) >= REMEMBERED_METHODS:
                _keeps.clear()
            verdict = _keeps[self._method] = any(file() is not None for file in files)
        return verdict


def _base_of(file: object) -> Any:
    """Returns the base class whose methods zhit calls on the file, since a subclass's overrides could do anything."""
    return io.BytesIO if isinstance(file, io.BytesIO) else io.StringIO if isinstance(file, io.StringIO) else None


def _content(file: Any) -> bytes | str | None:
    return base.getvalue(file) if (base := _base_of(file)) and not file.closed else None


def _report(file: Any, before: bytes | str | None) -> FileReport:
    content = _content(file)
    if content == before:
        return {}
    return {"closed": True} if content is None else {"content": content, "position": _base_of(file).tell(file)}


def _with_reports(reply: Packed, reports: list[FileReport], late: list[str]) -> Packed:
    """Adds the reports to a packed reply. Packing comes first, since the result may refer to a file and a job's `close` may still write."""
    encoder = Encoder()
    if isinstance(reply, bytes):
        message, small = read(reply)
        buffers: list[bytes | memoryview] = [buffer.getvalue() for buffer in small or ()]
    else:
        message, buffers = json.loads(bytes(reply[0]).decode(errors="surrogatepass")), reply[1:]
    for buffer in buffers:
        encoder.add_buffer("bytes", buffer)
    message["files"] = encoder.encode(reports)
    if late:
        message["late"] = late
    return pack(message, encoder.buffers)
