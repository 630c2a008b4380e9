"""Servers find a class in a module that the caller's path does not lead to, and in a script. Only a script without a guard is copied."""

import subprocess
import sys
import zipapp

import pytest
from support import Site, equal

APP = """
import dataclasses, threading, zhit

LOCK = threading.Lock()  # It cannot be copied.

@dataclasses.dataclass
class Point:
    x: int

class Engine:
    def shift(self, point):
        with LOCK:
            return Point(point.x + 1)

pool = zhit.Pool(Engine)

def page():
    with pool, pool.open() as engine:
        print(engine.shift(Point(1)) == Point(2))
"""
BY_PATH = """
import sys, types
name, path = sys.argv[1:]
module = sys.modules[name] = types.ModuleType(name)
module.__file__ = path
if "." in name:
    package = sys.modules[name.partition(".")[0]] = types.ModuleType(name.partition(".")[0])
    package.__file__ = path.partition("/")[0]
exec(compile(open(path).read(), path, "exec"), vars(module))
module.page()
"""
# Celery has the directory in its path only during the import.
CELERY = """
import os, sys
sys.path.insert(0, os.path.abspath("project"))
import tasks
del sys.path[0]
tasks.page()
with tasks.by_name, tasks.by_name.open() as engine:
    print(engine.answer())
"""
# Streamlit runs the script on a thread, in a new module.
STREAMLIT = """
import sys, threading, types
main = sys.modules["__main__"] = types.ModuleType("__main__")
main.__file__, main.IS_CLICKED = sys.argv[1], True
threading.Thread(target=exec, args=(compile(open(sys.argv[1]).read(), sys.argv[1], "exec"), vars(main))).start()
"""
TAX = """
import zhit
RATE, RATES = 19, {"extra": 0}
def rounded(tax): return tax
class Tax:
    def of(self, price):
        return rounded(sum([price * RATE // 100, RATES["extra"]]))
pool = zhit.Pool(Tax)
def show():
    with pool, pool.open() as tax:
        print(tax.of(100))
"""
LATER = "RATE = 7\nRATES['extra'] = 1\ndef rounded(tax): return 0\nsum = 0\nclass Tax: pass\n"
PAYS = """
import zhit
with open("ledger", "a") as ledger:
    print("paid", file=ledger)
class Receipts:
    def render(self): return "receipt"
def render(): return "receipt"
"""
USES = {
    "call": "print(zhit.Pool(Receipts, processes=2).call(Receipts.render))",
    "block": "with zhit.Pool(Receipts) as pool: print(pool.call(Receipts.render))",
    "submit": "future = zhit.Pool(Receipts).submit(Receipts.render)\nfuture.exception()\nprint(future.result())",
    "lines": "str(\n    print(zhit.Pool(Receipts).call(Receipts.render))\n)",
    "outside the guard": "if __name__ == '__main__': pass\nprint(zhit.Pool(Receipts).call(Receipts.render))",
    "block outside the guard": "if __name__ == '__main__': pass\nwith zhit.Pool(Receipts) as pool: print(pool.call(Receipts.render))",
    "another start": "if __name__ == '__main__': pass\nclass App:\n    def start(): print(zhit.Pool(Receipts).call('render'))\nApp.start()",
    "executor": "print(zhit.ProcessPoolExecutor(2).submit(render).result())",
}
SETS = """import config, zhit
def configure(*_): config.DATABASE = "test"
class Orders:
    def database(self): return config.DATABASE
pool, executor = zhit.Pool(Orders), zhit.ProcessPoolExecutor(1)
"""
GUARD = "if __name__ == '__main__':\n    show()\n    show()\n"


both = pytest.mark.modes("program", "children")
needs_no_copy = pytest.mark.usefixtures("without_cloudpickle")


@pytest.fixture
def without_cloudpickle(site):
    site.env["PYTHONPATH"] += f":{site.write('without/cloudpickle.py', 'raise ImportError').parent}"


def run(site, name, source, *arguments):
    return site.run(sys.executable, site.write(name, source), *arguments).split()


@needs_no_copy
def test_a_module_of_the_callers_former_path_is_found_without_a_warning(site):
    site.write("project/tasks.py", "import neighbour\n" + APP + "by_name = zhit.Pool('late:Engine')")
    site.write("project/neighbour.py", "")
    site.write("project/late.py", "class Engine:\n    def answer(self): return 42")
    equal(run(site, "bin/celery.py", CELERY), ["True", "42"])
    assert "zhit: warning:" not in site.log("run")


@needs_no_copy
@pytest.mark.parametrize(
    ("name", "path"), [("uwsgi_file_app", "web/app.wsgi"), ("tests.test_a", "v1.0/test_a.py"), ("probe", "web/probe.py")]
)
def test_a_module_that_was_loaded_by_its_path_is_found(site, name, path):
    # uWSGI, mod_wsgi and pytest choose the name. It may be that of another module.
    site.write(path, APP)
    equal(run(site, "by_path.py", BY_PATH, name, path), ["True"])


@needs_no_copy
def test_a_class_in_a_zipapp_is_found(site):
    site.write("zipped/__main__.py", APP + "if __name__ == '__main__': page()")
    zipapp.create_archive(site.folder / "zipped", site.folder / "app.pyz")
    equal(site.run(sys.executable, "app.pyz"), "True\n")


def test_a_reloader_may_remove_main(site):
    equal(run(site, "reloads.py", TAX + "main = __import__('sys').modules.pop('__main__'); show()"), ["19"])


def test_names_have_the_values_of_the_callers_line_under_streamlit(site):
    site.write("hosted.py", TAX + "if 'IS_CLICKED' in globals():\n    show()\n" + LATER)
    equal(run(site, "streamlit.py", STREAMLIT, "hosted.py"), ["19"])


def test_a_second_start_sees_new_values(site):
    equal(run(site, "tax.py", TAX + "show()\nRATE = int('7')\nshow()\nRATE = 0"), ["19", "7"])


def test_a_page_sees_a_value_that_follows_start(site):
    equal(run(site, "tax.py", TAX + "pool.start()\nRATE = 7\nshow()\nRATE = 0"), ["7"])


def test_an_unusual_guard_sets_its_values(site):
    equal(run(site, "tax.py", TAX + "if __name__.startswith('__main'):\n    RATE = 7\nshow()"), ["7"])


@pytest.mark.parametrize("future", ["", "from __future__ import annotations\n"], ids=["plain", "future"])
def test_a_later_string_does_not_replace_the_docstring(site, future):
    equal(run(site, "doc.py", f"'abc'\n{future}{TAX}'later'\nRATE = len(__doc__)\n{GUARD}"), ["3", "3"])


@needs_no_copy
@pytest.mark.parametrize(
    "start", ["", "pool.start()\n", "def create_app(): pool.start()\napp = create_app()\n"], ids=["plain", "started", "by a function"]
)
def test_servers_run_a_guarded_script(site: Site, start: str) -> None:
    equal((run(site, "tax.py", TAX + start + GUARD), site.log("run")), (["19", "19"], ""))


def test_a_script_without_a_guard_has_the_values_of_the_callers_line(site: Site) -> None:
    equal((run(site, "tax.py", TAX + "show()\nshow()\n" + LATER), site.log("run")), (["19", "19"], ""))


@both
@pytest.mark.parametrize("use", USES)
def test_servers_never_run_a_script_that_works_outside_a_guard(site: Site, use: str) -> None:
    equal(run(site, "pay.py", PAYS + USES[use]), ["receipt"])
    equal(((site.folder / "ledger").read_text(), site.log("run")), ("paid\n", ""))


@both
def test_the_arguments_of_setup_are_copied_too_if_a_guarded_script_works_outside_its_guard(site: Site) -> None:
    script = """
import zhit
class Rate:
    percent = 19
class Tax:
    @classmethod
    def setup(cls, rates, of): cls.percents = [of(rate) for rate in rates]
    def show(self): return self.percents
rates = [Rate()]
pool = zhit.Pool(Tax, setup_args=(rates, lambda rate: rate.percent + Rate.percent))
rates += [Rate()]
print(pool.call(Tax.show))
if __name__ == "__main__": pass
"""
    equal(run(site, "tax.py", script), ["[38]"])


@both
@pytest.mark.parametrize(
    ("setting", "use"),
    [
        ("config.DATABASE = 'test'", "pool.call(Orders.database)"),
        ("config.DATABASE = 'test'", "executor.submit(Orders().database)"),
        ("configure()", "pool.start()"),
        ("done = configure()", "pool.submit(Orders.database)"),
        ("done = [configure(each) for each in 'a']", "pool.map(Orders.database, [])"),
    ],
)
def test_a_copy_that_may_miss_a_setting_is_refused(site: Site, setting: str, use: str) -> None:
    site.write("config.py", "DATABASE = 'live'")
    site.run(sys.executable, site.write("orders.py", f"{SETS}{setting}\n{use}"), code=1)
    error = site.log("run").splitlines()[-1]
    assert error.startswith("RuntimeError: ") and "its line 6; " in error and 'if __name__ == "__main__":' in error, error


@both
@pytest.mark.parametrize("line", ["import settings.staging", "from settings import staging"])
@pytest.mark.parametrize("use", ["pool.call(Orders.database)", "executor.submit(Orders().database).result()"])
def test_a_copy_has_the_settings_that_the_script_has_imported(site: Site, line: str, use: str) -> None:
    site.write("config.py", "DATABASE = 'live'")
    for name in "staging", "unused":
        site.write(f"settings/{name}.py", f"import config; config.DATABASE = {name!r}")
    equal(run(site, "orders.py", f"{SETS}{line}\nif not pool:\n    import settings.unused\nprint({use})"), ["staging"])


def test_an_executor_copies_without_that_check(site: Site) -> None:
    site.write("config.py", "DATABASE = 'live'")
    equal(run(site, "orders.py", f"{SETS}configure()\nprint(zhit.Executor(1).submit(Orders().database).result())"), ["live"])


def test_what_cannot_be_copied_leads_to_the_guard(site: Site) -> None:
    site.run(sys.executable, site.write("app.py", APP + "page()"), code=1)
    error = site.log("run").splitlines()[-1]
    assert "_thread.lock" in error and 'if __name__ == "__main__":' in error, error


@pytest.mark.parametrize(("words", "code"), [(["pay.py"], 1), (["-m", "zhit.replay", "--script", "pay.py", "record"], 2)])
def test_import_script_and_replays_refuse_a_script_without_a_guard(site: Site, words: list[str], code: int) -> None:
    site.write("pay.py", "import zhit\nzhit.Executor(1, import_script=True)\nprint('ran')")
    site.write("record", "H" + "\0" * 4)
    equal(site.run(sys.executable, *words, code=code), "")
    assert "has no main guard" in site.log("run"), site.log("run")


@needs_no_copy
def test_a_class_without_a_file_asks_for_cloudpickle(site):
    error = site.run(sys.executable, "-c", APP + "page()", code=1, stderr=subprocess.STDOUT).splitlines()[-1]
    assert "Engine" in error and "pip install cloudpickle" in error, error
