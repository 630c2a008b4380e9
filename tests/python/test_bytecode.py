"""Servers use an application's bytecode whenever it cannot hide an edit, and the keeper writes its own."""

import os
import py_compile
import shutil
import sys
import time
from importlib.util import cache_from_source
from pathlib import Path
from py_compile import PycInvalidationMode

import pytest
from support import ROOT, equal, eventually
from zhit._load.recording import CACHE_SECONDS

# Imports `rules` as a server does, and prints its value and whether Python had to compile it.
SERVER = """
import sys, unittest.mock
from zhit._load.recording import Recorder

sys.dont_write_bytecode = sys.argv[1] == "read-only"
sys.path.insert(0, "app")
compiled = []
sys.addaudithook(lambda event, details: event == "compile" and compiled.append(str(details[1])))
Recorder(unittest.mock.Mock()).follow_imports()
import rules
print(rules.VALUE, "compiled" if any(name.endswith("rules.py") for name in compiled) else "cached")
"""


def deploy(site, mode):
    """Writes a module and compiles it at once."""
    site.write("start.py", SERVER)
    source = site.write("app/rules.py", "VALUE = 1")
    py_compile.compile(str(source), invalidation_mode=mode)
    os.utime(cache_from_source(str(source)), (source.stat().st_ctime,) * 2)
    return source


def start(site, tree):
    return site.run(sys.executable, "start.py", tree).strip()


def wait_until_old(file: Path):
    eventually("an old file", lambda: time.time() > file.lstat().st_ctime + CACHE_SECONDS + 1)


def edit_unnoticeably(source: Path):
    before = source.stat()
    source.write_text("VALUE = 2")
    os.utime(source, ns=(before.st_atime_ns, before.st_mtime_ns))


def test_deployed_bytecode_is_renewed_and_never_hides_an_edit(site):
    source = deploy(site, PycInvalidationMode.TIMESTAMP)
    eventually("the use of the bytecode", lambda: start(site, "writable") == "1 cached")
    assert Path(cache_from_source(str(source))).stat().st_mtime >= source.stat().st_ctime + CACHE_SECONDS
    edit_unnoticeably(source)
    equal([start(site, "read-only"), start(site, "writable")], ["2 compiled"] * 2)


def test_a_switched_link_counts_as_an_edit(site):
    site.write("start.py", SERVER)
    first, second = site.write("app/first.py", "VALUE = 1"), site.write("app/second.py", "VALUE = 2")
    os.utime(second, ns=(first.stat().st_atime_ns, first.stat().st_mtime_ns))
    link = first.with_name("rules.py")
    link.symlink_to(first)
    wait_until_old(link)
    equal([start(site, "writable"), start(site, "writable")], ["1 compiled", "1 cached"])
    link.unlink()
    link.symlink_to(second)
    equal(start(site, "writable"), "2 compiled")


def test_the_bytecode_of_a_link_is_not_renewed(site):
    source = deploy(site, PycInvalidationMode.TIMESTAMP)
    source.symlink_to(source.rename(source.with_name("target.py")))
    wait_until_old(source)
    equal([start(site, "writable"), start(site, "writable")], ["1 compiled"] * 2)


def test_a_rollback_runs_the_earlier_code_if_releases_share_their_bytecode(site):
    site.write("start.py", SERVER)
    site.env["PYTHONPYCACHEPREFIX"] = str(site.folder / "cache")
    first, second = site.write("first/rules.py", "VALUE = 1"), site.folder / "second/rules.py"
    link = site.folder / "app"

    def release(source):
        link.unlink(missing_ok=True)
        link.symlink_to(source.parent)
        wait_until_old(source)
        return start(site, "writable").split()[0]

    equal(release(first), "1")
    site.write("second/rules.py", "VALUE = 2")
    os.utime(second, ns=(first.stat().st_atime_ns, first.stat().st_mtime_ns))
    equal([release(second), release(first)], ["2", "1"])


def test_precompiled_code_is_compiled_once_under_a_prefix(site, monkeypatch):
    site.env["PYTHONPYCACHEPREFIX"] = str(site.folder / "cache")
    monkeypatch.setattr(sys, "pycache_prefix", site.env["PYTHONPYCACHEPREFIX"])
    source = deploy(site, PycInvalidationMode.TIMESTAMP)
    source.chmod(0o600)
    equal([start(site, "read-only"), start(site, "writable"), start(site, "writable")], ["1 compiled", "1 compiled", "1 cached"])
    equal(Path(cache_from_source(str(source))).stat().st_mode & 0o777, 0o600)
    edit_unnoticeably(source)
    equal([start(site, "writable"), start(site, "writable")], ["2 compiled", "2 cached"])


@pytest.mark.parametrize(("upgrade", "seconds"), [("VALUE = 2", 1), ("VALUE = 2  # Longer.", 0)])
def test_an_upgraded_package_is_compiled_once_under_a_prefix(site, upgrade, seconds):
    site.write("start.py", SERVER.replace('"app"', '"site-packages"'))
    site.env["PYTHONPYCACHEPREFIX"] = str(site.folder / "cache")
    source = site.write("site-packages/rules.py", "VALUE = 1")
    installed = int(time.time()) - 60
    os.utime(source, (installed, installed))
    equal(start(site, "writable"), "1 compiled")
    [cache] = (site.folder / "cache").rglob("rules.*.pyc")
    os.utime(cache, (installed, installed))
    site.write("site-packages/rules.py", upgrade)
    os.utime(source, (installed + seconds + 0.5,) * 2)
    equal([start(site, "writable"), start(site, "writable")], ["2 compiled", "2 cached"])


@pytest.mark.parametrize(
    ("mode", "first"),
    [
        (PycInvalidationMode.CHECKED_HASH, "1 cached"),
        (PycInvalidationMode.UNCHECKED_HASH, "1 compiled"),
        (PycInvalidationMode.TIMESTAMP, "1 compiled"),
    ],
)
def test_a_read_only_image_needs_checked_hashes(site, mode, first):
    source = deploy(site, mode)
    equal(start(site, "read-only"), first)
    edit_unnoticeably(source)
    equal(start(site, "read-only"), "2 compiled")


@pytest.mark.parametrize(
    ("variables", "places"),
    [
        pytest.param({}, ["packages"], id="by default"),
        pytest.param({"PYTHONPYCACHEPREFIX": "cache"}, ["cache"], id="under a prefix"),
        pytest.param({"PYTHONDONTWRITEBYTECODE": "1"}, [], id="forbidden"),
    ],
)
def test_the_keeper_writes_bytecode_where_its_caller_does(site, variables, places):
    """uv installs a package without bytecode."""
    shutil.copytree(ROOT / "python/zhit", site.folder / "packages/zhit", ignore=shutil.ignore_patterns("__pycache__"))
    source = "import zhit\nwith zhit.Executor(1) as executor: executor.submit(abs, 1).result()"
    site.run(sys.executable, "-c", source, env={"PYTHONPATH": "packages", "PYTHONDONTWRITEBYTECODE": "", **variables})
    equal([file.relative_to(site.folder).parts[0] for file in site.folder.rglob("loop.*.pyc")], places)
