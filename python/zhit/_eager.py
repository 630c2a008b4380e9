"""Exempts zhit's own imports from `PYTHON_LAZY_IMPORTS=all`.

They must have run by a known time: an import hook cannot import its own helpers, pickles find functions under aliases that an import
registers, and pip may replace the package while a pool runs."""

from __future__ import annotations

import sys
from typing import Any


class _Filter:
    """Leaves every other module's imports to the filter that the application had set."""

    def __init__(self, previous: Any) -> None:
        self._previous = previous

    def __call__(self, importer: str | None, *more: object) -> bool:
        return str(importer).partition(".")[0] != "zhit" and (self._previous is None or self._previous(importer, *more))


def keep_imports_eager() -> None:
    if sys.version_info >= (3, 15) and sys.get_lazy_imports() == "all" and type(sys.get_lazy_imports_filter()) is not _Filter:
        sys.set_lazy_imports_filter(_Filter(sys.get_lazy_imports_filter()))
