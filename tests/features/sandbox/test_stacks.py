"""Reports about a server in a sandbox have its stacks, and the debugger has no more rights than the server.

An aborted server has only 100 ms to begin its core file, so it must not wait for a processor."""

# alone

import shutil
from pathlib import Path

import fixtures
import pytest
from support import eventually

pytestmark = pytest.mark.needs("cc", "gdb", "landlock", "core files")


@pytest.fixture(autouse=True)
def secret(site):
    """A file outside the sandbox, which the debugger tries to read."""
    secret = site.write("secret", "the secret")
    site.write("bin/gdb", f'#!/bin/sh\ncat {secret}\nexec {shutil.which("gdb")} "$@"\n').chmod(0o755)
    return secret


def report(site, pool, flags, request, code, *words):
    site.worker(
        "--pool", pool, "--sandbox", "--crashes", pool, "--server", *flags, "--", fixtures.c(Path(__file__).with_name("server.c"), "-g")
    )
    site.run("zhit", "client", "--pool", pool, *words, request, code=code)

    def read():
        text = "".join(path.read_text(errors="replace") for path in site.folder.glob(f"{pool}/*.zhit.txt"))
        return text if "_in_library" in text or "Stacks are missing" in text else None

    return eventually(f"the report of {pool} has stacks", read)


def test_a_crash_report_has_stacks_from_a_debugger_inside_the_sandbox(site, secret):
    crash = report(site, "crash", [], "crash .", 6)
    assert "crash_in_library" in crash, crash
    assert f"{secret}: Permission denied" in crash, crash


def test_the_report_of_a_hang_in_a_process_with_one_slot_has_stacks(site):
    assert "hang_in_library" in report(site, "alone", ["--processes", "1"], "hang", 124, "--timeout", "500ms")


def test_the_report_of_a_hang_in_a_shared_process_has_stacks(site):
    shared = report(site, "shared", ["--slots", "2", "--grace", "1s"], "hang", 124, "--timeout", "500ms")
    assert "hang_in_library" in shared, shared


def test_no_core_file_is_written_or_renamed_outside_the_sandbox(site):
    site.write("elsewhere/core", "")
    assert "Stacks are missing" in report(site, "moved", [], f"crash {site.folder}/elsewhere", 6)
    assert [path.name for path in site.folder.glob("elsewhere/*")] == ["core"]
