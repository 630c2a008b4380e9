"""The server behaves well beside a library that forks, changes signals or default timeouts, and needs its thread.

zhit.py and server.py work without the package: as programs, and as modules."""

import platform
import sys
import sysconfig
from contextlib import closing

import pytest
import zhit
from common import Page, command_reports_each_outcome, stop
from support import LIBRARIES, equal, eventually

IS_FREE_THREADED = bool(sysconfig.get_config_var("Py_GIL_DISABLED"))  # That build allocates with mimalloc.

SERVER = """
import gc, logging, os, resource, signal, socket, sys, threading, time
sys.path.insert(0, sys.argv[1])
import server

signal.signal(signal.SIGPIPE, signal.SIG_DFL)
socket.setdefaulttimeout(0.001)
events = []

class Bound:
    def __init__(self):
        self.thread = threading.get_native_id()
    def __del__(self):
        events.append("freed" if self.thread == threading.get_native_id() else "freed elsewhere")

class Cycle:
    def __init__(self):
        self.bound, self.me = Bound(), self

class Unprintable(Exception):
    def __str__(self):
        raise TypeError

def download():
    try:
        while True:
            yield bytes(1000)
    finally:
        events.append("closed")

def wait():
    server.progress(time.monotonic_ns(), 0, "waiting")
    while not server.cancelled():
        time.sleep(0.01)
    events.append("stopped")
    raise server.Failed(125, "stopped")

def cut(reply):
    server.progress(time.monotonic_ns(), 0, "waiting")
    while not server.cancelled():
        time.sleep(0.01)
    return reply

def cut_rows():
    yield b"row"
    cut(None)

def fork(child):
    pid = os.fork()
    return str(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])) if pid else child()

def crash_beside_a_child():
    if not os.fork():
        time.sleep(600)
    os._exit(1)

def fail(error):
    raise error

def faults_of(megabytes):
    before = resource.getrusage(resource.RUSAGE_THREAD).ru_minflt
    [bytearray(250_000) for _ in range(4 * megabytes)]
    return str(resource.getrusage(resource.RUSAGE_THREAD).ru_minflt - before)

def take_events():
    return " ".join(events.pop(0) for _ in range(len(events)))

server.serve(dict, lambda state, request: eval(request, globals(), {"state": state}))
"""


def error_of(hit, request, **more):
    try:
        hit.ask(request, **more)
    except zhit.Error as error:
        return error
    raise AssertionError(f"{request} has a reply")


def ask(address, request):
    """The worker has one slot, so the last Hit has ended when this one begins."""
    with zhit.Hit(address) as hit:
        return hit.ask(request).decode()


def start(site, *flags):
    site.env["ZHIT_LOG"] = "info"
    site.worker(*flags, "--slots", "1", "--server", "--", sys.executable, site.write("library.py", SERVER), LIBRARIES / "python")
    return site.listener("--wait", "60s")


@pytest.fixture(scope="module")
def shared_address(shared_site):
    return start(shared_site)


@pytest.fixture
def address(shared_site, shared_address):
    """The server must outlive each case."""
    yield shared_address
    equal(shared_site.log("worker").count(" started (pid"), 1)
    assert "timed out" not in shared_site.log("worker")


def test_children_end_without_answering(address):
    with zhit.Hit(address) as hit:
        for child, code in (("sys.exit()", b"0"), ("sys.exit(3)", b"3"), ("sys.exit('why')", b"1"), ("1 / 0", b"1"), ("'child'", b"0")):
            equal(hit.ask(f"fork(lambda: {child})"), code)
        equal(hit.ask("(fork(lambda: sys.exit(3)).encode() for _ in range(2))"), b"33")


def test_a_cancelled_download_closes_its_generator(address):
    with zhit.Hit(address) as hit:
        next(hit.stream("download()"))
    equal(ask(address, "take_events()"), "closed")


def test_a_call_learns_of_cancels_deadlines_and_pages_that_disconnect(address):
    with zhit.Hit(address) as hit:
        equal(error_of(hit, "wait()", progress=lambda *_: hit.cancel()).code, 125)
        equal(hit.ask("take_events() + str(server.cancelled())"), b"stoppedFalse")
        assert isinstance(error_of(hit, "wait()", progress=lambda *_: hit.close()), zhit.Lost)
    equal(ask(address, "take_events()"), "stopped")
    with zhit.Hit(address, timeout=0.3) as hit:
        equal(error_of(hit, "wait()").code, 124)
    assert ask(address, "take_events()") in ("stopped", "")  # On a slow machine, the deadline passes before the call.


def test_a_reply_that_is_cut_short_fails(address):
    with zhit.Hit(address) as hit:
        for request in ("cut('a part')", "cut(None)", "cut_rows()"):
            equal(error_of(hit, request, progress=lambda *_: hit.cancel()).code, 125)
        equal(hit.ask("'next'"), b"next")


def test_a_state_is_freed_on_its_thread(address):
    # The free-threaded build can miss a cycle through a function, as docs/python-reference.md says.
    through_function = [] if IS_FREE_THREADED else ["(Bound(), lambda state=state: 0)"]
    for value in ("Bound()", "Cycle()", "[Cycle()]", "(Bound(), state)", *through_function):
        ask(address, f"state.update(value={value}) or ''")
        equal((value, ask(address, "take_events()")), (value, "freed"))


@pytest.mark.skipif(IS_FREE_THREADED, reason="this build causes needless collections")
def test_a_state_without_a_cycle_needs_no_collection(address):
    count = "str(gc.get_stats()[2]['collections'])"
    before = ask(address, count)
    ask(address, "state.update(log=logging.getLogger('shared'), rows=[[1]] * 3) or ''")
    equal(ask(address, count), before)


def test_unexpected_exceptions_reach_the_log(shared_site, address):
    with zhit.Hit(address) as hit:
        equal(error_of(hit, "fail(server.Failed(70, 'expected'))").reason, "expected")
        for request, code, line in (
            ("int('x')", 65, "ValueError: invalid literal"),
            ("sys.exit(9)", 9, "SystemExit: 9"),
            ("fail(ConnectionResetError('database'))", 70, "ConnectionResetError: database"),
            ("fail(Unprintable())", 70, "Unprintable: <"),
            ("17", 70, "the function returned int"),
        ):
            equal(error_of(hit, request).code, code)
            eventually(f"the log has {line}", lambda line=line: line in shared_site.log("worker"))
    assert "Failed: expected" not in shared_site.log("worker")


def test_long_texts_and_buffers_pass(address):
    with zhit.Hit(address) as hit:
        equal(error_of(hit, "fail(server.Failed(9, '\U0001f600' * 100_000))").code, 9)
        equal(hit.ask("server.progress(0, 0, '\U0001f600' * 100_000) or memoryview(b'abcd')[::2]"), b"ac")
        equal(len(hit.ask("bytes(20_000_000)")), 20_000_000)


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc" or IS_FREE_THREADED, reason="other allocators have other rules")
@pytest.mark.parametrize(
    ("flags", "variables", "keeps"),
    [
        ([], {}, True),
        (["--max-memory", "1GiB"], {}, False),
        ([], {"MALLOC_ARENA_MAX": "2"}, False),
        ([], {"GLIBC_TUNABLES": "glibc.malloc.arena_max=2"}, False),
    ],
)
def test_a_little_freed_memory_stays_unless_the_user_limits_it(site, flags, variables, keeps):
    site.env.update(variables)
    with zhit.Hit(start(site, *flags)) as hit:
        small, large = (max(int(hit.ask(f"faults_of({megabytes})")) == 0 for _ in range(5)) for megabytes in (5, 40))
    equal((small, large), (keeps, False))


def test_a_child_does_not_hide_a_crash(site):
    with zhit.Hit(start(site)) as hit:
        assert isinstance(error_of(hit, "crash_beside_a_child()"), zhit.Lost)


FOLDER = LIBRARIES / "python"
PAGE = "import sys; from zhit import Hit; Hit(sys.argv[1], 'timeout=100ms').ask(b'c')"
DIES_ONCE = """
import os
from server import serve

def begin():
    if os.path.exists("once"):
        os.remove("once")
        os._exit(3)

serve(begin, lambda state, request: request)
"""


@pytest.fixture
def bare(site):
    """A site without the package."""
    del site.env["PYTHONPATH"]
    site.env.update(ZHIT_HOST="alpha", ZHIT_LOG="info")
    yield site
    stop(site)


@pytest.mark.needs("cc")
def test_the_client_reports_each_outcome(bare):
    address = command_reports_each_outcome(bare, sys.executable, FOLDER / "zhit.py")
    bare.run(sys.executable, "-c", PAGE, address, code=1, env={"PYTHONPATH": str(FOLDER)})
    assert "the deadline of 100ms passed" in bare.log("run")


def test_the_server_keeps_a_sum_for_each_hit_and_answers_broadcasts(bare):
    bare.worker("--slots", "1", "--broadcast-to-server", "--server", "--", sys.executable, FOLDER / "server.py")
    with closing(Page(bare.listener())) as page:
        equal([page.ask(number).partition(b",")[0] for number in (b"1", b"2", b"4")], [b"1", b"3", b"7"])
        page.send(b"x")
        kind, failure = page.reply()
        equal((kind, int.from_bytes(failure[:4], "big")), (b"F", 65))
        equal(bare.run("zhit", "broadcast", "x"), "alpha/w1: 1 Hits\n")
        assert b"alpha/w1: 1 Hits\n" in page.ask(b"all")
        page.send(b"2", b"D")  # The Hit ends within a request.
    eventually("the server has forgotten the Hit", lambda: bare.run("zhit", "broadcast", "x") == "alpha/w1: 0 Hits\n")


def test_a_page_outlives_a_server_that_dies_in_open(bare):
    once = bare.write("once", "")
    bare.worker("--slots", "1", "--server", "--", sys.executable, "-c", DIES_ONCE, env={"PYTHONPATH": str(FOLDER)})
    with closing(Page(bare.listener())) as page:
        equal(page.ask(b"page"), b"page")
    assert not once.exists(), "no server has died"
