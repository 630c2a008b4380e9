"""`Zhit --interfaces` writes C# interfaces for a C++ server and a Python class. The programs in written/ use them."""

import fixtures
import pytest
from common import class_worker, tcp_listener

pytestmark = pytest.mark.needs("dotnet", "c++", "-fsanitize=address,undefined")

ON_MONO = [pytest.mark.release, pytest.mark.needs("mono")]
WRITTEN = fixtures.TESTS / "dotnet/written"
FRAMEWORK = ["-langversion:5", "-sdk:4.6.2", "-warnaserror"]

SHOP = """
import dataclasses, datetime, decimal, enum, os, time, uuid, zhit
from typing import BinaryIO, Iterator, NamedTuple, Optional

Color = enum.Enum("Color", {"DARK_RED": "r", "green": "g"})
Right = enum.Flag("Right", "READ WRITE")

class Span(NamedTuple):
    span: float
    pageCount: int

@dataclasses.dataclass
class Task:
    color: Color
    spans: list[Span]
    größe: Optional[int] = None

@dataclasses.dataclass
class Link:
    next: Optional["Link"]

class FlagsAttribute(NamedTuple):
    value: int

class Shape:
    def size(self, unit: str = "m") -> str: return unit

class Circle(Shape):
    def size(self, factor: int) -> int: return 2 * factor
    def dispose(self) -> None: pass

class Shop:
    handles = (Shape, Circle)
    def echo(self, task: Task) -> Task: return dataclasses.replace(task, größe=task.spans[0].pageCount + len(task.color.name))
    def invert(self, rights: Right) -> Right: return ~rights
    def join(self, string: str = "secret", *, end: str, last: list[int] = ()) -> str: return f"{string}{end}{last}"
    def when(self, day: datetime.date, at: datetime.time) -> tuple[datetime.date, datetime.time]: return day.replace(day=2), at
    def odd(self, a: "Unknown", b: dict[int, decimal.Decimal], c: set[uuid.UUID], d: BinaryIO, e: dict, *more): pass
    def clashes(self, a: FlagsAttribute, b: BinaryIO, c: BinaryIO, d: list[BinaryIO]): pass
    def extend(self, link: Link) -> Link: return Link(link)
    def crash(self, code: int): os._exit(code)
    def show(self, value: str) -> str: return repr(value)
    def show_async(self) -> str: return "other"
    def circle(self) -> Circle: return Circle()
    def shapes(self, count: int) -> list[Shape]: return [Shape() for _ in range(count)]
    def count(self, end: int) -> Iterator[int]: yield from range(end)
    def stall(self):
        open("stalls", "w").close()
        while not zhit.cancelled():
            time.sleep(0.001)
        yield from "ab"
"""


def client(runtime):
    if runtime == "mono":
        return fixtures.csharp(fixtures.ZHIT_CS, flags=FRAMEWORK, runtime="mono", name="Zhit")
    return fixtures.dotnet("Zhit")


def write(site, command, address, *flags):
    names = {"c": "Cpp.IClasses", "python": "Py.IShop"}
    return [site.run(*command, "--interfaces", address, name, "--pool", pool, *flags) for pool, name in names.items()]


@pytest.fixture
def address(site):
    site.write("shop.py", SHOP)
    classes = fixtures.c(fixtures.TESTS / "c/classes.cpp", *fixtures.WARNINGS, "-fsanitize=address")  # As in c/test_classes.py.
    site.worker("--pool", "c", "--slots", "1", "--server", "--", classes)
    class_worker(site, "shop:Shop", "--pool", "python", "--slots", "1")
    return tcp_listener(site, "--wait", "30s")


def test_written_interfaces_compile_and_work_without_warnings(site, address):
    before = site.log("run")
    page = fixtures.dotnet_page(WRITTEN / "Page.cs", *write(site, client("dotnet"), address))
    assert site.run(*page, address) == "done\n"
    assert site.log("run") == before


@pytest.mark.release
@pytest.mark.needs("mono")
def test_interfaces_for_dotnet_framework_compile_and_work_without_warnings(site, address):
    before, command = site.log("run"), client("mono")
    interfaces = write(site, command, address, "--net-framework")
    page = fixtures.csharp(WRITTEN / "Framework.cs", *interfaces, flags=[*FRAMEWORK, f"-r:{command[1]}"], runtime="mono")
    assert site.run(*page, address, env={"MONO_PATH": str(command[1].parent)}) == "0 1 2 Or 8 Green\n"
    assert site.log("run") == before


@pytest.mark.parametrize("runtime", ["dotnet", pytest.param("mono", marks=ON_MONO)])
def test_a_name_without_a_namespace_or_with_a_reserved_word_is_refused(site, address, runtime):
    for name in "IShop", "Zhit.IShop", "Shop.class":
        assert site.run(*client(runtime), "--interfaces", address, name, code=1) == ""
        assert f"{name}: write a namespace and a name" in site.log("run")


@pytest.mark.needs("openssl")
def test_the_generator_connects_over_tls_and_follows_its_options(site):
    site.write("shop.py", SHOP)
    site.worker("--pool", "c", "--slots", "1", "--server", "--", fixtures.c(fixtures.TESTS / "node/generated/native.cpp"))
    class_worker(site, "shop:Shop", "--pool", "python", "--slots", "1")
    command = ["env", "ZHIT_CERTIFICATE=own.pem", "ZHIT_CA=ca.pem", *client("dotnet")]
    native, python = write(site, command, site.tls_listener("--wait", "30s"), "--net-framework")
    assert "WaitAsync(IProgress<Zhit.Progress> progress = null, " in native
    assert "[Zhit.Annotated]\n    public partial interface IShop\n" in python
    assert "public sealed partial class Span\n" in python
    assert "List<long> last = null" in python  # A long[] would arrive as a numpy array.
    assert python.isascii()
