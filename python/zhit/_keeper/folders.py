"""Manages the folders of keeper-run pools. A folder contains only sockets, so tools that clean up old files cannot break it.

A folder's name starts with the pool's *family*: a hash of the interpreter, the directory, the class and the `setup` arguments. The keeper
holds a lock on its folder."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import stat
import time

from zhit import _warning
from zhit._keeper.peers import USER_SOCKET

BASE_BYTES = 48  # A longer base could push a socket path past the 107-byte limit.
_IN_RUNTIME_DIR = ".python"  # The base folder's name inside a runtime directory.
_GOOD_PLACE = "a short path that you own, whose parents no other user can change"


def of_family(base: str, family: str) -> list[str]:
    """Returns this family's folders, oldest first."""
    return sorted(os.path.join(base, name) for name in os.listdir(base) if name.startswith(family + "-"))


def has_socket(folder: str) -> bool:
    """A pool without a user socket is outdated or shutting down."""
    return os.path.exists(os.path.join(folder, USER_SOCKET))


def is_kept(folder: str) -> bool:
    with contextlib.suppress(FileNotFoundError):
        if (file := try_lock(folder, fcntl.LOCK_SH)) is None:
            return True
        os.close(file)
    return False


def try_lock(folder: str, kind: int) -> int | None:
    """Returns a descriptor holding the lock, or None if another process holds it. systemd-tmpfiles also skips locked folders."""
    file = os.open(folder, os.O_RDONLY | os.O_NOFOLLOW | os.O_DIRECTORY)
    try:
        fcntl.flock(file, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(file)
        return None
    return file


def create(base: str, family: str) -> str:
    """Creates and locks a new folder, and removes those left by killed keepers. Call this while holding the lock on `base`."""
    for name in os.listdir(base):
        if name.count("-") == 2 and not is_kept(other := os.path.join(base, name)):
            remove(other)
    seconds, fraction = divmod(int(time.time() * 256), 256)  # The names must sort by age, even within one second.
    folder = os.path.join(base, f"{family}-{seconds:x}-{fraction:02x}{os.urandom(1).hex()}")
    os.mkdir(folder, 0o700)
    fcntl.flock(os.open(folder, os.O_RDONLY), fcntl.LOCK_EX)
    return folder


def remove(folder: str) -> None:
    """Removes as much of the folder as possible, ignoring errors."""
    with contextlib.suppress(OSError):
        for name in os.listdir(folder):
            with contextlib.suppress(OSError):
                os.unlink(os.path.join(folder, name))
        os.rmdir(folder)


def private_base() -> str:
    """Returns the folder for all of this user's pools. Like zhit's runtime directory, it does not depend on $TMPDIR or a login session."""
    user = os.geteuid()
    if runtime := os.environ.get("ZHIT_RUNTIME_DIR"):
        runtime = os.path.realpath(os.path.expanduser(runtime))
        with contextlib.suppress(OSError):  # A failure is reported by the warning below.
            os.makedirs(runtime, 0o700, exist_ok=True)
        if problem := _why_replaceable(runtime, user):
            raise PermissionError(f"cannot keep a pool in {runtime}: {problem}; unset ZHIT_RUNTIME_DIR, or set it to {_GOOD_PLACE}")
        if not (problem := _why_unusable(runtime, user)):
            return _claim(os.path.join(runtime, _IN_RUNTIME_DIR), user)
        _warning.warn_once("runtime-dir-unusable", f"the sockets of pools are not in ZHIT_RUNTIME_DIR: {runtime} {problem}")
    base = os.path.join(os.path.realpath("/tmp"), f"zhit-{user}-python")
    if not (of_tmp := _why_no_place(base, user)):
        return _claim(base, user)
    runtime = _spare_runtime_dir()
    if not (of_spare := _why_no_place(runtime, user)):
        return _claim(os.path.join(_claim(runtime, user), _IN_RUNTIME_DIR), user)
    raise PermissionError(
        f"cannot keep a pool in /tmp or /dev/shm: {of_tmp}, and {of_spare}; give one of them a writable volume with the mode 1777 "
        f"(for an emptyDir, run chmod as root in an init container), or set ZHIT_RUNTIME_DIR to {_GOOD_PLACE}"
    )


def variables_for(path: str) -> dict[str, str]:
    """Returns the environment variables that zhit needs for the pool with this folder or socket. If the pool avoids /tmp, zhit must too."""
    runtime = _spare_runtime_dir()
    return {"ZHIT_RUNTIME_DIR": runtime} if path.startswith(os.path.join(runtime, _IN_RUNTIME_DIR, "")) else {}


def variables_for_sandbox(path: str) -> dict[str, str]:
    """Without TMPDIR, zhit puts a sandbox's private directories in /var/tmp, falling back to /tmp.

    A pool that avoids /tmp needs another location if /var/tmp is unusable too."""
    is_safe = os.access("/var/tmp", os.W_OK) and not _why_replaceable(os.path.join(os.path.realpath("/var/tmp"), "any"), os.geteuid())
    return {"TMPDIR": os.path.dirname(_spare_runtime_dir())} if variables_for(path) and not is_safe else {}


def _spare_runtime_dir() -> str:
    """A pod with a read-only root has no writable, trustworthy /tmp, but it does have /dev/shm."""
    return os.path.join(os.path.realpath("/dev/shm"), f"zhit-{os.geteuid()}")


def _why_no_place(folder: str, user: int) -> str | None:
    """Creates the folder if its location is safe. Returns why it cannot be used, or None."""
    if problem := _why_replaceable(folder, user):
        return problem
    try:
        os.mkdir(folder, 0o700)
    except FileExistsError:
        return f"{folder} is read-only" if os.path.isdir(folder) and os.statvfs(folder).f_flag & os.ST_RDONLY else None
    except OSError as error:
        if error.errno not in (errno.EROFS, errno.EACCES, errno.EPERM, errno.ENOENT):
            raise  # Falling back on a transient error would leave one user's processes in different folders.
        return f"{folder} cannot be created ({error.strerror})"
    return None


def _why_unusable(runtime: str, user: int) -> str | None:
    if (size := len(os.fsencode(runtime))) > (most := BASE_BYTES - len(f"/{_IN_RUNTIME_DIR}")):
        return f"has {size} bytes; choose a path of at most {most}"
    try:
        status = os.stat(runtime)
    except OSError as error:
        return f"is not available ({error.strerror}); choose a folder of your own"
    if status.st_uid != user:
        return f"belongs to user {status.st_uid}; choose a folder of your own"
    return "is writable by other users; change its mode" if status.st_mode & 0o022 else None


def _why_replaceable(folder: str, user: int) -> str | None:
    """The owner of / is trusted too, because in a user namespace root's folders appear to belong to another user."""
    trusted, parent = (0, user, os.stat("/").st_uid), folder
    while parent != (parent := os.path.dirname(parent)):
        with contextlib.suppress(FileNotFoundError):
            status = os.lstat(parent)
            writers = stat.S_IWOTH if status.st_gid in (0, os.getegid()) else stat.S_IWOTH | stat.S_IWGRP
            if status.st_mode & writers and not status.st_mode & stat.S_ISVTX:
                return f"other users can write to {parent}"
            if status.st_uid not in trusted:
                return f"{parent} belongs to user {status.st_uid}, who could replace its files"
    return None


def _claim(folder: str, user: int) -> str:
    """Creates the folder. If it already exists, checks that another user did not plant it."""
    with contextlib.suppress(FileExistsError):
        os.mkdir(folder, 0o700)
    status = os.lstat(folder)
    if not stat.S_ISDIR(status.st_mode):
        raise _refusal(folder, "it is a symbolic link or a file; remove it")
    if status.st_uid != user:
        raise _refusal(folder, f"it belongs to user {status.st_uid}; remove it")
    if status.st_mode & 0o077:
        raise _refusal(folder, f"its mode {stat.S_IMODE(status.st_mode):o} lets other users in; remove it")
    return folder


def _refusal(folder: str, problem: str) -> PermissionError:
    return PermissionError(f"cannot keep a pool in {folder}: {problem}, or set ZHIT_RUNTIME_DIR to a short path of your own")
