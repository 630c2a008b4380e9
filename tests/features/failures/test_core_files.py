"""zhit needs core files only where it has no snapshot, and leaves none of them behind."""

from __future__ import annotations

import re
import resource
import shutil
import sys
from collections.abc import Callable

import fixtures
import pytest
from support import ROOT, Site

from .library import WITHOUT_PTRACE, ask, loss, report, server, with_default_core_limit

pytestmark = pytest.mark.needs("cc", "gdb", "core files")

FROM_CORE_FILE = "Program terminated with signal SIGSEGV"
FROM_SNAPSHOT = "The thread that crashed:"

IN_PYTHON = """
import ctypes, os, zhit

def crashes_natively(function=ctypes.CDLL(None).strlen):
    function(0)

def call(state, request):
    if request == b"fork" and (child := os.fork()):
        os.waitpid(child, 0)
    elif request == b"native fork":
        crashes_natively(ctypes.CDLL(os.environ["LIBRARY"]).crashes_in_child)
    elif request != b"pid":
        crashes_natively()
    return str(os.getpid())

zhit.serve(lambda: None, call, setup=crashes_natively if os.path.exists("broken") else None)
"""

# After a fork that bypasses Python, the child must run no Python code, or it can wait for the GIL for ever.
FORKING_LIBRARY = """
#include <sys/wait.h>
#include <unistd.h>
void crashes_in_child(volatile int *null) {
    pid_t child = fork();
    if (!child) *null = 1;
    waitpid(child, 0, 0);
}
"""


def serve(site: Site, *words: object, limit: Callable[[], None] = with_default_core_limit) -> str:
    site.env["PYTHONPATH"] = str(ROOT / "python")
    site.worker("--server", *words, preexec_fn=limit)
    return site.listener("--wait", "60s")


def core_files(site: Site) -> list[str]:
    return [path.name for path in site.folder.glob("core*")]


def test_neither_a_server_nor_its_child_leaves_a_core_file(site: Site) -> None:
    address = serve(site, "--", server())
    ask(address, "child")
    assert core_files(site) == []
    error = loss(address, "null")
    assert core_files(site) == []
    text = report(site, error, "dereferences_null")
    assert FROM_SNAPSHOT in text and "Core file" not in text, text


def test_without_ptrace_the_stacks_come_from_a_temporary_core_file(site: Site) -> None:
    filtered = fixtures.c(WITHOUT_PTRACE, "-w", name="without_ptrace.c")
    site.start(filtered, "zhit", "worker", "--server", "--", server(), preexec_fn=with_default_core_limit)
    address = site.listener("--wait", "60s")
    error = loss(address, "null")
    assert core_files(site) == [] and ask(address, "pid").isdigit()
    text = report(site, error, "dereferences_null")
    assert FROM_CORE_FILE in text and "^ crashed here" in text and "zhit_on_crash_" not in text, text


def test_a_core_file_that_the_user_has_enabled_stays(site: Site) -> None:
    address = serve(site, "--", server(), limit=lambda: resource.setrlimit(resource.RLIMIT_CORE, (1 << 30, 1 << 30)))
    assert "Core file (kept until" in report(site, loss(address, "null"), "dereferences_null")
    assert len(core_files(site)) == 1


def test_a_crash_that_is_not_held_says_how_to_get_stacks(site: Site) -> None:
    report(site, loss(serve(site, "--no-live-stacks", "--", server()), "null"), "ulimit -c unlimited")
    assert core_files(site) == []


def test_stacks_have_names_after_a_new_program_was_installed(site: Site) -> None:
    program = site.folder / "program"
    shutil.copy(server(), program)
    address = serve(site, "--", program)
    ask(address, "pid")
    site.run("install", str(shutil.which("false")), program)
    report(site, loss(address, "null"), "dereferences_null")


@pytest.mark.parametrize("flags", [(), ("--preload",)], ids=["started", "copy"])
def test_a_python_crash_has_both_stacks(site: Site, flags: tuple[str, ...]) -> None:
    error = loss(serve(site, *flags, "--", sys.executable, "-c", IN_PYTHON), "crash")
    assert "SIGSEGV" in error and core_files(site) == []
    text = report(site, error, FROM_SNAPSHOT)
    assert "in crashes_natively" in text and re.search(r"^#\d.*strlen", text, re.MULTILINE), text
    assert "in crashes_natively" in site.log("worker")


@pytest.mark.parametrize("request_text", ["fork", "native fork"])
def test_the_crash_of_a_python_servers_child_is_only_logged(site: Site, request_text: str) -> None:
    site.env["LIBRARY"] = str(fixtures.c(FORKING_LIBRARY, "-shared", "-fPIC", name="forking.c"))
    address = serve(site, "--", sys.executable, "-c", IN_PYTHON)
    assert ask(address, request_text) == ask(address, "pid")
    assert "in crashes_natively" in site.log("worker") and core_files(site) == []


def test_a_crash_in_a_python_setup_is_held(site: Site) -> None:
    address = serve(site, "--", sys.executable, "-c", IN_PYTHON)
    site.write("broken", "")
    site.run("zhit", "reload", code=None)
    report(site, site.log("worker"), FROM_SNAPSHOT)
    assert ask(address, "pid").isdigit()
