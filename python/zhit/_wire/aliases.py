"""Pickles and exceptions name functions and classes of zhit, and pass between releases. So these names never change."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def travels_in(module: str) -> Callable[[T], T]:
    """Makes messages name this module instead of the one that defines the function or class. The receiver finds it there, too."""

    def rename(item: T) -> T:
        sys.modules.setdefault(module, sys.modules[item.__module__])
        item.__module__ = module
        return item

    return rename
