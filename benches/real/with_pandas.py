"""Reads CSV into a DataFrame, and adds up a column by group."""

from __future__ import annotations

import io
from importlib import import_module

from .freezing import Freezing

pandas = import_module("pandas")


class Document:
    def __init__(self, csv: bytes) -> None:
        self.frame = pandas.read_csv(io.BytesIO(csv))

    def count(self) -> int:
        return len(self.frame)

    def totals(self, group: str) -> dict[str, float]:
        return dict(self.frame.groupby(group)["price"].sum().to_dict())


class FrozenDocument(Freezing, Document):
    pass


def source(rows: int) -> bytes:
    return ("article,shop,price\n" + "".join(f"a{number},s{number % 20},{number % 100 / 4}\n" for number in range(rows))).encode()


def request(document: Document) -> object:
    return document.count(), document.totals("shop")
