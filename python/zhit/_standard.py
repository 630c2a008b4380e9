"""Keeps a user's module, such as ast.py, from replacing a module of the standard library that zhit imports late.

Needed by: programs for 0.7.0 that add its folder to `sys.path` after they have imported zhit. That release had imported these modules by
then. Each list names only modules that it had imported, so that a user's module which replaced a standard one still does.
The lists are frozen: do not add the imports of later releases."""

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

_folders: dict[str, list[str]] = {}  # Where each protected module is searched.


class _Finder:
    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, _folders[name]) if name in _folders else None


def protect(names: Iterable[str]) -> None:
    """From now on, these modules are searched only in the folders that `sys.path` has now."""
    folders = []
    for folder in sys.path:
        with contextlib.suppress(OSError, TypeError):  # The working directory may be deleted, and an entry may be no path.
            folders.append(os.path.abspath(folder))
    for name in names:
        _folders.setdefault(name, folders)
    if PathFinder in sys.meta_path and _Finder not in sys.meta_path:  # The finders of built-in and frozen modules stay first.
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder)
