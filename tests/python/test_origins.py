"""Servers find a class in a module that the caller's path does not lead to, and in a script. None of this needs cloudpickle."""

import subprocess
import sys
import zipapp

import pytest
from support import equal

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
BATCH = """
import csv, gzip, logging, os, pathlib, shutil, sqlite3, tempfile, zhit
from os import remove

shutil.rmtree("out", ignore_errors=True)
os.makedirs("out")
if os.path.exists("appended"):
    remove("appended")
logging.basicConfig(filename="out/log", filemode="w", format="%(message)s")
table = open("out/table", "w")
writer = csv.writer(table, lineterminator=" ")
writer.writerow(["head"])
with open("appended", "a") as file:
    file.write("head ")
pathlib.Path("out/text").write_text("head ")
packed = gzip.open("out/packed", "wt")
notes = open("out/notes", "ab", buffering=0)
with tempfile.TemporaryDirectory(dir=".", prefix="scratch") as scratch:
    for text in "1", "2":
        pathlib.Path(scratch, "factor").write_text(text)
    FACTOR = int(pathlib.Path(scratch, "factor").read_text())
pathlib.Path("rows.db").unlink(missing_ok=True)
db = sqlite3.connect("rows.db", isolation_level=None)
db.execute("create table if not exists rows (n)")
db.execute("insert into rows values ('head')")

class Converter:
    def run(self, n):
        notes.write(b"%d " % n)
        logging.warning(n)
        return n * FACTOR if n != 1 else os._exit(1)

with zhit.Pool(Converter, wait=60) as pool:
    for n in range(3):
        try:
            with pool.open() as converter:
                result = converter.run(n)
        except zhit.Lost:
            result = "lost"
        writer.writerow([result]), table.flush(), packed.write(f"{result} ")
        db.execute("insert into rows values (?)", [result])
        for name in "appended", "out/text":
            with open(name, "a") as file:
                file.write(f"{result} ")
packed.close()
print("head", gzip.open("out/packed", "rt").read().strip())
print(*[row[0] for row in db.execute("select n from rows")])
"""
GUARD = "if __name__ == '__main__':\n    show()\n    show()\n"
REMOVES = "import os, sqlite3\nos.remove('old.db')\nsqlite3.connect('old.db').execute('create table t (n)')\n"
RESULTS = ["head", "0", "lost", "4"]


@pytest.fixture(autouse=True)
def without_cloudpickle(site):
    site.env["PYTHONPATH"] += f":{site.write('without/cloudpickle.py', 'raise ImportError').parent}"


def run(site, name, source, *arguments):
    return site.run(sys.executable, site.write(name, source), *arguments).split()


def warnings(site, source, printed):
    equal(run(site, "warns.py", source), printed)
    lines = [line for line in site.log("run").splitlines() if line.startswith("zhit: warning:")]
    assert all("warns.py" in line and "__main__" in line and "a module" in line for line in lines), lines
    return lines


def test_a_module_of_the_callers_former_path_is_found_without_a_warning(site):
    site.write("project/tasks.py", "import neighbour\n" + APP + "by_name = zhit.Pool('late:Engine')")
    site.write("project/neighbour.py", "")
    site.write("project/late.py", "class Engine:\n    def answer(self): return 42")
    equal(run(site, "bin/celery.py", CELERY), ["True", "42"])
    assert "zhit: warning:" not in site.log("run")


@pytest.mark.parametrize(
    ("name", "path"), [("uwsgi_file_app", "web/app.wsgi"), ("tests.test_a", "v1.0/test_a.py"), ("probe", "web/probe.py")]
)
def test_a_module_that_was_loaded_by_its_path_is_found(site, name, path):
    # uWSGI, mod_wsgi and pytest choose the name. It may be that of another module.
    site.write(path, APP)
    equal(run(site, "by_path.py", BY_PATH, name, path), ["True"])


def test_a_class_in_a_zipapp_is_found(site):
    site.write("zipped/__main__.py", APP + "page()")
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
    equal(run(site, "doc.py", f"'abc'\n{future}{TAX}'later'\nRATE = len(__doc__)\nshow()"), ["3"])


@pytest.mark.parametrize("start", ["", "pool.start()\n"], ids=["plain", "started"])
def test_a_guarded_script_gets_no_warning(site, start):
    equal(warnings(site, TAX + start + GUARD, ["19", "19"]), [])


def test_a_guarded_script_has_the_values_of_the_callers_line(site):
    equal(run(site, "tax.py", TAX + "if __name__ == '__main__':\n    show()\n" + LATER), ["19"])


def test_a_script_without_a_guard_has_the_values_of_the_callers_line_and_gets_one_warning(site):
    (line,) = warnings(site, TAX + "show()\nshow()\n" + LATER, ["19", "19"])
    assert "no main guard" in line, line


@pytest.mark.parametrize(
    ("source", "number", "pages"),
    [(TAX + "show()\n" + GUARD, TAX.count("\n") + 1, 3), (REMOVES + TAX + GUARD, 3, 2)],
    ids=["page", "database"],
)
def test_a_skipped_statement_gets_one_warning(site, source, number, pages):
    site.write("old.db", "")
    (line,) = warnings(site, source, ["19"] * pages)
    assert f"line {number}," in line, line


def test_only_the_class_writes_to_the_scripts_files_after_a_crash(site):
    equal(run(site, "batch.py", BATCH), 2 * RESULTS)
    for name in "out/table", "out/text", "appended":
        equal((name, (site.folder / name).read_text().split()), (name, RESULTS))
    for name in "out/notes", "out/log":
        equal((name, (site.folder / name).read_text().split()), (name, ["0", "1", "2"]))
    equal(list(site.folder.glob("scratch*")), [])


def test_a_class_without_a_file_asks_for_cloudpickle(site):
    error = site.run(sys.executable, "-c", APP + "page()", code=1, stderr=subprocess.STDOUT).splitlines()[-1]
    assert "Engine" in error and "pip install cloudpickle" in error, error
