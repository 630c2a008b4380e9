"""Without `preload`, servers are copies of a bare template. Only their hash seed and addresses tell them from new interpreters."""

import os
import shutil
import signal
import sys
import time
from pathlib import Path

import pytest
from pools import User, wait_for_end
from support import ROOT, equal, eventually

PROGRAMS = Path(__file__).parent / "programs/test_bare_template"

# The copies of one template share their hash seed.
SEED = "hash('seed')"
FRESH = "'probe:Probe', processes=1, max_hits=1"


@pytest.fixture(autouse=True)
def random_seeds(site):
    site.env.pop("PYTHONHASHSEED", None)


def run(user, code):
    return user(f"call(pool, 'run', {code!r})")


def template_of(user):
    """Returns the only Python process of the worker that is not a server. Use this in a pool of one lasting process."""
    worker, server = run(user, "os.getppid(), os.getpid()")
    children = [pid for task in Path(f"/proc/{worker}/task").iterdir() for pid in (task / "children").read_text().split()]
    (template,) = (int(pid) for pid in children if b"boot.main" in Path(f"/proc/{pid}/cmdline").read_bytes() and int(pid) != server)
    return template


def replace_server(user):
    assert run(user, "os._exit(1)").startswith("Lost")


@pytest.mark.modes("program", "python39", "python314")
def test_a_copy_looks_like_a_new_interpreter(site):
    shutil.copy(PROGRAMS / "facts.py", site.folder)
    copies, interpreters = (User(site, f"'facts:Facts', processes=1, isolated=True{more}") for more in ("", ", min_processes=0"))
    expected = run(interpreters, "FACTS")
    assert expected["shown"] == [True, True], expected
    own = "__import__('random').random(), bytes(__import__('multiprocessing').current_process().authkey)"
    seen = []
    for _ in range(2):
        facts = run(copies, "FACTS")
        for name in expected:
            equal((name, facts[name]), (name, expected[name]))
        seen.append(run(copies, f"{SEED}, {own}"))
        replaced_at = time.time()
        replace_server(copies)
        assert run(copies, "LOGGING_BEGAN_AT,")[0] >= replaced_at
    equal([first == second for first, second in zip(*seen)], [True, False, False])
    seed = run(interpreters, SEED)
    replace_server(interpreters)
    assert run(interpreters, SEED) != seed


@pytest.mark.parametrize(
    ("file", "text", "is_forked"),
    [
        ("sitecustomize.py", "# Nothing yet.", True),
        ("sitecustomize.py", "import os\nwith open('starts', 'a') as file: file.write(os.environ.get('ZHIT_PROCESS', ''))", False),
        ("start.pth", "import monitor", False),
        ("start.pth", "import sys; sys.setprofile(lambda *_: None)", False),
        ("start.pth", "import threading as t; t.Thread(target=t.Event().wait, daemon=True).start()", False),
        ("start.pth", "import socket, sys; sys.shared = socket.socket(socket.AF_UNIX)", False),
    ],
    ids=["comment", "sitecustomize", "module", "tracer", "thread", "socket"],
)
def test_servers_are_new_interpreters_if_something_foreign_runs_at_the_start(site, file, text, is_forked):
    packages = site_packages(site)
    (packages / "monitor.py").touch()
    (site.folder / "first" / file if file.endswith(".py") else packages / file).write_text(text)
    user = User(site, "'probe:Probe', processes=2")
    user("pool.start()")
    equal(user(f"len(set(pool.ask_all('ask', {SEED!r}).results.values()))"), 1 if is_forked else 2)
    equal(site.log("user"), "")
    if "starts" in text:
        equal(sorted((site.folder / "starts").read_text()), ["1", "2"])


def test_a_wrapper_of_python_runs_for_each_server(site):
    site.write("python", f'#!/bin/sh\nDEVICE=$ZHIT_PROCESS exec {sys.executable} "$@"\n').chmod(0o755)
    user = User(site, "'probe:Probe', processes=2")
    user(f"setattr(sys, 'executable', '{site.folder}/python') or pool.start()")
    equal(user("sorted(pool.ask_all('ask', 'os.environ[\"DEVICE\"]').results.values())"), ["1", "2"])


def site_packages(site):
    """Makes servers use a virtual environment of their own, and returns its packages. The folder `first` leads their path."""
    site.run(sys.executable, "-m", "venv", "--without-pip", "venv")
    site.write("console.py", f"import sys; sys.executable = '{site.folder}/venv/bin/python'\n" + (site.folder / "console.py").read_text())
    (site.folder / "first").mkdir()
    site.env["PYTHONPATH"] = f"{site.folder}/first:{site.env['PYTHONPATH']}"
    return next(site.folder.glob("venv/lib/python*/site-packages"))


def test_a_replacement_sees_what_was_installed_after_the_template_started(site):
    packages = site_packages(site)
    package = shutil.copytree(ROOT / "python/zhit", site.folder / "first/zhit", ignore=shutil.ignore_patterns("__pycache__"))
    user = User(site, "'probe:Probe', processes=1")
    seed, times = run(user, SEED), os.stat(site.folder / "first")
    site.write("first/library.py", "VERSION = 2")
    os.utime(site.folder / "first", ns=(times.st_atime_ns, times.st_mtime_ns))  # As within one tick of a coarse clock.
    replace_server(user)
    equal(run(user, f"__import__('library').VERSION, {SEED}"), (2, seed))

    for file, name in (packages / "editable.pth", "has_hook"), (package / "errors.py", "is_upgraded"):
        with open(file, "a") as output:
            output.write(f"import sys; sys.{name} = True\n")
        replace_server(user)
        equal(run(user, f"sys.{name}"), True)
        seed = run(user, SEED)
        replace_server(user)
        equal(run(user, SEED), seed)
    assert "template" not in site.log("user")


def test_a_killed_template_is_replaced_silently(site):
    user = User(site, "'probe:Probe', processes=1")
    server, template = run(user, "os.getpid()"), template_of(user)
    os.kill(template, signal.SIGKILL)
    wait_for_end(template)
    equal(run(user, "os.getpid()"), server)
    replace_server(user)
    template = template_of(user)
    assert "template" not in site.log("user") + site.run("zhit", "ping")
    user("pool.close()")
    wait_for_end(template)


def test_a_reload_starts_a_new_template_and_an_edit_a_new_pool(site):
    library = "import os, probe\nclass Probe(probe.Probe): version = {}"
    site.write("library.py", library.format(1))
    arguments = "'library:Probe', processes=1"
    user = User(site, arguments)
    templates = [template_of(user)]
    site.write("library.py", library.format(20))
    os.kill(user(), signal.SIGHUP)
    eventually("the new release serves", lambda: run(user, "self.version") == 20)
    wait_for_end(templates[0])
    templates.append(template_of(user))
    site.write("library.py", library.format(300))
    later = User(site, arguments, log="later")
    equal(run(later, "self.version"), 300)
    equal(len({*templates, template_of(later)}), 3)


def test_the_daemons_of_a_copy_end_with_it(site):
    source = """
import os, subprocess, time
def start():
    reader, writer = os.pipe()
    if not (child := os.fork()):
        os.setsid()
        if pid := os.fork():
            os.write(writer, b"%d" % pid)
            os._exit(0)
        os.closerange(0, 1000)
        time.sleep(1000)
    os.waitpid(child, 0)
    null = subprocess.DEVNULL
    unmarked = subprocess.Popen(["/bin/sleep", "1000"], env={}, start_new_session=True, stdin=null, stdout=null, stderr=null)
    return int(os.read(reader, 100)), unmarked.pid
"""
    site.write("daemons.py", source)
    user = User(site, "'probe:Probe', processes=1")
    daemon, unmarked = run(user, "__import__('daemons').start()")
    eventually("the daemon has closed its files", lambda: not os.listdir(f"/proc/{daemon}/fd"))
    replace_server(user)
    wait_for_end(daemon)
    wait_for_end(unmarked)


@pytest.mark.modes("program", "python39", "python314")
@pytest.mark.parametrize(
    ("before", "after", "children"), [("", "", 0), ("import multiprocessing.util", "", 1), ("", "multiprocessing.Lock()", 0)]
)
def test_exit_handlers_keep_their_order_with_that_of_multiprocessing(site, before, after, children):
    """As in a new interpreter, multiprocessing ends its children first, unless the program has imported its handler before adding one."""
    source = f"""
import atexit, multiprocessing, pathlib, signal, time
{before}
atexit.register(lambda: pathlib.Path("children").write_text(str(len(multiprocessing.active_children()))))
{after}
class Library:
    def start(self):
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])  # The child outlives the signal that stops its server.
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(1000,), daemon=True)
        child.start()
        child._popen.terminate = child.kill
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
"""
    site.write("library.py", source)
    user = User(site, "'library:Library', processes=1")
    equal(user("call(pool, 'start')"), None)
    user("pool.close()")
    equal((site.folder / "children").read_text(), str(children))


# Each program leaves "saved" in the file {name} when its server exits. The logger keeps `thing` in a cycle that the template made.
KEEP = "\nimport logging; logging.root.thing = thing"
SAVE = "import os\ndef save(*_, write=os.write, file=os.open('{name}', os.O_WRONLY | os.O_CREAT)): write(file, b'saved')\n"
FILE = "import sys; sys.journal = open('{name}', 'w'); thing = sys.journal.write('saved')"  # In a cycle, Python itself may lose the text.
EXITS = {
    "file": FILE,
    "finalizer": SAVE + "class Thing: __slots__ = (); __del__ = save\nthing = Thing()",
    "generator": SAVE + "def wait(save):\n try: yield\n finally: save()\nthing = wait(save); next(thing)",
    "callback": SAVE + "import json, weakref; json.thing = {{1}}; os.ref = weakref.ref(json.thing, save); thing = None",
    "proxy": SAVE + "import json, weakref; json.thing = {{1}}; os.ref = weakref.proxy(json.thing, save); thing = None",
    "local": "import sys, threading; sys.own = threading.local(); sys.own.f = open('{name}', 'w'); thing = sys.own.f.write('saved')",
    "tracker": SAVE + "from multiprocessing import resource_tracker as r; thing = r.ensure_running(); r.ResourceTracker.__del__ = save",
    "frozen": FILE + "; import gc; gc.freeze(); gc.unfreeze()",
    "old": FILE + "; import gc; gc.collect()",
    "handler": SAVE + "import atexit; thing = atexit.register(save)",
    "thread": SAVE + "import threading as t; thing = t.Thread(target=lambda: save(t.main_thread().join())); thing.start()",
    "stdout": SAVE + "import sys, types; thing = sys.stdout = types.SimpleNamespace(flush=lambda once=[1]: once and save(once.pop()))",
    "stream": "import ctypes; c = ctypes.CDLL(None); c.fopen.restype = ctypes.c_void_p\n"
    "thing = c.fputs(b'saved', ctypes.c_void_p(c.fopen(b'{name}', b'w')))",
}


@pytest.mark.modes("program", "python39", "python314")
def test_a_copy_frees_its_objects_at_the_exit_if_any_could_notice(site):
    user = User(site, FRESH)
    for name, program in EXITS.items():
        equal(run(user, f"exec({program.format(name=name) + KEEP!r}, {{}})"), None)
    user("pool.close()")
    equal({name: (site.folder / name).read_text() for name in EXITS}, dict.fromkeys(EXITS, "saved"))
    equal(site.log("user"), "")


@pytest.mark.modes("program", "python39", "python314")
def test_a_copy_exits_without_freeing_objects_that_cannot_notice(site):
    """With PYTHONVERBOSE, Python logs each module that it frees."""
    if not getattr(sys, "_is_gil_enabled", lambda: True)():
        pytest.skip("the free-threaded collector has no generations, so a copy cannot tell its own objects")
    user = User(site, FRESH)
    user("os.environ.update(PYTHONVERBOSE='1')")
    for name, module in ("pure", "colorsys"), ("native", "zlib"):
        run(user, f"sys.modules.update({name}=__import__({module!r}))")
    user("pool.close()")
    equal([f"removing {name}" in site.log("user") for name in ("pure", "native")], [False, True])
