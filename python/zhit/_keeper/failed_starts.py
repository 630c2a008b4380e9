"""Tells `zhit ping` about pools that cannot start (src/inspect/query/failed_starts.rs). Such a pool has no worker or keeper.

Each of its users writes a file, which counts while that process locks it. The first keeper of the family that serves removes them all."""

from __future__ import annotations

import contextlib
import fcntl
import os
from typing import NamedTuple

FOLDER = "failed-starts"  # In the runtime directory of the host.
NOTES = 16  # So many pools can one process report.
REASON_CHARS = 500


class _Note(NamedTuple):
    name: str  # Of the class.
    path: str
    file: int


_notes: dict[str, _Note] = {}  # By families.


def note(home: str, family: str, name: str, pool: str, reason: str) -> None:
    folder = os.path.join(home, FOLDER)
    with contextlib.suppress(OSError):  # The page gets the exception anyway.
        os.makedirs(folder, 0o700, exist_ok=True)
        sweep(home)
        path = os.path.join(folder, f"{family}.{os.urandom(8).hex()}")
        new = _Note(name, path, os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        try:
            fcntl.flock(new.file, fcntl.LOCK_EX)
            os.write(new.file, f"{pool}\n{reason[:REASON_CHARS]}".encode(errors="replace"))
        finally:
            while _notes.setdefault(family, new) is not new:  # Other threads may do the same.
                withdraw(family)
    for oldest in list(_notes)[:-NOTES]:
        withdraw(oldest)


def withdraw(family: str) -> None:
    if old := _notes.pop(family, None):
        with contextlib.suppress(OSError):
            os.unlink(old.path)
        os.close(old.file)


def withdraw_class(name: str) -> None:
    """A pool with corrected `setup_args` has another family."""
    for family, old in _notes.copy().items():
        if old.name == name:
            withdraw(family)


def sweep(home: str, family: str | None = None) -> None:
    """Removes the files of this family and of dead processes. An empty file is about to get its lock."""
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
