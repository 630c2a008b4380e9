"""Notes are the log records and warnings that precede a reply. A server sends each immediately, so it arrives even if the call crashes."""

from __future__ import annotations

import io
import json

from zhit._wire.keys import RecordNote, WarningNote
from zhit._wire.messages import JOIN_BYTES, Reader

NOTES = 10_000  # The maximum number of log records and warnings per call.
NOTES_BYTES = 16 << 20  # Their maximum total size.
SHAPED_BYTES = 128 << 20  # Records with shapes have a separate limit, because a shape can be much longer than its message.
RESERVE_BYTES = 1 << 12  # Room for the note that reports hitting these limits.

START = b'{"note":'


def pack(note: RecordNote | WarningNote) -> bytes:
    """Serializes a note. `note` must be its first key, so that the line begins with `START`."""
    return json.dumps(note, separators=(",", ":")).encode() + b"\n"


class _Bytes(io.BytesIO):
    feed = io.BytesIO.write


class Notes:
    """Extracts the notes from the pieces of one reply, and collects the rest."""

    __slots__ = ("_pending", "_reader", "_room", "has_pieces", "is_ordinary", "line_bytes", "lines")

    def __init__(self) -> None:
        self.lines: list[bytes] = []
        self.is_ordinary = False  # Whether the reply's exception is an expected outcome, such as the end of a loop.
        self.has_pieces = False  # If so, the reply is several messages, and `reply` returns all their bytes.
        self.line_bytes = SHAPED_BYTES  # The maximum length of a line between the pieces of a reply.
        self._pending = bytearray()
        self._reader: Reader | _Bytes | None = None  # Only used for a long reply.
        self._room = NOTES_BYTES + SHAPED_BYTES + RESERVE_BYTES

    def feed(self, piece: bytes | memoryview) -> None:
        if self._reader:
            self._reader.feed(piece)
            return
        pending = self._pending
        searched = len(pending)  # Don't rescan, or a long note in many pieces would take quadratic time.
        pending += piece
        while pending.startswith(START) and len(pending) - len(piece) <= self._room:
            if not 0 < (size := pending.find(b"\n", searched) + 1) <= self._room:
                return
            self.lines.append(bytes(pending[:size]))
            self._room, searched = self._room - size, 0
            del pending[:size]
        if len(pending) > JOIN_BYTES:  # The rest is the reply. Any notes beyond the limit end up here, and make it invalid.
            self._reader = _Bytes() if self.has_pieces else self.new_reader()
            self._reader.feed(bytes(pending))
            pending.clear()

    def new_reader(self) -> Reader:
        return Reader()

    def reply(self, last: bytes | Notes) -> bytes | Reader:
        """Returns the reply without its notes. `last` is the result of `Hit._call`."""
        if isinstance(last, bytes):
            if not last.startswith(START):
                return last
            self.feed(last)
        if isinstance(self._reader, _Bytes):
            whole, self._reader = self._reader.getvalue(), None
            return whole
        return self._reader or bytes(self._pending)

    def parsed(self) -> list[RecordNote | WarningNote]:
        return [json.loads(line) for line in self.lines]
