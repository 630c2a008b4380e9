# Preloading: replaces or revokes what a copy inherits from its template.

from __future__ import annotations

import contextlib
import os
import stat
from fcntl import F_GETFL, fcntl
from typing import NamedTuple

from .constants import STANDARD_FILES


class _Descriptor(NamedTuple):
    """Identifies what a descriptor refers to."""

    device: int
    inode: int
    flags: int | None  # None unless it is a file or a directory.

    @staticmethod
    def of(number: int) -> _Descriptor | None:
        try:
            file = os.fstat(number)
            is_file = stat.S_ISREG(file.st_mode) or stat.S_ISDIR(file.st_mode)
            return _Descriptor(file.st_dev, file.st_ino, fcntl(number, F_GETFL) if is_file else None)
        except OSError:
            return None

    @staticmethod
    def all() -> dict[int, _Descriptor]:
        return {number: one for number in map(int, os.listdir("/proc/self/fd")) if (one := _Descriptor.of(number))}


class _Descriptors:
    """Records a template's descriptors once its code is loaded, and replaces them in each copy."""

    def __init__(self) -> None:
        self._own_files: dict[int, int] = {}  # The copy's listener and outputs, by the numbers that they replace.
        self._logs: dict[int, str] = {}  # The paths of the files that are open for appending.
        self._loaded: dict[int, _Descriptor] = {}
        with contextlib.suppress(OSError):  # The worker explains why it cannot read /proc.
            for number, one in _Descriptor.all().items():
                if one.flags is not None:
                    self._note_file(number, one.flags)
            self._loaded = _Descriptor.all()

    def _note_file(self, number: int, flags: int) -> None:
        with contextlib.suppress(OSError):
            if flags & os.O_ACCMODE == os.O_RDONLY:
                os.set_blocking(number, False)  # Files ignore this flag, so it can serve as a mark that is lost if a hook reopens the file.
            elif flags & os.O_APPEND and os.fstat(number).st_nlink:
                self._logs[number] = os.readlink(f"/proc/self/fd/{number}")

    def _is_untouched(self, number: int) -> bool:
        now = _Descriptor.of(number)
        return now is not None and self._loaded.get(number, now) == now

    def replace(self, number: int, file: int) -> None:
        """Moves `file` to descriptor `number`. If a fork hook has closed or reopened that descriptor, it is left alone.

        zhit's own listener and output pipes are always replaced, but only later, by `replace_standard`."""
        if number < STANDARD_FILES and (new := _Descriptor.of(file)) and new.flags is None:
            self._own_files[number] = file
            return
        if self._is_untouched(number):
            _replace_descriptor(number, file)
        _close_descriptor(file)

    def replace_standard(self, is_final: bool = False) -> None:
        for number, file in self._own_files.items():
            _replace_descriptor(number, file)
            if is_final:
                _close_descriptor(file)

    def follow_logs(self) -> None:
        """Reopens each log that has been rotated. If that fails, the copy keeps the old file."""
        for number in filter(self._is_untouched, self._logs):
            path = self._logs[number]
            try:
                old = os.fstat(number)
                if not os.path.exists(path) or not os.path.samestat(os.stat(path), old):
                    _replace_descriptor(number, file := os.open(path, fcntl(number, F_GETFL) | os.O_CREAT, old.st_mode & 0o777))
                    _close_descriptor(file)
                    self._loaded[number] = _Descriptor.of(number) or self._loaded[number]
                os.lseek(number, 0, os.SEEK_END)
            except OSError as error:
                os.write(2, os.fsencode(f"cannot reopen the rotated log {path}: {error.strerror}; open it in setup\n"))


def _close_descriptor(number: int) -> None:
    """gevent 25.9 patches `os.close` to wait for its event loop, which a template never runs. Every copy would then inherit the pipes of
    the earlier ones, and the worker could take it for a leftover of theirs."""
    os.closerange(number, number + 1)


def _replace_descriptor(number: int, file: int) -> None:
    os.dup2(file, number, not _Descriptor.of(number) or os.get_inheritable(number))


def _revoke_descriptors(outside: set[_Descriptor], granted: set[_Descriptor | None]) -> None:
    """Revokes what the worker has not `granted` and the sandbox would refuse. `outside` was open before the copy entered its sandbox."""
    for number, one in _Descriptor.all().items():
        if one not in granted and not _may_keep(number, one in outside) and _Descriptor.of(number) == one:
            _replace_descriptor(number, dead := os.open(os.devnull, os.O_PATH))  # The number stays taken, and I/O fails with EBADF.
            _close_descriptor(dead)


def _may_keep(number: int, is_from_outside: bool) -> bool:
    try:
        flags, target = fcntl(number, F_GETFL), os.readlink(link := f"/proc/self/fd/{number}")
        if flags & os.O_PATH or target.startswith("anon_inode:"):  # An eventfd, for example, gives access to nothing.
            return True
        if is_from_outside and not (os.path.isabs(target) and os.fstat(number).st_nlink):
            return False  # Landlock does not check pipes, sockets and memfds, which may lead to the template.
        if os.path.isabs(target):  # The probe stays open, because closing it would release this process's locks on the file.
            os.open(link, flags & (os.O_ACCMODE | os.O_APPEND) | os.O_NONBLOCK | os.O_NOCTTY)
    except OSError:
        return False
    return True


def _refuse_escapes() -> None:
    """Raises if a child process or writable shared memory exists, since either would link the copy to the template's wider sandbox."""
    has_child = False
    with contextlib.suppress(ChildProcessError):
        while not has_child:
            has_child = not os.waitpid(-1, os.WNOHANG)[0]
    maps = _mappings()
    if has_child or any(rights in maps for rights in (" rw-s ", " rwxs ", " -w-s ", " -wxs ")):
        raise RuntimeError("a fork hook or a thread created a process or shared memory outside the copy's sandbox; create it in setup")


def _mappings() -> str:
    with open("/proc/self/maps", "rb") as file:
        return os.fsdecode(file.read())
