"""Programs whose results were right with 0.6.0, and which meet a later repair. Each case passes with that release, too."""

import concurrent.futures
import contextlib
import copy
import enum
import functools
import importlib
import json
import logging
import pickle
import re
import sys
from pathlib import Path

import fixtures
import pytest
import zhit
from common import Page, frame
from support import PATIENCE, equal, eventually, limits, raises

Style = enum.IntFlag("Style", "ITALIC BOLD")

LIB = """
import collections.abc, contextvars, logging, pathlib

log, request = logging.getLogger("bank"), contextvars.ContextVar("request", default=None)

def in_request(record):
    return request.get() is not None

class Store(collections.abc.Mapping):
    reads = 0
    def __getitem__(self, key):
        self.reads += 1
    def __iter__(self):
        return iter("abc")
    def __len__(self):
        return 3
    def __repr__(self):
        return "<Store>"

class Audit(logging.Handler):
    lines = []
    def emit(self, record):
        self.lines.append(record.getMessage())

class Bank:
    def login(self):
        log.warning("login %s", {"password": "hunter2"})
    def store(self):
        log.warning("%s %s", "from", store := Store())
        return store.reads
    def audit(self):
        log.addFilter(in_request)
        log.addHandler(handler := Audit())
        log.warning("paid")
        log.removeHandler(handler)
        log.removeFilter(in_request)
        return handler.lines
    def path(self):
        log.warning("read %s", pathlib.PurePosixPath("a.pdf"))
    def greet(self):
        log.warning("hello %(user)s", {"user": "ann", "password": "hunter2"})
"""

OWN_GLOB = """
import glob

def dpi():
    return glob.DPI
"""

LAZY_BUILTIN = """
import builtins

class Lazy:
    @property
    def __class__(self):
        raise RuntimeError("working outside of a request")

builtins.user = Lazy()
from zhit import Executor, Pool
"""

GROWING_C = """
#include "zhit_methods.h"

static void pid(zhit_call *call) {
    zhit_return_int(call, (int)getpid());
}

int main(void) {
    static const zhit_method methods[] = {{"pid(bytes data) -> int", pid}, {NULL, NULL}};
    zhit_methods options = {.size = sizeof options, .methods = methods};
    return zhit_serve_methods(&options, NULL);
}
"""

UPLOAD_JAVA = """
class Upload {
    public static void main(String[] words) throws Exception {
        long millis = Long.parseLong(words[1]);
        var visitor = new java.io.InputStream() {
            int left = 20;
            public int read() { return 0; }
            public int read(byte[] bytes, int at, int room) {
                java.util.concurrent.locks.LockSupport.parkNanos(left == 20 ? 0 : millis * 100_000);
                bytes[at] = 7;
                return left-- > 0 ? 1 : -1;
            }
        };
        try (var hit = Zhit.builder(words[0]).timeout(millis + "ms").connect()) {
            System.out.println(hit.call(words[2], visitor) + " " + hit.call("bits", 1));
        } catch (java.io.IOException error) {
            System.out.println(error);
        }
    }
}
"""

UPLOAD_CS = """
class Visitor : System.IO.MemoryStream
{
    static int millis, left = 20;

    public override bool CanSeek => false;

    public override int Read(byte[] bytes, int at, int room)
    {
        System.Threading.Thread.Sleep(left == 20 ? 0 : millis / 10);
        bytes[at] = 7;
        return left-- > 0 ? 1 : 0;
    }

    static void Main(string[] words)
    {
        millis = int.Parse(words[1]);
        try
        {
            using var hit = new Zhit(words[0], timeout: millis + "ms");
            System.Console.WriteLine(hit.Call(words[2], new Visitor()) + " " + hit.Call("bits", 1));
        }
        catch (System.Exception error)
        {
            System.Console.WriteLine(error.GetType().Name + ": " + error.Message);
        }
    }
}
"""


@pytest.fixture(scope="module")
def address(shared_site):
    server = fixtures.c(Path(__file__).with_name("server_of_0_6.cpp"))
    shared_site.worker("--slots", "2", "--server", "--", server)
    return shared_site.listener("--wait", "30s")


@pytest.fixture
def native(address):
    with zhit.Pool(address=address).open() as page:
        yield page


@pytest.fixture(scope="module")
def lib(shared_here):
    shared_here.write("bank.py", LIB)
    return importlib.import_module("bank")


@pytest.fixture(scope="module")
def pool(lib):
    with zhit.Pool(lib.Bank, processes=1, logging=True, timeout=PATIENCE) as pool:
        yield pool


@pytest.fixture
def log(lib):
    yield lib.log
    lib.log.filters.clear()
    lib.log.handlers.clear()


@pytest.mark.needs("c++")
@pytest.mark.parametrize("owner", ["cursor", "scan"])
def test_a_page_counts_the_rows_of_a_cursor(native, owner):
    equal(sum(1 for _ in getattr(native, owner)().rows()), 40)


@pytest.mark.needs("c++")
@pytest.mark.parametrize("owner", ["cursor", "scan"])
def test_a_page_reads_a_field_that_all_rows_share(native, owner):
    equal([row.columns() for row in getattr(native, owner)().rows()], [3] * 40)


@pytest.mark.needs("c++")
def test_a_page_reads_the_last_row_of_a_cursor(native):
    equal(list(native.cursor().rows())[-1].id(), 40)


@pytest.mark.needs("c++")
def test_a_page_sets_a_field_of_its_own_shared_const_object(native):
    (config := native.config()).set_dpi(72)
    equal(config.dpi(), 72)


@pytest.mark.needs("c++")
def test_flags_with_other_numbers_have_the_same_sum(native):
    equal(native.bits(Style.BOLD | Style.ITALIC), 3)


@pytest.mark.needs("c++")
def test_a_method_prompts_if_no_input_has_arrived(address):
    with contextlib.closing(Page(address)) as page:
        page.socket.settimeout(PATIENCE / 4)
        page.send(b'{"method":"prompt","args":[{"$":"stream","v":0}],"accept":["pieces"]}\n', b"D")
        equal(page.file.read(len(prompt := frame(b"D", b'{"piece":5}\nname?'))), prompt)
        equal(json.loads(page.ask(b"ann\n")), {"value": "ann"})


@pytest.mark.needs("c++")
@pytest.mark.parametrize(
    "page",
    [
        pytest.param(lambda: fixtures.java("Upload", UPLOAD_JAVA), id="java", marks=pytest.mark.needs("javac")),
        pytest.param(lambda: fixtures.dotnet_page(UPLOAD_CS), id="dotnet", marks=pytest.mark.needs("dotnet")),
    ],
)
@pytest.mark.parametrize(("method", "outcome"), [("header", "7 1\n"), ("refuse", "Raised: BadHeader: no PDF\n")])
def test_an_early_reply_counts_if_the_upload_outlasts_its_timeout(shared_site, address, page, method, outcome):
    for seconds in limits(0.5):
        printed = shared_site.run(*page(), address, str(round(seconds * 1000)), method)
        assert "still sent a request" not in printed, printed
        if printed.removeprefix("Zhit$") == outcome:
            return


@pytest.mark.needs("cc")
def test_a_server_in_c99_frees_large_blocks_during_a_page(site):
    def resident_megabytes():
        return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1000

    site.worker("--server", "--", fixtures.c(GROWING_C, "-std=c99", "-pthread", *fixtures.PEDANTIC, name="growing.c"))
    with zhit.Pool(address=site.listener("--wait", "30s")).open() as page:
        for megabytes in 8, 10, 13, 16, 20, 25, 32, 40:
            pid = page.pid(bytes(megabytes * 1_000_000))
        eventually("the blocks are freed", lambda: resident_megabytes() < 100, PATIENCE / 4)


def test_a_filter_hides_a_secret_in_msg(pool, log, caplog):
    def hide(record):
        record.msg = record.msg.replace("hunter2", "***")
        return True

    log.addFilter(hide)
    pool.call("login")
    equal(caplog.messages, ["login {'password': '***'}"])


def test_a_filter_hides_a_secret_in_each_text(pool, log, caplog):
    def hide(record):
        record.args = tuple(each.replace("a.pdf", "***") if isinstance(each, str) else each for each in record.args)
        record.msg = record.msg.replace("a.pdf", "***")
        return True

    log.addFilter(hide)
    pool.call("path")
    equal(caplog.messages, ["read ***"])


def test_a_handler_writes_msg_and_args_as_json(pool, log):
    lines, handler = [], logging.Handler()
    handler.emit = lambda record: lines.append(json.dumps([record.msg, record.args]))
    log.addHandler(handler)
    pool.call("path")
    equal(lines, ['["read a.pdf", []]'])


@pytest.mark.parametrize("look", [lambda args: args[0].suffix, lambda args: int(str(args[0]))], ids=["attribute", "value"])
def test_a_filter_looks_at_arguments_if_there_are_any(pool, log, caplog, look):
    log.addFilter(lambda record: not record.args or look(record.args))
    pool.call("path")
    equal(caplog.messages, ["read a.pdf"])


@pytest.mark.parametrize("owner", ["logger", "handler"])
@pytest.mark.parametrize(
    "read",
    [
        pytest.param(lambda record: record.args, id="args"),
        pytest.param(lambda record: copy.deepcopy(record).args, id="copy"),
        pytest.param(lambda record: type(record.msg), id="msg"),
        pytest.param(lambda record: pickle.dumps(vars(record)["args"]), id="dict"),
    ],
)
def test_a_handler_behind_a_filter_gets_no_arguments(pool, log, owner, read):
    seen, handler = [], logging.Handler()
    handler.emit = lambda record: seen.append(read(record))
    log.addHandler(handler)
    (log if owner == "logger" else handler).addFilter(lambda record: True)
    pool.call("greet")
    equal(seen, [read(logging.makeLogRecord({"msg": "hello ann"}))])


def test_a_filter_of_a_later_handler_repeats_no_line(pool, log):
    lines = []
    for name in "abc":
        log.addHandler(handler := logging.Handler())
        handler.emit = lambda record, name=name: lines.append(f"{name}: {record.getMessage()}")
    log.handlers[1].addFilter(lambda record: not record.args or record.args[0].suffix)
    pool.call("path")
    equal(lines, [f"{name}: read a.pdf" for name in "abc"])


def test_a_filter_drops_repeated_records(pool, log, caplog):
    seen = set()
    log.addFilter(lambda record: (key := (record.msg, record.args)) not in seen and not seen.add(key))
    pool.call("path")
    pool.call("path")
    equal(caplog.messages, ["read a.pdf"])


def test_a_handler_that_raises_runs_once(pool, log):
    def emit(record):
        lines.append(record.getMessage())
        raise OverflowError("too many warnings")

    lines, handler = [], logging.Handler()
    handler.emit = emit
    log.addHandler(handler)
    log.addFilter(lambda record: True)
    with raises(OverflowError):
        pool.call("path")
    equal(lines, ["read a.pdf"])


def test_a_filter_that_needs_the_page_drops_no_record_of_an_audit(lib, pool, log):
    log.addFilter(lib.in_request)
    lib.request.set("r1")
    equal(pool.call("audit"), ["paid"])


def test_a_logged_mapping_is_not_read(pool, caplog):
    equal((pool.call("store"), caplog.messages), (0, ["from <Store>"]))


def test_a_subclass_of_executor_has_another_submit(here):
    class Named(zhit.Executor):
        def submit(self, name, *job):
            return super().submit(*job)

    with Named(1) as executor:
        equal(list(executor.map(abs, [-1, -2])), [1, 2])


@pytest.fixture(scope="module")
def executor(shared_here):
    with zhit.Executor(1) as executor:
        yield executor


@pytest.mark.parametrize(
    "assigned",
    [
        pytest.param(lambda submit, name, *job: submit(*job), id="named"),
        pytest.param(lambda submit, *job: submit(*job).result(), id="blocking"),
        pytest.param(lambda submit, *job: submit(*job, base=16), id="keyword"),
        pytest.param(lambda submit, fn, *args: submit(lambda: ("timed", fn(*args))), id="wrapped"),
        pytest.param(lambda submit, *job: concurrent.futures.Future(), id="deferred"),
    ],
)
@pytest.mark.parametrize("chunksize", [1, 2])
def test_an_assigned_submit_has_another_meaning(executor, monkeypatch, assigned, chunksize):
    monkeypatch.setattr(executor, "submit", functools.partial(assigned, executor.submit))
    equal(list(executor.map(int, ["10", "11", "12"], chunksize=chunksize, timeout=PATIENCE / 4)), [10, 11, 12])


@pytest.mark.skipif(sys.version_info >= (3, 13), reason="pathlib imports glob")
def test_a_job_imports_its_own_glob(site):
    site.write("glob.py", "DPI = 72")
    site.write("jobs.py", OWN_GLOB)
    equal(site.run(sys.executable, site.write("main.py", "import jobs, zhit; print(zhit.Executor(1).submit(jobs.dpi).result())")), "72\n")


def test_the_import_wakes_no_lazy_object_in_builtins(site):
    equal(site.run(sys.executable, "-c", LAZY_BUILTIN), "")


def test_a_subclass_of_pool_has_another_submit(here):
    class Blocking(zhit.Pool):
        def submit(self, *job):
            return super().submit(*job).result()

    equal(list(Blocking("probe:Probe", in_process=True).map("run", "12")), [1, 2])


@pytest.mark.modes("children")
def test_a_unit_counts_by_its_first_letters(here):
    with zhit.Pool("probe:Probe", processes=1, timeout="500msecs", start_wait="2mn") as pool, raises(zhit.Timeout):
        pool.call("run", "__import__('time').sleep(30)")


def test_flags_without_effect_change_neither_output_nor_exit_code(site):
    site.worker()
    equal(site.run("zhit", "client", "--local", "--ttl", "15s", "Hello").strip(), "World")
    site.run("zhit", "ping", "--interval", "1s")
    equal(site.log("run").count("has no effect"), 0)
    held = "zhit", "client", "--timeout", "1m", "--hold", "--", "zhit", "client", "--pool", "default", "--ttl", "7s", "Hello"
    equal(site.run(*held).strip(), "World")
