"""Tells `zhit ping` about pools that failed to start and so have no worker or keeper (src/inspect/query/failed_starts.rs).

Each user of such a pool writes a file, which is valid while that process holds its lock. Once a pool of the same family is serving, its
keeper removes them all."""

from __future__ import annotations

import contextlib
import fcntl
import os

FOLDER = "failed-starts"  # Inside the host's runtime directory.
NOTES = 16  # The maximum number of pools that one process reports.
REASON_CHARS = 500


class _Note:
    def __init__(self, name: str, path: str, file: int) -> None:
        self.name, self.path, self.file = name, path, file  # `name` is the class's name.


_notes: dict[str, _Note] = {}  # Keyed by family.


def note(home: str, family: str, name: str, pool: str, reason: str) -> None:
    folder = os.path.join(home, FOLDER)
    with contextlib.suppress(OSError):  # Best effort: the caller gets the exception either way.
        os.makedirs(folder, 0o700, exist_ok=True)
        sweep(home)
        path = os.path.join(folder, f"{family}.{os.urandom(8).hex()}")
        new = _Note(name, path, os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        try:
            fcntl.flock(new.file, fcntl.LOCK_EX)
            os.write(new.file, f"{pool}\n{reason[:REASON_CHARS]}".encode(errors="replace"))
        finally:
            while _notes.setdefault(family, new) is not new:  # Another thread may be adding a note for this family too.
                withdraw(family)
    for oldest in list(_notes)[:-NOTES]:
        withdraw(oldest)


def withdraw(family: str) -> None:
    if old := _notes.pop(family, None):
        with contextlib.suppress(OSError):
            os.unlink(old.path)
        os.close(old.file)


def withdraw_class(name: str) -> None:
    """Withdraws notes by class name, because fixing `setup_args` puts the pool in a different family."""
    for family, old in _notes.copy().items():
        if old.name == name:
            withdraw(family)


def sweep(home: str, family: str | None = None) -> None:
    """Removes this family's files and those left by dead processes. Skips empty files, whose writers are about to lock them."""
    with contextlib.suppress(OSError):
        for name in os.listdir(folder := os.path.join(home, FOLDER)):
            with contextlib.suppress(OSError), open(path := os.path.join(folder, name), "rb") as file:
                if file.read(1):
                    if name.partition(".")[0] != family:
                        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                    os.unlink(path)


def _leave_to_parent() -> None:
    while _notes:
        with contextlib.suppress(OSError):
            os.close(_notes.popitem()[1].file)


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_leave_to_parent)
