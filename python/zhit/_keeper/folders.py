"""The folders of the pools that run by themselves. A folder has only sockets, so a cleaner of old files breaks nothing.

Its name begins with the *family* of its pool: a hash of the interpreter, the directory, the class and the arguments of
`setup`. Its keeper holds a lock on it."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import stat
import time

from zhit import _warning
from zhit._keeper.peers import USER_SOCKET

BASE_BYTES = 48  # With a longer base, the path of a socket could exceed its 107 bytes.
_IN_RUNTIME_DIR = ".python"  # The name of the base in a runtime directory.
_GOOD_PLACE = "a short path that you own, whose parents no other user can change"


def of_family(base: str, family: str) -> list[str]:
    """Returns the folders of this family, the oldest first."""
    return sorted(os.path.join(base, name) for name in os.listdir(base) if name.startswith(family + "-"))


def has_socket(folder: str) -> bool:
    """A pool without one is outdated, or is ending."""
    return os.path.exists(os.path.join(folder, USER_SOCKET))


def is_kept(folder: str) -> bool:
    with contextlib.suppress(FileNotFoundError):
        if (file := try_lock(folder, fcntl.LOCK_SH)) is None:
            return True
        os.close(file)
    return False


def try_lock(folder: str, kind: int) -> int | None:
    """Returns a descriptor with the lock, or None if another process has it. A lock also keeps systemd-tmpfiles away."""
    file = os.open(folder, os.O_RDONLY | os.O_NOFOLLOW | os.O_DIRECTORY)
    try:
        fcntl.flock(file, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(file)
        return None
    return file


def create(base: str, family: str) -> str:
    """Returns a new folder with its lock, and removes the folders of killed keepers. The caller must have the lock of `base`."""
    for name in os.listdir(base):
        if name.count("-") == 2 and not is_kept(other := os.path.join(base, name)):
            remove(other)
    seconds, fraction = divmod(int(time.time() * 256), 256)  # The names must sort by age, even within one second.
    folder = os.path.join(base, f"{family}-{seconds:x}-{fraction:02x}{os.urandom(1).hex()}")
    os.mkdir(folder, 0o700)
    fcntl.flock(os.open(folder, os.O_RDONLY), fcntl.LOCK_EX)
    return folder


def remove(folder: str) -> None:
    """Removes as much as it can."""
    with contextlib.suppress(OSError):
        for name in os.listdir(folder):
            with contextlib.suppress(OSError):
                os.unlink(os.path.join(folder, name))
        os.rmdir(folder)


def private_base() -> str:
    """Returns the folder for all pools of this user. Like the runtime directory of zhit, it does not depend on $TMPDIR or on a login."""
    user = os.geteuid()
    if runtime := os.environ.get("ZHIT_RUNTIME_DIR"):
        runtime = os.path.realpath(os.path.expanduser(runtime))
        with contextlib.suppress(OSError):  # The warning below reports this.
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
    """Returns the variables that the program needs for the pool with this folder or socket. If the pool avoids /tmp, so must the program."""
    runtime = _spare_runtime_dir()
    return {"ZHIT_RUNTIME_DIR": runtime} if path.startswith(os.path.join(runtime, _IN_RUNTIME_DIR, "")) else {}


def variables_for_sandbox(path: str) -> dict[str, str]:
    """Without TMPDIR, the program keeps the private directories in /var/tmp, or else in /tmp. A pool that avoids /tmp needs another place."""
    is_safe = os.access("/var/tmp", os.W_OK) and not _why_replaceable(os.path.join(os.path.realpath("/var/tmp"), "any"), os.geteuid())
    return {"TMPDIR": os.path.dirname(_spare_runtime_dir())} if variables_for(path) and not is_safe else {}


def _spare_runtime_dir() -> str:
    """A pod with a read-only root has no /tmp that it can write to and trust, but it has /dev/shm."""
    return os.path.join(os.path.realpath("/dev/shm"), f"zhit-{os.geteuid()}")


def _why_no_place(folder: str, user: int) -> str | None:
    """Creates the folder if it is safe there."""
    if problem := _why_replaceable(folder, user):
        return problem
    try:
        os.mkdir(folder, 0o700)
    except FileExistsError:
        return f"{folder} is read-only" if os.path.isdir(folder) and os.statvfs(folder).f_flag & os.ST_RDONLY else None
    except OSError as error:
        if error.errno not in (errno.EROFS, errno.EACCES, errno.EPERM, errno.ENOENT):
            raise  # After a passing error, the processes of a user would choose different places.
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
    """In a user namespace, the folders of root have another owner."""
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
    """Creates the folder, or checks that no other user has prepared it."""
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
