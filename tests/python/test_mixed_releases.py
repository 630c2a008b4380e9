"""The package of the previous release and this one understand each other. Pickles and exceptions contain the names of zhit's modules."""

import shutil
import sys
from pathlib import Path

import pytest
import support
import zhit
from support import ROOT, equal, previous_release

pytestmark = pytest.mark.needs("git")

PROGRAMS = Path(__file__).parent / "programs/test_mixed_releases"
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


ORDERS = """
class Orders:
    def __enter__(self): self.steps = []
    def new(self): return self.steps.append("new") or 7
    def add(self, order): self.steps.append("add")
    def __exit__(self, kind, *_):
        with open("ledger", "w") as file:
            file.write(" ".join([*self.steps, "rollback" if kind else "commit"]))
"""


# These functions are in pickles only if numpy or cloudpickle is installed.
NAMES = """
import pickle, zhit
zhit.Pool
for name in "pickles._records copies.find copies._fill_once copies._cached_property copies._cache_wrapper".split():
    lines = "zhit.{}\\n{}\\n".format(*name.split(".")).encode()
    assert pickle.dumps(pickle.loads(b"c" + lines + b"."), 0).startswith(b"c" + lines), name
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

# Servers with an older library still run, but they refuse the request `all`.
REFUSES_ALL = """
import json, zhit
error = {"classes": ["builtins:ValueError"], "message": "cannot do 'all'", "traceback": ""}
zhit.serve(list, lambda state, request: json.dumps({"error": error}) + "\\n")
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


@pytest.fixture
def previous(site):
    _, commit = previous_release()
    if not site.run("git", "-C", ROOT, "cat-file", "-t", commit, code=None):
        pytest.skip("needs the history of git")
    site.run("git", "-C", ROOT, "archive", "--output", site.folder / "previous.tar", commit, "python", "libraries/python")
    site.run("tar", "-xf", "previous.tar")
    site.write("lib.py", LIB)
    return site.folder / "python"


def using(package):
    return {"PYTHONPATH": f"{package}:{Path(support.__file__).parent}"}


@pytest.mark.parametrize("name", ["old_page", "old_server"])
def test_the_releases_understand_each_other(site, previous, name):
    page, server = (previous, CURRENT) if name == "old_page" else (CURRENT, previous)
    host = (sys.executable, "-m", "zhit.host", "--pickle", "--share-hits", "lib:Lib")
    site.worker("--pool", name, "--server", "--", *host, env=using(server))
    address = site.listener("--pool", name, "--wait", "60s", address=f"{name}.sock")
    site.run(sys.executable, shutil.copy(PROGRAMS / "page.py", site.folder), address, page, server, env=using(page))
    equal(site.run(sys.executable, "-c", NAMES, env=using(page)), "")


@pytest.mark.parametrize("uses_pickle", [False, True])
def test_an_old_server_runs_later(site, previous, uses_pickle):
    site.write("adder.py", "class Adder:\n    def add(self, first, second): return first + second")
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "--pickle", "adder:Adder", env=using(previous))
    with zhit.Pool("adder:Adder", address=site.listener("--wait", "60s"), pickle=uses_pickle).later() as adder:
        total = adder.add(20, 22)
    equal(zhit.result(total), 42)


@pytest.mark.parametrize("uses_pickle", [False, True])
def test_an_old_server_refuses_a_plain_result_as_an_argument_and_rolls_back(site, previous, uses_pickle):
    site.write("orders.py", ORDERS)
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "--pickle", "orders:Orders", env=using(previous))
    pool = zhit.Pool("orders:Orders", address=site.listener("--wait", "60s"), pickle=uses_pickle)
    with pytest.raises(TypeError, match="cannot pass to add the result of new: it is not one handle"), pool.later() as orders:
        orders.add(orders.new())
    equal((site.folder / "ledger").read_text(), "new rollback")


def test_logging_a_proxy_of_an_old_server_warns_and_the_hit_goes_on(site, previous, capfd):
    site.write("bill.py", "class Bill:\n    def __format__(self, spec=''): return 'bill'\n    __str__ = total = __format__")
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "bill:Bill", env=using(previous))
    with zhit.Pool("bill:Bill", address=site.listener("--wait", "60s")).open() as bill:
        equal((str(bill), f"{bill}", bill.total()), (repr(bill), repr(bill), "bill"))
        with pytest.raises(TypeError, match="its zhit is too old"):
            format(bill, "short")
    assert "[str-placeholder]" in capfd.readouterr().err


@pytest.mark.parametrize("uses_pickle", [False, True])
def test_a_server_that_does_not_know_later_is_told_to_upgrade(site, uses_pickle):
    site.worker("--server", "--", sys.executable, "-c", REFUSES_ALL)
    pool = zhit.Pool("adder:Adder", address=site.listener("--wait", "60s"), pickle=uses_pickle)
    with pytest.raises(ValueError, match="upgrade its library to zhit 0.18.0 or newer: cannot do 'all'"), pool.later() as adder:
        total = adder.add(20, 22)
    with pytest.raises(RuntimeError, match="did not run"):
        zhit.result(total)


def test_an_old_server_loads_all_parts_of_a_copy(site, previous):
    site.write("apply.py", "class Apply:\n    def apply(self, function, *args): return function(*args)")
    site.worker("--server", "--", sys.executable, "-m", "zhit.host", "--pickle", "apply:Apply", env=using(previous))
    site.run(sys.executable, "-c", (PROGRAMS / "copied.py").read_text(), site.listener("--wait", "60s"))


def test_functions_keep_their_names_in_pickles(site):
    equal(site.run(sys.executable, "-c", NAMES), "")


def replace(site, first, second, script):
    shutil.copytree(first / "zhit", site.folder / "site/zhit")
    shutil.copytree(second / "zhit", site.folder / "next")
    site.write("next/new", "")
    site.run(sys.executable, site.write("upgrade.py", script), env=using(site.folder / "site"))


def test_the_package_is_replaced_under_a_running_process(site, previous):
    replace(site, previous, CURRENT, (PROGRAMS / "upgrade.py").read_text())


@pytest.mark.parametrize("name", ["old_page", "old_server"])
def test_an_executor_uses_servers_of_the_other_release(site, previous, name):
    replace(site, *((previous, CURRENT) if name == "old_page" else (CURRENT, previous)), EXECUTOR)


def test_an_old_package_keeps_its_own_directory_for_sqlite(site, previous):
    site.write("scratch/file", "")
    equal(site.run(sys.executable, site.write("sorter.py", OWN_TMPDIR), env=using(previous)), "None\n")
