"""With `logging=True`, the page's `logging` and `warnings` get the records and warnings of its calls, each once."""

import sys

import pytest
import zhit
from support import equal, raises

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

# Each case continues this script, because `logging` and `warnings` belong to the whole process.
PAGE = r"""
import asyncio, contextvars, logging, os, sys, threading, warnings, zhit
from lib import Lib, Stale
from support import equal, limits, raises

route = sys.argv[1]
pool = zhit.Pool(Lib, logging=True, **{"own": {"slots": 2}, "address": {"address": "page.sock"}, "here": {"in_process": True}}[route])
request, seen = contextvars.ContextVar("request", default=None), []

class Keep(logging.Handler):
    def emit(self, record):
        record.request, record.handled_on = request.get(), threading.current_thread()
        seen.append(record)
logging.root.handlers[:] = [Keep()]

def taken():
    records, seen[:] = seen[:], []
    return records
def texts():
    return [record.getMessage() for record in taken()]
"""
RECORDS = r"""
request.set("r1")
with pool.options(label="/a").open(True) as lib:
    equal([texts(), lib.value("zhit.label()")], [["opens"], "/a"])
    lib.run("log.info('hidden'); log.warning('%s of %d', 'once', 2, extra={'order': {'$': [7]}})")
    (record,) = taken()
    equal([record.name, record.msg, record.args, record.order, record.lineno], ["lib", "%s of %d", ("once", 2), {"$": [7]}, 1])
    equal([record.request, record.handled_on, record.process], ["r1", threading.current_thread(), lib.value("os.getpid()")])

    logging.getLogger("lib.part").setLevel(logging.DEBUG)
    lib.run("log.debug('hidden'); log.getChild('part.deep').debug('%r', uuid.UUID(int=0))")
    equal(texts(), ["UUID('00000000-0000-0000-0000-000000000000')"])
    equal(lib.value("log.getChild('part.deep').getEffectiveLevel()"), logging.DEBUG)  # structlog's filter_by_level asks this.
    lib.run("log.warning('%x', 1 << 2048)")
    equal(texts(), ["1" + "0" * 512])
    lib.run("logging.getLogger('noisy').setLevel('ERROR'); logging.getLogger('noisy').warning('hidden')")
    with raises(KeyError):
        lib.run("try: {}['k']\nexcept KeyError: log.exception('failed'); raise")
    (record,) = taken()
    equal([record.exc_info[0], str(record.exc_info[1])], [KeyError, "'k'"])
    assert 'File "<string>", line 1' in logging.Formatter().format(record)
    equal([(row, texts()) for row in lib.rows()], [(0, ["row 0"]), (1, ["row 1"])])
    equal([lib.value("log.warning('before') or bytes(300_000)"), texts()], [bytes(300_000), ["before"]])

    for _ in range(2):
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("ignore")
            warnings.filterwarnings("always", module="lib")
            lib.run("warnings.warn(Stale('x'))\nwith warnings.catch_warnings(): warnings.simplefilter('ignore'); warnings.warn('hidden')")
        equal([(each.category, str(each.message), each.lineno) for each in caught], [(Stale, "x is stale", 1)])
    with warnings.catch_warnings(), raises(UserWarning, "strict"):
        warnings.simplefilter("error")
        lib.run("warnings.warn('strict')")
equal([texts(), pool.call("value", "zhit.label()")], [["closes /a"], ""])
"""
CONTEXTS = """
def submitted(name):
    request.set(name)
    return pool.submit("run", f"log.warning({name!r})")
for future in [submitted(str(number)) for number in range(6)]:
    future.result()
equal(sorted((record.msg, record.request) for record in taken()), [(str(number), str(number)) for number in range(6)])

async def task(name):
    request.set(name)
    async with pool.options(label=name).open() as lib:
        await lib.run("log.warning(zhit.label())")
    await pool.call_async("run", f"log.warning({name!r})")
async def tasks():
    await asyncio.gather(task("a"), task("b"))
asyncio.run(tasks())
equal(sorted((record.msg, record.request) for record in taken()), [("a", "a"), ("a", "a"), ("b", "b"), ("b", "b")])
"""
ODD_AND_TOO_MANY = r"""
logging.getLogger("lib.part").setLevel(logging.DEBUG)
with pool.open() as lib:
    lib.run("log.warning('%d', 'no number'); log.warning('x' * 100_000, extra={'id': uuid.UUID(int=0), 'n': 10**5000})")
    (record,) = taken()
    equal([record.msg[65_000:].lstrip("x"), record.id], [" [cut]", "00000000-0000-0000-0000-000000000000"])
    lib.run("try: 1 / 0\nexcept Exception: log.error({'event': 'as from structlog', 'exc_info': True}, extra={'_logger': log})")
    (record,) = taken()
    equal([type(record.msg["exc_info"]), record._logger], [ZeroDivisionError, logging.getLogger("lib")])
    with warnings.catch_warnings(record=True) as caught:  # Python shows a DeprecationWarning only for a line of __main__.
        line = lib.old() or sys._getframe().f_lineno
    equal([(str(each.message), each.filename, each.lineno) for each in caught], [("use new", __file__, line)])
    lib.run("for number in range(10_002): log.warning('number %d.', number)\nlog.getChild('part').debug('hidden in the server')")
    *numbers, last = texts()
    equal(numbers, [f"number {number}." for number in range(10_000)])
    assert "(NOTES)" in last, last
    lib.run("other = threading.Thread(target=log.warning, args=['a thread']); other.start(); other.join()")
    equal(texts(), [])
"""
BEFORE_TIMEOUT_AND_CRASH = r"""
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
NOT_ASKED_FOR = """
zhit.Pool(Lib, address="page.sock", wait=60).call("run", "log.warning('not asked for')")
equal(texts(), [])
"""


@pytest.fixture(scope="module")
def site(shared_site):
    shared_site.write("lib.py", LIB)
    shared_site.worker("--slots", "2", "--server", "--", sys.executable, "-m", "zhit.host", "lib:Lib")
    shared_site.listener("--wait", "60s")
    return shared_site


def run_page(site, route, code, stderr=()):
    site.write("run.log", "")
    site.run(sys.executable, site.write("page.py", PAGE + code + "pool.close()"), route)
    printed = [line.partition("stderr has ")[2] for line in site.log("run").splitlines() if "stderr has " in line]
    equal([text for text in printed if text != "too late"], list(stderr))


@pytest.mark.parametrize("route", ["here", "own", "address"])
def test_a_page_gets_its_records_and_warnings(site, route):
    code = RECORDS + CONTEXTS + (ODD_AND_TOO_MANY + BEFORE_TIMEOUT_AND_CRASH) * (route != "here") + NOT_ASKED_FOR * (route == "address")
    run_page(site, route, code, stderr=["number 10000.", "number 10001.", "a thread"] if route == "own" else [])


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
