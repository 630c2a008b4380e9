"""`preload=`: each server is a copy of a template, and behaves like any other server. Where a plain fork goes wrong, a copy does not."""

import ast
import ctypes.util
import gzip
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import fixtures
import pytest
import zhit
from pools import IN_PROCESS, User, host, pool_of, status, wait_for_end
from preloaded import Served
from support import PATIENCE, equal, eventually, raises

LIB = """
import atexit, ctypes, gzip, logging, mmap, os, random, socket, subprocess, sys, tempfile, threading, weakref

TEMPLATE, steps = os.getpid(), []

class Lib:
    @classmethod
    def preload(cls, code=""):
        steps.append("preload")
        exec(code, globals())
    @classmethod
    def setup(cls, code=""):
        steps.append("setup")
    def pool(self):
        return os.getppid()
    def run(self, code):
        return eval(code, globals())
    @classmethod
    def ask(cls, code):
        return eval(code, globals())
"""

# The peer: it preloads, and runs each expression in a fork.
FORKS = """
import os, sys, lib
lib.Lib.preload(sys.argv[1])
for code in sys.argv[2:]:
    if not os.fork():
        os.write(1, b"%a\\n" % (lib.Lib().run(code),))
        sys.exit()
    os.wait()
"""

SCRIPT = """
import os, sys, multiprocessing, zhit

TEMPLATE = os.getpid()

def job():
    print("printed")
    is_named = multiprocessing.current_process().name == f"ZhitProcess-{os.getpid()}"
    return TEMPLATE, os.getpid(), os.environ["INITIALIZED"] == str(os.getpid()) and is_named and "colorsys" in sys.modules

def initialize():
    os.environ["INITIALIZED"] = str(os.getpid())

if __name__ == "__main__":
    with zhit.Executor(1, None, initialize, max_tasks_per_child=1, import_script=True, preload=["colorsys"]) as executor:
        templates, pids, checks = zip(*(executor.submit(job).result() for _ in range(3)))
    print(len({*templates}), len({*templates, *pids}), all(checks))
"""

IDS = "TEMPLATE, os.getpid()"


@pytest.fixture(autouse=True)
def lib(site):
    site.write("lib.py", LIB)


def pool_with(code="", **arguments):
    return zhit.Pool("lib:Lib", **{"preload": True, "setup_args": [code], "max_hits": 1, "wait": PATIENCE, **arguments})


def in_copies(code, *expressions, **arguments):
    """Each copy has ended before the next one gets its expression."""
    results = []
    with pool_with(code, **arguments) as pool:
        for expression in expressions:
            result, pid = pool.call("run", f"({expression}), os.getpid()")
            results.append(result)
            wait_for_end(pid)
    return results


def in_forks(site, code, *expressions):
    return list(map(ast.literal_eval, site.run(sys.executable, "-c", FORKS, code, *expressions).splitlines()))


# The steps


@pytest.mark.modes("program", "in_process", "children", "python39", "python314")
def test_preload_runs_once_before_setup_and_no_page_can_call_it(here, mode):
    here.write("further.py", "")
    with pool_with("word = 'loaded'", preload=["further"], max_hits=None, in_process=mode == "in_process") as pool:
        for _ in range(2):
            equal(pool.call("run", "steps, word, 'further' in sys.modules"), (["preload", "setup"], "loaded", True))
        with raises(AttributeError, "zhit calls it when a server starts"):
            pool.call("preload")


@pytest.mark.modes("program", "in_process")
def test_without_the_argument_preload_is_an_ordinary_method(here, mode):
    with pool_with(preload=False, max_hits=None, in_process=mode in IN_PROCESS) as pool:
        pool.call("preload")
        equal(pool.call("run", "steps, 'zhit._serve.template' in sys.modules"), (["setup", "preload"], False))


def test_a_class_with_preload_needs_no_setup(here):
    here.write(
        "model.py", "class Model:\n    @classmethod\n    def preload(cls, size): cls.size = size\n    def get(self): return self.size"
    )
    with zhit.Pool("model:Model", preload=True, setup_args=[3], in_process=True) as pool:
        equal(pool.call("get"), 3)


@pytest.mark.parametrize(
    ("line", "text"), [("def preload(cls): pass", "add @classmethod"), ("@classmethod\n    async def preload(cls): pass", "async")]
)
def test_a_wrong_hook_is_refused(here, line, text):
    here.write("model.py", f"class Model:\n    {line}")
    with raises(TypeError, text):
        zhit.Pool("model:Model", preload=True, in_process=True).start()


@pytest.mark.parametrize("value", ["numpy", 1, [os], [""], [".sibling"], ["__main__"]])
def test_a_wrong_argument_is_refused(value):
    for make in zhit.Executor, lambda **arguments: zhit.Pool("lib:Lib", **arguments):
        with pytest.raises((TypeError, ValueError), match="cannot (use )?preload"):
            make(preload=value)


def test_the_page_gets_the_error_of_the_template_or_of_a_copy(here):
    with raises(ModuleNotFoundError, "missing"):
        pool_with(preload=["missing"]).start()
    with raises(ZeroDivisionError):
        pool_with("1 / 0").start()
    for sandbox in False, True:
        with raises(KeyError, "licence"):
            pool_with("Lib.setup = classmethod(lambda *_: {}['licence'])", sandbox=sandbox).start()


def test_an_executor_preloads_its_script_and_modules(site):
    equal(site.run(sys.executable, site.write("script.py", SCRIPT)), "printed\n" * 3 + "1 4 True\n")


def test_zhit_serve_preloads_a_class(here):
    here.write("starts.py", "import zhit\nfrom lib import Lib\nzhit.Pool('probe:Probe').start()")  # A server starts no pool.
    pool = zhit.Pool("lib:Lib", address=host(here, "serve", "starts:Lib", "word = 'loaded'", flags=["--preload", "--max-hits=1"]))
    first, second = (pool.call("run", f"[steps, word, {IDS}]") for _ in range(2))
    equal((first[:3], first[:2]), (second[:3], [["preload", "setup"], "loaded"]))
    equal(len({*first[2:], second[3]}), 3)


# A copy is an ordinary server


def test_a_crash_is_reported_and_replayed_and_leaves_the_template(site):
    site.write("further.py", "")
    user = User(site, "'lib:Lib', preload=['further'], record_failed='records'")
    template, first = user(f"pool.call('run', {IDS!r})")
    crash = "steps == ['preload', 'setup'] and sys.modules['further'] and ctypes.string_at(0)"
    lost = user(f"pool.call('run', {crash!r})")
    assert re.match("Lost: .*signal 11", lost)
    again, second = user(f"pool.call('run', {IDS!r})")
    equal((again, len({template, first, second})), (template, 3))
    report = Path(re.search(r"see the report (\S+) on ", lost)[1])
    # Threads of the worker write the report and the record.
    eventually("the report exists", report.exists)
    found = eventually("the report has the command", lambda: re.search(r"\S+ -m zhit\.replay .*\.zhit", report.read_text()))
    command = found[0]
    assert re.search(r'lib.py", line \d+ in run', found.string)
    record = Path(shlex.split(command)[-1])
    eventually("the record has the request", lambda: record.exists() and b"string_at" in record.read_bytes())
    site.run(*shlex.split(command), code=-signal.SIGSEGV)


def test_deadlines_broadcasts_and_logs_work(here, caplog):
    with pool_with("seen = []", processes=2, max_hits=None, logging=True) as pool:
        answers = pool.ask_all("ask", f"seen.append(1) or ({IDS})").results.values()
        equal((len({template for template, _ in answers}), len({pid for _, pid in answers})), (1, 2))
        pool.call("run", "logging.getLogger('lib').warning('from a copy')")
        assert "from a copy" in caplog.messages
        with raises(zhit.Timeout):
            pool.options(timeout=0.2).call("run", "threading.Event().wait()")
        eventually("a new copy lacks the broadcast", lambda: [] in pool.ask_all("ask", "seen").results.values())


def test_teardown_runs_in_each_copy_and_nothing_outlives_the_pool(here):
    code = "Lib.teardown = classmethod(lambda _: open(f'end-{os.getpid()}', 'w').close())"
    with pool_with(code, processes=2, max_hits=None) as pool:
        templates, pids = zip(*pool.ask_all("ask", IDS).results.values())
    equal({path.name for path in Path().glob("end-*")}, {f"end-{pid}" for pid in pids})
    for pid in (*templates, *pids):
        wait_for_end(pid)


def test_a_sleeping_server_wakes_as_a_copy_of_the_same_template(here):
    with pool_with(max_hits=None, min_processes=0, shrink_after="50ms") as pool:
        template, pid = pool.call("run", IDS)
        wait_for_end(pid)
        equal(pool.call("run", "TEMPLATE"), template)


def test_a_warning_of_the_template_is_an_error_in_a_copy(site):
    code = "from zhit import _warning; _warning.warn('early', 'of the template')"
    user = User(site, f"'lib:Lib', preload=True, setup_args=[{code!r}]", env={"ZHIT_WARNINGS": "error"})
    assert "of the template" in user()


def test_sharing_follows_what_the_template_and_the_copies_have_loaded(site):
    site.write("lib.py", LIB)
    further, late = site.write("further.py", ""), site.write("late.py", "")
    arguments = "'lib:Lib', preload=['further']"
    pools = [pool_of(site, arguments)]
    equal(pool_of(site, arguments), pools[0])
    pools += [pool_of(site, arguments, MODEL="other"), pool_of(site, "'lib:Lib', preload=True")]
    further.write_text("edited = True")
    user = User(site, arguments)
    pools.append(user("pool.call('run', '__import__(\"late\") and os.getppid()')"))
    late.write_text("edited = True")
    pools.append(pool_of(site, arguments))
    equal(len(set(pools)), 5)


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "stopped"])
def test_a_template_is_replaced_and_open_pages_go_on(here, number):
    with pool_with(processes=2) as pool, pool.open() as page:
        template, pid = page.run(IDS)
        os.kill(template, number)
        eventually("a copy of another template serves", lambda: pool.call("run", "TEMPLATE") != template)
        wait_for_end(template)
        equal(page.run(IDS), (template, pid))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGUSR1], ids=["KeyboardInterrupt", "SystemExit"])
def test_a_signal_for_the_template_leaves_the_folders_of_open_pages(here, number):
    code = "import signal; signal.signal(signal.SIGUSR1, lambda *_: sys.exit()); folder = tempfile.TemporaryDirectory(dir='.')"
    with pool_with(code, processes=1, max_hits=None) as pool, pool.open() as page:
        template = page.run("TEMPLATE")
        # The copy can answer while the template still runs the hooks of `fork`. Python ignores an exception in these.
        eventually("the template waits again", lambda: status(template)[0] == "S")
        os.kill(template, number)
        wait_for_end(template)
        assert page.run("os.path.exists(folder.name)")


@pytest.mark.parametrize("entries", [b"", b"HOME=removed\0sandbox\0"], ids=["plain", "sandbox"])
def test_a_copy_that_the_worker_no_longer_needs_exits_silently(site, entries):
    """This test plays the worker."""
    site.write("lib.py", LIB + SKIP_SECOND_SANDBOX + "socket.setdefaulttimeout(30)")
    (ours, theirs), (closed, link) = socket.socketpair(type=socket.SOCK_SEQPACKET), socket.socketpair()
    with ours, theirs, link:
        closed.close()
        socket.send_fds(ours, [b"ZHIT_PARENT=1\0" + entries], [link.fileno()])
        ours.shutdown(socket.SHUT_WR)
        command = sys.executable, "-m", "zhit.host", "lib:Lib"
        template = site.start(*command, env={"ZHIT_TEMPLATE": str(theirs.fileno())}, pass_fds=[theirs.fileno()], stderr=subprocess.PIPE)
        equal((template.communicate(timeout=PATIENCE)[1], template.returncode), (b"", 0))
        assert os.get_blocking(link.fileno())


# The remains of the imports


SLOW_TEMPLATE = """
import time

def wait_for(name):
    print(f"{os.getpid()} waits for {name}", file=sys.stderr, flush=True)
    while not os.path.exists(name):
        time.sleep(0.01)

wait_for("may-load")
os.register_at_fork(after_in_child=lambda: wait_for("may-serve"))
"""
SLOW_AFTER_S = 5  # The default of --patience.


def test_the_time_that_a_template_takes_to_load_does_not_count_against_its_copy(site):
    served = Served(site, SLOW_TEMPLATE, "--processes", "1")

    def wait_until_called_slow(name):
        pid = eventually(f"a process waits for {name}", lambda: re.search(rf"(\d+) waits for {name}", served.log()))[1]
        eventually("that process is called slow", lambda: re.search(rf"WARN.*\(pid {pid}\).* still ", site.log(served.name, notes=True)))

    wait_until_called_slow("may-load")
    released_at = time.monotonic()
    site.write("may-load", "")
    wait_until_called_slow("may-serve")
    assert time.monotonic() - released_at >= SLOW_AFTER_S  # A busy machine can only add to this time.
    site.write("may-serve", "")
    equal(served("TEMPLATE != os.getpid()"), True)


def test_a_thread_causes_one_warning(site):
    code = "lock = threading.Lock(); threading.Thread(target=lambda: (lock.acquire(), threading.Event().wait()), daemon=True,"
    code += "name='exporter').start()\nwhile not lock.locked(): pass"
    equal(in_forks(site, code, "lock.locked() and threading.active_count()"), [1])  # No thread is left that could free the lock.
    user = User(site, f"'lib:Lib', preload=True, max_hits=1, setup_args=[{code!r}]")
    equal([user("pool.call('run', 'lock.locked()')") for _ in range(3)], [True] * 3)
    user("pool.close()")
    equal(re.findall(r"template.* thread.*\((.*)\)", site.log("user")), ["exporter"])


@pytest.mark.parametrize("sandbox", [False, zhit.Sandbox(read=["letters"])], ids=["plain", "sandbox"])
def test_each_copy_has_its_own_position_in_a_file(here, sandbox):
    here.write("letters", "abcdef")
    code, read = (
        "file = open('letters', 'rb', 0); file.read(1); devices = open('/dev/urandom', 'rb'), open('/dev/null', 'w')",
        "file.read(2)",
    )
    equal(in_forks(here, code, read, read), [b"bc", b"de"])
    equal(in_copies(code, read, read, sandbox=sandbox), [b"bc", b"bc"])


def test_buffered_output_is_written_once(here):
    code = """
libc = ctypes.CDLL(None)
libc.fopen.restype = ctypes.c_void_p
of_c, of_python = ctypes.c_void_p(libc.fopen(b"c.txt", b"a")), open("python.txt", "a")
import logging.handlers
logging.root.addHandler(logging.handlers.MemoryHandler(100, target=logging.FileHandler("logging.txt")))
def write(word):
    libc.fputs(b"%s\\n" % word.encode(), of_c), print(word, file=of_python), logging.warning(word)
write("template")
"""

    def written():
        texts = [(path.read_text().split(), path.unlink())[0] for path in here.folder.glob("*.txt")]
        equal(texts, texts[:1] * 3)
        return texts[0]

    in_forks(here, code, "write('one')", "write('two')")
    equal(written().count("template"), 3)
    in_copies(code, "write('one')", "write('two')")
    equal(written(), ["template", "one", "two"])


def test_a_copy_closes_the_files_that_it_has_opened(here):
    in_copies("", "(plain := open('plain', 'w')).write('text'), (archive := gzip.open('archive', 'wt')).write('text')")
    equal((Path("plain").read_text(), gzip.decompress(Path("archive").read_bytes())), ("text", b"text"))


@pytest.mark.parametrize(
    ("code", "thing", "sandbox"),
    [
        ("ours, theirs = socket.socketpair()", "socket", False),
        ("file = open('data/shared', 'w')", "data/shared", False),
        ("file = open('data/shared', 'a')", "data/shared", True),
        ("memory = mmap.mmap(-1, 4096)", "shared memory", False),
        ("child = subprocess.Popen(['sleep', '600'])", "sleep", False),
    ],
    ids=["socket", "file", "append in a sandbox", "memory", "child"],
)
def test_what_copies_cannot_share_fails_the_start(here, code, thing, sandbox):
    here.write("data/shared", "")
    with pytest.raises(RuntimeError, match=f"{thing}.*setup") as refusal:
        pool_with(code, sandbox=sandbox and zhit.Sandbox(write=["data"])).start()
    assert "Sandbox(" not in str(refusal.value)


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_UNIX], ids=["tcp", "unix"])
def test_a_refused_socket_is_described_by_its_peer(here, family):
    with socket.create_server("hub.sock" if family == socket.AF_UNIX else ("127.0.0.1", 0), family=family) as hub:
        address = hub.getsockname()
        peer = address if family == socket.AF_UNIX else f"127.0.0.1:{address[1]}"
        with pytest.raises(RuntimeError, match=f"connected to {peer}.*close it, or open it in setup"):
            pool_with(f"kept = socket.socket({int(family)}); kept.connect({address!r})").start()


@pytest.mark.modes("program", "python39", "python314")
def test_fork_hooks_run_once_and_own_the_files_that_they_close(here):
    here.write("font", "abc")
    code = """
runs, closed, reopened = [], open("font"), open("font", "rb", 0)
reopened.read(1)
def in_child():
    global reopened
    runs.append("child"), closed.close(), reopened.close()
    reopened = open("font", "rb", 0)
    os.close(3)
os.register_at_fork(before=lambda: runs.append("before"), after_in_parent=runs.clear, after_in_child=in_child)
sys.addaudithook(lambda event, _: event == "os.fork" and runs and sys.exit("filelock refuses a nested fork"))
import gc; gc.freeze()
"""
    equal(in_copies(code, *["runs, reopened.read()"] * 2), [(["before", "child"], b"abc")] * 2)


def test_a_default_timeout_leaves_the_sockets_of_zhit_blocking(here):
    timeouts = "[each.socket.gettimeout() for each in gc.get_objects() if type(each).__name__ == 'Peer']"
    equal(in_copies("import gc; socket.setdefaulttimeout(0)", *[timeouts] * 3), [[None]] * 3)


@pytest.mark.modes("program", "python39", "python314")
def test_copies_rotate_a_log_only_when_it_is_full(here):
    code = "import logging.handlers; logging.root.addHandler(logging.handlers.RotatingFileHandler('lines', maxBytes=7, backupCount=2))"
    in_copies(code, *(f"logging.warning({number})" for number in range(8)), processes=1)
    equal([Path(name).read_text() for name in ("lines.2", "lines.1", "lines")], ["0\n1\n2\n", "3\n4\n5\n", "6\n7\n"])


@pytest.mark.modes("program", "python39", "python314")
def test_only_one_copy_performs_an_overdue_rotation(here):
    os.utime(here.write("lines", "old\n"), (1e9, 1e9))
    code = "import logging.handlers; logging.root.addHandler(logging.handlers.TimedRotatingFileHandler('lines', 'D'))"
    in_copies(code, *(f"logging.warning({number})" for number in range(3)), processes=1)
    equal([path.read_text() for path in sorted(Path().glob("lines*"))], ["0\n1\n2\n", "old\n"])


def test_a_copy_keeps_a_rotation_time_that_the_program_has_set(here):
    code = "import logging.handlers; handler = logging.handlers.TimedRotatingFileHandler('lines'); handler.rolloverAt = 2**33"
    equal(in_copies(code, "handler.rolloverAt", processes=1), [2**33])


OWN_SCHEDULE = """
import logging.handlers

class Handler(logging.handlers.TimedRotatingFileHandler):
    def __init__(self):
        logging.handlers.BaseRotatingHandler.__init__(self, "lines", "a")
    def shouldRollover(self, record):
        return False

logging.root.addHandler(Handler())
"""


def test_a_timed_handler_may_keep_its_own_schedule(here):
    in_copies(OWN_SCHEDULE, "logging.warning(0)", "logging.warning(1)", processes=1)
    equal(Path("lines").read_text(), "0\n1\n")


@pytest.mark.needs("module gevent")
def test_a_template_under_gevent_notices_a_child_that_exits_at_once(site):
    code = "import gevent.monkey; gevent.monkey.patch_all(socket=False, thread=False, select=False)\n"
    code += "os.register_at_fork(after_in_parent=lambda: os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT))"
    served = Served(site, code, "--processes", "1", "--max-hits", "1")
    templates, pids = zip(*(served(IDS) for _ in range(3)))
    equal((len({*templates}), len({*pids})), (1, 3))


@pytest.mark.needs("module gevent")
def test_a_copy_under_gevent_inherits_no_descriptors_of_earlier_copies(site):
    """gevent 25.9, the last version for Python 3.9, leaves `os.close` to an event loop that the template never runs."""
    code = "import gevent.monkey; gevent.monkey.patch_all(socket=False, thread=False, select=False)"
    served = Served(site, code, "--processes", "1", "--max-hits", "1")
    pipes = "sum(os.path.exists(path := f'/proc/self/fd/{number}') and 'pipe:' in os.readlink(path) for number in range(256))"
    first, *later = (served(pipes) for _ in range(4))
    equal(later, [first] * 3)


WITHOUT_PROC = """
def hide(event, arguments):
    if event in ("open", "os.listdir") and str(arguments[0]).startswith("/proc/"):
        raise FileNotFoundError(arguments[0])

sys.addaudithook(hide)
"""


def test_a_template_needs_no_proc(site):
    assert Served(site, WITHOUT_PROC, "--processes", "1")("os.getpid() != TEMPLATE")


def test_plain_forks_share_those_things(site):
    code = "ours, theirs = socket.socketpair(); file = open('shared', 'w+b', 0); memory = mmap.mmap(-1, 4096)\n"
    code += "child = subprocess.Popen('cat', stdin=-1, stdout=-1, bufsize=0)"
    write = "ours.send(b'a'), file.write(b'a'), memory.write(b'a'), child.stdin.write(b'a')"
    read = "theirs.recv(1), os.pread(file.fileno(), 1, 0), memory[:1], child.stdout.read(1)"
    equal(in_forks(site, code, write, read)[1], (b"a",) * 4)


def test_copies_draw_different_numbers(here):
    code, draw = "import numpy.random", "(numpy.random.random(), random.random())"
    first, second = in_forks(here, code, draw, draw)
    equal(first[0], second[0])
    first, second = in_copies(code, draw, draw)
    equal(len({*first, *second}), 4)


@pytest.mark.modes("program", "python39", "python314")
def test_a_copy_runs_only_its_own_exit_handlers(here):
    code = """
class Folder:
    def __init__(self): self.name = tempfile.mkdtemp(dir=".")
    def __del__(self, remove=os.rmdir): remove(self.name)
finalized, deleted, dropped = tempfile.TemporaryDirectory(dir="."), Folder(), tempfile.TemporaryDirectory(dir=".")
atexit.register(os.rmdir, handled := tempfile.mkdtemp(dir="."))
paths = [finalized.name, deleted.name, dropped.name, handled]
"""
    first = "globals().update(dropped=None, own=tempfile.TemporaryDirectory(dir='.'), handler=atexit.register(open, 'ended', 'w'))"
    exist = "[*map(os.path.exists, paths)]"
    equal(in_forks(here, code, first, exist)[1], [False] * 4)
    Path("ended").unlink()
    equal(in_copies(code, first, exist)[1], [True] * 4)
    equal(([*Path().glob("tmp*")], Path("ended").exists()), ([], True))


def test_multiprocessing_cleans_up_in_a_copy(here):
    in_copies("from multiprocessing.util import Finalize", "bool(Finalize(None, open, ('ended', 'w'), exitpriority=0))")
    assert Path("ended").exists()


def test_a_copy_keeps_its_exit_code(site):
    """The worker's log has the code. A page may see only that its connection was closed, because a server does that before it exits."""
    code = "import signal; signal.signal(signal.SIGUSR1, lambda *_: sys.exit(42))"
    user = User(site, f"'lib:Lib', preload=True, setup_args=[{code!r}]")
    pid = user("pool.call('run', 'os.getpid()')")
    # The server closes a page after its reply, and only logs an exception of this step.
    is_idle = "sys._current_frames()[threading.main_thread().ident].f_code.co_name == '_next_hit'"
    eventually("the server waits for a page", lambda: user(f"[*pool.ask_all('ask', {is_idle!r}).results.values()]") == [True])
    os.kill(pid, signal.SIGUSR1)
    end = eventually("the worker logs the end", lambda: re.search(rf"\(pid {pid}\) has ended \((.*?)\)", site.log("user")))
    equal(end[1], "exit 42")


# In a sandbox

PROBES = """
from concurrent.futures import ThreadPoolExecutor

def in_child():
    global helper, folders_of_hook
    helper = ThreadPoolExecutor(1)
    folders_of_hook = helper.submit(lambda: {os.environ["HOME"], tempfile.gettempdir()}).result()

os.register_at_fork(after_in_child=in_child)
HOME = tempfile.gettempdir()
with open("model", "w") as file:
    file.write("of the template")

def succeeding(pid, folder):
    probes = {
        "read the template's memory": lambda: open(f"/proc/{TEMPLATE}/mem", "rb"),
        "list the template's descriptors": lambda: os.readlink(f"/proc/{TEMPLATE}/fd/1"),
        "change the template's file": lambda: open(f"{HOME}/model", "a"),
        "add a file to the template": lambda: open(f"{HOME}/new", "w"),
        "read a page's memory": lambda: open(f"/proc/{pid}/mem", "rb"),
        "list a page's descriptors": lambda: os.readlink(f"/proc/{pid}/fd/1"),
        "read a page's file": lambda: open(f"{folder}/upload"),
        "change a page's file": lambda: open(f"{folder}/upload", "a"),
    }
    def succeeds(probe):
        try:
            return bool(probe())
        except PermissionError:
            return False
    return {name: succeeds(probe) for name, probe in probes.items()}
"""
SKIP_SECOND_SANDBOX = """
from zhit.server import _Template
apply = _Template._apply
_Template._apply = lambda self, entry, files: os.chdir(os.environ["HOME"]) if entry == "sandbox" else apply(self, entry, files)
"""


@pytest.mark.parametrize("is_narrowed", [True, False], ids=["second sandbox", "only the first"])
def test_a_page_reaches_neither_another_page_nor_the_template(here, is_narrowed):
    with pool_with(PROBES if is_narrowed else PROBES + SKIP_SECOND_SANDBOX, sandbox=True, processes=2) as pool, pool.open() as other:
        victim = other.run("open('upload', 'w').close() or (os.getpid(), os.getcwd())")
        results = pool.call("run", f"succeeding{victim}")
        equal(pool.call("run", f"helper.submit(succeeding, *{victim}).result(), folders_of_hook == {{os.getcwd()}}"), (results, True))
    scope = Path("/proc/sys/kernel/yama/ptrace_scope")
    has_yama = scope.exists() and scope.read_text().strip() != "0"  # Then no sibling can open the memory anyway.
    equal(results, {name: not is_narrowed and not (has_yama and "memory" in name) for name in results})


def test_a_copy_in_a_sandbox_has_its_own_folder_and_reads_that_of_the_template(here):
    folders = "(os.getcwd(), os.path.dirname(tempfile.mkdtemp()), os.path.expanduser('~'), open(f'{HOME}/model').read())"
    first, second = in_copies(PROBES, folders, folders, sandbox=True)
    equal((first, second), tuple((*[each[0]] * 3, "of the template") for each in (first, second)))
    assert first[0] != second[0]


@pytest.mark.parametrize(
    "expression", ["open(f'{HOME}/new', 'w')", "open(f'{HOME}/model', 'a')", "open('new', 'w').close() or os.rename('new', f'{HOME}/new')"]
)
def test_a_note_explains_a_path_that_was_remembered_during_preload(here, expression):
    with pool_with(PROBES, sandbox=True) as pool:
        with pytest.raises(PermissionError) as remembered:
            pool.call("run", expression)
        with pytest.raises(PermissionError) as other:
            pool.call("run", f"open({str(here.folder / 'new')!r}, 'w')")
    notes, other_notes = str(remembered.value.__notes__), str(other.value.__notes__)
    assert "remembered during preload" in notes and "write=" not in notes, notes
    assert "preload" not in other_notes and "write=" in other_notes, other_notes


# SQLite's temporary files

SORT = """
def sort():
    '''Sorts more rows than SQLite keeps in memory, and returns the directories of its temporary files.'''
    import sqlite3
    database = sqlite3.connect(":memory:")
    database.execute("create table rows (number, text)")
    database.executemany("insert into rows values (?, ?)", ((-number, "x" * 5000) for number in range(2000)))
    open_cursor = database.execute("select * from rows order by number")
    files = {os.path.realpath(f"/proc/self/fd/{number}") for number in range(100)}
    open_cursor.close()
    database.close()
    files -= {os.path.realpath(f"/proc/self/fd/{number}") for number in range(100)}
    return {os.path.dirname(file) for file in files if file.endswith(" (deleted)")}
"""
SORTS_AT_HOME = "sort() == {os.environ['HOME']}"
READ_ONLY = "/usr/share"  # Only the sandbox keeps root from writing here, which SQLite cannot see in advance.

SORTING_SERVER = r"""
#include "zhit.h"

/* Declared here, so that the test does not need SQLite's header. */
typedef struct sqlite3 sqlite3;
int sqlite3_initialize(void);
int sqlite3_open(const char *path, sqlite3 **database);
int sqlite3_exec(sqlite3 *database, const char *sql, int (*on_row)(void *, int, char **, char **), void *state, char **error);

static const char SORT[] = "with recursive rows(n) as (select 1 union all select n + 1 from rows where n < 2000) "
                           "select n, randomblob(5000) from rows order by -n";

static void call(void *state, zhit_hit *hit) {
    const char *directory = zhit_read_all(hit, NULL);
    sqlite3 *database;
    char *error = NULL;
    if (!directory || chdir(directory) || sqlite3_open(":memory:", &database)) {
        abort();
    }
    const char *reply = sqlite3_exec(database, SORT, NULL, NULL, &error) ? error : "sorted";
    zhit_write(hit, reply, strlen(reply));
}

int main(void) {
    zhit_server server = {.size = sizeof server, .call = call};
    return sqlite3_initialize() || zhit_serve(&server, NULL);
}
"""


@pytest.mark.parametrize(
    "code",
    ["import sqlite3", "", f"os.chdir({READ_ONLY!r}); assert {SORTS_AT_HOME}"],
    ids=["imported by the template", "imported by the copy", "used by a template that changed its directory"],
)
@pytest.mark.parametrize("may_write_elsewhere", [False, True])
def test_sqlite_sorts_in_the_private_directory_of_each_copy(here, code, may_write_elsewhere):
    sandbox = zhit.Sandbox(write=[here.write("scratch/file", "").parent]) if may_write_elsewhere else True
    elsewhere = f"os.chdir({READ_ONLY!r}) or {SORTS_AT_HOME}"
    equal(in_copies(SORT + code, SORTS_AT_HOME, elsewhere, sandbox=sandbox), [True, True])


def test_sqlite_sorts_in_the_child_of_a_copy(here):
    program = f"import os{SORT}print({SORTS_AT_HOME})"
    output = f"subprocess.check_output([sys.executable, '-c', {program!r}], cwd={READ_ONLY!r})"
    equal(in_copies("import sqlite3", output, sandbox=True), [b"True\n"])


@pytest.mark.parametrize("source", ["allowed variable", "template", "template, imported by the copy"])
def test_sqlite_keeps_the_directory_that_the_user_chose(here, monkeypatch, source):
    scratch = str(here.write("scratch/file", "").parent.resolve())
    if source == "allowed variable":
        monkeypatch.setenv("SQLITE_TMPDIR", scratch)
        code = ""
    else:
        code = f"os.environ['SQLITE_TMPDIR'] = {scratch!r}\n"
    if source != "template, imported by the copy":
        code += "import sqlite3"
    sandbox = zhit.Sandbox(write=[scratch], env=["SQLITE_TMPDIR"])
    equal(in_copies(SORT + code, "sort()", sandbox=sandbox), [{scratch}])


@pytest.mark.parametrize(
    ("in_template", "in_copy"),
    [
        pytest.param("os.environ.update(TMPDIR=SCRATCH, HOME=SCRATCH); import sqlite3", "None", id="TMPDIR in the template"),
        pytest.param("os.environ.setdefault('SQLITE_TMPDIR', SCRATCH); import sqlite3", "None", id="a default in the template"),
        pytest.param("os.environ.setdefault('SQLITE_TMPDIR', SCRATCH)", "None", id="a default in the template, imported by the copy"),
        pytest.param("os.environ.update(TMPDIR=SCRATCH); assert sort() == {SCRATCH}", "None", id="used by the template"),
        pytest.param("os.putenv('TMPDIR', SCRATCH); import sqlite3", "None", id="putenv"),
        pytest.param("os.environ.update(TMPDIR='.'); import sqlite3", "os.chdir(SCRATCH)", id="the working directory"),
        pytest.param("os.environ.update(TMPDIR=SCRATCH); import sqlite3; del os.environ['TMPDIR']", "None", id="only for the import"),
        pytest.param("", "os.environ.update(TMPDIR=SCRATCH)", id="TMPDIR in the copy"),
        pytest.param("", "os.environ.setdefault('SQLITE_TMPDIR', SCRATCH)", id="a default in the copy"),
    ],
)
def test_sqlite_follows_a_program_that_sets_its_own_temporary_directory(here, in_template, in_copy):
    scratch = str(here.write("scratch/file", "").parent.resolve())
    code = f"{SORT}SCRATCH = {scratch!r}\n{in_template}"
    [(directories, home)] = in_copies(code, f"({in_copy}, sort(), os.environ['HOME'])[1:]", sandbox=zhit.Sandbox(write=[scratch]))
    # Each copy gets its own TMPDIR. Only an SQLite that remembers the template's can go on using that one.
    is_replaced = "TMPDIR" in in_template and "SQLITE_TMPDIR" not in in_template and not sqlite_remembers(here, scratch)
    equal(directories, {home if is_replaced else scratch})


def sqlite_remembers(site, directory):
    """Returns whether SQLite reads TMPDIR only when it loads, as 3.40 does. 3.54 reads it for each file."""
    code = f"import os, sqlite3{SORT}os.environ['TMPDIR'] = '/var/tmp'\nprint(*sort())"
    return site.run(sys.executable, "-c", code, env={"TMPDIR": directory}) == f"{directory}\n"


@pytest.mark.parametrize("directory", [repr(READ_ONLY), "tempfile.mkdtemp()"])
def test_sqlite_ignores_a_temporary_directory_that_a_copy_cannot_write_to(here, directory):
    code = f"import tempfile; os.environ['TMPDIR'] = {directory}; import sqlite3"
    equal(in_copies(SORT + code, SORTS_AT_HOME, sandbox=True), [True])


OWN_SPOOL = """
import os, subprocess, sys, zhit

class Spool:
    @classmethod
    def setup(cls): cls.directory = os.environ["TMPDIR"]
    def name(self): return os.path.basename(self.directory)

if __name__ == "__main__":
    with zhit.Pool("spool:Spool", processes=1, preload=True, wait=60) as pool:
        print(pool.call("name"), flush=True)
        if sys.argv[1:]:
            subprocess.run([sys.executable, __file__], env={**os.environ, "TMPDIR": sys.argv[1]}, check=True)
"""


def test_programs_with_different_temporary_directories_do_not_share_a_pool(site):
    first, second = (site.write(f"{name}/file", "").parent for name in "ab")
    equal(site.run(sys.executable, site.write("spool.py", OWN_SPOOL), second, env={"TMPDIR": str(first)}), "a\nb\n")


def test_a_sandboxed_template_starts_with_few_descriptors(site):
    program = "import zhit; print(zhit.Pool(dict, processes=1, preload=True, sandbox=True, wait=60).call('get', 'key', 'served'))"
    equal(site.run("sh", "-c", 'ulimit -Sn 30; exec "$@"', "sh", sys.executable, "-c", program), "served\n")


def test_a_template_may_reuse_the_descriptor_of_its_private_directory(here):
    code = """
getenv = ctypes.CDLL(None).getenv
getenv.restype = ctypes.c_char_p
NUMBER = int(os.path.basename(getenv(b"SQLITE_TMPDIR")))
with open("model", "w") as file:
    file.write("of the template")
os.dup2(os.open("model", os.O_RDONLY), NUMBER)
"""
    equal(in_copies(code, "os.read(NUMBER, 100)", sandbox=True), [b"of the template"])


@pytest.mark.needs("cc")
def test_sqlite_sorts_in_the_copies_of_a_c_server(site):
    if not (library := ctypes.util.find_library("sqlite3")):
        pytest.skip("needs libsqlite3")
    server = fixtures.c(SORTING_SERVER, f"-l:{library}", name="sorting.c")
    site.worker("--sandbox", "--preload", "--processes", "1", "--max-hits", "1", "--server", "--", server)
    for directory in ".", READ_ONLY:
        equal(site.run("zhit", "client", "--wait", f"{PATIENCE}s", directory).strip(), "sorted")


@pytest.mark.needs("cc")
def test_a_c_server_that_may_write_elsewhere_keeps_its_own_choice_for_sqlite(site):
    if not (library := ctypes.util.find_library("sqlite3")):
        pytest.skip("needs libsqlite3")
    server = fixtures.c(SORTING_SERVER, f"-l:{library}", name="sorting.c")
    scratch = site.write("scratch/file", "").parent.resolve()
    script = f'echo "${{SQLITE_TMPDIR-unset}}" > {scratch}/file; TMPDIR={scratch} exec {server}'
    sandbox = "--sandbox", "--allow-write", scratch, "--allow-read", server
    site.worker(*sandbox, "--preload", "--processes", "1", "--server", "--", "sh", "-c", script)
    equal(site.run("zhit", "client", "--wait", f"{PATIENCE}s", ".").strip(), "sorted")
    equal((scratch / "file").read_text(), "unset\n")


def test_one_hit_for_each_process_is_refused_with_more_slots():
    with pytest.raises(ValueError, match="write processes=2"):
        zhit.Pool("lib:Lib", preload=True, sandbox=True, max_hits=1, slots=2)
