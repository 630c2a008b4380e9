"""The class that all peers serve, and a document for it."""

from __future__ import annotations

import functools
import importlib
import os
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import pypdfium2

Calls = Sequence[tuple[str, Any]]  # The name of a method, and its argument.


class Library:
    """Only one thread of a process may use it at a time, because of pdfium."""

    def __init__(self, data: bytes = b"") -> None:
        self.document: Any = pypdfium2.PdfDocument(data) if data else None

    def echo(self, value: Any) -> Any:
        return value

    def image(self, size: int) -> bytes:
        return image(size)

    def work(self, milliseconds: float) -> float:
        return work(milliseconds)

    def result(self, kind_and_size: tuple[str, int]) -> Any:
        return result(*kind_and_size)

    def render(self, scale: float) -> bytes:
        page = self.document[0]
        bitmap = page.render(scale=scale, grayscale=True)
        pixels = bytes(bitmap.buffer)
        bitmap.close()
        page.close()
        return pixels

    def pid(self, _: None) -> int:
        return os.getpid()

    def crash(self, _: None) -> None:
        os.abort()

    def hang(self, _: None) -> None:
        threading.Event().wait()

    def close(self) -> None:
        if self.document is not None:
            self.document.close()


class Locked:
    """`Library` for peers that serve all pages in one process. A page calls `open` first."""

    lock = threading.Lock()

    def open(self, data: bytes) -> None:
        with self.lock:
            self.library = Library(data)

    def echo(self, value: Any) -> Any:
        with self.lock:
            return self.library.echo(value)

    def image(self, size: int) -> bytes:
        with self.lock:
            return self.library.image(size)

    def render(self, scale: float) -> bytes:
        with self.lock:
            return self.library.render(scale)

    def pid(self, nothing: None) -> int:
        with self.lock:
            return self.library.pid(nothing)

    def crash(self, nothing: None) -> None:
        with self.lock:
            self.library.crash(nothing)

    def hang(self, nothing: None) -> None:
        with self.lock:
            self.library.hang(nothing)

    def close(self) -> None:
        with self.lock:
            self.library.close()


@dataclass
class Visit:
    user: str
    milliseconds: float
    tags: list[str]


class Jobs:
    """The class for `map` and `submit`. The other pools get the functions of the same names."""

    def work(self, milliseconds: float) -> float:
        return work(milliseconds)

    def visit(self, milliseconds: float) -> Visit:
        return visit(milliseconds)


def visit(milliseconds: float) -> Visit:
    return Visit(f"user {milliseconds}", work(milliseconds), ["new", "mobile"])


def work(milliseconds: float) -> float:
    """Uses so much CPU time."""
    if milliseconds:
        end = time.thread_time() + milliseconds / 1e3
        while time.thread_time() < end:
            pass
    return milliseconds


def echo(value: Any) -> Any:
    """A call, for pools that keep no state between calls."""
    return value


def image(size: int) -> bytes:
    return b"x" * size


def job(data: bytes, calls: Calls) -> list[Any]:
    """A whole page, for these pools."""
    library = Library(data)
    try:
        return [getattr(library, method)(argument) for method, argument in calls]
    finally:
        library.close()


class Pinned:
    """The jobs of a page that has this process to itself."""

    library: Library | None = None

    @classmethod
    def open(cls, data: bytes) -> None:
        cls.library = Library(data)

    @classmethod
    def call(cls, method: str, argument: Any) -> Any:
        return getattr(cls.library, method)(argument)

    @classmethod
    def close(cls) -> None:
        library, cls.library = cls.library, None
        if library:
            library.close()


@functools.cache
def result(kind: str, size: int) -> Any:
    """Each process builds a large result only once, so that only its transfer counts."""
    if kind == "rows":
        return [{"id": n, "name": f"item {n}", "price": n / 4, "sold": n % 2 == 0} for n in range(size)]
    if kind == "tuples":
        return [(n, f"item {n}", n / 4) for n in range(size)]
    if kind == "frame":
        pandas = importlib.import_module("pandas")  # An import at the top would slow down the start of each server.
        numbers = pandas.RangeIndex(size).to_numpy()
        return pandas.DataFrame({"id": numbers, "count": numbers % 7, "price": numbers / 4, "weight": numbers / 8})
    return {"name": "picture", "data": b"x" * size}


def document(line_count: int, curve_count: int) -> bytes:
    """Returns a PDF file with one sheet of text and curves."""
    text = "".join(f"(Line {line}: {'The quick brown fox jumps over the lazy dog. ' * 2}) ' " for line in range(line_count))
    curves = "".join(f"50 {50 + 7 * n} m 200 {700 - 5 * n} 400 {3 * n} 560 {740 - 7 * n} c S " for n in range(curve_count))
    content = f"BT /F 10 Tf 12 TL 50 760 Td {text} ET 0.5 G {curves}"
    objects = [
        "<< /Type /Catalog /Pages 2 0 R >>",
        "<< /Type /Pages /Kids [3 0 R] /Count 1 >>",
        "<< /Type /Page /Parent 2 0 R /MediaBox [0 0 612 792] /Contents 4 0 R /Resources << /Font << /F 5 0 R >> >> >>",
        f"<< /Length {len(content)} >>\nstream\n{content}\nendstream",
        "<< /Type /Font /Subtype /Type1 /BaseFont /Helvetica >>",
    ]
    file, index = "%PDF-1.4\n", "xref\n0 6\n0000000000 65535 f \n"
    for number, body in enumerate(objects, 1):
        index += f"{len(file):010} 00000 n \n"
        file += f"{number} 0 obj\n{body}\nendobj\n"
    return f"{file}{index}trailer\n<< /Size 6 /Root 1 0 R >>\nstartxref\n{len(file)}\n%%EOF\n".encode()
