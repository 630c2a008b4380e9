"""Where the servers of a pool find its class."""

from __future__ import annotations

import importlib.util
import os
from collections.abc import Callable
from typing import Any

from zhit import classes, host, script

Recipe = dict[str, Any]


class Origin:
    """The page's side. `Pool()` creates it."""

    def __init__(self, target: type | str) -> None:
        self.name = target if isinstance(target, str) else classes.name_of(target)
        self.is_copied = False  # Whether the servers get a copy of the class. Then the pool belongs to one `Pool`, and ends with it.

    def recipe(self) -> Recipe:
        """Returns the argument of `load`, as JSON can carry it. A page calls this on its thread, before it joins the pool.

        Processes share servers only if `identity` is equal. With `is_script`, their command lines must be equal, too."""
        module, _, name = self.name.rpartition(":")
        if "<locals>" in name:
            raise TypeError(f"cannot start servers for {name}: they cannot import a class that a function defines")
        main = script.describe(name) if module == "__main__" else None
        return {"name": self.name, "identity": main["path"] if main else _file_of(module), "is_script": bool(main), "script": main}


def django_settings() -> Any:
    """Returns what the servers must know about Django in this process. Processes share servers only if it is equal."""
    return None


def load(recipe: Recipe, django: Any, note_source: Callable[[str], None]) -> type:
    """The server's side. Call `note_source` before reading a file that the import system does not read."""
    if recipe["script"]:
        note_source(recipe["script"]["path"])
        script.load(recipe["name"].partition(":")[2], **recipe["script"])
    return host.import_class(recipe["name"])


def _file_of(module: str) -> str | None:
    """Returns the file of the module's top package, without importing it. Two applications may have modules of the same name."""
    try:
        spec = importlib.util.find_spec(module.partition(".")[0])
    except (ImportError, ValueError):
        return None
    place = spec and (spec.origin or next(iter(spec.submodule_search_locations or ()), None))
    return os.path.realpath(place) if place else None
