"""The files that the servers of a pool have imported, and whether one of them has changed since.

The list is a file with a line of JSON for each module: its path, and its stamp directly before the import."""

from __future__ import annotations

import contextlib
import json
import os
import sys
import sysconfig
from importlib.machinery import ExtensionFileLoader, ModuleSpec, SourceFileLoader
from importlib.util import cache_from_source
from types import CodeType, ModuleType

CACHE_SECONDS = 2  # A .pyc file has the time of its source in whole seconds, so it can hide an edit within this time.


def has_changed(list_path: str) -> bool:
    """Returns whether a file of the list differs from what a server has imported."""
    for line in _lines(list_path):
        with contextlib.suppress(ValueError):  # A server is writing this line, or the disk was full.
            path, stamp = json.loads(line)
            if _stamp(path) != stamp:
                return True
    return False


class Recorder:
    """Adds the files of this process to the list."""

    def __init__(self, list_path: str) -> None:
        self._path, self._known = list_path, set(_lines(list_path))
        self._installed = tuple(sysconfig.get_path(name) + os.sep for name in ("stdlib", "purelib", "platlib"))

    def add(self, path: str) -> None:
        """Call this before you read the file. Then an edit in between counts as a change."""
        line = json.dumps([os.path.abspath(path), _stamp(path)])
        if line not in self._known:
            self._known.add(line)
            with contextlib.suppress(OSError), open(self._path, "ab", buffering=0) as file:
                file.write(line.encode() + b"\n")

    def follow_imports(self) -> None:
        """Adds all modules of this process, also those that a method imports much later."""
        get_code, create_module = SourceFileLoader.get_code, ExtensionFileLoader.create_module

        def get_current_code(loader: SourceFileLoader, fullname: str) -> CodeType | None:
            self.add(loader.path)
            if self._drop_doubtful_cache(loader.path):
                return loader.source_to_code(loader.get_data(loader.path), loader.path)
            return get_code(loader, fullname)

        def create_recorded_module(loader: ExtensionFileLoader, spec: ModuleSpec) -> ModuleType:
            self.add(loader.path)
            return create_module(loader, spec)

        # A finder in sys.meta_path would miss the modules of other finders, such as those of editable installs.
        SourceFileLoader.get_code = get_current_code  # type: ignore[method-assign, assignment]
        ExtensionFileLoader.create_module = create_recorded_module  # type: ignore[method-assign, assignment]
        for module in list(sys.modules.values()):
            if isinstance(path := getattr(module, "__file__", None), str):
                self.add(path)

    def _drop_doubtful_cache(self, path: str) -> bool:
        """Returns whether the .pyc file may be older than its source. If so, removes it, so that a later import writes a better one."""
        try:
            cache = cache_from_source(path)
            source, written = os.stat(path), os.stat(cache).st_mtime
        except (OSError, NotImplementedError):
            return False
        # An installer writes both files at the same time.
        if written >= (source.st_mtime if path.startswith(self._installed) else source.st_ctime + CACHE_SECONDS):
            return False
        with contextlib.suppress(OSError):
            os.unlink(cache)
        return True


def _lines(list_path: str) -> list[str]:
    try:
        with open(list_path, encoding="ascii") as file:
            return file.read().splitlines()
    except FileNotFoundError:
        return []


def _stamp(path: str) -> list[int] | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return [status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns]
