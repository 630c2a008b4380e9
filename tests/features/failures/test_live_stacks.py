"""A report gets its stacks from a snapshot, after the server has died and even after zhit has exited."""

from __future__ import annotations

import os
import re
import resource
import shutil
import signal
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import zhit
from support import Site, eventually

from .library import ask, loss, report, server, with_default_core_limit, without_core_files

pytestmark = pytest.mark.needs("cc", "gdb")

CRASHED = "The thread that crashed:\n"
HUNG = "The hung thread of slot w1/1:\n"
ADVICE = "remove --no-live-stacks"


def serve(site: Site, *flags: str, limit: Callable[[], None] = without_core_files, path: str = "") -> str:
    site.worker(*flags, "--server", "--", server(), preexec_fn=limit, env={"PATH": path} if path else {})
    return site.listener("--wait", "60s")


def with_gdb(site: Site, script: str) -> str:
    """Returns a PATH in which this shell script stands in for gdb."""
    file = site.folder / "bin" / "gdb"
    file.write_text(f"#!/bin/sh\nPATH=/usr/bin:/bin\n{script}\n")
    file.chmod(0o755)
    return str(file.parent)


def first_stack(text: str, label: str) -> str:
    return text.partition(label)[2].split("\n\n")[0]


def hang(site: Site, awaited: str) -> str:
    site.run("zhit", "client", "--timeout", "1s", "hang", code=124)
    eventually("the log names a report", lambda: "see the report" in site.log("worker"))
    return report(site, site.log("worker"), awaited)


@pytest.mark.parametrize(
    ("debugger", "flags"),
    [("gdb", ()), pytest.param("eu-stack", ("--preload",), marks=pytest.mark.needs("eu-stack"))],
    ids=["gdb", "eu-stack-copy"],
)
def test_a_crash_report_begins_with_the_culprit(site: Site, debugger: str, flags: tuple[str, ...]) -> None:
    (site.folder / "bin" / debugger).symlink_to(str(shutil.which(debugger)))
    address = serve(site, *flags, path=str(site.folder / "bin"))
    error = loss(address, "null")
    assert "has ended (signal 11): SIGSEGV; see the report" in error
    text = report(site, error, CRASHED)
    assert re.match(r"#0 .*dereferences_null", first_stack(text, CRASHED).splitlines()[1]), text
    assert "^ crashed here" in text and "overflow" not in text, text
    assert ask(address, "handler").startswith(b"handled by")


def test_without_live_stacks_no_handler_is_installed_and_the_report_says_so(site: Site) -> None:
    address = serve(site, "--no-live-stacks")
    assert ask(address, "handler").isdigit()
    assert ADVICE in report(site, loss(address, "null"), "Stacks are missing: core files are forbidden")


def test_only_a_stack_overflow_is_called_one(site: Site) -> None:
    address = serve(site, path=with_gdb(site, "echo '#0 frame'"))
    error = loss(address, "recurse")
    assert "its stack has overflowed" in error
    report(site, error, "raise the limit: ulimit -s")
    assert "overflow" not in loss(address, "overrun")


def test_a_snapshot_beyond_the_size_limit_for_files_does_not_kill_the_worker(site: Site) -> None:
    def limit() -> None:
        without_core_files()
        resource.setrlimit(resource.RLIMIT_STACK, (8 << 20, 8 << 20))
        resource.setrlimit(resource.RLIMIT_FSIZE, (4 << 20, 4 << 20))

    address = serve(site, limit=limit)
    report(site, loss(address, "recurse"), "raise the limit: ulimit -f")
    assert ask(address, "pid").isdigit()


def test_arguments_are_omitted_if_core_files_are_forbidden(site: Site) -> None:
    text = report(site, loss(serve(site), "secret"), CRASHED)
    assert "keeps_secret (pin=...)" in text and "47114711" not in text, text


@pytest.mark.needs("core files")
def test_a_report_shows_strings_and_thread_names_but_no_excluded_memory(site: Site) -> None:
    text = report(site, loss(serve(site, limit=with_default_core_limit), "render"), CRASHED)
    assert '"/orders/42"' in text and '"w1/1"):' in text and "the key" not in text, text


@pytest.mark.needs("core files")
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can read a server that hides its memory")
def test_a_hung_server_shows_values_unless_it_hides_its_memory(site: Site) -> None:
    address = serve(site, "--processes", "1", limit=with_default_core_limit)
    assert "call (state=0x0" in hang(site, HUNG)
    pid = int(ask(address, "hide"))
    site.run("zhit", "client", "--timeout", "1s", "hang", code=124)
    named = eventually("the log names a second report", lambda: re.search(rf"see the report \S+-{pid}\.\S+ on ", site.log("worker")))
    assert "call (state=..." in report(site, named[0], HUNG)


def test_neither_the_successor_nor_the_exit_waits_for_the_debugger(site: Site) -> None:
    os.mkfifo(gate := site.folder / "gate")
    path = with_gdb(site, f"echo $PPID >{site.folder}/reader; read go <{gate}; echo '#0 frame'")
    words = ("zhit", "worker", "--server", "--", server())
    worker = site.start(*words, env={"PATH": f"{path}:{site.env['PATH']}"}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    address = site.listener("--wait", "60s")
    error = loss(address, "null")
    assert ask(address, "pid").isdigit()
    report(site, error, "zhit is reading the stacks")
    noted = site.folder / "reader"
    reader = Path("/proc", eventually("the debugger runs", lambda: noted.exists() and noted.read_text().strip()))
    worker.terminate()
    worker.communicate()  # This returns only once every process has closed the pipe.
    inherited = [os.readlink(reader / "fd" / number) for number in "0123"]
    assert inherited[0] == "/memfd:zhit-snapshot (deleted)"
    assert not any(file.readlink().name.startswith(("pipe:", "socket:")) for file in (reader / "fd").iterdir())
    gate.write_text("go\n")
    assert "zhit is reading" not in report(site, error, "#0 frame")


def test_no_other_hit_replies_after_the_crash(site: Site) -> None:
    address = serve(site, "--slots", "2", path=with_gdb(site, "echo '#0 frame'"))
    with ThreadPoolExecutor() as threads:
        other = threads.submit(loss, address, "outlive")
        eventually("the other request runs", lambda: "awaiting the crash" in site.log("worker"))
        assert "SIGSEGV" in loss(address, "null") and "SIGSEGV" in other.result()


def test_a_process_that_has_announced_its_crash_gets_no_new_hit(site: Site) -> None:
    address = serve(site, "--processes", "2", "--slots", "8", path=with_gdb(site, "echo '#0 frame'"))
    with zhit.Hit(address) as crashing, ExitStack() as others, ThreadPoolExecutor() as threads:
        crashed = crashing.ask("linger")
        lost = threads.submit(crashing.ask, "null")
        eventually("the crash is announced", lambda: "lingers" in site.log("worker"))
        # Each Hit stays open, so that the crashed process is the less busy one.
        pids = {others.enter_context(zhit.Hit(address)).ask("pid") for _ in range(4)}
        assert crashed not in pids and len(pids) == 1 and not lost.done()
        os.kill(int(crashed), signal.SIGKILL)


def test_a_server_dies_of_its_signal_even_if_the_handler_is_entered_again(site: Site) -> None:
    address = serve(site, path=with_gdb(site, "echo '#0 frame'"))
    assert "has ended (signal 11)" in loss(address, "lose", "null")


def test_a_debugger_that_prints_no_frame_has_failed(site: Site) -> None:
    address = serve(site, path=with_gdb(site, "echo 'not a core dump'"))
    report(site, loss(address, "null"), 'Stacks are missing: gdb printed no frame ("not a core dump")')


@pytest.mark.parametrize("flags", [(), ("--no-live-stacks",)], ids=["default", "no-live-stacks"])
def test_a_hung_server_is_read_before_it_is_aborted(site: Site, flags: tuple[str, ...]) -> None:
    serve(site, *flags, "--processes", "1")
    assert "never_returns" in first_stack(hang(site, HUNG), HUNG)


def test_a_trap_is_held_and_still_ends_the_server(site: Site) -> None:
    error = loss(serve(site), "trap")
    assert "SIGTRAP" in error and "fails_check" in first_stack(report(site, error, CRASHED), CRASHED)


def test_a_missed_crash_lists_an_overflow_among_its_causes(site: Site) -> None:
    report(site, loss(serve(site), "thread"), "a stack overflow on a thread that the library started")


def test_the_report_of_an_overflow_shows_the_calling_code(site: Site) -> None:
    def with_small_stack() -> None:
        without_core_files()
        resource.setrlimit(resource.RLIMIT_STACK, (1 << 20, 1 << 20))

    label = "The outermost frames of the stack that overflowed:\n"
    assert " in call (" in first_stack(report(site, loss(serve(site, limit=with_small_stack), "recurse"), label), label)
