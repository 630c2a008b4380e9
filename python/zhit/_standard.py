"""Keeps a user's module, such as ast.py, from replacing a module of the standard library that zhit imports late.

Needed by: programs for 0.7.0 that add its folder to `sys.path` after `import zhit`. That release had imported these modules by then."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

_NAMES = {
    *("ast", "base64", "bisect", "bz2", "copy", "dataclasses", "dis", "fnmatch", "hashlib", "hmac", "inspect", "ipaddress", "locale"),
    *("lzma", "opcode", "pathlib", "pkgutil", "random", "shutil", "ssl", "subprocess", "tempfile", "zlib"),
}
_PATH = list(sys.path)


class _Finder:
    """Searches these modules in the folders that `sys.path` had at the import of zhit."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, _PATH) if name in _NAMES else None


def protect() -> None:
    if PathFinder in sys.meta_path:  # The finders of built-in and frozen modules stay first.
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder)
