"""Native fork hooks neither break a copy nor widen its sandbox, in C or in Python. The probes touch only this test's files and processes."""
# needs: cc landlock

import contextlib
import shutil
import sys

import fixtures
from common import Page
from preloaded import SANDBOX
from support import LIBRARIES, PATIENCE, Site, equal

SOURCE = fixtures.TESTS / "c/fork_hooks.c"
PYTHON = """
import ctypes, server
answer = ctypes.CDLL("code/hooks.so").answer
answer.restype = ctypes.c_char_p
server.serve(lambda: None, lambda _, request: answer(bytes(request)))
"""
FLAGS = ("--preload", "--processes", "2", "--max-hits", "1")
CONFINED = (*SANDBOX, "--allow-env", "HOOK")


@contextlib.contextmanager
def two_pages(hook, flags, server):
    pool = f"pool{len(site.processes)}"
    site.worker("--pool", pool, *FLAGS, *flags, "--server", "--", *server, env={"HOOK": hook, "HOME": str(site.folder)})
    socket = site.listener("--pool", pool, "--wait", "60s", address=f"{pool}.sock")
    with contextlib.closing(Page(socket)) as first, contextlib.closing(Page(socket)) as second:
        yield [lambda request, page=page: page.ask(request.encode()).decode() for page in (first, second)]


def check_probes(server):
    with two_pages("probes", CONFINED, server) as (ask, ask_other):
        template, _, cache, home, temporary = ask("facts").split()
        _, other, _, other_home, _ = ask_other("facts").split()
        equal((temporary, len({f"{home}/cache", f"{other_home}/cache", cache})), (home, 3))
        equal((ask(f"{home}/upload"), ask_other(f"{other_home}/upload")), ("opened", "opened"))
        paths = cache, f"{other_home}/upload", f"/proc/{template}/mem", f"/proc/{other}/mem", f"/proc/{other}/root{other_home}/upload"
        equal([path for path in paths if ask(path) != "denied"], [])
        equal(ask("write"), "nnnny")  # Only the file that the hook has opened inside the sandbox is usable.
    with two_pages("probes", (), server) as (ask, _):
        equal((ask(f"{site.folder}/cache"), ask("write")), ("opened", "yyyyy"))


def check_files(server):
    """The hook closes the listener and one file, reopens another, and leaves the third alone."""
    for flags in (), CONFINED:
        with two_pages("files", flags, server) as pages:
            equal([ask("read") for ask in pages], ["-ab"] * 2)


def check_refusals(server):
    for hook in "process", "memory":
        log = f"serve{len(site.processes)}"
        command = "zhit", "serve", "--listen", f"{log}.sock", *FLAGS, *CONFINED, "--", *server
        assert site.start(*command, log=log, env={"HOOK": hook}).wait(PATIENCE) != 0
        assert "outside the copy's sandbox; create it in setup" in site.log(log)


with Site() as site:
    script = site.write("code/hooks.py", PYTHON)
    site.env["TMPDIR"] = str(site.write("tmp/file", "").parent)
    shutil.copy(LIBRARIES / "python/server.py", script.parent)
    shutil.copy(fixtures.c(SOURCE, "-shared", "-fPIC"), script.with_suffix(".so"))
    for server in [fixtures.c(SOURCE, "-DSERVER")], [sys.executable, script]:
        check_probes(server)
        check_files(server)
        check_refusals(server)
