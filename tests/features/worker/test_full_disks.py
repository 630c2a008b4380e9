"""The disk of a worker's runtime directory fills up."""

import ctypes
import os
import subprocess
from pathlib import Path

import pytest
from support import Site, eventually

pytestmark = pytest.mark.needs("root", "unshare", "/dev/loop-control")

MIB = 1 << 20
# A reused program needs no new directory for a Hit, so only its own writes fail.
PROGRAM = """code=0
while read -r word mark; do
    if [ "$word" = end ]; then echo "$mark $code"; continue; fi
    [ "$word" = diskless ] && code=0 && continue
    head -c 2000000 /dev/zero >"$ZHIT_DIR/page" && [ "$word" = good ]; code=$?
    rm -f "$ZHIT_DIR/page"
done"""
FULL = "has no free space"
CLONE_NEWNS = 0x20000
# On the larger ext4, the kernel withholds 16 MiB even from root.
DISKS = [("ext4", 32), ("ext4", 1024), ("xfs", 300), ("btrfs", 128)]


@pytest.fixture(autouse=True)
def private_mounts():
    """Moves this process into a mount namespace of its own for one case, so that not even a crash leaves a mount behind."""
    libc, folder = ctypes.CDLL(None), os.getcwd()
    with open("/proc/thread-self/ns/mnt") as original:
        assert libc.unshare(CLONE_NEWNS) == 0, "cannot create a mount namespace"
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        yield
        assert libc.setns(original.fileno(), CLONE_NEWNS) == 0, "cannot leave the mount namespace"
    os.chdir(folder)


def ask(site: Site, request: str, code: int) -> None:
    site.run("zhit", "client", "--wait", "60s", request, code=code)


def available_bytes(disk: Path) -> int:
    space = os.statvfs(disk)
    return space.f_bavail * space.f_frsize


@pytest.mark.parametrize(
    ("kind", "mib"), [pytest.param(kind, mib, marks=pytest.mark.needs(f"/usr/sbin/mkfs.{kind}")) for kind, mib in DISKS]
)
def test_a_worker_survives_steps_back_and_recovers_once_there_is_space(site, kind, mib):
    disk = site.folder / "run"
    mount = f"truncate -s {mib}M image; /usr/sbin/mkfs.{kind} -q image; mkdir run; mount -o loop image run; chmod 700 run"
    site.run("sh", "-ec", mount)
    marks = "--request-end", "end {mark}", "--reply-end", "{mark} {status}"
    worker = site.worker("--slots", "1", "--grace", "100ms", "--reuse", *marks, "--", "sh", "-c", PROGRAM)
    ask(site, "good", 0)
    site.run("sync", "-f", "run")

    if kind == "ext4" and mib > 100:
        # Nothing is available, but root can still use the reserved blocks.
        site.run("fallocate", "-l", str(available_bytes(disk)), "run/large")
        assert available_bytes(disk) == 0
        ask(site, "bad", 1)
        ask(site, "good", 0)
        assert FULL not in site.log("worker")

    # Allocating keeps the image sparse. Each sync frees some blocks, and makes btrfs copy a mapped page at its next store.
    site.run("fallocate", "-l", str(max(available_bytes(disk) - 4 * MIB, 1)), "run/most")
    for _ in range(4):
        site.run("sh", "-c", "sync -f run; cat /dev/zero >>run/rest; dd if=/dev/zero bs=4k >>run/rest", code=None)
        ask(site, "diskless", 0)
    ask(site, "good", 1)
    eventually(f"the worker notices the full {kind}", lambda: FULL in site.log("worker"))
    assert worker.poll() is None

    site.run("sh", "-c", "rm -f run/large run/most run/rest; sync -f run")
    eventually("the worker recovers", lambda: "gets its share of the Hits again" in site.log("worker"))
    ask(site, "good", 0)
    site.run("umount", "--lazy", "run")
