"""Each copy has its own sandbox. Each probe succeeds if the copy skips it, and keeps only that of the template."""

import os
import platform
import re
import shutil
import signal
import sys
from pathlib import Path

import pytest
from preloaded import SANDBOX, SOURCE, Served
from support import LIBRARIES, PATIENCE, eventually

pytestmark = pytest.mark.needs("landlock")

CODE = """
HOME = os.getcwd()
open('model', 'w').close()
def succeeds(probe):
    try:
        return eval(probe) and False or True
    except PermissionError:
        return False
"""
SKIP = """
apply = server._Template._apply
server._Template._apply = lambda self, entry, files: os.chdir(os.environ['HOME']) if entry == 'sandbox' else apply(self, entry, files)
"""
ALLOWED = ["open('own', 'w')", "open(HOME + '/model')"]
REFUSED = [
    "open('{home}/upload')",
    "open('{home}/new', 'w')",
    "os.listdir('..')",
    "open(HOME + '/model', 'w')",
    "open(HOME + '/new', 'w')",
    "open('/proc/{pid}/mem', 'rb')",
    "os.readlink('/proc/{pid}/fd/1')",
    "open(f'/proc/{{TEMPLATE}}/mem', 'rb')",
    "os.readlink(f'/proc/{{TEMPLATE}}/fd/1')",
]
if tuple(map(int, re.findall(r"\d+", platform.release())[:2])) >= (6, 12):
    REFUSED += ["os.kill({pid}, 0)", "os.kill(TEMPLATE, 0)"]
SCOPE = Path("/proc/sys/kernel/yama/ptrace_scope")
if SCOPE.exists() and SCOPE.read_text().strip() != "0":  # Then no copy can open the memory of another process anyway.
    REFUSED = [probe for probe in REFUSED if "/mem" not in probe]
FLAGS = (*SANDBOX, "--allow-read", "/proc", "--max-hits", "1")


@pytest.fixture(autouse=True)
def temporary(site):
    site.env["TMPDIR"] = str(site.write("tmp/file", "").parent)


with_and_without_own_sandbox = pytest.mark.parametrize("code", [CODE, CODE + SKIP], ids=["own-sandbox", "skipped"])


@with_and_without_own_sandbox
def test_only_its_own_sandbox_keeps_a_copy_from_its_neighbour_and_its_template(site, code):
    expected = ALLOWED + REFUSED if SKIP in code else ALLOWED
    served = Served(site, code, *FLAGS, "--processes", "2")
    victim, hit = served.hit(), served.hit()
    pid, home = victim("open('upload', 'w') and os.getpid(), os.getcwd()")
    assert [probe for probe in ALLOWED + REFUSED if hit(f"succeeds({probe.format(pid=pid, home=home)!r})")] == expected
    assert hit("succeeds('os.setpgid(0, 0)'), os.getpgid(0) == os.getpid()") == (False, True)
    assert "does not separate" not in served.log()


@with_and_without_own_sandbox
def test_a_private_directory_lasts_as_long_as_a_copy_needs_it(site, code):
    served = Served(site, code, *FLAGS, "--processes", "2")
    victim, hit = served.hit(), served.hit()
    _, home = victim("open('upload', 'w') and os.getpid(), os.getcwd()")
    hit("1")
    victim.socket.close()
    eventually("the private directory is gone", lambda: not os.path.exists(home))
    os.kill(template := hit("TEMPLATE"), signal.SIGKILL)
    eventually("another template works", lambda: served("TEMPLATE") != template)
    assert hit("open(HOME + '/model').read()") == ""
    hit.socket.close()
    served.stop()
    assert os.listdir(site.folder / "tmp") == ["file"]


def test_a_worker_with_one_slot_separates_hits_while_the_next_server_starts(site):
    script = site.write("code/slow.py", SOURCE.format(code="import time; time.sleep(1)"))
    shutil.copy(LIBRARIES / "python/server.py", script.parent)
    site.worker(*FLAGS, "--server", "--", sys.executable, script)
    assert len({site.run("zhit", "client", "--wait", f"{PATIENCE}s", "os.getpid()") for _ in range(3)}) == 3


def test_a_file_that_is_open_for_appending_is_refused(site):
    refusal = Served(site, "log = open('log', 'a')", *SANDBOX).failure()
    assert "could overwrite what others have appended" in refusal and "strace" not in refusal, refusal


def test_a_shared_mapping_that_a_copy_could_make_writable_is_refused(site):
    code = """
import ctypes, mmap
with open('file', 'w+') as file:
    ctypes.CDLL(None).mmap(None, ctypes.c_size_t(1), mmap.PROT_READ, mmap.MAP_SHARED, file.fileno(), ctypes.c_long(0))
"""
    assert "has writable shared memory" in Served(site, code, *SANDBOX).failure()


@pytest.mark.parametrize(("code", "has_hint"), [("pipe = os.pipe()", False), ("raise SystemExit('open it in setup')", True)])
def test_only_a_refused_template_gets_no_hint_about_the_sandbox(site, code, has_hint):
    assert ("it runs in a sandbox" in Served(site, code, *SANDBOX).failure()) == has_hint
