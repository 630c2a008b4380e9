"""If the runtime directory's disk fills up, a worker survives, steps back, and recovers once there is space."""
# needs: root unshare /dev/loop-control /usr/sbin/mkfs.ext4 /usr/sbin/mkfs.xfs /usr/sbin/mkfs.btrfs

import os
import sys
from pathlib import Path

from support import Site, equal, eventually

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


def ask(site: Site, request: str, code: int) -> None:
    site.run("zhit", "client", "--wait", "60s", request, code=code)


def available_bytes(disk: Path) -> int:
    space = os.statvfs(disk)
    return space.f_bavail * space.f_frsize


def check(kind: str, mib: int) -> None:
    with Site() as site:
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
            equal(available_bytes(disk), 0)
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
        equal(worker.poll(), None)

        site.run("sh", "-c", "rm -f run/large run/most run/rest; sync -f run")
        eventually("the worker recovers", lambda: "gets its share of the Hits again" in site.log("worker"))
        ask(site, "good", 0)
        site.run("umount", "--lazy", "run")


if sys.argv[1:2] != ["unshared"]:
    os.execvp("unshare", ["unshare", "--mount", sys.executable, __file__, "unshared"])
check("ext4", 32)
check("ext4", 1024)  # Here, ext4 withholds 16 MiB even from root.
check("xfs", 300)
check("btrfs", 128)
