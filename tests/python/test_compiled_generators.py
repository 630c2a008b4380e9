"""A generator that Cython compiled is streamed like Python's own. Other iterators are still copied, or refused."""

from __future__ import annotations

import copyreg
import io
from collections.abc import Generator, Iterator
from typing import Any

import pytest
import zhit
from lxml import etree
from support import Site, equal, raises

FEED = """
from lxml import etree

class Feed:
    handles = (etree._Element,)
    def items(self):
        self.last = etree.fromstring("<a><b>tea</b><b>jam</b></a>").iterfind("b")
        return self.last
    def is_exhausted(self):
        return next(self.last, None) is None
"""
COMPILED = type(etree.Element("a").iterfind("b"))


class Countdown(Generator[int, None, None]):
    gi_running = False

    def send(self, value: None) -> int:
        raise StopIteration

    def throw(self, *error: Any) -> int:
        raise StopIteration


class generator(Countdown):
    """Has the same name as Cython's class."""


class Source:
    last: Any = None

    def compiled(self) -> Any:
        Source.last = etree.fromstring("<a><b/></a>").iterfind("b")
        return Source.last

    def look_alike(self) -> Any:
        return generator()


@pytest.mark.parametrize("options", [{}, {"pickle": False}, {"sandbox": True}], ids=str)
def test_its_items_arrive_one_by_one(here: Site, options: dict[str, Any]) -> None:
    assert COMPILED.__module__ != "builtins"
    here.write("feed.py", FEED)
    with zhit.Pool("feed:Feed", **options) as pool, pool.open() as feed:
        equal([item.findtext(".") for item in feed.items()], ["tea", "jam"])
        items = feed.items()
        equal(next(items).findtext("."), "tea")
        items.close()
        assert feed.is_exhausted()


def test_it_is_closed_with_its_hit() -> None:
    with zhit.Pool(Source, in_process=True).open() as source:
        unread = source.compiled()
    assert unread is not None and list(Source.last) == []


def test_into_refuses_an_item_that_cannot_be_a_piece() -> None:
    with raises(TypeError, "cannot send _Element as a piece"):
        zhit.Pool(Source, in_process=True).call("compiled", zhit.Into(io.BytesIO()))


def test_values_and_handles_stay_what_they_were(monkeypatch: pytest.MonkeyPatch) -> None:
    with zhit.Pool(Source, in_process=True, handles=[Iterator, etree._Element]).open() as source:
        equal(source.compiled().send(None).tag, "b")
    monkeypatch.setitem(copyreg.dispatch_table, COMPILED, lambda items: (list, ([item.tag for item in items],)))
    with zhit.Pool(Source, in_process=True).open() as source:
        equal((type(source.look_alike()), source.compiled()), (generator, ["b"]))
