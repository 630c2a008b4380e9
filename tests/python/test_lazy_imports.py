"""What a copy or a reply may import, and which globals travel with annotations. test_definitions.py covers the results of jobs."""

import sys

import pytest
from support import equal

deferred = pytest.mark.since(3, 14)
lazy = pytest.mark.since(3, 15)

SECRETS = """
import dataclasses, types, typing
from zhit._wire import copies, pickles, senders, values

PASSWORD = "swordfish"
settings = types.SimpleNamespace(limit=3, password=PASSWORD)

@dataclasses.dataclass
class Node:
    next: Node | None
    kind: Missing.PASSWORD
    word: typing.Literal["PASSWORD"] | Missing

class Row(typing.TypedDict):
    size: typing.Annotated[int, settings.limit]
    rows: list[Missing]

def enclosing(secret):
    def job(node: Node, row: Row, other: Missing, size: typing.Annotated[int, len(secret)]): ...
    return job

sent = [senders.Sender().reduce(item)[1][1] for item in (Node, Row, enclosing(PASSWORD))] + [copies.Copy(Node).data]
pickles.dump(dataclasses.fields(Node)[0].type, encoder := values.Encoder(), sender=senders.Sender())
print([b"swordfish" in bytes(data) for data in (*sent, *encoder.buffers)])
"""

# `Holder` is the definition whose annotation names `Uploader`.
UNRESOLVED = """
import dataclasses, types, typing, zhit
{declaration}
PASSWORD = "swordfish"
settings = types.SimpleNamespace(limit=3, password=PASSWORD)
CONFIG = vars(settings)

class Uploader:
    def send(self): return PASSWORD

{holder}

def job(): return bool(Holder), "PASSWORD" in globals()

with zhit.Executor(1) as executor:
    print(executor.submit(job).result(), b"swordfish" in zhit._wire.senders.Sender().reduce(job)[1][1])
"""
HOLDERS = {
    "class": "class Holder: sinks: Sequence[Uploader]",
    "union": "class Holder: sinks: Uploader | Sequence",
    "instance": "SINK = Uploader()\nclass Holder: sinks: typing.Annotated[Sequence[int], SINK]",
    "typed dictionary": "class Holder(typing.TypedDict): sinks: Sequence[Uploader]",
    "function": "def Holder(sinks: Sequence[Uploader]): pass",
    "method": "class Holder:\n    def add(self, sinks: Sequence[Uploader]): pass",
    "alias": "type Holder = Sequence[Uploader]",
    "attribute": "class Holder: sinks: typing.Annotated[Sequence[int], settings.limit]",
    "item": "def Holder(sinks: typing.Annotated[int, Sequence(CONFIG['limit'])]): pass",
    "call": "class Holder: sinks: typing.Annotated[Sequence[int], len(PASSWORD)]",
    "unresolved key": "class Holder: sinks: typing.Annotated[Sequence[int], CONFIG.get(Sequence)]",
}
# With a lazy import, these do send the class, because they resolve the import in the caller.
ONLY_IF_UNDEFINED = {
    "dataclass": "@dataclasses.dataclass\nclass Holder: sinks: Sequence[Uploader]",
    "named tuple": "class Holder(typing.NamedTuple): sinks: Sequence[Uploader]",
}

NARROWED = """
import sys, types, typing, zhit
lazy from graphlib import TopologicalSorter
CONFIG = {"limit": 3, "size": types.SimpleNamespace(unit="kB")}
Many = list[typing.TypeVar("T")]

class Holder:
    KEY = "limit"
    order: typing.Annotated[Many[TopologicalSorter], CONFIG[KEY], CONFIG["size"].unit]

with zhit.Executor(1) as executor:
    print(executor.submit(lambda: str(Holder.__annotations__["order"])).result(), "graphlib" in sys.modules)
"""

UNIMPORTABLE = """
import annotationlib, sys, zhit
sys.path.append("private")
import models
sys.path.pop()

class Report:
    owner: models.User
    pages: int

def job(): return repr(annotationlib.get_annotations(Report, format=annotationlib.Format.FORWARDREF))

with zhit.Executor(1) as executor:
    print(executor.submit(job).result())
"""

COPIED_CLASS = """
lazy import statistics
import sys, typing, zhit
MISSING = sentinel("MISSING")
type Values = list[float]

class Summary:
    spread: statistics.NormalDist
    def mean(self, values: Values = MISSING): return values if values is MISSING else statistics.mean(values)
    def hints(self): return repr(typing.get_type_hints(Summary))

with zhit.Pool(Summary) as pool, pool.open() as summary:
    print(summary.mean([1, 3]), summary.mean() is MISSING, summary.mean(MISSING) is MISSING, summary.hints(), "statistics" in sys.modules)
"""

SHOP = """
import dataclasses
class Refused(Exception): pass
@dataclasses.dataclass
class Item:
    price: int
"""

LIB = """
class Lib:
    def refuse(self): raise __import__("shop.parts").parts.Refused
    def item(self): return __import__("shop.parts").parts.Item(1)
"""

REPLIES = """
import sys, zhit
{declaration}
with zhit.Pool("lib:Lib", {arguments}) as pool:
    try:
        got = pool.call(sys.argv[1])
    except Exception as error:
        got = error
print(type(got).__name__, *sorted(name for name in sys.modules if name.startswith("shop")))
"""

ALL_LAZY = """
import sys
sys.set_lazy_imports_filter(lambda importer, name, *_: name != "colorsys")
import zhit
zhit.Pool, zhit.Executor
import colorsys, graphlib
ours = {name: vars(module) for name, module in list(sys.modules.items()) if name.split(".")[0] == "zhit" and name != "zhit._eager"}
print([name for name in ours if "<lazy_import" in repr(ours[name])], "colorsys" in sys.modules, "graphlib" in sys.modules)
"""


@deferred
def test_annotations_bring_no_other_globals(site):
    equal(site.run(sys.executable, "-c", SECRETS), f"{[False] * 5}\n")


@deferred
@pytest.mark.parametrize("name", [*HOLDERS, *ONLY_IF_UNDEFINED])
def test_a_class_beside_an_undefined_name_stays_behind(shared_site, name):
    source = UNRESOLVED.format(declaration="", holder={**HOLDERS, **ONLY_IF_UNDEFINED}[name])
    equal(shared_site.run(sys.executable, "-c", source), "(True, False) False\n")


@lazy
@pytest.mark.parametrize("name", HOLDERS)
def test_a_class_beside_a_lazy_import_stays_behind(shared_site, name):
    """Python imports eagerly from a module that is already loaded, so this uses one that isn't."""
    source = UNRESOLVED.format(declaration="lazy from graphlib import TopologicalSorter as Sequence", holder=HOLDERS[name])
    equal(shared_site.run(sys.executable, "-c", source), "(True, False) False\n")


@lazy
def test_the_server_gets_the_values_that_an_annotation_reads(shared_site):
    equal(shared_site.run(sys.executable, "-c", NARROWED), "typing.Annotated[list[graphlib.TopologicalSorter], 3, 'kB'] False\n")


@deferred
def test_an_annotation_that_the_server_cannot_import_stays_unresolved(site):
    site.write("private/models.py", "class User: pass")
    equal(site.run(sys.executable, "-c", UNIMPORTABLE), "{'owner': ForwardRef('models.User'), 'pages': <class 'int'>}\n")


@lazy
def test_the_copied_class_of_a_pool_keeps_its_lazy_imports_and_sentinels(site):
    equal(site.run(sys.executable, "-c", COPIED_CLASS), "2 True True {'spread': <class 'statistics.NormalDist'>} False\n")


@lazy
@pytest.mark.parametrize(
    ("declaration", "arguments", "method", "expected"),
    [
        ("lazy import shop.parts, shop.other", "", "refuse", "Refused shop shop.parts"),
        ("lazy import shop.parts", "", "item", "Item shop shop.parts"),
        ("lazy from shop.parts import Item", "pickle=False", "item", "Item shop shop.parts"),
        ("", "", "refuse", "Exception"),
        ("lazy import shop", "", "refuse", "Exception shop"),
        ("lazy import shop.parts", "sandbox=zhit.Sandbox(read=['shop'])", "refuse", "Exception"),
        ("lazy import shop.parts", "sandbox=zhit.Sandbox(read=['shop'])", "item", "TypeError"),
    ],
)
def test_a_reply_resolves_only_declared_imports_and_none_from_a_sandbox(site, declaration, arguments, method, expected):
    for name, source in {"lib.py": LIB, "shop/__init__.py": "", "shop/other.py": "", "shop/parts.py": SHOP}.items():
        site.write(name, source)
    equal(site.run(sys.executable, "-c", REPLIES.format(declaration=declaration, arguments=arguments), method), f"{expected}\n")


@lazy
def test_only_the_imports_of_zhit_become_eager(site):
    equal(site.run(sys.executable, "-X", "lazy_imports=all", "-c", ALL_LAZY), "[] True False\n")
