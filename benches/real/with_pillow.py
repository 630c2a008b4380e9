"""Opens a JPEG image, and returns a copy at half the size."""

from __future__ import annotations

import io
from importlib import import_module
from typing import Any

from .freezing import Freezing

Image = import_module("PIL.Image")


def jpeg(image: Any) -> bytes:
    file = io.BytesIO()
    image.save(file, "JPEG")
    return file.getvalue()


class Document:
    def __init__(self, data: bytes) -> None:
        self.image = Image.open(io.BytesIO(data))

    def shrink(self, factor: int) -> bytes:
        return jpeg(self.image.resize((self.image.width // factor, self.image.height // factor)))


class FrozenDocument(Freezing, Document):
    pass


def source(width: int) -> bytes:
    return jpeg(Image.effect_mandelbrot((width, width), (-2, -1.5, 1, 1.5), 30).convert("RGB"))


def request(document: Document) -> object:
    return document.shrink(2)
