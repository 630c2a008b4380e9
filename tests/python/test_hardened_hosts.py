"""zhit under filters of system calls, on old kernels, and with unusual folders and users."""

import ipaddress
import os
import socket
import sys
from pathlib import Path

import pytest
from pools import User
from support import PATIENCE, ROOT, eventually, zhit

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

# Runs a command with a private /tmp and /dev/shm, which have these options. The folders of $KEEP stay visible in /tmp.
POD = """
set -e
mkdir -p tmp
mount -t tmpfs -o "mode=$1" none tmp
for name in $KEEP; do mkdir tmp/$name; mount --bind /tmp/$name tmp/$name; done
mount -o "remount,$2" tmp
mount --rbind tmp /tmp
mount -t tmpfs -o "mode=$3" none /dev/shm
[ -n "$TMPDIR" ] || { unset TMPDIR; mount --rbind /var/tmp /var/tmp; mount -o remount,bind,ro /var/tmp; }
shift 3
exec env -u ZHIT_RUNTIME_DIR "$@"
"""

PAGE = """
import glob, sys, zhit

with zhit.Pool("probe:Probe", sandbox=zhit.Sandbox(write=sys.argv[1:]) if sys.argv[1:] else None) as pool:
    with pool.open() as probe:
        assert probe.run("6 * 7") == 42
    assert list(pool.ask_all("ask", "6 * 7").results.values()) == [42]
    print(*sorted(glob.glob("/tmp/zhit-0*") + glob.glob("/dev/shm/zhit-0*") + glob.glob("/dev/shm/zhit-sandbox-*")))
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
    address = str(ipaddress.ip_address("127.128.0.0") + os.getpid()), 7420  # No other run has this address.
    layout = site.write("hosts.yaml", f"cluster: test\ninsecure: true\nhosts: {{alpha: '{address[0]}:{address[1]}'}}\n")
    site.env.update(ZHIT_LAYOUT=str(layout), ZHIT_HOST="alpha")
    site.start("./hardened", "zhit", "worker", "--", "cat")
    assert site.run("./hardened", "zhit", "client", "--wait", f"{PATIENCE}s", "x").strip() == "x"
    with socket.socket() as peer:
        eventually("the broker listens", lambda: peer.connect_ex(address) == 0)
    listener = site.start("./hardened", "zhit", "listen", "./page.sock", "--mode", "660", "--group", str(os.getegid()))
    eventually("the socket or an exit", lambda: (site.folder / "page.sock").exists() or listener.poll() is not None)
    assert listener.poll() is None


@pytest.mark.needs("cc", "root", "setpriv")
def test_a_sandbox_without_capabilities_starts_in_a_hardened_unit(site):
    site.run("cc", site.write("hardened.c", HARDENED), "-o", "hardened")
    unit = "setpriv", "--bounding-set", "-all", "--inh-caps", "-all", "./hardened"
    assert site.run(*unit, "zhit", "client", "--local", "--sandbox", "--handler", "cat", "x").strip() == "x"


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


def run_in_pod(site, options, *words, code=0, has_tmpdir=True):
    paths = [Path(path).resolve() for path in (site.folder, ROOT, zhit(), sys.prefix, sys.executable)]
    keep = " ".join({path.parts[2] for path in paths if path.is_relative_to("/tmp")})
    command = "unshare", "--mount", "sh", "-c", POD, "sh", *options.split(), sys.executable, site.write("page.py", PAGE), *words
    return site.run(*command, env={"KEEP": keep, "TMPDIR": str(site.folder) if has_tmpdir else ""}, code=code).split()


@pytest.mark.needs("root", "bridges")
@pytest.mark.parametrize(
    ("options", "folders"),
    [("1777 rw 1777", ["/tmp/zhit-0", "/tmp/zhit-0-python"]), ("777 rw 1777", ["/dev/shm/zhit-0"]), ("1777 ro 1777", ["/dev/shm/zhit-0"])],
)
def test_a_pool_avoids_only_a_tmp_that_it_cannot_use(site, options, folders):
    assert run_in_pod(site, options) == folders


@pytest.mark.needs("root", "bridges")
def test_without_any_safe_folder_the_error_names_remedies(site):
    run_in_pod(site, "777 rw 777", code=1)
    error = site.log("run").splitlines()[-1]
    assert "other users can write to /dev/shm" in error and "1777" in error and "ZHIT_RUNTIME_DIR" in error


@pytest.mark.needs("root", "bridges")
def test_a_sandbox_that_may_write_to_the_spare_folder_is_refused(site):
    run_in_pod(site, "777 rw 1777", "/dev/shm", code=1)
    assert "cannot let the sandbox use /dev/shm: it would reach zhit's runtime directory" in site.log("run")


@pytest.mark.needs("root", "bridges")
@pytest.mark.parametrize("options", ["777 rw 1777", "1777 ro 1777"])
def test_a_sandbox_avoids_the_tmp_that_its_pool_avoids(site, options):
    assert run_in_pod(site, options, "/dev/null", has_tmpdir=False)[-1].startswith("/dev/shm/zhit-sandbox-")
