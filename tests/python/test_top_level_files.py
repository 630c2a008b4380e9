"""A server's run of a script's top level may not empty or delete existing data."""

import builtins
import importlib
import os
import pickle
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest
from support import Site, eventually
from zhit._load import erasures

IMPORTS = "import bz2, contextlib, logging.handlers, os, pathlib, shutil, subprocess, tarfile, tempfile, threading, concurrent.futures"
HELPER = """
import os, threading
from os import remove

class Tools:
    remove = os.remove

def clean():
    remove("out/rows")

def clean_in_background():
    thread = threading.Thread(target=clean, daemon=True)
    thread.start()
    thread.join()
"""
ERASING = [
    "open('out/rows', 'w')",
    "open(file=b'out/rows', mode='w+b', buffering=0)",
    "open('out/rows', 'w', opener=os.open)",
    "open('link', 'w')",
    "os.open('out/rows', os.O_WRONLY | os.O_TRUNC)",
    "os.open('rows', os.O_WRONLY | os.O_TRUNC, dir_fd=os.open('out', os.O_RDONLY))",
    "os.truncate('out/rows', 1)",
    "with open('out/rows', 'a') as file: os.ftruncate(file.fileno(), 0)",
    "with open('out/rows', 'r+') as file: file.truncate()",
    "with open('out/rows', 'ab', 0) as file: file.truncate(0)",
    "os.remove('out/rows')",
    "os.unlink('rows', dir_fd=os.open('out', os.O_RDONLY))",
    "os.rename('empty', 'out/rows')",
    "os.replace('empty', 'rows', dst_dir_fd=os.open('out', os.O_RDONLY))",
    "shutil.rmtree('out')",
    "shutil.rmtree('out', ignore_errors=True)",
    "shutil.copy('helper.py', 'out/rows')",
    "shutil.move('empty', 'out/rows')",
    "pathlib.Path('out/rows').write_text('')",
    "pathlib.Path('out/rows').unlink(missing_ok=True)",
    "pathlib.Path('empty').replace('out/rows')",
    "bz2.open('out/rows', 'w')",
    "tarfile.open('out/rows', 'w')",
    "logging.FileHandler('out/rows', 'w')",
    "import helper; helper.clean()",
    "import helper; helper.Tools().remove('out/rows')",
    "with contextlib.suppress(BaseException): os.remove('out/rows')",
    "with concurrent.futures.ThreadPoolExecutor() as threads: threads.submit(os.remove, 'out/rows')",
    "with tempfile.TemporaryDirectory() as own: os.symlink(os.path.abspath('out/rows'), own + '/link'); open(own + '/link', 'w')",
    "os.mkdir('own'); os.rename('out', 'own/out'); shutil.rmtree('own')",
]
HARMLESS = [
    "with open('out/rows', 'a') as file: file.write('more')",
    "os.truncate('out/rows', 100)",
    "os.rename('out/rows', 'out/old')",
    "os.rename('out/rows', 'out/rows')",
    "os.remove('link')",
    "open('empty', 'w').close(); os.remove('empty')",
    "open(os.devnull, 'w').close()",
    "os.mkfifo('pipe'); os.close(os.open('pipe', os.O_RDWR | os.O_TRUNC)); os.remove('pipe')",
    "with contextlib.suppress(FileNotFoundError): os.remove('missing')",
    "own = pathlib.Path('own'); own.write_text('1'); own.write_text('2'); own.rename('moved'); os.remove('moved')",
    "with tempfile.TemporaryFile() as file: file.write(b'1'); file.truncate(0)",
    "with tempfile.NamedTemporaryFile() as file: file.write(b'1'); file.truncate(0); file.write(b'2'); file.flush()",
    "with tempfile.TemporaryDirectory() as own: subprocess.run('mkdir a; echo 1 >a/b', shell=True, cwd=own, check=True)",
    "import rewrites",
    "import helper; helper.clean_in_background()",
    "log = logging.handlers.RotatingFileHandler('out/rows', 'a', 1, 1); shutil.copy('link', 'out/rows.1'); log.emit(logging.makeLogRecord({})); log.close()",
    "assert {os.open, os.unlink} <= os.supports_dir_fd",
]

SCRIPT = """import os, zhit
out = open("results", "w", buffering=1)

class Job:
    def run(self): return 1

if __name__ == "__main__":
    {}
"""
WRITE = "print('rows', file=out)"
ROUTES = {
    "executor": f"{WRITE}; zhit.ProcessPoolExecutor(1).submit(int).result()",
    "pool": f"{WRITE}; zhit.Pool(Job, processes=1).call('run')",
    "preload": f"{WRITE}; zhit.ProcessPoolExecutor(1, preload=True).submit(int).result()",
    "replacement": f"jobs = zhit.ProcessPoolExecutor(1); jobs.submit(int).result(); {WRITE}; jobs.submit(os._exit, 1).exception(); "
    "jobs.submit(int).result()",
}


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "out").mkdir()
    (tmp_path / "out/rows").write_text("rows")
    (tmp_path / "empty").touch()
    (tmp_path / "link").symlink_to("out/rows")
    (tmp_path / "helper.py").write_text(HELPER)
    (tmp_path / "rewrites.py").write_text("open('out/rows', 'w').close()")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    for name in "helper", "rewrites":
        sys.modules.pop(name, None)
    return tmp_path


def run(line: str) -> dict[str, Any]:
    names: dict[str, Any] = {}
    erasures.run(compile(f"{IMPORTS}\n{line}", "script.py", "exec"), names)
    return names


@pytest.mark.parametrize("line", ERASING)
def test_a_line_that_would_erase_data_is_refused(folder: Path, line: str) -> None:
    with pytest.raises(RuntimeError, match=r"^cannot run line 2 of script\.py in a server: it would erase .*; move it below .* module$"):
        run(line)
    assert [path.read_text() for path in folder.rglob("rows")] == ["rows"]


@pytest.mark.parametrize("line", HARMLESS)
def test_other_lines_run(folder: Path, line: str) -> None:
    run(line)


@pytest.mark.parametrize("line", ["os.remove('empty')", "open('new', 'w').close(); os.replace('new', 'empty')"])
def test_an_empty_file_that_the_caller_is_about_to_write_stays(folder: Path, line: str) -> None:
    with (folder / "empty").open("w") as results:
        with pytest.raises(RuntimeError, match="it would erase the data in empty"):
            run(line)
        results.write("rows")
    assert (folder / "empty").read_text() == "rows"


def test_an_explicit_rollover_is_refused(folder: Path) -> None:
    (folder / "out/rows.1").write_text("older rows")
    with pytest.raises(RuntimeError, match="it would erase"):
        run("logging.handlers.RotatingFileHandler('out/rows', backupCount=1, delay=True).doRollover()")


def test_jobs_get_the_real_functions_back_and_may_erase(folder: Path) -> None:
    before = builtins.open, os.remove
    with run("import helper; file = open('out/rows', 'a')")["file"] as file:
        file.truncate(1)
    helper = importlib.import_module("helper")
    assert builtins.open is before[0] and os.remove is helper.remove is pickle.loads(pickle.dumps(helper.Tools.remove)) is before[1]
    helper.Tools().remove("out/rows")
    shutil.rmtree("out")


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize("route", ROUTES)
def test_the_results_survive_and_the_caller_learns_the_line(site: Site, route: str) -> None:
    script = site.write("script.py", SCRIPT.format(ROUTES[route]))
    site.start(sys.executable, script, log="script")
    refusal = f"RuntimeError: cannot run line 2 of {script} in a server: it would erase the data in results"
    eventually("the script shows the refusal", lambda: refusal in site.log("script"))
    assert (site.folder / "results").read_text() == "rows\n"
