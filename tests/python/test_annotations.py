"""The key `types` in a class's reply to `list`. Only this key makes zhit evaluate annotations, also the lazy ones of Python 3.14."""

from __future__ import annotations

import collections
import dataclasses
import enum
import functools
import json
import math
import sys
import sysconfig
import typing
from collections.abc import Iterable
from types import FunctionType, ModuleType

import pytest
from support import equal
from zhit._serve import annotated, interface
from zhit._serve.session import Session
from zhit._wire.messages import joined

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


def listed(cls, *accept):
    return json.loads(joined(Session(cls).answer(json.dumps({"do": "list", "accept": ["types", *accept]}).encode() + b"\n")))


def taking(hint, names):
    """Returns a class whose method has this annotation, and these globals."""
    method = FunctionType((lambda self, value: None).__code__, names)
    method.__annotations__ = {"value": hint}
    return type("Search", (), {"find": method})


@pytest.mark.parametrize(("count", "form"), [(10, "dict[str, typing.Union[{}]]"), (40, "tuple[{}]")])
def test_aliases_that_name_each_other_are_expanded_once(count, form):
    evaluated, options = [], ", ".join(f"'A{number}'" for number in range(count))
    names = {"typing": typing, "note": lambda hint: evaluated.append(hint) or hint}
    names.update({f"A{number}": f"note({form.format(options)}) # {number}" for number in range(count)})
    spelled = listed(taking("A0", names))["types"]["methods"][0]["parameters"][0]["type"]
    assert (len(evaluated), len(spelled) <= 1000, "any" in spelled) == (count, True, True)


@pytest.mark.parametrize(
    ("wrap", "count", "limit"),
    [(lambda hint: list[hint], 101, "DEPTH"), (lambda hint: list[hint], 600, "DEPTH"), (lambda hint: tuple[hint, hint], 50, "TYPE_LENGTH")],
)
def test_a_type_beyond_a_limit_is_an_error(wrap, count, limit):
    hint = functools.reduce(lambda inner, _: wrap(inner), range(count), int)
    message = listed(taking("Deep", {"Deep": hint}))["error"]["message"]
    assert message.startswith("cannot list the types of Search.find: ")
    assert f"({limit})" in message


def test_the_deepest_type_and_a_long_chain_of_records_are_exact(monkeypatch):
    monkeypatch.setitem(sys.modules, "chain", module := ModuleType("chain"))
    module.R0 = functools.reduce(lambda inner, _: list[inner], range(100), int)
    for number in range(400):
        record = type(f"R{number + 1}", (), {"__annotations__": {"next": f"R{number}"}, "__module__": "chain"})
        setattr(module, record.__name__, dataclasses.dataclass(record))
    fields = [record["fields"][0]["type"] for record in listed(taking("R400", vars(module)))["types"]["records"]]
    equal(fields, ["int64" + "[]" * 100, *(f"R{number}" for number in range(1, 400))])


@dataclasses.dataclass
class Login:
    password: str = "secret"


@dataclasses.dataclass
class Price:
    """Price(net) in cents."""

    net: int


class Size(enum.Enum):
    """A size."""

    BIG = 1


class Documented(collections.UserList):
    """A shop.

    It sells:
        tea
    """

    handles = (Shape, collections.Counter)
    root = staticmethod(math.sqrt)
    partial = staticmethod(functools.partial(print))

    def sell(self, login: Login, price: Price, span: Span, size: Size, color: Color) -> None: ...

    sell.__doc__ = "\ud800" + "long " * 5000


def test_only_the_doc_strings_of_the_author_are_listed_and_only_on_request():
    assert '"doc"' not in json.dumps(listed(Documented))
    found = listed(Documented, "docs")["types"]
    docs = {item["name"]: item["doc"] for key in ("methods", "classes", "records", "enums") for item in found[key] if "doc" in item}
    equal(docs, {"sell": "?" + " ".join(["long"] * 5000), "Price": "Price(net) in cents.", "Size": "A size."})
    equal(found["doc"], "A shop.\n\nIt sells:\n    tea")


def test_doc_strings_are_listed_while_another_slot_initialises_sysconfig(monkeypatch):
    """Before Python 3.12, other threads see its variables while they are still empty."""
    monkeypatch.setattr(sysconfig, "_CONFIG_VARS", {})
    equal(listed(Documented, "docs")["types"]["doc"], "A shop.\n\nIt sells:\n    tea")


SHOP = """
import zhit
from zhit._serve import annotated, interface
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


def test_the_constructor_is_listed_if_it_receives_the_arguments_of_open():
    class Opened:
        def __init__(self, path: str, **options): ...

    class Promised(typing.Protocol): ...

    class Keeper(Promised): ...

    parameters = [{"name": "path", "type": "text"}]
    assert annotated.describe(Opened)["constructor"] == {
        "name": "__init__",
        "parameters": parameters,
        "more_keywords": True,
        "result": "any",
    }
    assert annotated.describe(Shop)["constructor"]["parameters"] == []
    assert not annotated.describe(Keeper).get("constructor", {}).get("more")
    assert "constructor" not in annotated.describe(Opened, has_factory=True)


def test_a_wrapper_without_self_still_takes_extra_arguments():
    class Timed:
        def price(*args, **kwargs): ...

    assert annotated.describe(Timed)["methods"][0].get("more")


def test_a_reload_does_not_compare_hooks(monkeypatch):
    class Hooked:
        @classmethod
        def preload(cls): ...

        @staticmethod
        def teardown(): ...

    class Plain:
        def teardown(self): ...

    monkeypatch.setenv(interface.VARIABLE, "1")
    lists = [json.loads(interface._frame_of(cls)[5:])["methods"] for cls in (Hooked, Plain)]
    assert [[method["name"] for method in methods] for methods in lists] == [[], ["teardown"]]
