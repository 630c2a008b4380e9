"""Protects a script's files while a server reruns the opening statements, which the caller has already run.

Without this, `out = open("results.csv", "w")` would truncate the results every time a server starts.

Frozen (python/README.md): add no further cases. The exact way is a module, or a main guard."""

from __future__ import annotations

import builtins
import contextlib
import io
import os
import pathlib
import shutil
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

_SQLITE = b"SQLite format 3\0"


class Outputs:
    """Inside `protected`, this thread cannot truncate, append to, replace or delete a file that it did not create. Imports are exempt."""

    def __init__(self) -> None:
        self.is_needed = True  # Whether the class might use the files opened by the current statement.
        self.has_spared = False  # Set once the script has tried to delete or move one of the caller's files.
        self.has_spared_database = False
        self._thread: int | None = None
        self._created: set[str] = set()
        self._diverted: list[tuple[Any, str]] = []  # Files to reconnect to their real path when the block ends.

    @contextlib.contextmanager
    def protected(self) -> Iterator[None]:
        guards: dict[str, Callable[..., Any]] = {"mkdir": self._mkdir, "rename": self._rename, "replace": self._rename}
        guards.update(dict.fromkeys(("remove", "unlink", "rmdir"), self._delete))
        places: list[tuple[Any, str, Callable[..., Any]]] = [(os, name, guard) for name, guard in guards.items()]
        places += [(builtins, "open", self._open), (io, "open", self._open), (os, "open", self._create), (shutil, "rmtree", self._delete)]
        # Before Python 3.11, pathlib keeps its own references to these functions.
        if accessor := getattr(pathlib, "_normal_accessor", None):
            places += [(accessor, name, guard) for name, guard in guards.items() if hasattr(accessor, name)]
            places.append((accessor, "open", self._open if accessor.open is io.open else self._create))
        with contextlib.ExitStack() as stack:
            stack.callback(self._end)
            for owner, name, guard in places:
                stack.callback(_restore, owner, name, guarded := _Guarded(self, getattr(owner, name), guard))
                setattr(owner, name, guarded)
            self._thread = threading.get_ident()
            yield

    def _end(self) -> None:
        self._thread = None
        for file, path in self._diverted:
            with contextlib.suppress(OSError, ValueError):  # The file was already closed.
                file.flush()
                real = os.open(path, os.O_APPEND | (os.O_RDWR if file.readable() else os.O_WRONLY))
                os.dup2(real, file.fileno(), inheritable=False)
                os.close(real)
        self._diverted.clear()

    def call(self, original: Callable[..., Any], guard: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        is_relative = any(name.endswith("dir_fd") and value is not None for name, value in kwargs.items())
        if self._thread != threading.get_ident() or is_relative or _is_importing():
            return original(*args, **kwargs)
        thread, self._thread = self._thread, None
        try:
            return guard(original, *args, **kwargs)
        finally:
            self._thread = thread

    def _is_callers(self, path: Any) -> bool:
        if not isinstance(path, (str, bytes, os.PathLike)) or not (os.path.isfile(path) or os.path.isdir(path)):
            return False
        full = pathlib.PurePath(_absolute(path))
        return full.parts[1:2] not in (("proc",), ("sys",)) and self._created.isdisjoint(map(str, (full, *full.parents)))

    def _note(self, path: Any) -> None:
        """Call this before an operation that may create the path."""
        if isinstance(path, (str, bytes, os.PathLike)) and not os.path.lexists(path):
            self._created.add(_absolute(path))

    def _open(self, original: Callable[..., Any], file: Any, mode: str = "r", *args: Any, **kwargs: Any) -> Any:
        if "r" in mode:
            return original(file, mode, *args, **kwargs)
        if not self._is_callers(file) or os.path.isdir(file) or ("x" in mode and not self.has_spared):
            self._note(file)
            return original(file, mode, *args, **kwargs)
        # An open archive writes its trailer when the server exits, so a binary file stays diverted unless the class needs it.
        is_needed = self.is_needed or "b" not in mode
        if is_needed and "+" in mode and "a" not in mode:
            return original(file, mode, *args, **{**kwargs, "opener": lambda path, flags: os.open(path, flags & ~(os.O_TRUNC | os.O_EXCL))})
        with tempfile.TemporaryFile() as scratch:
            diverted = original(file, mode, *args, **{**kwargs, "opener": lambda *_: os.dup(scratch.fileno())})
        if is_needed:
            self._diverted.append((diverted, _absolute(file)))
        return diverted

    def _create(self, original: Callable[..., Any], path: Any, flags: int, *args: Any, **kwargs: Any) -> Any:
        if flags & os.O_CREAT:
            self._note(path)
        return original(path, flags & ~os.O_TRUNC if self._is_callers(path) else flags, *args, **kwargs)

    def _mkdir(self, original: Callable[..., Any], path: Any, *args: Any, **kwargs: Any) -> None:
        if not (self.has_spared and os.path.isdir(path) and self._is_callers(path)):
            self._note(path)
            original(path, *args, **kwargs)

    def _delete(self, original: Callable[..., Any], path: Any, *args: Any, **kwargs: Any) -> None:
        if not self._is_callers(path):
            original(path, *args, **kwargs)
            return
        self.has_spared = True
        with contextlib.suppress(OSError), open(path, "rb") as file:
            self.has_spared_database |= file.read(len(_SQLITE)) == _SQLITE

    def _rename(self, original: Callable[..., Any], src: Any, dst: Any, **kwargs: Any) -> None:
        if self._is_callers(src):
            self.has_spared = True
        elif self._is_callers(dst) and os.path.isfile(src):
            os.remove(src)
        else:
            self._note(dst)
            original(src, dst, **kwargs)


class _Guarded:
    """Wraps a patched function. A module may keep it forever, even as a class attribute, where, like a builtin, it does not bind `self`."""

    def __init__(self, outputs: Outputs, original: Callable[..., Any], guard: Callable[..., Any]) -> None:
        self._outputs, self.__wrapped__, self._guard = outputs, original, guard

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self._outputs.call(self.__wrapped__, self._guard, args, kwargs)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.__wrapped__, name)

    def __eq__(self, other: object) -> bool:
        """Keeps `os.open in os.supports_dir_fd` working."""
        return other is self or other is self.__wrapped__

    def __hash__(self) -> int:
        return hash(self.__wrapped__)


def _restore(owner: object, name: str, guarded: _Guarded) -> None:
    if getattr(owner, name) is guarded:  # The script may have patched it too.
        setattr(owner, name, guarded.__wrapped__)


def _absolute(path: Any) -> str:
    return os.path.abspath(os.fsdecode(path))


def _is_importing() -> bool:
    frame: FrameType | None = sys._getframe(1)
    while frame and not frame.f_code.co_filename.startswith("<frozen importlib"):
        frame = frame.f_back
    return frame is not None
