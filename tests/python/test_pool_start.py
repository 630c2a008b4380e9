"""The servers of a pool imitate their caller, follow edits, and report why they cannot start."""

import os
import py_compile
import sys

import pytest
from pools import User
from support import equal

also_patched = pytest.mark.modes("program", "gevent", "eventlet")

SCRIPT = """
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
SPAWN = """
if __name__ == "__main__":
    child = __import__("multiprocessing").get_context("spawn").Process(target=main)
    child.start()
    child.join()
"""
VALUE = """call(pool, 'run', '__import__("late").VALUE')"""
REFUSED = "call(zhit.Pool('probe:Probe', wait=7))"


def write_script(site, name, end):
    """Only the page is patched: servers import this script, too, and refuse a patch."""
    patch = site.patch and f"import os\nif 'ZHIT_PROCESS' not in os.environ: {site.patch}"
    return site.write(name, "from __future__ import annotations\n" + patch + SCRIPT + end)


@pytest.fixture(scope="module")
def shared_user(shared_site):
    return User(shared_site)


def test_servers_get_the_path_the_directory_and_the_environment_and_follow_edits(site):
    """The method imports `late`, whose edit a .pyc file would hide."""
    late = site.write("lib/late.py", "VALUE = 1")
    (site.folder / "work").mkdir()

    def start() -> User:
        user = User(site, cwd=site.folder / "work")
        user(f"sys.path.append({str(late.parent)!r}), os.environ.update(COLOUR='red')")
        return user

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


def test_a_server_starts_no_pool(shared_user):
    assert "inside a server" in shared_user("""call(pool, 'run', '__import__("zhit").Pool("probe:Probe").open().__enter__()')""")


@also_patched
def test_a_failed_start_raises_the_exception_of_the_server_and_the_next_page_tries_again(site):
    user = User(site, "'broken:Broken', processes=2")
    site.write("broken.py", "import missing_module")
    equal(user(), "ModuleNotFoundError: No module named 'missing_module'")
    site.write("broken.py", "class Broken:\n    @classmethod\n    def setup(cls): 1 / 0")
    equal(user(), "ZeroDivisionError: division by zero")
    site.write("broken.py", "import os; print('last words', flush=True); os._exit(3)")
    assert "last words" in user()
    site.write("broken.py", "from probe import Probe\nclass Broken(Probe): pass")
    equal(user("call(pool, 'run', '5')"), 5)


@pytest.mark.parametrize("command", ["guarded.py", "bare.py", "-m package.tool"], ids=["guarded", "bare", "module"])
def test_the_work_of_a_script_with_the_class_runs_once(site, command):
    write_script(site, "guarded.py", "if __name__ == '__main__':\n    main()")
    write_script(site, "bare.py", "main()")
    site.write("package/__init__.py", "")
    write_script(site, "package/tool.py", "from . import __name__ as package\nmain()")
    equal(site.run(sys.executable, *command.split(), "100"), "True\n")
    equal((site.folder / "runs").read_text(), ".")


@pytest.mark.parametrize("early", ["", "pool.start()"], ids=["late", "early"])
@also_patched
def test_a_spawned_child_uses_a_class_of_the_script(site, early):
    equal(site.run(sys.executable, write_script(site, "spawns.py", early + SPAWN), "100"), "True\n")


def test_a_folder_that_others_could_have_prepared_is_refused(site):
    user = User(site)
    equal(user("call(pool, 'run', '5')"), 5)
    folder = site.folder / "run/.python"
    if not folder.exists():  # The test must not change the user's own folder.
        pytest.skip("needs a shorter $TMPDIR")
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


def test_a_program_that_embeds_python_starts_a_class_whose_name_is_too_long_for_a_socket(site):
    user, name = User(site), "Long" * 30
    user("setattr(sys, 'executable', '/usr/bin/uwsgi')")
    site.write("long.py", f"from probe import Probe\nclass {name}(Probe): pass")
    equal(user(f"call(pool := zhit.Pool('long:{name}'), 'run', 'sys.prefix'), pool.close()"), (sys.prefix, None))


@pytest.mark.parametrize(
    "arguments", ["processes=0", "processes=2, slots=1", "max_hits='3'", "max_memory='much'", "wait='soon'", "timeout=-1"]
)
def test_a_bad_argument_is_refused(shared_user, arguments):
    assert "Error: cannot use" in shared_user(f"zhit.Pool('probe:Probe', {arguments})"), arguments
