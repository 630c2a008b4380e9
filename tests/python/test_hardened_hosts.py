"""zhit under filters of system calls, on old kernels, and with unusual folders and users."""

import sys

import pytest
from pools import User

SIGSYS = "the usual cause is a filter of system calls"

# Hides the lines of smaps_rollup that Linux has had since 5.3.
OLD_KERNEL = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <unistd.h>
ssize_t read(int file, void *buffer, size_t size) {
    ssize_t got = ((ssize_t (*)(int, void *, size_t))dlsym(RTLD_NEXT, "read"))(file, buffer, size);
    for (char *at; got > 0 && (at = memmem(buffer, got, "\nPss_", 5));) at[1] = 'X';
    return got;
}
"""

# As gunicorn with --preload. The other user may be unable to run this Python, so the child's pool need not start.
MASTER = """
import contextlib, os, sys, zhit

pool = zhit.Pool("probe:Probe")
pool.start()
if not os.fork():
    os.setuid(int(sys.argv[1]))
    with contextlib.suppress(Exception):
        pool.start()
    os._exit(0)
os.wait()
"""


@pytest.mark.needs("cc")
def test_kill_memory_warns_on_an_old_kernel(site):
    command = "zhit", "client", "--local", "--kill-memory", "1GiB", "--handler", "cat", "x"
    site.run(*command)
    assert "misses children" not in site.log("run")
    site.run("cc", "-shared", "-fPIC", site.write("old.c", OLD_KERNEL), "-o", "old.so", "-ldl")
    assert site.run(*command, env={"LD_PRELOAD": str(site.folder / "old.so")}).strip() == "x"
    assert "--kill-memory misses children" in site.log("run")


def test_sigsys_of_a_handler_is_explained(site):
    site.run("zhit", "client", "--local", "--handler", "ulimit -c 0; kill -SYS $$", "x", code=1)
    assert SIGSYS in site.log("run")


def test_sigsys_of_a_server_is_explained(site):
    site.run("zhit", "serve", "--listen", "page.sock", "--", "sh", "-c", "ulimit -c 0; kill -SYS $$", code=2)
    assert SIGSYS in site.log("run")


@pytest.mark.parametrize("program", ["zhit", "python"])
def test_sigsys_at_the_start_of_a_pool_is_explained(site, program):
    script = site.write(f"killed/{program}", "#!/bin/sh\nulimit -c 0; echo some output; kill -SYS $$\n")
    script.chmod(0o755)
    user = User(site, env={"PATH": f"{script.parent}:{site.env['PATH']}"} if program == "zhit" else {})
    if program == "python":
        user(f"setattr(sys, 'executable', {str(script)!r})")
    assert SIGSYS in user()


def test_a_long_runtime_directory_gets_a_warning(site):
    assert isinstance(User(site, log="short")(), int)
    assert "[runtime-dir-unusable]" not in site.log("short")
    long = str(site.folder / "run").ljust(45, "n")
    user = User(site, env={"ZHIT_RUNTIME_DIR": long, "ZHIT_HOST": "a"})
    assert isinstance(user(), int)
    user("pool.close()")
    assert f"not in ZHIT_RUNTIME_DIR: {long} has 45 bytes" in site.log("user")


@pytest.mark.needs("root")
@pytest.mark.parametrize("user", [0, 65534])
def test_a_pool_of_root_warns_the_workers_of_another_user(site, user):
    site.run(sys.executable, site.write("master.py", MASTER), str(user))
    assert ("[pool-of-root]" in site.log("run")) == (user != 0)
