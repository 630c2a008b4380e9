"""Stops a server's run of a script's top level from emptying or deleting data, such as the results that the caller has written so far.

While the top level runs, the functions that can erase a file are replaced in every module. An audit hook would be shorter, but it cannot be
removed, and it would slow down each later `id()`, and with it `copy.deepcopy`, in every job."""

from __future__ import annotations

import contextlib
import functools
import io
import operator
import os
import pathlib
import stat
import sys
import threading
import weakref
from collections.abc import Callable, Mapping
from types import CodeType, FrameType, ModuleType
from typing import Any

from zhit._load import greenlets

Function = Callable[..., Any]
Identity = tuple[int, int]

_NATIVE = ("_io", "posix", "nt")  # These keep their functions, because the import system and pickle find them there.


def run(code: CodeType, names: dict[str, Any]) -> None:
    """Runs a script's code. A refusal is raised even if the script catches it, since its jobs might rely on the skipped lines."""
    watch = _Watch(code)
    checks: dict[Function, Function] = {
        open: watch.open,
        os.open: watch.open_descriptor,
        os.mkdir: watch.make_directory,
        **dict.fromkeys((os.remove, os.unlink, os.rmdir), watch.remove),
        **dict.fromkeys((os.rename, os.replace), watch.rename),
        os.truncate: watch.truncate_path,
        os.ftruncate: watch.truncate_descriptor,
    }
    stand_ins = [_StandIn(function, check) for function, check in checks.items()]
    _swap({id(each.function): each for each in stand_ins})
    try:
        exec(code, names)  # noqa: S102
    except Exception:
        if not watch.refusal:  # Otherwise, this is the refusal or probably a consequence of it.
            raise
    finally:
        for each in stand_ins:
            each.check = None
        _swap({id(each): each.function for each in stand_ins})
        watch.release_files()
    if watch.refusal:
        raise watch.refusal


def _swap(replacements: Mapping[int, object]) -> None:
    """Replaces objects, given by their ids, in all modules. That includes aliases, as from `from os import remove`."""
    for name, module in sys.modules.copy().items():
        if issubclass(type(module), ModuleType) and name not in _NATIVE:
            names = object.__getattribute__(module, "__dict__")  # `vars` would load a lazy module.
            for key, value in names.copy().items():
                if id(value) in replacements:
                    names[key] = replacements[id(value)]
    if accessor := getattr(pathlib, "_NormalAccessor", None):  # Before Python 3.11, pathlib keeps the functions in a class.
        for key, value in vars(accessor).copy().items():
            if id(value) in replacements:
                setattr(accessor, key, replacements[id(value)])


class _StandIn:
    """Behaves like the built-in function, because a class or a default argument may keep it for good.

    So it does not bind to an instance, it can be pickled, and it is found in sets such as `os.supports_dir_fd`."""

    def __init__(self, function: Function, check: Function | None) -> None:
        functools.update_wrapper(self, function)
        self.function, self.check = function, check

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return check(self.function, *args, **kwargs) if (check := self.check) else self.function(*args, **kwargs)

    def __eq__(self, other: object) -> bool:
        return other is self or other is self.function

    def __hash__(self) -> int:
        return hash(self.function)

    def __reduce__(self) -> tuple[Any, ...]:
        return operator.itemgetter(0), ((self.function,),)


class _Watch:
    """The checks. Each takes the real function, followed by that function's arguments under their documented names."""

    def __init__(self, code: CodeType) -> None:
        self._code = code
        self._is_own: dict[Identity, bool] = {}  # True for what this process has created, and False for anything else that it has moved.
        self._files: weakref.WeakSet[io.FileIO] = weakref.WeakSet()  # Those whose `truncate` is replaced.
        self.refusal: RuntimeError | None = None

    def open(self, function: Function, /, file: Any, mode: Any = "r", *args: Any, **kwargs: Any) -> Any:
        if not isinstance(mode, str) or set(mode).isdisjoint("wax+"):
            return function(file, mode, *args, **kwargs)
        is_by_name = not (isinstance(file, int) or kwargs.get("opener"))  # Otherwise, `os.open` decides.
        is_own = is_by_name and self._before_opening(file, None, "w" in mode)
        opened = function(file, mode, *args, **kwargs)
        buffer = getattr(opened, "buffer", opened)
        if type(raw := getattr(buffer, "raw", buffer)) is io.FileIO:
            if is_own:
                self._note(_status(raw.fileno()), True)
            # The outer layers call this method, too. A strong reference would keep a dropped file open.
            vars(raw)["truncate"] = functools.partial(self._truncate_file, weakref.ref(raw))
            self._files.add(raw)
        return opened

    def open_descriptor(self, function: Function, /, path: Any, flags: int, *args: Any, **kwargs: Any) -> Any:
        is_own = self._before_opening(path, kwargs.get("dir_fd"), bool(flags & os.O_TRUNC))
        descriptor = function(path, flags, *args, **kwargs)
        if is_own:
            self._note(_status(descriptor), True)
        return descriptor

    def make_directory(self, function: Function, /, path: Any, *args: Any, **kwargs: Any) -> None:
        function(path, *args, **kwargs)
        self._note(_status(path, kwargs.get("dir_fd")), True)

    def remove(self, function: Function, /, path: Any, **kwargs: Any) -> None:
        status = _status(path, kwargs.get("dir_fd"), follows=False)
        self._check_removal(status, path, kwargs.get("dir_fd"))
        function(path, **kwargs)
        self._forget(status)

    def rename(self, function: Function, /, src: Any, dst: Any, **kwargs: Any) -> None:
        source_folder, target_folder = kwargs.get("src_dir_fd"), kwargs.get("dst_dir_fd")
        source, target = _status(src, source_folder, follows=False), _status(dst, target_folder, follows=False)
        if source and not (target and os.path.samestat(source, target)):
            self._check_removal(target, dst, target_folder)
        is_own = source is not None and self._owns(source, src, source_folder)
        function(src, dst, **kwargs)
        self._forget(target)
        self._note(source, is_own)

    def truncate_path(self, function: Function, /, path: Any, length: int) -> None:
        self._check(_status(path), _followed(path), None, length)
        function(path, length)

    def truncate_descriptor(self, function: Function, descriptor: int, length: int, /) -> None:
        self._check(_status(descriptor), descriptor, None, length)
        function(descriptor, length)

    def _truncate_file(self, reference: Callable[[], Any], size: int | None = None, /) -> int:
        raw = reference()
        self._check(_status(raw.fileno()), raw.name, None, raw.tell() if size is None else size)
        return io.FileIO.truncate(raw, size)

    def release_files(self) -> None:
        for raw in list(self._files):
            vars(raw).pop("truncate", None)

    def _before_opening(self, path: Any, folder: int | None, truncates: bool) -> bool:
        """Returns whether the file will be this process's own."""
        status = _status(path, folder)
        if folder is None and status:
            path = _followed(path)
        if truncates:
            self._check(status, path, folder)
        return status is None or self._owns(status, path, folder)

    def _note(self, status: os.stat_result | None, is_own: bool) -> None:
        if status:
            self._is_own[status.st_dev, status.st_ino] = is_own

    def _forget(self, status: os.stat_result | None) -> None:
        """Another process's next file may get the same inode."""
        if status:
            self._is_own.pop((status.st_dev, status.st_ino), None)

    def _owns(self, status: os.stat_result, path: Any, folder: int | None) -> bool:
        """Everything in an own directory counts, even if C code or a subprocess has written it."""
        if (is_own := self._is_own.get((status.st_dev, status.st_ino))) is not None or isinstance(path, int):
            return bool(is_own)
        parent = os.path.dirname(os.fsdecode(path)) or os.curdir
        while (above := _status(parent, folder)) and not os.path.samestat(above, status):
            if (is_own := self._is_own.get((above.st_dev, above.st_ino))) is not None:
                return is_own
            status, parent = above, os.path.join(parent, os.pardir)
        return False

    def _check_removal(self, status: os.stat_result | None, path: Any, folder: int | None) -> None:
        """Even an empty file must stay if the caller has opened it for its results."""
        is_awaited = status and stat.S_ISREG(status.st_mode) and not status.st_size and _has_writer(path, folder)
        self._check(status, path, folder, -1 if is_awaited else 0)

    def _check(self, status: os.stat_result | None, path: Any, folder: int | None, kept_bytes: int = 0) -> None:
        """Raises if the script is about to erase data. Devices, pipes, symbolic links and files without a name contain none."""
        if not (status and stat.S_ISREG(status.st_mode) and status.st_size > kept_bytes and status.st_nlink):
            return
        name = f"the file of descriptor {path}" if isinstance(path, int) else os.fsdecode(path)
        if name.startswith("/sys/") or self._owns(status, path, folder):  # The kernel's settings claim to have a size.
            return
        if line := self._responsible_line():
            error = RuntimeError(
                f"cannot run line {line} of {self._code.co_filename} in a server: it would erase the data in {name}; "
                'move it below `if __name__ == "__main__":` or, if jobs need it, into an imported module'
            )
            self.refusal = self.refusal or error
            raise error

    def _responsible_line(self) -> int | None:
        """Returns the script's line, or None if the running code is exempt.

        A thread that runs no function of the script still works for it, as in a `ThreadPoolExecutor`, unless it is a daemon."""
        line = self._line_in(sys._getframe())
        return self._line_in(greenlets.main_frame()) if line == 0 and not threading.current_thread().daemon else line

    def _line_in(self, frame: FrameType | None) -> int | None:
        """Returns the outermost line of the script, or 0. Returns None in an import, and in a rotation that a log's record causes."""
        line = 0
        while frame:
            code = frame.f_code
            if code is self._code:
                return frame.f_lineno
            is_rotating = code.co_name == "doRollover" and frame.f_back is not None and frame.f_back.f_code.co_name == "emit"
            if code.co_filename.startswith("<frozen importlib") or is_rotating:
                return None
            if code.co_filename == self._code.co_filename:
                line = frame.f_lineno
            frame = frame.f_back
        return line


def _status(path: Any, folder: int | None = None, follows: bool = True) -> os.stat_result | None:
    with contextlib.suppress(OSError, TypeError, ValueError, OverflowError, NotImplementedError):  # The real function reports the error.
        return os.stat(path, dir_fd=folder, follow_symlinks=follows)
    return None


def _has_writer(path: Any, folder: int | None) -> bool:
    """Linux grants a lease for reading only if no process has the file open for writing."""
    if sys.platform == "linux":
        import fcntl
        import posix
        import signal

        try:
            with io.FileIO(posix.open(path, os.O_RDONLY | os.O_NONBLOCK, dir_fd=folder)) as file:
                fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # If a writer comes now, the usual SIGIO would kill this process.
                fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        except OSError as error:
            return isinstance(error, BlockingIOError)
    return False


def _followed(path: Any) -> Any:
    """A link in an own directory may lead out of it."""
    return os.path.realpath(path) if not isinstance(path, int) and os.path.islink(path) else path
