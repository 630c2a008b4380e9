"""The worker checks what a template has left behind."""

import pytest
from preloaded import Lost, Served
from support import eventually, raises

REFUSED = {
    "import socket; pair = socket.socketpair()": "has left socket:[",
    "pipe = os.pipe()": "has left pipe:[",
    "file = open('data', 'r+')": "/data open (descriptor ",
    "import mmap; memory = mmap.mmap(-1, 1)": "has writable shared memory",
    "os.fork() or signal.pause()": "has started the process",
    "os.system('sleep 1000 &')": "has started the process",
    "files = [open('data') for _ in range(250)]": "more than 249 open files",
    "del os.environ['ZHIT_TEMPLATE']": "the program serves without becoming a template",
    "os.fork = lambda: os.close(-1)": "the template has failed to fork",
}
KEPT = """
data = open('data', 'rb', buffering=0); data.read(2); os.remove('data')
log, random, errors = open('appended', 'ab', buffering=0), open('/dev/urandom', 'rb'), os.dup(2)
"""
THREAD = """
import _thread, time
named = _thread.allocate_lock(); named.acquire()
def run():
    with open('/proc/thread-self/comm', 'w') as name:
        name.write('exporter')
    named.release(); time.sleep(1000)
_thread.start_new_thread(run, ()); named.acquire()
"""


@pytest.fixture(autouse=True)
def data(site):
    site.write("data", "0123456789")


@pytest.mark.parametrize("code", REFUSED)
def test_a_template_that_cannot_be_copied_safely_is_refused(site, code):
    log = Served(site, code).failure()
    assert "cannot preload the server: " in log and REFUSED[code] in log


def test_a_copy_that_exits_at_once_fails_the_startup(site):
    assert "(exit 9)" in Served(site, "os.register_at_fork(after_in_child=lambda: os._exit(9))").failure()


def test_each_copy_can_use_files_that_are_safe_to_keep_open(site):
    served = Served(site, KEPT, "--processes", "1", "--max-hits", "1")
    assert [served("data.read(3), log.write(b'x'), len(random.read(1))") for _ in range(3)] == [(b"234", 1, 1)] * 3
    assert (site.folder / "appended").read_text() == "xxx"
    pid = served("os.write(errors, b'mine\\n') and os.getpid()")
    served.stop()
    assert f"server {pid}: mine" in served.log()
    assert "WARN" not in served.log()


def test_a_thread_that_copies_lack_is_named_once_in_the_log_and_in_reports(site):
    served = Served(site, THREAD, "--processes", "2", "--timeout", "100ms")
    with raises(Lost):
        served("signal.pause()")
    warning = "the template has threads that its copies lack (exporter)"
    eventually("the report names the thread", lambda: any(warning in path.read_text() for path in site.folder.glob("crashes/**/*.txt")))
    assert served.log().count(warning) == 1
