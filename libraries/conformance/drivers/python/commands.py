"""What the drivers of `Hit` and `AsyncHit` share. ../../README.md describes the commands."""

from __future__ import annotations

import time
import zlib
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import zhit

ABILITIES = "abilities tls progress cancel announce trickle keep verdict"
PERIOD = 251
TRICKLE_SECONDS = 0.01


def decode(word: str) -> bytes:
    return b"" if word == "-" else bytes.fromhex(word)


def encode(value: bytes | str | None) -> str:
    return (value.encode() if isinstance(value, str) else value or b"").hex() or "-"


def options(words: list[str]) -> dict[str, Any]:
    pairs = (word.split("=") for word in words)
    return {
        name: timedelta(milliseconds=int(value)) if name in ("wait", "timeout", "ttl") else decode(value).decode() for name, value in pairs
    }


def pattern(length: int, start: int = 0) -> bytes:
    start %= PERIOD
    return (bytes(range(PERIOD)) * (length // PERIOD + 2))[start : start + length]


def pieces(length: int, size: int) -> Iterator[bytes]:
    return (pattern(min(size, length - start), start) for start in range(0, length, size))


def trickle() -> Iterator[bytes]:
    while True:
        time.sleep(TRICKLE_SECONDS)
        yield b"\0"


class Sum:
    """The length and the Adler-32 of a body."""

    def __init__(self, body: bytes = b"") -> None:
        self.length, self.adler = len(body), zlib.adler32(body)

    def add(self, piece: bytes) -> None:
        self.length, self.adler = self.length + len(piece), zlib.adler32(piece, self.adler)

    def __str__(self) -> str:
        return f"{self.length} {self.adler}"


def print_progress(done: int, total: int, text: str) -> None:
    print("progress", done, total, encode(text), flush=True)


def error_line(error: Exception) -> str:
    if isinstance(error, zhit.Failed):
        return f"failed {error.code} {encode(error.reason)}"
    if isinstance(error, zhit.Busy):
        return f"busy {error.code} {encode(error.reason)}"
    if isinstance(error, zhit.Lost):
        return f"lost {error.code} {error.answered} {error.may_have_run} {encode(error.reason)}"
    return f"error {encode(f'{type(error).__name__}: {error}')}"
