"""Servers get a copy of a class that they cannot import. Results have the page's own classes, and the servers end with their Pool."""

import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from support import Site, equal

PROGRAMS = Path(__file__).parent / "programs/test_copies"
ENGINE = (PROGRAMS / "engine.py").read_text()
BODY = textwrap.indent(ENGINE, "    ")
SAVES = """
import os, time, zhit
class Counter:
    @classmethod
    def setup(cls):
        cls.count = int(open("count").read()) if os.path.exists("count") else 0
    @classmethod
    def teardown(cls):
        time.sleep(2)  # Saving takes longer than starting a server.
        with open("count", "w") as file:
            print(cls.count, file=file)
    def add(self):
        Counter.count += 1
        return Counter.count if VERSION else None
pool, counts = zhit.Pool(Counter, processes=1), []
for VERSION in 1, 2:
    counts.append(pool.call(Counter.add))
print(counts)
"""
SPAWN = """
import multiprocessing, zhit
def helper():
    return "ok"
def main():
    class Local:
        def run(self):
            return helper()
    with zhit.Pool(Local).open() as local:
        print(local.run())
if __name__ == "__main__":
    multiprocessing.get_context("spawn").Process(target=main).start()
"""
REDEFINES = """
import os, pools, zhit
pids = []
for version in range(3):
    class Engine:
        def run(self, version=version):
            return version, os.getpid()
    pool = zhit.Pool(Engine)
    with pool.open() as engine:
        got, pid = engine.run()
    assert got == version
    pids.append(pid)
for pid in pids[:2]:
    pools.wait_for_end(pid)
print("ok")
"""
LOCKED = "import threading, zhit\nLOCK = threading.Lock()\nclass Locked:\n    def run(self): return LOCK\nzhit.Pool(Locked).start()"
SCRIPTS = {
    "local": f"def main():\n{BODY}\nmain()",
    "guarded": f"if __name__ == '__main__':\n{BODY}",
    "reloaded": "main = __import__('sys').modules.pop('__main__')\n" + ENGINE,
    "spawn": SPAWN,
}


def test_a_class_without_a_file_is_copied(site):
    equal(site.run(sys.executable, "-c", ENGINE), "ok\n")


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_class_of_a_script_is_copied(site, name):
    site.write(f"{name}.py", SCRIPTS[name])
    equal(site.run(sys.executable, f"{name}.py"), "ok\n")


def test_a_redefined_class_gets_new_servers(site):
    equal(site.run(sys.executable, "-c", REDEFINES), "ok\n")


@pytest.mark.modes("program", "children")
def test_a_copy_follows_its_globals(site: Site) -> None:
    site.run(sys.executable, "-c", (PROGRAMS / "follows.py").read_text())


@pytest.mark.modes("program", "children")
def test_new_servers_for_a_global_start_after_the_old_teardown(site: Site) -> None:
    equal(site.run(sys.executable, "-c", SAVES), "[1, 2]\n")


def test_a_copy_finds_a_module_of_the_callers_former_path(site):
    site.write("lib/factory.py", SPAWN)
    equal(site.run(sys.executable, "-c", "import sys; sys.path.append('lib'); import factory; sys.path.pop(); factory.main()"), "ok\n")


def test_the_error_names_what_cannot_be_copied(site):
    error = site.run(sys.executable, "-c", LOCKED, code=1, stderr=subprocess.STDOUT).splitlines()[-1]
    assert "Locked" in error and "_thread.lock" in error and "module" in error, error
