"""Stops a user's module, such as ast.py, from shadowing a standard library module that zhit imports lazily.

Needed by: programs written for 0.7.0 that add such a module's directory to `sys.path` after importing zhit. By then, that release had
already imported these modules. The lists name only modules that 0.7.0 imported, so a user's module that shadowed a standard one back then
still does. They are frozen: don't add the imports of later releases."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

OF_PACKAGE = (
    *("ast", "base64", "bisect", "bz2", "copy", "dataclasses", "dis", "fnmatch", "inspect", "lzma", "opcode", "pathlib", "random"),
    *("shutil", "ssl", "subprocess", "token", "tokenize", "zlib"),
    *(("locale",) if sys.version_info >= (3, 11) else ()),
    *(("compression", "glob", "selectors") if sys.version_info >= (3, 14) else ()),
)
OF_SERVER = ("hashlib", "hmac", "pkgutil")
OF_CALLER = (*OF_SERVER, "heapq", "mmap", "queue", "tempfile")

_folders: dict[str, list[str]] = {}  # The directories to search for each protected module.


class _Finder:
    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, _folders[name]) if name in _folders else None


def protect(names: Iterable[str]) -> None:
    """Restricts future imports of these modules to the directories that are currently in `sys.path`."""
    folders = []
    for folder in sys.path:
        with contextlib.suppress(OSError, TypeError):  # The working directory may have been deleted, and an entry may not be a path.
            folders.append(os.path.abspath(folder))
    for name in names:
        _folders.setdefault(name, folders)
    if PathFinder in sys.meta_path and _Finder not in sys.meta_path:  # The finders for built-in and frozen modules stay in front.
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder)
