"""`--into` keeps a file's ACL, writes to a mount point, and notices a disk that fails only when the data is stored."""

import os
import struct

import pytest
from support import Site, equal_bytes, eventually

from .rig import PYTHON_PATH, host

pytestmark = pytest.mark.needs("root", "unshare")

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


@pytest.fixture
def site(site):
    site.write("size", "3")
    site.worker("--", "sh", "-c", SERVER)
    return site


def with_mounts(site: Site, size: int, script: str) -> str:
    site.write("size", str(size))
    return site.run("unshare", "--mount", "sh", "-ec", script)


def test_a_replaced_file_keeps_its_acl_and_only_a_new_file_inherits_one(site):
    shared, plain = site.write("shared", "old"), site.write("inheriting/plain", "old")
    os.setxattr(shared, ACCESS, ONE_MORE_READER)
    os.setxattr(plain.parent, DEFAULT, ONE_MORE_READER)
    for path in shared, plain, plain.with_name("new"):
        site.run(*EXPORT.split(), path)
        assert path.read_text() == "yyy"
    assert os.getxattr(shared, ACCESS) == ONE_MORE_READER
    assert ACCESS not in os.listxattr(plain)
    assert ACCESS in os.listxattr(plain.with_name("new"))


def test_a_file_is_overwritten_in_place_if_its_acl_cannot_be_copied(site):
    """In this namespace, the ACL's user has no number."""
    shared = site.write("shared", "the old text")
    os.setxattr(shared, ACCESS, ONE_MORE_READER)
    site.run("unshare", "--map-root-user", *EXPORT.split(), shared)
    assert (shared.read_text(), os.getxattr(shared, ACCESS)) == ("yyy", ONE_MORE_READER)


BIND = "mkdir small; mount -t tmpfs -o size=64k none small; echo the old text >small/out; mount --bind small/out mounted/out"


def test_a_mount_point_is_overwritten_in_place(site):
    target = site.write("mounted/out", "")
    assert with_mounts(site, 3, f"{BIND}; {EXPORT} mounted/out; cat small/out") == "yyy"
    assert os.listdir(target.parent) == ["out"]


def test_the_result_is_kept_if_a_mount_point_is_too_small(site):
    site.write("mounted/out", "")
    said = with_mounts(site, 1_000_000, f"{BIND}; ! {EXPORT} mounted/out 2>&1")
    assert "cannot write to mounted/out: No space left" in said, said
    equal_bytes((site.folder / said.split("the result is in ")[1].strip()).read_bytes(), b"y" * 1_000_000)


THIN_DISK = """mkdir store disk; mount -t tmpfs -o size=4m none store; truncate -s 32M store/image
    /usr/sbin/mkfs.ext4 -q -b 4096 -O ^has_journal store/image; mount -o loop,noinit_itable store/image disk
    echo old >disk/out; sync -f disk"""


@pytest.mark.needs("/usr/sbin/mkfs.ext4", "/dev/loop-control")
@pytest.mark.parametrize("holder", ["", "zhit client --pool orders --hold --"])
def test_a_disk_that_fails_only_when_it_stores_the_data_rolls_back(site, holder):
    site.worker("--pool", "orders", "--server", "--", *host("Transaction"), env=PYTHON_PATH)
    site.write("data", "y" * 8_000_000)
    call = "zhit client --pool orders --new =seen --new data@data --call read --into disk/out || echo $?"
    assert with_mounts(site, 0, f"{THIN_DISK}; {holder} sh -c '{call}' || true") == "2\n"
    seen = site.folder / "seen"
    assert eventually("__exit__ has run", lambda: seen.exists() and seen.read_text()) == "Lost"


@pytest.mark.needs("/usr/sbin/mkfs.ext4", "/dev/loop-control")
def test_the_old_file_survives_a_disk_that_fails_only_when_it_stores_the_data(site):
    assert (
        with_mounts(site, 8_000_000, f"{THIN_DISK}; {EXPORT} disk/out || echo $?; head -c 9 disk/out; ls -A disk")
        == "2\nold\nlost+found\nout\n"
    )
