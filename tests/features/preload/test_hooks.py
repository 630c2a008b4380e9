"""Native fork hooks neither break a copy nor widen its sandbox, in C or in Python. The probes touch only this test's files and processes."""

import contextlib
import shutil
import sys
from pathlib import Path

import fixtures
import pytest
from common import Page
from preloaded import SANDBOX
from support import LIBRARIES, PATIENCE

pytestmark = pytest.mark.needs("cc", "landlock")

SOURCE = Path(__file__).with_name("fork_hooks.c")
PYTHON = """
import ctypes, server
answer = ctypes.CDLL("code/hooks.so").answer
answer.restype = ctypes.c_char_p
server.serve(lambda: None, lambda _, request: answer(bytes(request)))
"""
FLAGS = ("--preload", "--processes", "2", "--max-hits", "1")
CONFINED = (*SANDBOX, "--allow-env", "HOOK")


@pytest.fixture(params=["c", "python"])
def server(request, site):
    script = site.write("code/hooks.py", PYTHON)
    site.env["TMPDIR"] = str(site.write("tmp/file", "").parent)
    if request.param == "c":
        return [fixtures.c(SOURCE, "-DSERVER")]
    shutil.copy(LIBRARIES / "python/server.py", script.parent)
    shutil.copy(fixtures.c(SOURCE, "-shared", "-fPIC"), script.with_suffix(".so"))
    return [sys.executable, script]


@contextlib.contextmanager
def two_pages(site, hook, flags, server):
    site.worker(*FLAGS, *flags, "--server", "--", *server, env={"HOOK": hook, "HOME": str(site.folder)})
    socket = site.listener("--wait", "60s")
    with contextlib.closing(Page(socket)) as first, contextlib.closing(Page(socket)) as second:
        yield [lambda request, page=page: page.ask(request.encode()).decode() for page in (first, second)]


def test_what_a_hook_opens_does_not_widen_the_sandbox(site, server):
    with two_pages(site, "probes", CONFINED, server) as (ask, ask_other):
        template, _, cache, home, temporary = ask("facts").split()
        _, other, _, other_home, _ = ask_other("facts").split()
        assert (temporary, len({f"{home}/cache", f"{other_home}/cache", cache})) == (home, 3)
        assert (ask(f"{home}/upload"), ask_other(f"{other_home}/upload")) == ("opened", "opened")
        paths = cache, f"{other_home}/upload", f"/proc/{template}/mem", f"/proc/{other}/mem", f"/proc/{other}/root{other_home}/upload"
        assert [path for path in paths if ask(path) != "denied"] == []
        assert ask("write") == "nnnny"  # Only the file that the hook has opened inside the sandbox is usable.


def test_what_a_hook_opens_is_usable_without_a_sandbox(site, server):
    with two_pages(site, "probes", (), server) as (ask, _):
        assert (ask(f"{site.folder}/cache"), ask("write")) == ("opened", "yyyyy")


@pytest.mark.parametrize("flags", [(), CONFINED], ids=["plain", "sandbox"])
def test_a_copy_works_after_a_hook_has_closed_and_reopened_files(site, server, flags):
    """The hook closes the listener and one file, reopens another, and leaves the third alone."""
    with two_pages(site, "files", flags, server) as pages:
        assert [ask("read") for ask in pages] == ["-ab"] * 2


@pytest.mark.parametrize("hook", ["process", "memory"])
def test_a_hook_that_creates_something_outside_the_sandbox_is_refused(site, server, hook):
    command = "zhit", "serve", "--listen", "page.sock", *FLAGS, *CONFINED, "--", *server
    assert site.start(*command, log="serve", env={"HOOK": hook}).wait(PATIENCE) != 0
    assert "outside the copy's sandbox; create it in setup" in site.log("serve")
