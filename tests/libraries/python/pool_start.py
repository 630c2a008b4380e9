"""The servers of a pool imitate their caller, follow edits, and report why they cannot start."""

# needs: python3

import os
import py_compile
import sys

from pools import User, prepare
from support import Site, equal

SCRIPT = """
from __future__ import annotations
import dataclasses, sys, zhit

@dataclasses.dataclass
class Point:
    x: int

class Shift:
    def shift(self, point):
        return Point(point.x + step() + int(sys.argv[1]))

pool = zhit.Pool(Shift)

def step():
    return 10

def main():
    with open("runs", "a") as file:
        file.write(".")
    with pool, pool.open() as shift:
        print(shift.shift(Point(1)) == Point(111))
"""

with Site() as site:
    prepare(site)

    # The path, the directory and the environment. The method imports `late`, whose edit a .pyc file would hide.
    late = site.write("lib/late.py", "VALUE = 1")
    (site.folder / "work").mkdir()

    def start() -> User:
        user = User(site, cwd=site.folder / "work")
        user(f"sys.path.append({str(late.parent)!r}), os.environ.update(COLOUR='red')")
        return user

    VALUE = """call(pool, 'run', '__import__("late").VALUE')"""
    old = start()
    equal(old("""call(pool, 'run', 'os.getcwd(), os.environ["COLOUR"]')"""), (str((site.folder / "work").resolve()), "red"))
    equal(old(VALUE), 1)
    py_compile.compile(str(late), invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP)
    before = late.stat()
    late.write_text("VALUE = 2")
    os.utime(late, ns=(before.st_atime_ns, before.st_mtime_ns))
    new = start()
    equal((new(VALUE), old(VALUE)), (2, 1))
    equal(start()(), new())

    # A server starts no pool.
    assert "inside a server" in new("""call(pool, 'run', '__import__("zhit").Pool("probe:Probe").open().__enter__()')""")

    # A failed start raises the server's exception, and the next page tries again.
    user = User(site, "'broken:Broken', processes=2")
    site.write("broken.py", "import missing_module")
    equal(user(), "ModuleNotFoundError: No module named 'missing_module'")
    site.write("broken.py", "class Broken:\n    @classmethod\n    def setup(cls): 1 / 0")
    equal(user(), "ZeroDivisionError: division by zero")
    site.write("broken.py", "import os; print('last words', flush=True); os._exit(3)")
    assert "last words" in user()
    site.write("broken.py", "from probe import Probe\nclass Broken(Probe): pass")
    equal(user("call(pool, 'run', '5')"), 5)

    # Classes in __main__. The work of the script runs once.
    site.write("guarded.py", SCRIPT + "if __name__ == '__main__':\n    main()")
    site.write("bare.py", SCRIPT + "main()")
    site.write("package/__init__.py", "")
    site.write("package/tool.py", SCRIPT + "from . import __name__ as package\nmain()")
    for command in (["guarded.py"], ["bare.py"], ["-m", "package.tool"]):
        equal(site.run(sys.executable, *command, "100"), "True\n")
    equal((site.folder / "runs").read_text(), "...")
    SPAWN = """
if __name__ == "__main__":
    child = __import__("multiprocessing").get_context("spawn").Process(target=main)
    child.start()
    child.join()
"""
    for early in "", "pool.start()":
        equal(site.run(sys.executable, site.write("spawns.py", SCRIPT + early + SPAWN), "100"), "True\n")

    # In a program that embeds Python, the servers get the Python of the same prefix.
    user("setattr(sys, 'executable', '/usr/bin/uwsgi')")
    equal(user("call(zhit.Pool('probe:Probe'), 'run', 'sys.prefix')"), sys.prefix)

    # A folder that others could have prepared is refused.
    folder = site.folder / "run/.python"
    if folder.exists():  # Otherwise $TMPDIR is too long, and the test must not change the user's own folder.
        REFUSED = "call(zhit.Pool('probe:Probe', wait=7))"
        folder.chmod(0o750)
        assert "mode 750" in user(REFUSED)
        folder.chmod(0o700)
        if os.geteuid() == 0:
            os.chown(folder, 1, 1)
            assert "belongs to user 1" in user(REFUSED)
            os.chown(folder, 0, 0)
        folder.symlink_to(folder.rename(site.folder / "elsewhere"))
        assert "symbolic link" in user(REFUSED)
        folder.unlink()

    # A long name does not make the path of the socket too long.
    name = "Long" * 30
    site.write("long.py", f"from probe import Probe\nclass {name}(Probe): pass")
    equal(user(f"call(pool := zhit.Pool('long:{name}'), 'run', '5'), pool.close()"), (5, None))

    for arguments in ("processes=0", "processes=2, slots=1", "max_hits='3'", "max_memory='much'", "wait='soon'", "timeout=-1"):
        assert "Error: cannot use" in user(f"zhit.Pool('probe:Probe', {arguments})"), arguments
