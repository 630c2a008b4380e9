"""The key `types` in a class's reply to `list`. Only this key makes zhit evaluate annotations, also the lazy ones of Python 3.14."""

from __future__ import annotations

import dataclasses
import enum
import json
import sys
import typing
from collections.abc import Iterable

import pytest
from support import equal
from zhit._serve.session import Session

pytestmark = pytest.mark.modes("in_process", "python39", "python314")

EVALUATED = []
Tree = list["Tree"]
MaybeNode = typing.Optional["Node"]


class Color(enum.Enum):
    RED = "r"
    GREEN = 2


@dataclasses.dataclass
class Node:
    color: Color
    next: MaybeNode = None


class Span(typing.NamedTuple):
    start: float


class Row(typing.TypedDict):
    span: Span


class Shape:
    def area(self) -> float: ...


class Circle(Shape):
    def radius(self) -> int: ...


class Shop:
    handles = (Shape, Circle)

    def find(self, node: Node, /, key: str = "secret", *more, rows: dict[str, Row]) -> tuple[Circle, bytes]: ...

    def odd(self, bare, missing: typing.Missing, noisy: EVALUATED.append(1), tree: Tree) -> None: ...

    def walk(self) -> Iterable[set[int]]:
        yield {1}


def ask(**keys):
    return Session(Shop).answer(json.dumps({"do": "list", **keys}).encode() + b"\n")


def test_types_follow_the_annotations():
    reply = ask(accept=["types"])
    assert b"secret" not in reply
    types = json.loads(reply)["types"]
    find, odd, walk, *of_handles = types["methods"]
    assert find["parameters"] == [
        {"name": "node", "type": "Node", "positional": True},
        {"name": "key", "type": "text", "optional": True},
        {"name": "rows", "type": "map<Row>", "keyword": True},
    ]
    assert find["more"]
    assert [each["type"] for each in odd["parameters"]] == ["any", "any", "any", "any[]"]
    assert [each["result"] for each in (find, odd, walk)] == ["tuple<Circle, bytes>", "void", "generator<set<int64>>"]
    assert [(each["class"], each["name"]) for each in of_handles] == [("Shape", "area"), ("Circle", "radius")]
    assert types["classes"] == [{"name": "Shape", "bases": []}, {"name": "Circle", "bases": ["Shape"]}]
    assert types["enums"] == [{"name": "Color", "class": f"{__name__}:Color", "members": [{"name": "RED"}, {"name": "GREEN", "value": 2}]}]
    assert [(each.get("class"), each.get("marker"), [field["type"] for field in each["fields"]]) for each in types["records"]] == [
        (f"{__name__}:Node", "dataclass", ["Color", "Node?"]),
        (f"{__name__}:Span", "namedtuple", ["double"]),
        (None, None, ["Span"]),
    ]


def test_annotations_are_evaluated_only_on_request():
    EVALUATED.clear()
    assert ask() == ask(accept=["types"], annotations=False)
    assert ask().startswith(b'{"value":["find(node, /, key=..., *more, rows)",')
    assert not EVALUATED
    ask(accept=["types"])
    assert EVALUATED == [1]


SHOP = """
import zhit
from zhit._serve.session import Session

class Shop:
    def price(self, net: NotImported, tax: missing.Rate = 0) -> NotImported:
        return net

print(Session(Shop).answer(b'{"do":"list"}\\n').decode(), end="")
"""
SERVER = """
import zhit

def begin(resource: NotImported) -> NotImported:
    return resource

zhit.serve(begin, lambda state, request: state, setup=lambda: b"ready")
"""


@pytest.mark.modes("python314")
def test_the_list_of_methods_evaluates_no_lazy_annotation(site):
    equal(site.run(sys.executable, "-c", SHOP), '{"value":["price(net, tax=...)"]}\n')


@pytest.mark.modes("python314")
def test_serve_evaluates_no_lazy_annotation(site):
    site.worker("--server", "--", sys.executable, site.write("shop.py", SERVER))
    equal(site.run("zhit", "client", "state"), "ready\n")
