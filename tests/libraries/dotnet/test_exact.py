"""Generated C# changes no name and no value, and its comments stay text. written/Exact.cs uses it."""

from xml.etree import ElementTree

import fixtures
import pytest
from common import class_worker, tcp_listener

from .test_written import FRAMEWORK, WRITTEN

pytestmark = pytest.mark.needs("dotnet")

DOC = "a */ </summary> & \\u000a ä😀 \0\uffff one\rtwo\x85three\u2028four\u2029five\n#error six"

STORE = f"""
import dataclasses, enum, functools
from typing import TypedDict

Size = enum.Enum("Size", "Mb MB Mb2 value__ value class CLASS kilo_byte")
Size.__doc__ = "How large."
Right = enum.Flag("Right", dict(READ=1, WRITE=2, DELETE=4, ALL=7))
Moved = enum.Flag("Moved", "LIST READ WRITE")

@dataclasses.dataclass
class Item:
    "For sale."
    price: int

@dataclasses.dataclass
class Offer(Item):
    discount: int = 0

class Gift(Item): pass

@dataclasses.dataclass
class item:
    x: int
    get_X: int
    getX: int
    event: int
    Event: int

@dataclasses.dataclass
class Line:
    order: int
    items: list[Item]
    @functools.cached_property
    def total(self): return self.order * sum(item.price - getattr(item, "discount", 0) for item in self.items)

class Row(TypedDict):
    id: int

class Cart:
    "Holds things."
    def count(self, *, times: int = 1) -> int: return 3 * times

class Store:
    "Sells things."
    handles = (Cart,)
    def cart(self) -> Cart: return Cart()
    def order(self) -> int: return 7
    def show(self, value) -> str: return repr(value)
    def book(self, line: Line, note: str = "none") -> str: return f"{{line}} {{note}}"
    def items(self) -> list[Item]: return [Item(1), Offer(100, 30), Gift(2)]
    def line(self) -> Line:
        line = Line(1, [Item(100)])
        line.total = -1  # Tells the cached value from a new one.
        return line
    def charge(self, line: Line) -> int: return line.total
    def row(self) -> Row: return dict(id=1, more=2)
    def rights(self, bits: int) -> Right: return Right(bits)
    def moved(self, bits: int) -> Moved: return Moved(bits)
    def size(self, size: Size) -> Size: return Size(size)
    def echo(self, value: item) -> item: return value
    def get_value(self) -> str: return "get_value"
    def getValue(self, mb: int, *, MB: int) -> str: return f"{{mb}} {{MB}}"
    def Run(self) -> str: return "Run"
    def RunAsync(self) -> str: return "RunAsync"
    order.__doc__ = {DOC!a}
"""

REFUSED = {
    "class Page2: it shares its name": """
def page():
    class Page:
        def text(self): pass
    return Page
class Store: handles = (page(), page())
""",
    'method "two words": its name is not': 'Store = type("Store", (), {"two words": lambda self: 1})',
    'method "a.b": its name is not': 'Store = type("Store", (), {"a.b": lambda self: 1})',
    "nested": """
deep = int
for _ in range(101): deep = list[deep]
class Store:
    def take(self, value: deep): pass
""",
}


def write(site, address, name, *flags, code=0):
    return site.run(*fixtures.dotnet("Zhit"), "--interfaces", address, name, *flags, code=code)


def serve(site, source):
    site.write("store.py", source)
    class_worker(site, "store:Store", "--slots", "2")
    return tcp_listener(site, "--wait", "30s")


@pytest.mark.needs("c++")
def test_names_and_values_survive_generated_code(site):
    address = serve(site, STORE)
    site.worker("--pool", "c", "--slots", "2", "--server", "--", fixtures.c(fixtures.TESTS / "dotnet/shop.cpp"))
    sources = write(site, address, "Py.IStore"), write(site, address, "Cpp.IShop", "--pool", "c")

    # An earlier release had no DELETE in Right, and no LIST in Moved.
    edits = {"Delete = 4,": "", "All = 7,": "All = 3,", "List = 1,": "", "Read = 2,": "Read = 1,", "Write = 4,": "Write = 2,"}
    for now, earlier in edits.items():
        sources = [source.replace(now, earlier) for source in sources]
    assert site.run(*fixtures.dotnet_page(WRITTEN / "Exact.cs", *sources), address) == "done\n"


@pytest.mark.parametrize("runtime", ["dotnet", pytest.param("mono", marks=[pytest.mark.release, pytest.mark.needs("mono")])])
def test_doc_strings_become_comments_that_stay_text(site, runtime):
    source = write(site, serve(site, STORE), "Py.IStore", *["--net-framework"] * (runtime == "mono"))
    flags = [*(FRAMEWORK if runtime == "mono" else ["-warnaserror", "-warn:9999"]), "-doc:doc.xml", "-define:ZHIT_NO_MAIN"]
    program = fixtures.csharp(fixtures.ZHIT_CS, source, "class P { static void Main() {} }\n", flags=flags, runtime=runtime)[1]
    members = ElementTree.parse(program.with_name("doc.xml")).iter("member")
    docs = {one.get("name").split("(")[0]: " ".join(one.findtext("summary").split()) for one in members if ":Py." in one.get("name")}
    assert docs == {
        "T:Py.IStore": "Sells things.",
        "T:Py.ICart": "Holds things.",
        "T:Py.Item": "For sale.",
        "T:Py.Size": "How large.",
        "M:Py.IStore.OrderAsync": "a */ </summary> & \\u000a ä😀 \ufffd\ufffd one two three four five #error six",
        **({"M:Py.Item.#ctor": "For sale."} if runtime == "dotnet" else {}),
    }


@pytest.mark.parametrize("cause", REFUSED)
def test_the_generator_refuses_what_it_cannot_write(site, cause):
    assert write(site, serve(site, REFUSED[cause]), "Py.IStore", code=1) == ""
    assert cause in site.log("run")
