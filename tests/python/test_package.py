"""The wheel without the program is reproducible, installs, and serves a page, also on a system like Windows. mypy knows its types."""

import re
import sys
import zipfile
from pathlib import Path

import pytest
from support import LIBRARIES, ROOT, cache, equal, free_port

SERVER = "import zhit; zhit.serve(dict, lambda state, request: request.upper())"
PAGE = """
import asyncio, os, select, signal, socket, sys

class Loop(asyncio.SelectorEventLoop):
    def add_reader(self, *_):
        raise NotImplementedError
    add_writer = add_reader

loop = Loop()
if sys.argv[2] == "windows":
    missing = {
        os: "fork register_at_fork",
        select: "poll epoll POLLIN POLLOUT",
        signal: "SIGPIPE pthread_sigmask",
        socket: "AF_UNIX MSG_NOSIGNAL MSG_DONTWAIT TCP_KEEPIDLE TCP_KEEPINTVL TCP_KEEPCNT TCP_USER_TIMEOUT",
    }
    for module, names in missing.items():
        for name in names.split():
            delattr(module, name)

import zhit
assert zhit.__file__.startswith(sys.prefix)
if sys.argv[2] == "linux":
    assert zhit.Pool(dict, in_process=True).call("get", "key", "default") == "default"

async def page():
    async with zhit.AsyncHit(sys.argv[1]) as hit:
        return await hit.ask(b"a" * 3_000_000)

assert (loop.run_until_complete if sys.argv[2] == "windows" else asyncio.run)(page()) == b"A" * 3_000_000
with zhit.Hit(sys.argv[1], label="/") as hit:
    print(hit.ask("page").decode())
try:
    zhit.Hit("missing.sock")
except OSError as error:
    print(error.strerror)
"""


def build(site, folder):
    return Path(site.run(sys.executable, LIBRARIES / "python/package", folder, env={"SOURCE_DATE_EPOCH": "1700000000"}).strip())


@pytest.fixture(scope="module")
def wheel(shared_site):
    return build(shared_site, "out")


@pytest.fixture(scope="module")
def run_page(shared_site, wheel):
    site = shared_site
    site.env.pop("PYTHONPATH", None)
    site.run(sys.executable, "-m", "venv", "--without-pip", "env")
    python = site.folder / "env/bin/python"
    pip = (sys.executable, "-m", "pip", "--python", python)
    site.run(*pip, "install", "--no-index", "--no-deps", "--no-cache-dir", "--disable-pip-version-check", wheel)

    site.worker("--server", "--", python, "-c", SERVER)
    address = "tcp://" + site.listener("--wait", "60s", address=f"127.0.0.1:{free_port()}")
    page = site.write("page.py", PAGE)
    return lambda system: site.run(python, page, address, system)


def test_the_wheel_is_reproducible(shared_site, wheel):
    again = build(shared_site, "again")
    assert wheel.name.endswith("-py3-none-any.whl") and wheel.read_bytes() == again.read_bytes()


def test_the_wheel_has_all_modules_and_needs_only_cloudpickle(wheel):
    with zipfile.ZipFile(wheel) as archive:
        metadata = archive.read(next(name for name in archive.namelist() if name.endswith("/METADATA"))).decode()
        modules = {name for name in archive.namelist() if name.endswith(".py")}
    equal(modules, {str(path.relative_to(ROOT / "python")) for path in (ROOT / "python").rglob("*.py")})
    equal(re.findall(r"^Requires-Dist: (\w+)", metadata, re.MULTILINE), ["cloudpickle"])


def test_the_installed_wheel_serves_a_page(run_page):
    equal(run_page("linux"), "PAGE\nNo such file or directory\n")


def test_the_installed_wheel_serves_a_page_on_a_system_like_windows(run_page):
    assert run_page("windows").startswith("PAGE\nthis system has no Unix sockets")


# Exactly the lines with a comment must fail.
TYPED = """
from collections.abc import AsyncIterator, Iterator
from typing import Any, Union
from typing_extensions import assert_type
import zhit

class Sheet:
    def text(self, line: int) -> str: return ""

class Pdf:
    handles = (Sheet,)
    def __init__(self, data: bytes, password: str = "") -> None: ...
    def render(self, page: int) -> bytes: return b""
    def sheet(self) -> Sheet: return Sheet()
    def words(self) -> Iterator[str]: yield ""
    @classmethod
    def count(cls, kind: str) -> int: return 0

pdfs = zhit.Pool(Pdf, processes=4)
with pdfs.open(b"", password="") as doc:
    assert_type(doc.render(page=3), bytes)
    assert_type(doc.sheet().text(1), str)
    doc.render(page="3")  # error
    doc.rendre(3)  # error
pdfs.open("text")  # error
pdfs.options(label="/").open()  # error
pdfs.open(b"").render(3)  # error
zhit.Pool(Pdf, processes="4")  # error
assert_type(pdfs.ask_all(Pdf.count, "fonts"), zhit.Answers[int])
pdfs.ask_all(Pdf.count, 1)  # error

assert_type(pdfs.call(Pdf.render, page=3), bytes)
assert_type(pdfs.submit(Pdf.render, 3).result(), bytes)
assert_type(pdfs.map(Pdf.render, range(3)), Iterator[bytes])
assert_type(pdfs.map(Pdf.render, range(3), return_exceptions=True), Iterator[Union[bytes, Exception]])
pdfs.call(Pdf.render, "3")  # error
pdfs.submit(Pdf.render)  # error

with zhit.Pool(Pdf) as started, started.open(b"") as doc:
    assert_type(doc, Pdf)
with zhit.Pool("pdf:Pdf").open(1, any=2) as unknown:
    assert_type(unknown, Any)

async def page() -> None:
    assert_type(await pdfs.call_async(Pdf.render, 3), bytes)
    await pdfs.call_async(Pdf.render, "3")  # error
    async with pdfs.open(b"") as doc:
        await doc.render(page=3)
        assert_type(await doc(Pdf.render, page=3), bytes)
        assert_type(await doc(Pdf.words), AsyncIterator[str])
        sheet = await doc(Pdf.sheet)
        assert_type(await doc(sheet.text, 1), str)
        await doc(Pdf.render, page="3")  # error
        await doc(Pdf.render)  # error
        await doc(sheet.text, "1")  # error
"""


def test_mypy_refuses_exactly_the_wrong_lines(site):
    del site.env["PYTHONPATH"]
    options = ("--strict", "--follow-imports=silent", "--cache-dir", cache("python-types/cache"))
    command = (sys.executable, "-m", "mypy", *options, site.write("page.py", TYPED))
    output = site.run(*command, code=1, env={"MYPYPATH": str(ROOT / "python")}, seconds=300)
    print(output)
    expected = {number for number, line in enumerate(TYPED.split("\n"), 1) if "  # " in line}
    equal({int(number) for number in re.findall(r"page.py:(\d+): error", output)}, expected)
