"""Parses HTML, and extracts its title and links."""

from __future__ import annotations

from importlib import import_module

from .freezing import Freezing

bs4 = import_module("bs4")


class Document:
    def __init__(self, html: str) -> None:
        self.tree = bs4.BeautifulSoup(html, "html.parser")

    def title(self) -> str:
        return str(self.tree.title.string)

    def links(self) -> list[str]:
        return [link["href"] for link in self.tree.find_all("a")]


class FrozenDocument(Freezing, Document):
    pass


def source(links: int) -> str:
    items = "".join(f'<li class="item"><a href="/articles/{number}">Article {number}</a> <b>new</b></li>' for number in range(links))
    return f"<html><head><title>Catalog</title></head><body><ul>{items}</ul></body></html>"


def request(document: Document) -> object:
    return document.title(), document.links()
