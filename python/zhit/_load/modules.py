"""Lets a server import the same modules as its caller, even if they cannot be found through the caller's `sys.path`.

Celery puts the working directory on `sys.path` only briefly. uWSGI and pytest load files by path, under module names that they make up."""

from __future__ import annotations

import importlib.util
import itertools
import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType

Files = dict[str, str]  # Maps module names to file paths.


def search_path() -> list[str]:
    try:
        return [os.path.abspath(entry) for entry in sys.path if isinstance(entry, str)]
    except FileNotFoundError:  # The working directory was deleted.
        return [entry for entry in sys.path if isinstance(entry, str) and os.path.isabs(entry)]


def files_of(module: str) -> Files:
    """Returns the files of the module and its parent packages, for those that this process has imported."""
    files = {name: getattr(sys.modules.get(name), "__file__", None) for name in lineage(module) if name not in ("__main__", "__mp_main__")}
    return {name: os.path.abspath(file) for name, file in files.items() if isinstance(file, str) and not os.path.isdir(file)}


def place_of(module: str, path: list[str]) -> str | None:
    """Locates the module's top-level package without importing it. This tells apart same-named modules of different applications."""
    package = module.partition(".")[0]
    try:
        spec = importlib.util.find_spec(package) or PathFinder.find_spec(package, path)
    except (ImportError, ValueError):
        return None
    place = spec and (spec.origin or next(iter(spec.submodule_search_locations or ()), None))
    return os.path.realpath(place) if place else None


def make_importable(files: Files, path: list[str]) -> None:
    """Runs in the server. Also adds each module's root directory to `sys.path`, since the module may import its siblings."""
    for entry in (*path, *roots_of(files)):
        if entry and entry not in sys.path:
            sys.path.append(entry)
    if files:
        sys.meta_path.insert(0, _Finder(files))


def roots_of(files: Files) -> list[str]:
    return list(filter(None, itertools.starmap(_root_of, files.items())))


def lineage(module: str) -> list[str]:
    """Returns "a", "a.b" and "a.b.c" for "a.b.c"."""
    return list(itertools.accumulate(module.split("."), "{}.{}".format))


def _root_of(module: str, file: str) -> str | None:
    """Returns the `sys.path` entry that would make `file` importable as `module`, or None if there is none."""
    folder, name = os.path.split(file)
    stem = os.path.join(folder, name.partition(".")[0]).removesuffix(os.sep + "__init__")
    tail = os.sep + module.replace(".", os.sep)
    return os.path.dirname(stem.removesuffix(tail) + os.sep) if stem.endswith(tail) else None


class _Finder:
    """Loads a module by path if the other finders find either no file or a different one."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self._names = {name for module in files for name in lineage(module)}

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in self._names:
            return None
        others = sys.meta_path[sys.meta_path.index(self) + 1 :]
        spec = next(filter(None, (finder.find_spec(name, path, target) for finder in others if hasattr(finder, "find_spec"))), None)
        if not (file := self._files.get(name)):  # pytest synthesizes a file's parent packages, with a directory as `__file__`.
            return spec or ModuleSpec(name, None, is_package=True)
        if not os.path.isfile(file) or (spec and spec.origin and _is_same(spec.origin, file)):
            return spec
        by_suffix = importlib.util.spec_from_file_location(name, file)
        # For names like app.wsgi.
        return by_suffix or importlib.util.spec_from_file_location(name, file, loader=SourceFileLoader(name, file))


def _is_same(origin: str, file: str) -> bool:
    return origin == "frozen" or os.path.realpath(origin) == os.path.realpath(file)
