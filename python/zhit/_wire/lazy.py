"""Supports the lazy imports of Python 3.15. Until its first use, such a global holds a placeholder.

Frozen (python/README.md): add no further cases. The exact way is a plain import."""

from __future__ import annotations

import contextlib
import gc
import importlib
import sys
import types
from collections.abc import Iterator
from typing import Any, NamedTuple

from zhit._wire import portable

PLACEHOLDER: Any = getattr(types, "LazyImportType", None)


class Import(NamedTuple):
    """A lazy import to declare in the server. It stays lazy there, because the module may be slow to import or not installed."""

    path: str
    is_from: bool = False

    def bound(self) -> str:
        """Returns the full name of the object that the import binds."""
        return self.path if self.is_from else self.path.partition(".")[0]

    def reduce(self) -> Any:
        module, _, name = self.path.rpartition(".")
        statement = f"lazy from {module} import {name}" if self.is_from else f"lazy import {self.path}"
        return portable.run, (f"{statement}\nresult = globals()[{self.bound().rpartition('.')[2]!r}]", {"__name__": "__main__"})


def import_of(placeholder: object) -> Import:
    """A placeholder has no attributes. One for `from a import b` holds another for `a`, which tells it apart from `import a.b`."""
    return Import(repr(placeholder).split("'")[1], PLACEHOLDER in map(type, gc.get_referents(placeholder)))


def declared() -> set[str]:
    """Returns the names that this process has imported lazily, and not used yet."""
    return set(getattr(sys, "lazy_modules", ()))


def resolve(module: str) -> None:
    """Resolves this process's lazy imports from the module's package until the module is loaded, as its first use would.

    The name comes from the wire, so it only selects among them. A class often lives in a submodule, or in a C module such as `_csv`."""
    package = module.partition(".")[0].lstrip("_")
    tried: set[str] = set()
    while package and module not in sys.modules and (name := next(_candidates(module, package, tried), None)):
        tried.add(name)
        with contextlib.suppress(Exception):  # The import fails again where the application uses it. `name` may also be an attribute.
            importlib.import_module(name)


def _candidates(module: str, package: str, tried: set[str]) -> Iterator[str]:
    """Yields the module's parents first, from the outside in."""
    names = (name for name in declared() - tried if name.partition(".")[0].lstrip("_") == package)
    yield from sorted(names, key=lambda name: (not f"{module}.".startswith(f"{name}."), name))
