"""Fills a workbook, and adds up one of its columns."""

from __future__ import annotations

from importlib import import_module

from .freezing import Freezing

openpyxl = import_module("openpyxl")


class Document:
    def __init__(self, rows: int) -> None:
        self.workbook = openpyxl.Workbook()
        for number in range(rows):
            self.workbook.active.append([number, f"article {number}", number % 7, number * 0.25])

    def dimensions(self) -> str:
        return str(self.workbook.active.dimensions)

    def total(self, column: str) -> float:
        return float(sum(cell.value for cell in self.workbook.active[column]))


class FrozenDocument(Freezing, Document):
    pass


def source(rows: int) -> int:
    return rows


def request(document: Document) -> object:
    return document.dimensions(), document.total("D")
