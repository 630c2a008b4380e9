"""Draws a line as a PNG image. A short line gets no axes, because they alone take longer than a small request."""

from __future__ import annotations

import io
import math
from importlib import import_module

from .freezing import Freezing

Figure = import_module("matplotlib.figure").Figure
Line2D = import_module("matplotlib.lines").Line2D
MOST_SPARKLINE_POINTS = 100


class Document:
    def __init__(self, values: list[float]) -> None:
        if len(values) <= MOST_SPARKLINE_POINTS:
            self.figure = Figure(figsize=(2, 0.75))
            self.figure.add_artist(Line2D([index / len(values) for index in range(len(values))], values))
        else:
            self.figure = Figure(figsize=(3, 2))
            self.figure.subplots().plot(values)

    def png(self) -> bytes:
        file = io.BytesIO()
        self.figure.savefig(file, format="png")
        return file.getvalue()


class FrozenDocument(Freezing, Document):
    pass


def source(points: int) -> list[float]:
    return [0.5 + 0.4 * math.sin(20 * index / points) for index in range(points)]


def request(document: Document) -> object:
    return document.png()
