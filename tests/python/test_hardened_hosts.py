"""zhit under filters of system calls, on old kernels, and with unusual folders and users."""

import os
import socket
import sys

import pytest
from pools import User
from support import PATIENCE, eventually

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

# Runs a command as in a hardened unit: some calls of @resources and @privileged kill it, and it has no netlink.
HARDENED = """
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>
#define LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define UNLESS(value, skip) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, 0, skip)
#define KILL(call) UNLESS(SYS_##call, 1), BPF_STMT(BPF_RET, SECCOMP_RET_KILL_PROCESS)
int main(int count, char **words) {
    struct sock_filter steps[] = {
        LOAD(nr), KILL(sched_setscheduler), KILL(sched_setparam), KILL(sched_setaffinity), KILL(setpriority), KILL(setrlimit),
        KILL(fchown), KILL(fchownat), KILL(capset), KILL(setgroups),
#ifdef SYS_chown
        KILL(chown),
#endif
        UNLESS(SYS_socket, 3), LOAD(args), UNLESS(AF_NETLINK, 1), BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | EAFNOSUPPORT),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW)};
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) || execvp(words[1], words + 1);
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


@pytest.mark.needs("cc")
def test_a_host_of_a_cluster_serves_in_a_hardened_unit(site):
    site.run("cc", site.write("hardened.c", HARDENED), "-o", "hardened")
    with socket.socket() as reserved:  # No other process gets the port by chance, but the broker may use it.
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        address = reserved.getsockname()
        layout = site.write("hosts.yaml", f"cluster: test\ninsecure: true\nhosts: {{alpha: '127.0.0.1:{address[1]}'}}\n")
        site.env.update(ZHIT_LAYOUT=str(layout), ZHIT_HOST="alpha")
        site.start("./hardened", "zhit", "worker", "--", "cat")
        assert site.run("./hardened", "zhit", "client", "--wait", f"{PATIENCE}s", "x").strip() == "x"
        with socket.socket() as peer:
            eventually("the broker listens", lambda: peer.connect_ex(address) == 0)
    listener = site.start("./hardened", "zhit", "listen", "./page.sock", "--mode", "660", "--group", str(os.getegid()))
    eventually("the socket or an exit", lambda: (site.folder / "page.sock").exists() or listener.poll() is not None)
    assert listener.poll() is None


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
