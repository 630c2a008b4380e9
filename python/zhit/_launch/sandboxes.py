"""Builds the `zhit serve` flags for a sandbox: the rights that the user granted, plus what every Python server needs."""

from __future__ import annotations

import contextlib
import os
import sys
import sysconfig
from collections.abc import Iterator
from importlib.machinery import PathFinder
from typing import TYPE_CHECKING

from zhit import _warning, client, server
from zhit._keeper.sharing import INSTALLED, MODULES
from zhit._load import modules, recording

if TYPE_CHECKING:
    from zhit._keeper.protocol import Allowed, Recipe, Rights, SandboxPlan

_OF_INTERPRETER = ("PYTHONHOME", "LD_LIBRARY_PATH")  # Some Python installations cannot start without these variables.
_SEARCHED_IN_HOME = (".fonts", ".local/share/fonts", ".config", ".cache")  # As in src/sandbox/doubts.rs.
_PACKAGE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


def flags(rights: Rights) -> list[str]:
    allowed = [
        f"--allow-{kind}={item}"
        for kind, items in (("read", rights["read"]), ("write", rights["write"]), ("home", rights.get("home", [])), ("env", rights["env"]))
        for item in items
    ]
    return ["--sandbox", *allowed, *["--allow-network"] * rights["network"], *["--ignore-chmod"] * rights.get("ignore_chmod", False)]


def identity(rights: Rights, directory: str) -> object:
    """Processes share servers only if this value matches. Paths are resolved, because a relative path depends on the directory."""
    paths = (*rights["read"], *rights["write"], *_in_home(rights))
    return [rights, [os.path.realpath(os.path.join(directory, path)) for path in paths]]


def plan(rights: Rights, recipe: Recipe, path: list[str], directory: str) -> SandboxPlan:
    """`path` is the server's `sys.path`."""
    folders = [*path, *recipe["path"], *modules.roots_of(recipe["files"]), os.path.dirname(_PACKAGE)]
    packages = [folder for folder in folders if os.path.basename(folder) in INSTALLED]
    own = _existing(_files_of_class(recipe, folders))
    needed = [*_existing([*_files_of_python(), *_libraries_of_wheels(), *packages]), *own]
    _warn_of_home(rights, [*needed, *folders])
    found = [f"--allow-read={file}" for file in needed]
    found += [f"--allow-list={folder}" for folder in sorted(set(filter(os.path.isdir, folders)))]
    found += [f"--allow-env={name}" for name in (*_OF_INTERPRETER, _warning.VARIABLE) if name in os.environ]
    named = [each for each in rights["read"] if each.endswith(MODULES) or os.path.isdir(each)]
    code = [os.path.join(directory, each) for each in (*own, *named)]
    allowed: Allowed = {
        "read": [os.path.join(directory, each) for each in (*rights["read"], *_in_home(rights), *needed)],
        "write": [os.path.join(directory, each) for each in rights["write"]],
        "network": rights["network"],
        "ignore_chmod": rights.get("ignore_chmod", False),
        "user_home": os.path.expanduser("~"),
    }
    return {"flags": found, "env": rights["env"], "code": sorted({*code, *packages}), "allowed": allowed}


def _in_home(rights: Rights) -> list[str]:
    return [os.path.join(os.path.expanduser("~"), path) for path in rights.get("home", [])]


def _warn_of_home(rights: Rights, program: list[str]) -> None:
    """`program` lists Python's and the application's files and folders. A path inside or above one of them does not need `HOME`."""
    if "HOME" in rights["env"]:
        _warning.warn_once(
            "sandbox-home",
            "zhit.Sandbox(env=['HOME']) has no effect, because the servers' HOME is their private directory; "
            "pass home=[...] with each path that the library needs there",
        )
    from pathlib import PurePath  # Already loaded by the sandbox's guard.

    home = PurePath(os.path.expanduser("~"))
    searched = [home / name for name in _SEARCHED_IN_HOME]
    own = [each for each in map(PurePath, program) if any(map(each.is_relative_to, searched))]
    for path in map(PurePath, (*rights["read"], *rights["write"])):
        is_own = any(path.is_relative_to(each) or each.is_relative_to(path) for each in own)
        if any(map(path.is_relative_to, searched)) and not is_own and not any(map(path.is_relative_to, _in_home(rights))):
            name = f"~/{path.relative_to(home)}"
            _warning.warn_once(
                "sandbox-home",
                f"the servers of a sandbox have a different HOME, so a library does not find {name} there; "
                f"if it looks there, pass zhit.Sandbox(home=[{name!r}])",
            )


def _files_of_python() -> list[str]:
    """Lists only parts of each prefix, which may be /usr/local or the application's folder. `bin/activate` may also hold secrets."""
    names = ("lib", "lib64", "share/zoneinfo")  # conda's Python has its own time zones.
    libraries = [os.path.join(prefix, name) for prefix in (sys.base_prefix, sys.base_exec_prefix) for name in names]
    own = [_PACKAGE, *(os.path.realpath(str(module.__file__)) for module in (client, server))]  # In a checkout, both are symlinks.
    return [*libraries, sysconfig.get_path("stdlib"), os.path.join(sys.prefix, "pyvenv.cfg"), *own]


def _libraries_of_wheels() -> list[str]:
    """Wheels such as gmsh install their shared libraries in the virtual environment's `lib`.

    The rest of that folder stays closed, because an application that lives in its environment may keep secrets there."""
    if sys.prefix != sys.base_prefix:
        lib = os.path.join(sys.prefix, "lib")
        with contextlib.suppress(OSError):  # The folder may not be listable.
            return [os.path.join(lib, name) for name in os.listdir(lib) if name.endswith(".so") or ".so." in name]
    return []


def _files_of_class(recipe: Recipe, folders: list[str]) -> Iterator[str]:
    """Yields the class's file and its packages' `__init__.py` files. Imports nothing, since the caller may not want to load the library."""
    module = recipe["name"].rpartition(":")[0]
    if "script" in recipe:
        yield recipe["script"]["path"]
        module = (recipe["script"]["module"] or "").rpartition(".")[0]
    if module.endswith(".py"):
        yield module
    elif module and module != "__main__" and "copy" not in recipe:
        places = folders
        for name in modules.lineage(module):
            spec = PathFinder.find_spec(name.rpartition(".")[2], places) if places else None
            places = list(spec.submodule_search_locations or ()) if spec else []
            if file := recipe["files"].get(name) or modules.files_of(name).get(name) or (spec and spec.origin):
                yield file


def _existing(paths: Iterator[str] | list[str]) -> list[str]:
    """Returns the paths that exist. A file inside a zip archive is replaced by the whole archive."""
    return sorted({found for path in paths if (found := path if os.path.exists(path) else recording.archive_of(path))})
