"""Pages work with the monkey patches of gevent and eventlet, and a server refuses their threads."""

import contextlib
import socket
import subprocess
import sys

import pytest
from common import Page, stop
from elsewhere import PATCHES
from support import PATIENCE, eventually

REFUSAL = "cannot give each Hit its own thread"
SERVER = "import os, zhit; zhit.serve(list, lambda state, code: exec(code) or str(os.getpid()))"
SOCKETS_ONLY = """
import threading, zhit, gevent.monkey
gevent.monkey.patch_all(thread=False, select=False)
zhit.serve(list, lambda state, request: str(threading.get_native_id()))
"""
ENGINE = """
import os, pathlib, time

def touch(name):
    pathlib.Path(name).touch()

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

class Engine:
    def same(self, value):
        return value
    def note(self, text):
        with open("notes", "a") as file:
            file.write(text)
        wait_for("go")
        return text
    @classmethod
    def pid(cls):
        return os.getpid()
    @classmethod
    def teardown(cls):
        touch("ending")
        while os.path.exists("hold"):
            time.sleep(0.01)
        touch("ended")
"""
# A wait that misses the end of this pool outlasts the patience of the test.
POOL = """
import os, threading, time, zhit
from engine import Engine, touch, wait_for
pool = zhit.Pool(Engine, grace=600, wait=600)
"""
START_DURING_EXIT = """
import threading
from zhit._load import greenlets
exiting = threading.Event()
threading._register_atexit(exiting.set)
threading.Thread(target=lambda: print(exiting.wait() and greenlets.popen(["true"]).wait())).start()
"""
ENDLESS_THREAD = """
import threading, time
from zhit._load import greenlets
thread = threading.Thread(target=time.sleep, args=[600], daemon=True)
thread.start()
"""
APPLICATION = """
def application(environ, start_response):
    start_response("200 OK", [])
    return [pool.call("same", b"page ") + pool.submit("same", b"job").result()]
"""

pytestmark = pytest.mark.needs("module gevent")
with_both_kinds_of_servers = pytest.mark.modes("program", "children")


@pytest.fixture(params=["gevent", "eventlet"])
def patch(request):
    return PATCHES[request.param]


def run(site, source, *wrapper):
    """The program must print no error or warning."""
    site.write("engine.py", ENGINE)
    output = site.run(*wrapper, sys.executable, "-Wignore", site.write("main.py", source))
    assert site.log("run") == ""
    return output


@pytest.mark.parametrize("start", ["{}import zhit\n", "import zhit\n{}"], ids=["before_import", "after_import"])
def test_server_refuses_patch(site, patch, start):
    site.run(sys.executable, "-c", start.format(patch) + "zhit.serve(list, print, address='127.0.0.1:0')", code=1)
    assert REFUSAL in site.log("run")


def test_server_refuses_patch_of_request(site, patch):
    site.env["ZHIT_LOG"] = "info"
    site.worker("--slots", "1", "--server", "--", sys.executable, "-c", SERVER)
    address = site.listener()
    with contextlib.closing(Page(address)) as page:
        patched = page.ask(patch.encode())
    with contextlib.closing(Page(address)) as page, contextlib.suppress(ConnectionResetError):
        page.send(b"pass")
        assert page.reply() != (b"E", patched)  # The Hit is lost, or a new server answers it.
    eventually("the log has the refusal", lambda: REFUSAL in site.log("worker"))
    stop(site)


def test_server_keeps_threads_with_sockets_of_gevent(site):
    site.env["ZHIT_LOG"] = "info"
    site.worker("--slots", "2", "--server", "--", sys.executable, "-c", SOCKETS_ONLY)
    address = site.listener()
    with contextlib.closing(Page(address)) as one, contextlib.closing(Page(address)) as two:
        thread = one.ask(b"")
        assert two.ask(b"") != thread == one.ask(b"")
    stop(site)


@with_both_kinds_of_servers
@pytest.mark.parametrize("patch", PATCHES, indirect=True)
def test_exit_waits_for_jobs_and_teardown(site, patch):
    run(site, patch + POOL + "touch('go'); pool.submit('note', 'a'); pool.submit('note', 'b')")
    assert (site.folder / "notes").read_text() == "ab"
    assert (site.folder / "ended").exists()


def test_a_process_starts_quietly_during_exit(site):
    assert run(site, PATCHES["gevent"] + START_DURING_EXIT) == "0\n"


@with_both_kinds_of_servers
@pytest.mark.parametrize("is_late", [False, True], ids=["before_import", "after_pool"])
def test_other_greenlets_run_during_waits(site, patch, is_late):
    source = """
def release():
    wait_for("notes"); touch("go")
    wait_for("ending"); os.remove("hold")

touch("hold")
threading.Thread(target=release, daemon=True).start()
assert pool.call("note", "a") == "a"
values = [1, bytes(3_000_000), 2]
assert list(pool.map("same", values)) == values
assert list(pool.ask_all("pid").results.values()) == [pool.call("pid")]
pool.close()
assert os.path.exists("ended")
"""
    run(site, (POOL + patch if is_late else patch + POOL) + source)


@pytest.mark.modes("children")
def test_late_teardown_is_killed_quietly(site, patch):
    """The grace is longer than one of the timed waits in `close`."""
    run(site, patch + POOL + "touch('hold'); pool = zhit.Pool(Engine, grace=1); pool.start(); pool.close()")
    assert not (site.folder / "ended").exists()


@pytest.mark.parametrize("is_late", [False, True], ids=["greenlet", "thread"])
def test_a_join_returns_when_its_time_is_up(site, patch, is_late):
    source = "greenlets.join(thread, 0.01); print(thread.is_alive())"
    assert run(site, (ENDLESS_THREAD + patch if is_late else patch + ENDLESS_THREAD) + source) == "True\n"


def test_a_join_returns_on_a_coarse_clock(site):
    """Timers that are due at the same time run in the order of their addresses."""
    source = "eventlet.hubs.get_hub().clock = lambda: round(time.monotonic(), 2)\nfor _ in range(5000): greenlets.join(thread, 0)"
    run(site, PATCHES["eventlet"] + ENDLESS_THREAD + source)


def test_a_join_lets_the_callers_own_timeout_through(site):
    source = "with eventlet.Timeout(0.01, False): greenlets.join(thread, 600); print('swallowed')"
    assert run(site, PATCHES["eventlet"] + ENDLESS_THREAD + source) == ""


@with_both_kinds_of_servers
def test_gevent_without_its_subprocess(site):
    run(site, "import gevent.monkey; gevent.monkey.patch_all(subprocess=False)" + POOL + "pool.call('pid')")
    assert (site.folder / "ended").exists()


@with_both_kinds_of_servers
def test_gevent_without_its_threads(site):
    source = "import gevent.monkey; gevent.monkey.patch_all(thread=False, subprocess={0}, os={0})" + POOL + "pool.call('pid')"
    run(site, source.format(False))
    assert (site.folder / "ended").exists()
    site.run(sys.executable, "-c", source.format(True), code=1)
    assert "pass subprocess=False and os=False to patch_all" in site.log("run")


@pytest.mark.modes("children")
def test_executor_survives_crash(site, patch):
    source = """
import os, zhit
with zhit.Executor(1) as executor:
    print(type(executor.submit(os._exit, 3).exception()).__name__, executor.submit(abs, -1).result())
"""
    assert site.run(sys.executable, "-c", patch + source) == "Lost 1\n"


@with_both_kinds_of_servers
@pytest.mark.parametrize("moment", ["pass", "wait_for('notes')"], ids=["during_start", "during_job"])
def test_forked_child_leaves_jobs_to_parent(site, moment):
    """Unlike threads, the greenlets of gevent go on in the child."""
    source = f"""
jobs = [pool.submit("note", text) for text in "ab"]
jobs[0].add_done_callback(lambda _: print("done", flush=True))
{moment}
if not (child := os.fork()):
    touch("go")
    assert pool.submit("same", 1).result() == 1
    wait_for("checked")
    pool.close()
    os._exit(0)
try:
    assert [job.result() for job in jobs] == ["a", "b"]
finally:
    touch("checked")
assert os.waitpid(child, 0)[1] == 0
"""
    assert run(site, PATCHES["gevent"] + POOL + source) == "done\n"
    assert (site.folder / "notes").read_text() == "ab"


def test_job_finds_test_runner_in_main_greenlet(site, patch):
    """Only an isolated pool differs by a variable that its servers never read."""
    source = """
import unittest
class Case(unittest.TestCase):
    def runTest(self):
        first = pool.submit("pid").result()
        os.environ["UNREAD"] = "1"
        print(zhit.Pool(Engine, grace=600, wait=600).submit("pid").result() == first)
Case().debug()
"""
    site.write("engine.py", ENGINE)
    assert site.run(sys.executable, "-c", patch + POOL + source) == "False\n"


@pytest.mark.needs("unshare")
def test_first_process_of_container(site, patch):
    box = ["unshare", "--user", "--map-current-user", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if subprocess.run([*box, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs PID namespaces")
    assert run(site, patch + POOL + "print(pool.call('same', os.getpid()))", *box) == "1\n"


@with_both_kinds_of_servers
@pytest.mark.parametrize("flags", [[], ["--preload"]], ids=["plain", "preload"])
def test_gunicorn_stops_its_gevent_workers(site, flags):
    site.write("engine.py", ENGINE)
    site.write("web.py", POOL + APPLICATION)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        if sys.version_info >= (3, 10):  # The last gunicorn for Python 3.9 has no control socket.
            flags = [*flags, "--no-control-socket"]
        flags = [*flags, f"--bind=fd://{listener.fileno()}", "--timeout=600", "--graceful-timeout=600"]
        gunicorn = site.start(sys.executable, "-m", "gunicorn", "-k", "gevent", *flags, "web", log="web", pass_fds=[listener.fileno()])
        with socket.create_connection(listener.getsockname(), PATIENCE) as client, client.makefile("rb") as reply:
            client.sendall(b"GET / HTTP/1.0\r\n\r\n")
            assert reply.read().endswith(b"page job")
    gunicorn.terminate()
    assert gunicorn.wait(PATIENCE) == 0
    assert (site.folder / "ended").exists()
    assert "Traceback" not in site.log("web") and "zhit: warning" not in site.log("web")
