"""The packages of earlier releases and this one understand each other. Pickles and exceptions contain the names of zhit's modules."""

import shutil
import sys

import pytest
from support import ROOT, equal

PREVIOUS = (ROOT / "tests/commit-of-previous-release").read_text().split()[-1]
COMMITS = {
    "0.4.0": "f3f2e052",
    "0.5.0": "884339da",
    "0.7.0": "c59304d7",
    "0.9.0": "e4e5c994",
    "0.10.0": "2a2b32f3",
    "0.11.0": "40459572",
    "previous": PREVIOUS,
}
GIT = pytest.mark.needs("git")
OLDER = [GIT, pytest.mark.release]  # These repeat the tests with the previous release.
CURRENT = ROOT / "python"
LIB = """
import collections, dataclasses, enum, pickle
import zhit
from zhit.errors import ServerTraceback

class Color(enum.Enum):
    RED = 1

class Meters(float):
    pass

class Tally(collections.Counter):
    pass

@dataclasses.dataclass
class Point:
    __slots__ = ("x",)
    x: int

class Refusal(Exception):
    def __init__(self, page, color):
        super().__init__(f"page {page}")
        self.color = color

class Part:
    def size(self):
        return 3
    def __len__(self):
        return 3
    def __eq__(self, other):
        return "a rule" if type(other) is str else isinstance(other, Part)

class Lib:
    handles = (Part,)

    def home(self): return zhit.__file__
    def echo(self, value): return value
    def save(self, file): return file.write(b"saved")
    def parts(self): return [Part()]
    def refuse(self): raise Refusal(7, Color.RED)
    def native(self): raise zhit.Raised("GlpkError", "no basis")
    def lazy(self): zhit.Pool(Lib, in_process=True).call("echo", map(str, [1]))
    def answers(self): return zhit.Pool(Lib, in_process=True).ask_all(Lib.version)
    def stored(self): return pickle.dumps([zhit.Raised("GlpkError", "no basis"), ServerTraceback("text"), self.answers()])

    @classmethod
    def version(cls): return 1
"""

PAGE = """
import contextlib, io, subprocess, sys
import zhit
from lib import *
from support import equal, raises

address, own, other, release = sys.argv[1:]
has_oldest_server = release == "0.4.0" and address.endswith("old_server.sock")
with zhit.Pool(Lib, address=address, pickle=True, slots=1) as pool:
    chunks = {"chunksize": 3} if hasattr(zhit, "Executor") else {}
    items = [*range(10), *([n] * n for n in range(10)), Point(1), bytes(100_000), None]
    equal(list(pool.map(Lib.echo, items, **chunks)), items)
    equal([future.result() for future in [pool.submit(Lib.echo, value=item) for item in items]], items)
    equal(type(pool.submit(Lib.refuse).exception()), Refusal)
    equal([type(each) for each in pool.map(Lib.save, range(4), return_exceptions=True, **chunks)], [AttributeError] * 4)
with zhit.Pool(Lib, address=address, pickle=True).open() as lib:
    assert zhit.__file__.startswith(own) and lib.home().startswith(other)
    length, tally = Meters(2), Tally("aab")
    length.unit = tally.unit = "m"
    values = [Color.RED, length, tally, Point(1), bytes(100_000)]
    *copies, error = lib.echo([*values, Refusal(7, Color.RED)])
    equal([(type(copy), copy) for copy in copies], [(type(value), value) for value in values])
    equal([copies[1].unit, copies[2].unit, type(error), str(error), error.color], ["m", "m", Refusal, "page 7", Color.RED])
    equal(lib.echo(lib.parts())[0].size(), 3)
    equal(type(lib.answers()), zhit.Answers)
    with contextlib.redirect_stderr(io.StringIO()) as stderr:
        equal([lib.save(file := io.BytesIO()), file.getvalue()], [5, b"" if release == "0.4.0" else b"saved"])
    equal("too old to copy it back" in stderr.getvalue(), has_oldest_server)

    class OnlyHere: pass
    part = lib.parts()[0]
    equal([len(part), part == lib.parts()[0], part != 1, part == "x"], [3, True, True, "a rule"])
    equal([part == map(str, []), part == OnlyHere()], [False, False])
    if has_oldest_server:
        with raises(TypeError, "too old"):
            part != "x"
        with raises(AttributeError, "too old"):
            part.title = "x"

    with raises(Refusal, "page 7") as caught:
        lib.refuse()
    equal([caught[0].color, type(caught[0].__cause__)], [Color.RED, ServerTraceback])
    assert other not in str(caught[0].__cause__), "the traceback begins in zhit"
    with raises(zhit.Raised, "GlpkError: no basis"):
        lib.native()
    with raises(TypeError, "convert it to a list") as caught:
        lib.lazy()
    equal(type(caught[0]).__name__, "_Refused")

    # A process that has not imported zhit opens what the other release has stored.
    show = "import pickle, sys; print(*(type(item).__name__ for item in pickle.load(sys.stdin.buffer)))"
    equal(subprocess.check_output([sys.executable, "-c", show], input=lib.stored()), b"Raised ServerTraceback Answers\\n")
"""

# These functions are in pickles only if numpy or cloudpickle is installed.
NAMES = """
import pickle, zhit
zhit.Pool
for name in "pickles._records copies.find copies._fill_once copies._cached_property copies._cache_wrapper".split():
    lines = "zhit.{}\\n{}\\n".format(*name.split(".")).encode()
    assert pickle.dumps(pickle.loads(b"c" + lines + b"."), 0).startswith(b"c" + lines), name
"""

# The package is replaced under a process that runs. Its keeper starts new servers, and it starts a new keeper.
UPGRADE = """
import os, shutil, sys
import zhit
from lib import Lib
from support import equal, raises

class Fresh(Lib):
    def is_new(self): return os.path.exists(os.path.join(os.path.dirname(self.home()), "new"))
    def crash(self): os._exit(1)

if __name__ == "__main__":
    running = zhit.Pool(Fresh, processes=1, wait=60)
    equal(running.submit(Fresh.is_new).result(), False)
    os.rename("site/zhit", "site/previous")
    os.rename("next", "site/zhit")
    with raises(zhit.Lost), running.open() as lib:
        lib.crash()
    for pool in running, zhit.Pool(Fresh, processes=1, isolated=True):
        equal(pool.submit(Fresh.is_new).result(), True)
        pool.close()
"""


# The servers of this executor run the package in "next".
EXECUTOR = """
import os, zhit
from support import equal

def home(): return os.path.exists(os.path.join(os.path.dirname(zhit.__file__), "new"))

with zhit.Executor(1) as executor:
    os.rename("site/zhit", "site/previous")
    os.rename("next", "site/zhit")
    equal(executor.submit(home).result(), True)
    equal([future.result() for future in [executor.submit(int, "10", base=n) for n in range(2, 9)]], list(range(2, 9)))
    equal(list(executor.map(divmod, range(10), [3] * 10, chunksize=3)), [divmod(n, 3) for n in range(10)])
    equal(type(executor.submit(int, "x").exception()), ValueError)
"""

# The template chooses a temporary directory before it loads SQLite. The worker must not override it.
OWN_TMPDIR = """
import os, zhit

class Sorter:
    @classmethod
    def preload(cls): os.environ["TMPDIR"] = os.path.join(os.path.dirname(__file__), "scratch")
    def override(self): return os.environ.get("SQLITE_TMPDIR")

if __name__ == "__main__":
    with zhit.Pool(Sorter, processes=1, preload=True, sandbox=zhit.Sandbox(write=["scratch"]), wait=60) as pool:
        print(pool.call("override"))
"""


def previous_and(*older):
    return [pytest.param("previous", marks=GIT), *(pytest.param(name, marks=OLDER) for name in older)]


@pytest.fixture(params=previous_and("0.4.0", "0.5.0", "0.7.0", "0.9.0", "0.10.0", "0.11.0"))
def release(request):
    return request.param


@pytest.fixture
def previous(site, release):
    commit = COMMITS[release]
    if not site.run("git", "-C", ROOT, "cat-file", "-t", commit, code=None):
        pytest.skip("needs the history of git")
    site.run("git", "-C", ROOT, "archive", "--output", site.folder / "previous.tar", commit, "python", "libraries/python")
    site.run("tar", "-xf", "previous.tar")
    site.write("lib.py", LIB)
    return site.folder / "python"


def using(package):
    return {"PYTHONPATH": f"{package}:{ROOT / 'tests/libraries'}"}


@pytest.mark.parametrize("name", ["old_page", "old_server"])
def test_the_releases_understand_each_other(site, previous, release, name):
    page, server = (previous, CURRENT) if name == "old_page" else (CURRENT, previous)
    host = (sys.executable, "-m", "zhit.host", "--pickle", *["--share-hits"] * (release != "0.4.0"), "lib:Lib")
    site.worker("--pool", name, "--server", "--", *host, env=using(server))
    address = site.listener("--pool", name, "--wait", "60s", address=f"{name}.sock")
    site.run(sys.executable, site.write("page.py", PAGE), address, page, server, release, env=using(page))
    equal(site.run(sys.executable, "-c", NAMES, env=using(page)), "")


COPIED = """
import dataclasses, enum, sys, typing, zhit
T, MISSING = typing.TypeVar("T"), object()

class Planet(enum.Enum):
    EARTH = HOME = 6
    def __init__(self, mass): self.mass = mass

class Row(typing.TypedDict):
    planet: Planet

@dataclasses.dataclass
class Box(typing.Generic[T]):
    item: T

def job(box: Box[Row], other=MISSING):
    return box.item, other is MISSING, Planet.HOME.mass, typing.get_type_hints(Row)

with zhit.Pool("apply:Apply", address=sys.argv[1], pickle=True) as pool:
    assert pool.call("apply", job, Box(1)) == (1, True, 6, {"planet": Planet})
"""


@pytest.mark.parametrize("release", previous_and())
def test_an_old_server_loads_all_parts_of_a_copy(site, previous):
    site.write("apply.py", "class Apply:\n    def apply(self, function, *args): return function(*args)")
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "--pickle", "apply:Apply", env=using(previous))
    site.run(sys.executable, "-c", COPIED, site.listener("--wait", "60s"))


def test_functions_keep_their_names_in_pickles(site):
    equal(site.run(sys.executable, "-c", NAMES), "")


def replace(site, first, second, script):
    shutil.copytree(first / "zhit", site.folder / "site/zhit")
    shutil.copytree(second / "zhit", site.folder / "next")
    site.write("next/new", "")
    site.run(sys.executable, site.write("upgrade.py", script), env=using(site.folder / "site"))


def test_the_package_is_replaced_under_a_running_process(site, previous):
    replace(site, previous, CURRENT, UPGRADE)


@pytest.mark.parametrize("release", previous_and("0.5.0", "0.7.0", "0.9.0", "0.10.0", "0.11.0"))
@pytest.mark.parametrize("name", ["old_page", "old_server"])
def test_an_executor_uses_servers_of_the_other_release(site, previous, name):
    replace(site, *((previous, CURRENT) if name == "old_page" else (CURRENT, previous)), EXECUTOR)


@pytest.mark.parametrize("release", [pytest.param("0.9.0", marks=GIT)])
def test_an_old_package_keeps_its_own_directory_for_sqlite(site, previous):
    site.write("scratch/file", "")
    equal(site.run(sys.executable, site.write("sorter.py", OWN_TMPDIR), env=using(previous)), "None\n")
