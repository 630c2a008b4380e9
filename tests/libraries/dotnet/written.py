"""The command line writes the interfaces of a C++ server and of a Python class. Pages on .NET and mono use them."""
# needs: dotnet mono mcs c++
# alone

import sys
from pathlib import Path

from support import LIBRARIES, ROOT, Site, equal, free_port

HERE = Path(__file__).resolve().parent
CLIENT = LIBRARIES / "dotnet/Zhit.cs"
BUILD_SECONDS = 300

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


def serve(pool, *command):
    site.worker("--pool", pool, "--slots", "1", "--server", "--", *command, env={"PYTHONPATH": f"{site.folder}:{ROOT / 'python'}"})


def write(*flags):
    return [
        site.write(f"{pool}.cs", site.run("mono", "Zhit.exe", "--interfaces", address, name, "--pool", pool, *flags))
        for pool, name in (("c", "Cpp.IClasses"), ("python", "Py.IShop"))
    ]


with Site() as site:
    site.write("shop.py", SHOP)
    site.run("c++", "-std=c++17", f"-I{LIBRARIES / 'c'}", HERE / "../c/classes.cpp", "-pthread", "-o", "classes", seconds=BUILD_SECONDS)
    serve("c", "./classes")
    serve("python", sys.executable, "-m", "zhit.host", "shop:Shop")
    address = "tcp://" + site.listener("--wait", "30s", address=f"127.0.0.1:{free_port()}")
    framework = ["mcs", "-langversion:5", "-sdk:4.6.2", "-warnaserror"]
    site.run(*framework, "-out:Zhit.exe", CLIENT)

    site.run(*framework, "-r:Zhit.exe", "-out:page.exe", HERE / "written/Framework.cs", *write("--net-framework"))
    equal(site.run("mono", "page.exe", address), "0 1 2 Or 8 Green\n")

    page = site.run(LIBRARIES / "dotnet/compile", "--cached", CLIENT, HERE / "written/Page.cs", *write(), seconds=BUILD_SECONDS).strip()
    equal(site.log("run"), "")  # No warnings.
    equal(site.run("dotnet", page, address), "done\n")

    equal(site.run("mono", "Zhit.exe", "--interfaces", address, "IShop", code=1), "")
    assert "write a namespace and a name" in site.log("run")
