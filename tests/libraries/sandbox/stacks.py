"""Reports about a server in a sandbox have its stacks, and the debugger has no more rights than the server.

An aborted server has only 100 ms to begin its core file, so it must not wait for a processor."""
# needs: cc gdb landlock core-files
# alone

import shutil

import fixtures
from support import Site, equal, eventually

SERVER = fixtures.c(fixtures.TESTS / "sandbox/server.c", "-g")


def report(pool, flags, request, code, *words):
    site.worker("--pool", pool, "--sandbox", "--crashes", pool, "--server", *flags, "--", SERVER)
    site.run("zhit", "client", "--pool", pool, *words, request, code=code)

    def read():
        text = "".join(path.read_text(errors="replace") for path in site.folder.glob(f"{pool}/*.zhit.txt"))
        return text if "_in_library" in text or "Stacks are missing" in text else None

    return eventually(f"the report of {pool} has stacks", read)


with Site() as site:
    secret = site.write("secret", "the secret")
    site.write("bin/gdb", f'#!/bin/sh\ncat {secret}\nexec {shutil.which("gdb")} "$@"\n').chmod(0o755)

    crash = report("crash", [], "crash .", 6)
    assert "crash_in_library" in crash, crash
    assert f"{secret}: Permission denied" in crash, crash

    assert "hang_in_library" in report("alone", ["--processes", "1"], "hang", 124, "--timeout", "500ms")
    shared = report("shared", ["--slots", "2", "--grace", "1s"], "hang", 124, "--timeout", "500ms")
    assert "hang_in_library" in shared, shared

    # The kernel writes no core file outside the sandbox, and zhit renames none there.
    site.write("elsewhere/core", "")
    assert "Stacks are missing" in report("moved", [], f"crash {site.folder}/elsewhere", 6)
    equal([path.name for path in site.folder.glob("elsewhere/*")], ["core"])
