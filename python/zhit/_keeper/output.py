"""Forwards a pool's output to the stderr of one of its users."""

from __future__ import annotations

import contextlib
import os
import select
import threading
from collections import deque
from collections.abc import Iterator

from zhit import _warning

WAITING_BYTES = 32 << 20  # The buffer for a slow reader: 50,000 lines of 600 bytes. Further lines are dropped with a warning.
LINE_BYTES = 256 << 10  # Longer lines are forwarded in pieces.
READ_BYTES = 64 << 10
FLUSH_SECONDS = 10  # How long to wait at shutdown for a slow reader to take the remaining output.


class Output:
    """Writes on a background thread, because the user's stderr may not be drained. Only `flush` blocks."""

    def __init__(self) -> None:
        self._null = os.open(os.devnull, os.O_WRONLY)
        self._target = os.dup(self._null)
        self._changes = threading.Condition()
        self._waiting: deque[bytes] = deque()  # The first item is the one being written.
        self._bytes = self._dropped_lines = 0
        self._is_within_line = False
        self._ignored: frozenset[str] = frozenset()
        self.warned: dict[str, str] = {}  # The first text of each warning, by name, until the keeper collects it.
        threading.Thread(target=self._write_all, daemon=True).start()

    def send_to(self, file: int | None, ignored: frozenset[str] = frozenset()) -> None:
        """`ignored` names the warnings that this reader has silenced."""
        self._ignored = ignored
        os.dup2(self._null if file is None else file, self._target, inheritable=False)

    def write(self, text: bytes) -> None:
        with self._changes:
            if self._dropped_lines or self._bytes + len(text) > WAITING_BYTES:
                self._dropped_lines += text.count(b"\n") or 1
            else:
                self._append(text)

    def say(self, text: str) -> None:
        self._add_own(f"zhit: {text}\n")

    def warn(self, name: str, text: str) -> None:
        self.warned.setdefault(name, text)
        if name not in self._ignored:
            self._add_own(_warning.line_of(name, text))

    def flush(self) -> None:
        with self._changes:
            self._changes.wait_for(lambda: not self._waiting, FLUSH_SECONDS)

    def _add_own(self, line: str) -> None:
        with self._changes:
            self._append(b"\n" * self._is_within_line + line.encode(errors="replace"))

    def _append(self, text: bytes) -> None:
        self._waiting.append(text)
        self._bytes += len(text)
        self._is_within_line = not text.endswith(b"\n")
        self._changes.notify_all()

    def _write_all(self) -> None:
        while True:
            with self._changes:
                self._changes.wait_for(lambda: self._waiting)
                text = self._waiting[0]
            with contextlib.suppress(OSError):  # The reader of this stderr has closed it.
                _write_lines(self._target, text)
            with self._changes:
                self._bytes -= len(self._waiting.popleft())
                if self._dropped_lines and self._bytes <= WAITING_BYTES // 2:  # Otherwise a flood would warn every few lines.
                    self.warn(
                        "output-dropped",
                        f"{self._dropped_lines} lines of server output are missing, because the reader of stderr was too slow",
                    )
                    self._dropped_lines = 0
                self._changes.notify_all()


def read_lines(file: int) -> Iterator[bytes]:
    """Yields whole lines, often several at once. A line with a carriage return is a progress bar, and is yielded even if unfinished."""
    rest, is_redrawn = b"", False
    while new := os.read(file, READ_BYTES):
        lines, end, rest = (rest + new).rpartition(b"\n")
        is_redrawn = b"\r" in rest or (is_redrawn and not end)
        if is_redrawn or len(rest) > LINE_BYTES:
            end, rest = end + rest, b""
        if end:
            yield lines + end
    if rest:
        yield rest


def _write_lines(file: int, text: bytes) -> None:
    """Ends each write at a line break, because the application writes to the same file and only small pipe writes are atomic."""
    start = 0
    while start < len(text):
        end = text.rfind(b"\n", start, start + select.PIPE_BUF) + 1 or text.find(b"\n", start) + 1 or len(text)
        try:
            start += os.write(file, text[start:end])
        except BlockingIOError:  # The user has made its stderr non-blocking.
            poll = select.poll()
            poll.register(file, select.POLLOUT)
            poll.poll()
