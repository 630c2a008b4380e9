"""`--into` keeps a file's ACL, writes to a mount point, and notices a disk that fails only when the data is stored."""
# needs: root unshare /usr/sbin/mkfs.ext4 /dev/loop-control

import os
import struct

from support import Site, equal

ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
OWNER, USER, GROUP, MASK, OTHERS = 1, 2, 4, 16, 32
NOBODY = 2**32 - 1
ENTRIES = [(OWNER, 6, NOBODY), (USER, 4, 4711), (GROUP, 0, NOBODY), (MASK, 4, NOBODY), (OTHERS, 0, NOBODY)]
ONE_MORE_READER = struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in ENTRIES)
EXPORT = "zhit client --call export --into"
SERVER = r"""
if grep -q export; then size=$(cat size); printf '{"piece":%d}\n' $size; head -c $size /dev/zero | tr '\0' y; fi
echo '{"value":null}'
"""


def with_mounts(size: int, script: str) -> str:
    site.write("size", str(size))
    return site.run("unshare", "--mount", "sh", "-ec", script)


def check_acls() -> None:
    site.write("size", "3")
    shared, plain = site.write("shared", "old"), site.write("inheriting/plain", "old")
    os.setxattr(shared, ACCESS, ONE_MORE_READER)
    os.setxattr(plain.parent, DEFAULT, ONE_MORE_READER)
    for path in shared, plain, plain.with_name("new"):
        site.run(*EXPORT.split(), path)
        equal(path.read_text(), "yyy")
    equal(os.getxattr(shared, ACCESS), ONE_MORE_READER)
    assert ACCESS not in os.listxattr(plain)
    assert ACCESS in os.listxattr(plain.with_name("new"))

    # In this namespace, the ACL's user has no number, so a new file cannot get the ACL.
    shared.write_text("the old text")
    site.run("unshare", "--map-root-user", *EXPORT.split(), shared)
    equal((shared.read_text(), os.getxattr(shared, ACCESS)), ("yyy", ONE_MORE_READER))


def check_mount_points() -> None:
    target = site.write("mounted/out", "")
    mount = "mkdir -p small; mount -t tmpfs -o size=64k none small; echo the old text >small/out; mount --bind small/out mounted/out"
    equal(with_mounts(3, f"{mount}; {EXPORT} mounted/out; cat small/out"), "yyy")
    equal(os.listdir(target.parent), ["out"])

    said = with_mounts(1_000_000, f"{mount}; ! {EXPORT} mounted/out 2>&1")
    assert "cannot write to mounted/out: No space left" in said, said
    equal((site.folder / said.split("the result is in ")[1].strip()).read_text(), "y" * 1_000_000)


def check_thin_disk() -> None:
    mount = """mkdir store disk; mount -t tmpfs -o size=4m none store; truncate -s 32M store/image
        /usr/sbin/mkfs.ext4 -q -b 4096 -O ^has_journal store/image; mount -o loop,noinit_itable store/image disk
        echo old >disk/out; sync -f disk"""
    equal(with_mounts(8_000_000, f"{mount}; {EXPORT} disk/out || echo $?; head -c 9 disk/out; ls -A disk"), "2\nold\nlost+found\nout\n")


with Site() as site:
    site.worker("--", "sh", "-c", SERVER)
    check_acls()
    check_mount_points()
    check_thin_disk()
