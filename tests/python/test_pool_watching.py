"""A pool has an access log and records, `zhit.replay` repeats them, a crash names what has run, and `zhit ping` knows a pool that cannot start."""

import io
import json
import os
import re
import shlex
import shutil
import signal
import sys
from pathlib import Path

import pytest
import zhit
from pools import User
from support import eventually

PROGRAMS = Path(__file__).parent / "programs/test_pool_watching"
LIB = """
import ctypes, os, resource, zhit
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

class Lib:
    @classmethod
    def setup(cls, model="none"):
        if os.path.exists("broken"):
            raise ValueError("no model")
        cls.model = model
    def rows(self):
        yield bytes(2 << 20)
        yield b"second"
    def crash(self, file, **more):
        print(self.model, zhit.label(), len(file.read()), more, flush=True)
        os.path.exists("repaired") or ctypes.string_at(0)
    def divide(self, number, **more):
        return 1 / number
    def nothing(self):
        yield from ()
    def export(self):
        return b"data"
    def lines(self, file):
        yield file.read()
"""

JOBS = """
import zhit
base = None
def prepare(number):
    global base
    base = number
def job(number):
    return 1 / (number - base)
if __name__ == "__main__":
    with zhit.Executor(1, None, prepare, (7,), record_failed="records", record_raised=True) as executor:
        for number in range(10):
            executor.submit(job, number)
"""


@pytest.fixture(autouse=True)
def lib(site):
    site.write("lib.py", LIB)


def replay(site, *words, **more):
    site.write("run.log", "")
    return site.run(sys.executable, "-m", "zhit.replay", *words, **more) + site.log("run")


def test_the_command_of_a_report_repeats_the_crash(here):
    with zhit.Pool("lib:Lib", setup_args=["secret"], access_log="access", record_failed="my records") as pool:
        key = pool._place.running()["key"].encode()
        with pytest.raises(ZeroDivisionError):
            pool.call("divide", 0)
        with pytest.raises(zhit.Lost) as lost, pool.options(label="/a").open() as lib:
            assert len(list(lib.rows())) == 2
            lib.crash(zhit.Stream(bytes(3 << 20)), key=range(2))
        report = Path(re.search(r"report (\S+\.txt)", str(lost.value))[1])
        eventually("the report is written", lambda: report.exists() and "zhit.replay" in report.read_text())
    (record,) = here.folder.glob("my records/*.zhit")
    assert key not in record.read_bytes()
    words = shlex.split(re.search(r"-m zhit.replay (.*)", report.read_text())[1])
    assert words == ["lib:Lib", "--setup-args", "ARGS", str(record)]
    assert "write a list in Python" in replay(here, *words, code=2)
    words[2] = "['big' + os.sep]"
    shown = replay(here, *words, code=-signal.SIGSEGV)
    assert "big/ /a 3145728 {'key': range(0, 2)}" in shown and "line 16 in crash" in shown
    here.write("repaired", "")
    assert "exceptions: 0" in replay(here, *words)
    record.write_bytes(record.read_bytes()[: 2 << 20])
    assert "lacks the rest" in replay(here, *words, code=1)
    lines = map(json.loads, Path("access").read_text().splitlines())
    assert [line["method"] for line in lines if line.get("raised")] == ["divide"]


def test_pdb_stops_at_a_recorded_exception(here):
    with zhit.Pool("lib:Lib", record_failed="records", record_raised=True) as pool:
        key = pool._place.running()["key"].encode()
        assert pool.call("divide", 1) == 1
        with pytest.raises(ZeroDivisionError):
            pool.call("divide", 0, key="mine")
    (record,) = here.folder.glob("records/*.zhit")
    assert key not in record.read_bytes()
    with open(here.write("keys", "p more\nc\n")) as keys:
        assert "{'key': 'mine'}" in replay(here, "--pdb", "lib:Lib", record, code=1, stdin=keys)
    assert "without its class" in replay(here, record, code=2)
    assert "not a record" in replay(here, "lib:Lib", "lib.py", code=2)


def test_a_job_is_replayed_alone_after_its_initializer(site):
    site.run(sys.executable, site.write("jobs.py", JOBS))
    (record,) = site.folder.glob("records/*.zhit")
    words = ["--script", "jobs.py", "--initializer", "__main__:prepare", record, "--initargs"]
    assert "ZeroDivisionError" in replay(site, *words, "[7]", code=1)
    assert "ran 1 of 1 requests" in replay(site, *words, "[8]")


def test_a_replay_has_the_code_of_the_script_and_the_globals_of_the_job(site):
    source = """
import enum, os, zhit
from . import CODE
class Mode(enum.Enum):
    FAST = 1
limit = 0
def prepare(given):
    global mode
    mode = given
def job(given):
    if given is mode is Mode.FAST and limit == 5:
        os._exit(CODE)
if __name__ == "__main__":
    limit = 5
    with zhit.Executor(1, None, prepare, [Mode.FAST], record_failed="records") as executor:
        print(executor.submit(job, Mode.FAST).exception())
"""
    (site.folder / "shop").mkdir()
    site.write("shop/__init__.py", "CODE = 7")
    site.write("shop/app.py", source)
    report = Path(re.search(r"report (\S+\.txt)", site.run(sys.executable, "-m", "shop.app"))[1])
    eventually("the report is written", lambda: report.exists() and "zhit.replay" in report.read_text())
    words = shlex.split(re.search(r"-m zhit.replay (.*)", report.read_text())[1].replace("ARGS", "[Mode.FAST]"))
    replay(site, *words, code=7)
    site.write("shop/app.py", source.replace("os._exit(CODE)", "print('repaired')"))
    assert "repaired" in replay(site, *words)
    assert "no such script" in replay(site, "--script", "missing.py", words[-1], code=2)


@pytest.mark.modes("children")
def test_the_options_warn_without_the_program(site):
    assert User(site, "'lib:Lib', access_log='a', record_failed='r', record_raised=True")("call(pool, 'divide', 1) == 1") is True
    assert "ignores access_log, record_failed, record_raised" in site.log("user")


@pytest.mark.parametrize("wrong", [{"access_log": True}, {"record_failed": ""}, {"record_raised": True}, {"record_raised": "records"}])
def test_wrong_options_are_refused(wrong):
    with pytest.raises((TypeError, ValueError), match=f"cannot use {next(iter(wrong))}"):
        zhit.Executor(**wrong)


@pytest.mark.parametrize("end", ["start", "close", "age", "kill"])
def test_ping_and_top_show_a_pool_that_cannot_start(site, end):
    site.worker("--slots", "1")
    site.write("broken", "")
    user, line = User(site, "'lib:Lib'"), "pool Lib.sock cannot start: ValueError: no model"
    assert user() == "ValueError: no model"
    assert line in site.run("zhit", "ping", code=3)
    top = site.run("zhit", "top", "--count", "1")
    assert line in top and re.search(r"Lib.sock .* dead", top)
    if end == "start":
        (site.folder / "broken").unlink()
        assert User(site, "'lib:Lib'")("pool.start()") is None
    elif end == "age":
        (note,) = Path(site.env["ZHIT_RUNTIME_DIR"]).rglob("failed-starts/*")
        os.utime(note, (0, 0))
    elif end == "close":
        user("pool.close()")
    else:
        user.kill()
    assert line not in site.run("zhit", "ping", code=None)


def test_terminate_workers_leaves_no_socket(here):
    executor, runtime = zhit.Executor(1), Path(here.env["ZHIT_RUNTIME_DIR"])
    assert executor.submit(abs, -1).result() == 1
    assert list(runtime.rglob("c.*"))
    executor.terminate_workers()
    assert not list(runtime.rglob("c.*"))


@pytest.mark.parametrize("pickle", [True, False])
def test_errors_about_files_name_stream_and_into(here, pickle):
    with zhit.Pool("lib:Lib", in_process=True, pickle=pickle).open() as lib, open("lib.py", "rb") as file:
        with pytest.raises(TypeError, match=r"zhit\.Stream.*zhit\.Into"):
            lib.lines(file)
        with pytest.raises(ValueError, match=r"zhit\.Into"):
            list(lib.lines(zhit.Stream(file)))


def test_into_refuses_returned_bytes_but_not_an_empty_generator(here):
    with zhit.Pool("lib:Lib", in_process=True).open() as lib:
        assert lib.nothing(zhit.Into(io.BytesIO())) is None
        with pytest.raises(TypeError, match="export returned its bytes instead of yielding them"):
            lib.export(zhit.Into(io.BytesIO()))


ENGINE = """
import os

def convert(item):
    os._exit(1)

class Engine:
    def __init__(self, crashes=False):
        if crashes: os._exit(1)
    def command(self):
        return open("/proc/self/cmdline").read().split("\\0")
    @property
    def size(self):
        os._exit(1)
    def rows(self):
        yield os._exit(1)
"""


def test_a_crash_names_what_has_run(site):
    site.write("engine.py", ENGINE)
    site.run(sys.executable, shutil.copy(PROGRAMS / "crashes.py", site.folder), seconds=150)
