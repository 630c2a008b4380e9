"""The page, the keeper and the server import only what a pool uses. Whatever they import later still works."""

import hashlib
import json
import os
import shutil
import socket
import sys
from pathlib import Path

import pytest
from pools import User
from support import ROOT, equal, eventually
from zhit._load import fingerprints
from zhit._wire import keys

PROGRAMS = Path(__file__).parent / "programs/test_late_imports"
SLOW = {"ssl", "inspect", "dataclasses", "tempfile", "shutil", "random", "hmac", "zhit._keeper.protocol"}

LIB = """
import logging, os, sys, zhit

class Lib:
    @classmethod
    def setup(cls):
        pass
    def close(self):
        pass
    def run(self, code: str):
        return run(code)
    def log(self):
        logging.warning("%s", [1])
    def copy(self, file):
        yield file.read()
    @classmethod
    def ask(cls):
        return 1

def run(code):
    exec(code, names := {"sys": sys})
    return names.get("result")

def modules():
    return list(sys.modules)
"""

RAISE_SSL = "import ssl; raise ssl.SSLError(1, 'bad')"


# The thread stays in its import until the main thread has begun to fork.
FORK = """
import os, sys, threading, zhit
from zhit._wire import classes

is_importing, is_forking = threading.Event(), threading.Event()
os.register_at_fork(before=is_forking.set)

class Finder:
    def find_spec(self, name, *_):
        if name == "ssl":
            import importlib.machinery
            spec = importlib.machinery.PathFinder.find_spec(name)
            run = spec.loader.exec_module
            spec.loader.exec_module = lambda module: (is_importing.set(), is_forking.wait(), run(module))
            return spec

def use_tls():
    zhit.AsyncHit("tls://127.0.0.1:1")  # It does not connect yet.

sys.meta_path.insert(0, Finder())
threading.Thread(target=use_tls if sys.argv[1] == "tls" else lambda: classes.find("ssl:SSLError")).start()
is_importing.wait()
if not os.fork():
    is_complete = not sys.modules["ssl"].__spec__._initializing
    print(is_complete and classes.find("ssl:SSLError").__name__, classes.find("ipaddress:AddressValueError").__name__, flush=True)
    os._exit(0)
os.wait()
"""


@pytest.fixture(autouse=True)
def lib(site):
    site.write("lib.py", LIB)


def run(site, source, *words, **more):
    return site.run(sys.executable, site.write("script.py", site.patch + source), *words, **more)


def imported_by_python(site):
    """Since Python 3.14, every NamedTuple imports ast. On 3.14 alone, traceback also imports dataclasses and inspect."""
    return set(
        site.run(sys.executable, "-c", "import sys, traceback, typing\nclass A(typing.NamedTuple): a: int\nprint(*sys.modules)").split()
    )


@pytest.mark.modes("program", "python39")
def test_an_executor_and_its_server_import_nothing_slow(site):
    source = "import json, zhit, lib\nwith zhit.Executor(1) as executor: print(json.dumps([executor.submit(lib.modules).result(), lib.modules()]))"
    bare = imported_by_python(site)
    server, page = (set(names) - bare for names in json.loads(run(site, source)))
    equal(page & {*SLOW, "zhit._children", "zhit._serve.session", "zhit._wire.guards", "zhit._caller.logs"}, set())
    equal(page & {"hashlib", "zhit._keeper.life", "zhit._keeper.service"}, set())
    equal(server & {*SLOW, "ast", "hashlib", "zhit._caller", "zhit._launch", "zhit._load.script"}, set())


def test_the_server_of_a_class_and_the_keeper_import_nothing_slow(site):
    equal(SLOW & set(User(site, "'lib:Lib'")("call(pool, 'run', 'result = list(sys.modules)')")) - imported_by_python(site), set())
    code = "import sys; from zhit._launch import plan; print(plan._KEEPER)"
    start = site.run(sys.executable, "-c", code).strip() + "; from zhit import keeper; print(*sys.modules)"
    keeper = set(site.run(sys.executable, "-ISB", "-c", start, ROOT / "python/zhit/keeper.py").split())
    assert "zhit._keeper.loop" in keeper
    equal(keeper & {*SLOW, "typing", "logging", "zhit.client", "zhit.server"}, set())


@pytest.mark.modes("program", "children", "gevent", "eventlet", "python39", "python314")
def test_an_exception_of_the_standard_library_keeps_its_class(site):
    cases = {
        RAISE_SSL: "SSLError",
        "import shutil; raise shutil.SameFileError()": "SameFileError",
        "import queue; queue.Queue().get(False)": "Empty",
        "import queue; raise queue.Full()": "Full",
        "import zlib; zlib.decompress(b'x')": "error",
        "import ipaddress; ipaddress.IPv4Address('x')": "AddressValueError",
        "import dataclasses; raise dataclasses.FrozenInstanceError()": "FrozenInstanceError",
        "import subprocess; raise subprocess.CalledProcessError(1, 'x')": "CalledProcessError",
    }
    source = "import sys, zhit, lib\nwith zhit.Executor(1) as executor:\n"
    source += "    for code in sys.argv[1:]: print(type(executor.submit(lib.run, code).exception()).__name__)"
    equal(run(site, source, *cases).split(), list(cases.values()))


def test_a_value_of_the_standard_library_needs_no_import_without_pickle(site):
    user = User(site, "'lib:Lib', pickle=False")
    for code, text in {
        "import pathlib; result = [pathlib.Path('a'), pathlib.PureWindowsPath('b')]": "[PosixPath('a'), PureWindowsPath('b')]",
        "import ssl; result = ssl.TLSVersion.TLSv1_3": "<TLSVersion.TLSv1_3: 772>",
    }.items():
        equal(user(f"repr(call(pool, 'run', {code!r}))"), text)


def test_a_plain_import_hides_no_module_of_the_user(site):
    site.write("vendor/hmac.py", "NAME = 'vendored'")
    source = "import zhit, sys; sys.path.insert(0, 'vendor'); import hmac; print(hmac.NAME)"
    equal(site.run(sys.executable, "-S", "-c", source, env={"PYTHONPATH": str(ROOT / "python")}), "vendored\n")


def test_a_call_from_del_at_the_exit_needs_no_import(site):
    site.worker(
        "--server", "--", sys.executable, "-m", "zhit.host", "lib:Lib", env={"PYTHONPATH": f"{ROOT / 'python'}{os.pathsep}{site.folder}"}
    )
    source = """
import io, sys, zhit
class Flusher:
    def __init__(self):
        self.pool, self.copy = zhit.Pool(address=sys.argv[1]), io.BytesIO()
        self.files = zhit.Stream([b"data"]), zhit.Into(self.copy)
        self.pool.call("run", "")
    def __del__(self):
        self.pool.call("copy", *self.files)
        print(self.copy.getvalue(), self.pool.call("run", "import pathlib; result = pathlib.Path('a')"))
flusher = Flusher()
"""
    equal(run(site, source, site.listener("--wait", "60s")), "b'data' a\n")


def test_a_server_may_lose_the_standard_library_in_its_setup(site):
    """This happens if it drops the rights of root, and Python is below /root."""
    source = "import sys, zhit\nzhit.serve(lambda secret: secret, lambda secret, _: secret, setup=lambda: sys.meta_path.clear() or b'ok')"
    site.worker("--server", "--", sys.executable, site.write("drops.py", source), env={"PYTHONPATH": str(ROOT / "python")})
    equal(site.run("zhit", "client", "--wait", "60s", "x"), "ok\n")


@pytest.mark.parametrize("arguments", ["list, lambda *_: b'ok'", "lambda secret: secret, lambda secret, _: secret, setup=lambda: b'ok'"])
def test_a_server_may_lose_the_standard_library_before_it_serves(site, arguments):
    source = f"import sys, zhit.server\nsys.meta_path.clear()\nzhit.serve({arguments})"
    site.worker("--server", "--", sys.executable, site.write("drops.py", source), env={"PYTHONPATH": str(ROOT / "python")})
    equal(site.run("zhit", "client", "--wait", "60s", "x"), "ok\n")


def test_an_exception_arrives_without_a_free_file_descriptor(site):
    source = f"""
import resource, zhit
with zhit.Pool("lib:Lib", processes=1, pickle=False).open() as page:
    page.run("")
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        page.run({RAISE_SSL!r})
    except OSError as error:
        print(error.errno, "bad" in str(error))
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
"""
    equal(run(site, source), "1 True\n")


def test_a_server_in_a_sandbox_imports_late_and_its_reply_imports_nothing(site):
    user = User(site, "'lib:Lib', sandbox=True")
    equal(user("call(pool, 'run', 'result = \"inspect\" in sys.modules')"), "inspect" in imported_by_python(site))
    equal(user("pool.call('run', 'import zhit._wire.classes as c; result = c.signatures(sys.modules[\"lib\"].Lib)')")[0], "ask()")
    before = user("list(sys.modules)")
    equal(user("str(call(pool, 'run', 'import pathlib; result = pathlib.Path(\"a\")'))"), "a")
    assert user(f"call(pool, 'run', {RAISE_SSL!r})").startswith("OSError")
    equal(user("list(sys.modules)"), before)


@pytest.mark.modes("program", "gevent", "python39", "python314")
def test_a_late_import_works_at_the_exit(site):
    source = f"""
import atexit, zhit
pool = zhit.Pool("lib:Lib")
pool.start()

@atexit.register
def last():
    try:
        pool.call("run", {RAISE_SSL!r})
    except OSError as error:
        print(type(error).__name__)
"""
    equal((run(site, source), site.log("run")), ("SSLError\n", ""))


@pytest.mark.modes("program", "gevent", "eventlet")
def test_both_sides_of_a_fork_can_import_late(site):
    source = """
import os, sys
from zhit._wire import classes
exec(sys.argv[1])
if pid := os.fork():
    os.waitpid(pid, 0)
print(classes.find("ipaddress:AddressValueError").__name__)
"""
    for first, later in (site.patch, ""), ("", site.patch):  # A program may patch before or after its import of zhit.
        equal(site.run(sys.executable, "-c", first + source, later).split(), ["AddressValueError"] * 2)
    assert "Exception ignored" not in site.log("run")


@pytest.mark.parametrize("cause", ["tls", "exception"])
def test_a_fork_waits_for_a_late_import(site, cause):
    equal(run(site, FORK, cause), "SSLError AddressValueError\n")


def test_a_tcp_hit_imports_nothing_that_a_fork_would_not_wait_for(site):
    source = """
import asyncio, contextlib, sys, zhit
from zhit import client

class Finder:
    def find_spec(self, name, *_):
        if not client._importing._is_owned():
            print(name)

async def connect():
    sys.meta_path.insert(0, Finder())
    with contextlib.suppress(OSError):
        await client.AsyncHit("tcp://localhost:1").connect()

asyncio.run(connect())
"""
    equal(run(site, source), "")


@pytest.mark.modes("program", "children")
@pytest.mark.parametrize(
    "user",
    ["zhit.Executor(1)", "zhit.Pool('lib:Lib', logging=True)", "zhit.Pool('lib:Lib', in_process=True)"],
    ids=["executor", "pool", "here"],
)
def test_a_running_pool_imports_nothing_of_an_upgraded_package(site, user):
    shutil.copytree(ROOT / "python/zhit", site.folder / "package/zhit", ignore=shutil.ignore_patterns("__pycache__"))
    run(site, (PROGRAMS / "upgrade.py").read_text(), user, env={"PYTHONPATH": str(site.folder / "package")})
    assert "upgrade" not in site.log("run")


def test_the_page_prepares_the_copy_of_a_function_while_the_servers_start(site):
    source = """
import os, sys, zhit, lib
os.mkfifo("gate")
with zhit.Executor(1, initializer=lib.run, initargs=["open('gate').read()"]) as executor:
    future = executor.submit(lambda: 1)
    print("cloudpickle" in sys.modules)
    open("gate", "w").close()
    print(future.result())
"""
    equal(run(site, source).split(), ["True", "1"])


def test_a_server_reports_its_modules_in_batches(site):
    """This test plays the keeper. Its socket keeps the borders of the messages."""
    source = """
import socket, sys
from zhit._keeper.peers import Peer
from zhit._load.recording import Recorder
recorder = Recorder(Peer(socket.socket(fileno=int(sys.argv[1]))))
recorder.follow_imports()
sys.path.append("site-packages")
import colorsys, package.part, own, stringprep
recorder.end_loading()
import netrc
"""
    for name in "site-packages/package/__init__.py", "site-packages/package/part.py", "own.py":
        site.write(name, "")
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with ours:
        with theirs:
            run(site, source, str(theirs.fileno()), pass_fds=[theirs.fileno()])
        messages = list(iter(lambda: ours.recv(1 << 20), b""))
    first, *later = ([os.path.basename(json.loads(line)["source"]) for line in message.splitlines()] for message in messages)
    assert {"recording.py", "socket.py"} <= set(first)
    equal(later[:2], [["colorsys.py", "__init__.py"], ["part.py", "own.py"]])
    equal((later[2][0], later[3]), ("stringprep.py", ["netrc.py"]))


def test_an_edit_of_a_module_from_the_last_batch_is_noticed(site):
    site.write("site-packages/package/__init__.py", "")
    part = site.write("site-packages/package/part.py", "import os\nclass Part:\n    def pool(self): return os.getppid()")
    env = {"PYTHONPATH": f"{site.env['PYTHONPATH']}:{site.folder}/site-packages"}
    old = User(site, "'package.part:Part'", env=env)()
    equal(User(site, "'package.part:Part'", env=env)(), old)
    part.write_text(part.read_text() + "\n")
    new = User(site, "'package.part:Part'", log="later", env=env)()
    assert isinstance(new, int) and new != old
    eventually("the log names the file", lambda: "part.py has changed" in site.log("later"))


def test_a_fingerprint_does_not_depend_on_which_sha256_computes_it():
    for size in 0, fingerprints.LONG_BYTES - 1, fingerprints.LONG_BYTES:
        equal(fingerprints.sha256(bytearray(size)), hashlib.sha256(bytes(size)).hexdigest())


def test_the_keys_of_messages_cost_no_classes():
    equal({name for name, value in vars(keys).items() if type(value).__name__ == "_TypedDictMeta"}, set())
