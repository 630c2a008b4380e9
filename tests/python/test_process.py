"""The server's process starts below wrappers, writes its log at once, has large stacks, and ends in order."""

import resource
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import zhit
from support import LIBRARIES, PATIENCE, equal, eventually, free_port

SERVER = """
import atexit, ctypes, multiprocessing, os, resource, signal, subprocess, sys, tempfile, threading, time
libc = ctypes.CDLL(None)
print("python before the import")
libc.puts(b"c before the import")
libc.fflush(None)
sys.path.insert(0, sys.argv[1])
import server

resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
profile = tempfile.TemporaryDirectory(dir=".", prefix="profile")
atexit.register(print, "exit handler")

def hold():
    print("held")
    while not os.path.exists("release"):
        time.sleep(0.01)
    print("released")
    return server.cancelled()

def crash(number):
    print("last line of python", number)
    libc.puts(b"last line of c %d" % number)
    signal.raise_signal(number)

def terminate_child():
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[600])
    child.start()
    child.terminate()
    child.join()
    return child.exitcode

def stack_bytes():
    attributes, size = ctypes.create_string_buffer(256), ctypes.c_size_t()
    libc.pthread_getattr_np(ctypes.c_ulong(threading.get_ident()), attributes)
    libc.pthread_attr_getstacksize(attributes, ctypes.byref(size))
    return size.value

def serve(**more):
    server.serve(dict, lambda state, request: str(eval(request)), lambda state: print("closed"), **more)

exec(sys.argv[2])
"""
KINDS = (("", "2"), ("teardown=lambda: print('teardown')", "1"), ("teardown=lambda: print('teardown')", "2"))  # Arguments, and slots.


def command(site, code="serve()"):
    site.env.pop("PYTHONUNBUFFERED", None)
    return sys.executable, site.write("library.py", SERVER), LIBRARIES / "python", code


def ask(site, request):
    return site.run("zhit", "client", "--wait", "60s", request).strip()


def by_hand(site, arguments="", slots="2", before="pass"):
    """Starts a server without a worker. Returns its process, a Hit, and a function that returns the lines that it has printed since."""
    port = free_port()
    code = f"sys.stdout.reconfigure(line_buffering=True); {before}; serve(address='127.0.0.1:{port}', {arguments})"
    process = site.start(*command(site, code), log=str(port), env={"ZHIT_SLOTS": slots})
    eventually("the server listens", lambda: f"listens on 127.0.0.1:{port}" in site.log(str(port)))
    hit = zhit.Hit(f"tcp://127.0.0.1:{port}")
    hit.ask("0")
    return process, hit, lambda: site.log(str(port)).splitlines()[3:]


def wait_for_log(site, text):
    eventually(f"the log has {text}", lambda: text in site.log("worker"))


def test_lines_and_stacks_reach_the_log(site):
    site.worker("--processes", "1", "--server", "--", *command(site))
    wait_for_log(site, "python before the import")
    for number in (signal.SIGSEGV, signal.SIGABRT):
        site.run("zhit", "client", "--wait", "60s", f"crash({number:d})", code=None)
        wait_for_log(site, f"last line of python {number:d}")
        wait_for_log(site, f"last line of c {number:d}")
    for text in ("Segmentation fault", "Aborted"):
        eventually("the log has the stack", lambda text=text: " in crash" in site.log("worker").partition(f"Python error: {text}")[2])


def test_a_replaced_server_cleans_up(site):
    worker = site.worker("--processes", "1", "--max-hits", "1", "--server", "--", *command(site))
    profiles = {site.folder / ask(site, "profile.name") for _ in range(3)}
    equal(len(profiles), 3)
    eventually("the profiles are removed", lambda: not any(path.exists() for path in profiles))
    worker.terminate()
    worker.wait(PATIENCE)


@pytest.mark.parametrize(("arguments", "slots"), KINDS)
def test_sigterm_closes_an_idle_hit(site, arguments, slots):
    process, hit, lines = by_hand(site, arguments, slots)
    with hit:
        process.terminate()
        equal(process.wait(PATIENCE), 0)
    equal("".join(lines()).count("teardown"), int(slots) if arguments else 0)
    assert "closed" in "".join(lines()[:-1]) and lines()[-1] == "exit handler", lines()


@pytest.mark.parametrize(("arguments", "slots"), KINDS)
def test_sigterm_lets_a_call_finish(site, arguments, slots):
    process, hit, lines = by_hand(site, arguments, slots)
    with hit, ThreadPoolExecutor() as pool:
        reply = pool.submit(hit.ask, "hold()")
        try:
            eventually("the call runs", lines)
            process.terminate()
        finally:
            site.write("release", "")
        equal(reply.result(), b"False")
        equal(process.wait(PATIENCE), 0)
    equal(lines()[-1], "exit handler")


def test_a_later_sigterm_ends_a_call_that_hangs(site):
    process, hit, lines = by_hand(site)
    with hit, ThreadPoolExecutor() as pool:
        pool.submit(hit.ask, "hold()")
        try:
            eventually("the call runs", lines)
            equal(eventually("the server ends", lambda: process.terminate() or process.poll()), -signal.SIGTERM)
        finally:
            process.kill()
    equal(lines(), ["held"])


def test_sigterm_stops_the_servers_of_other_threads(site):
    other = "lambda: serve(address='127.0.0.1:0', setup=ready.set, teardown=lambda: print('teardown'))"
    process, hit, lines = by_hand(site, before=f"ready = threading.Event(); threading.Thread(target={other}).start()")
    with hit:
        hit.ask("ready.wait()")
        process.terminate()
        equal(process.wait(PATIENCE), 0)
    equal("".join(lines()).count("teardown"), 2)


@pytest.mark.parametrize(("before", "code"), [("signal.signal(15, lambda *_: sys.exit(9))", 9), ("libc.signal(15, libc._exit)", 15)])
def test_the_handler_of_the_user_stays(site, before, code):
    process, hit, _ = by_hand(site, before=before)
    with hit:
        process.terminate()
        equal(process.wait(PATIENCE), code)


def test_children_get_the_default_sigterm(site):
    _, hit, _ = by_hand(site, "setup=lambda: None", "1")
    with hit:
        equal(hit.ask("{terminate_child() for _ in range(10)}"), b"{-15}")
        equal(hit.ask("subprocess.call('kill $$; exit 1', shell=True), signal.pthread_sigmask(signal.SIG_BLOCK, [])"), b"(-15, set())")


def test_a_server_works_below_a_wrapper_and_its_children_do_not(site):
    for redirection in ("</dev/null", "3>&-", "3>/dev/null"):  # xvfb-run closes descriptor 3.
        worker = site.worker("--server", "--", "sh", "-c", f'"$@" {redirection}; exit', "sh", *command(site))
        child = ask(site, "subprocess.run([sys.executable, *sys.argv], close_fds=False, stderr=subprocess.PIPE).stderr")
        assert "the worker's socket belongs to a parent of this process" in child, child
        worker.terminate()
        worker.wait(PATIENCE)
        equal(list(site.folder.glob("profile*")), [])


def test_threads_have_the_stack_of_the_main_thread(site):
    hard = resource.getrlimit(resource.RLIMIT_STACK)[1]
    _, hit, _ = by_hand(site, before=f"resource.setrlimit(resource.RLIMIT_STACK, ({hard}, {hard}))")
    with hit:
        assert int(hit.ask("stack_bytes()")) >= (64 << 20 if hard == resource.RLIM_INFINITY else hard)
