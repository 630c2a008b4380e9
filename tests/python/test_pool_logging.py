"""With `logging=True`, the page's `logging` and `warnings` get the records and warnings of its calls, each once."""

import shutil
import sys
from pathlib import Path

import pytest
import zhit
from support import equal, raises

PROGRAMS = Path(__file__).parent / "programs/test_pool_logging"
LIB = """
import logging, os, threading, time, uuid, warnings, zhit
logging.basicConfig(format="stderr has %(message)s")
log = logging.getLogger("lib")

class Stale(DeprecationWarning):
    def __init__(self, name):
        super().__init__(f"{name} is stale")

class Lib:
    def __init__(self, says=False):
        self.says = says and not log.warning("opens")
    def close(self):
        self.says and log.warning("closes %s", zhit.label())
    def run(self, code):
        exec(code, globals())
    def value(self, code):
        return eval(code)
    def old(self):
        warnings.warn("use new", DeprecationWarning, stacklevel=2)
    def rows(self):
        for row in range(2):
            log.warning("row %d", row)
            yield row
"""

# Each case runs its own process, because `logging` and `warnings` are global. Short programs begin with these lines.
IMPORTS = """
import logging, os, zhit
from lib import Lib
from page import pool, seen, texts
from support import equal, limits, raises
"""


@pytest.fixture(scope="module")
def site(shared_site):
    shared_site.write("lib.py", LIB)
    for program in PROGRAMS.glob("*.py"):
        shutil.copy(program, shared_site.folder)
    shared_site.worker("--slots", "2", "--server", "--", sys.executable, "-m", "zhit.host", "lib:Lib")
    shared_site.listener("--wait", "60s")
    return shared_site


def run_program(site, route, name, stderr=()):
    site.write("run.log", "")
    site.run(sys.executable, site.folder / name, route)
    printed = [line.partition("stderr has ")[2] for line in site.log("run").splitlines() if "stderr has " in line]
    equal([text for text in printed if text != "too late"], list(stderr))


def run_page(site, route, code):
    site.write("short.py", IMPORTS + code + "pool.close()")
    run_program(site, route, "short.py")


@pytest.mark.parametrize("route", ["here", "own", "address"])
def test_a_page_gets_its_records_and_warnings(site, route):
    run_program(site, route, "records.py")


@pytest.mark.parametrize("route", ["here", "own", "address"])
def test_a_record_is_handled_in_the_context_of_its_caller(site, route):
    run_program(site, route, "contexts.py")


@pytest.mark.parametrize("route", ["own", "address"])
def test_unusual_records_are_adapted_or_stay_in_the_server(site, route):
    run_program(site, route, "unusual_records.py", stderr=["number 10000.", "number 10001.", "a thread"] if route == "own" else [])


@pytest.mark.parametrize("route", ["own", "address"])
def test_records_arrive_before_a_timeout_or_a_crash(site, route):
    code = r"""
for seconds in limits(0.3):
    with raises(zhit.Timeout):
        pool.options(timeout=seconds).call("run", "log.warning('hangs')\nwhile not zhit.cancelled(): time.sleep(0.01)\nlog.warning('too late')")
    if seen:
        break
equal(texts(), ["hangs"])
with raises(zhit.Lost):
    pool.call("run", "for number in range(500): log.warning('last words')\nos.kill(os.getpid(), 9)")
equal(texts(), ["last words"] * 500)
"""
    run_page(site, route, code)


def test_a_pool_without_logging_gets_no_records(site):
    code = """
zhit.Pool(Lib, address="page.sock", wait=60).call("run", "log.warning('not asked for')")
equal(texts(), [])
"""
    run_page(site, "address", code)


def test_logging_takes_no_level():
    with raises(TypeError, "write True or False"):
        zhit.Pool("lib:Lib", logging="DEBUG")


def test_each_filter_runs_once_and_a_class_collects_its_records(site):
    shared = """
import contextvars, logging
user, log = contextvars.ContextVar("user"), logging.getLogger("shared")
def add_user(record):
    record.msg += " for " + user.get()
    return True
class Collect(logging.Handler):
    def emit(self, record):
        self.texts = [*getattr(self, "texts", ()), record.msg]
log.addFilter(add_user)
log.addHandler(reporter := Collect())
"""
    site.write("shared.py", shared)
    code = r"""
import shared
shared.user.set("ann")
with pool.open() as lib:
    lib.run("import shared; shared.log.addFilter(lambda record: record.msg != 'noise')")
    lib.run("logging.root.addHandler(mine := shared.Collect()); logging.root.setLevel('INFO')")
    lib.run("shared.log.warning('noise'); shared.log.info('detail'); shared.log.warning('done')")
    equal([texts(), shared.reporter.texts], [["done for ann"]] * 2)
    equal(lib.value("mine.texts, hasattr(shared.reporter, 'texts')"), (["detail", "done"], False))
"""
    run_page(site, "own", code)


def test_the_log_of_the_server_gets_no_second_copy(site):
    own_log = """
import logging
class File(logging.FileHandler):
    pass
class Console(logging.Handler):
    __module__ = "rich.logging"
    def emit(self, record):
        raise AssertionError("printed twice")
class Collect(logging.StreamHandler):
    def emit(self, record):
        self.stream.append(record.msg)
class Lib:
    texts = []
    @classmethod
    def setup(cls):
        for handler in File("own.txt"), Console(), Collect(cls.texts):
            logging.root.addHandler(handler)
    def work(self):
        logging.warning("once")
        return self.texts
"""
    site.write("own_log.py", own_log)
    code = """
equal([zhit.Pool("own_log:Lib", logging=True).call("work"), texts(), os.path.getsize("own.txt")], [["once"], ["once"], 0])
"""
    run_page(site, "own", code)


def test_filters_are_described_again_only_after_a_change(site):
    site.write("marks.py", "def mark(record):\n    record.msg += '!'\n    return True")
    code = """
import marks
from zhit._caller.logs import attached
with pool.open() as lib:
    lib.run("import marks; log.addFilter(marks.mark)")
    for filters in [], [marks.mark], []:
        logging.getLogger("lib").filters[:] = filters
        lib.run("log.warning('once')")
        equal(texts(), ["once!"])
        assert attached() is attached()
"""
    run_page(site, "own", code)
